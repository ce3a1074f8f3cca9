//! The flags of `validate`, and the control plane and options that they stand for.

use std::{
    collections::HashSet,
    ffi::OsString,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use apimachinery::{compatibility::NEWEST, meta::names};
use configuration::{config::Config, flags::FLAGS};
use flags::{
    Flag, Parsed, Parser,
    ValueKind::{Bool, Int, String as Text, StringArray, Strings},
};
use registry::features::{Minor, OLDEST};
use validate::{
    ApplyMode, Catalogue, ClusterFlag, Plan, check_links,
    engine::{self, Options},
    input::Reader,
};

#[rustfmt::skip]
pub(super) const OWN: &[Flag] = &[
    Flag::new("render", Bool, "", "Find the kustomizations, charts, Flux Kustomizations, HelmReleases and Argo CD Applications in the directories, render them with kustomize, kubectl or helm, and judge each cluster by itself."),
    Flag::new("schema-location", StringArray, "", "A catalogue of JSON schemas for kinds without a CRD: a directory, a URL, or a template such as schemas/{{.Group}}/{{.ResourceKind}}_{{.ResourceAPIVersion}}.json. Repeat the flag for several."),
    Flag::new("cache", Text, "", "A directory that keeps downloaded schemas and charts."),
    Flag::new("pull-charts", Bool, "", "With --render, download the remote charts that --cache lacks with helm pull, from any server that the repository names."),
    Flag::new("schema-timeout-seconds", Int, "30", "The time for one request for a schema."),
    Flag::new("insecure-skip-tls-verify", Bool, "", "Accept any certificate from the servers of schemas."),
    Flag::new("substitute", StringArray, "", "The value of a variable of Flux, as NAME=VALUE. Repeat the flag for several."),
    Flag::new("assume-post-build", Bool, "", "With --render, replace variables in every Flux Kustomization, as when a webhook gives each a postBuild."),
    Flag::new("apply-mode", Text, "", "How the documents are sent: client-side, server-side or helm3. Unset: as the tool that owns each."),
    Flag::new("config", Text, "", "The settings file; none if empty. Unset: .kube-apiserver-validate.yaml at the repository's root."),
    Flag::new("config-revision", Text, "", "The git revision that the settings file is read from, such as a pull request's base. Unset: the work tree."),
    Flag::new("allow-read", StringArray, "", "A file or directory outside the repository that its links and paths may lead to. Repeat the flag for several."),
    Flag::new("confine-renderers", Bool, "true", "Run kustomize and helm with a clean environment and, where Linux has Landlock, without other files or a network. A version manager's wrapper may need false."),
    Flag::new("export", Bool, "", "Do not validate, but print the objects that affect validation, such as CRDs and policies, from the cluster of kubectl's current context. Pass that output to --with. No Secret is read."),
    Flag::new("context", Text, "", "The context of the kubeconfig that --export reads, instead of the current one."),
    Flag::new("with", StringArray, "", "Objects that already exist in the cluster, such as CRDs, policies and namespaces. They are not validated. A file, a directory, the output of kubectl get -o yaml, or a snapshot. Repeat the flag for several."),
    Flag::new("against", StringArray, "", "The manifests that were applied before, as a file, a directory or a git revision. The documents are then checked as updates. Repeat the flag for several."),
    Flag::new("as", Text, "", "The user who applies the documents, such as system:serviceaccount:ci:deployer. Unset: an administrator."),
    Flag::new("as-group", StringArray, "", "A group of that user. Repeat the flag for several groups."),
    Flag::new("namespace", Text, "default", "The namespace of the documents that name none. Also -n."),
    Flag::new("kubernetes-version", Text, "", "The cluster's version, from 1.33 to 1.38. A patch version is ignored. Unset: the newest."),
    Flag::new("print", Bool, "", "Write the accepted objects as they would be stored, including Secrets. The report goes to standard error."),
    Flag::new("output", Text, "text", "The format of the report: text, json, junit, sarif or github. Also -o."),
    Flag::new("verbose", Bool, "", "Also list valid documents and skipped files."),
    Flag::new("summary", Bool, "", "End the report with the totals, as it always does."),
    Flag::new("strict", Bool, "true", "Treat unknown and duplicate fields as errors. If false, they are warnings."),
    Flag::new("warnings-as-errors", Bool, "", "Treat warnings, and what could not be checked, as errors."),
    Flag::new("fail-on-unchecked", Bool, "", "End with status 1 if anything that is deployed could not be fully checked."),
    Flag::new("ignore-missing-schemas", Bool, "", "Skip the documents of kinds that have no CRD or schema, which are otherwise errors. This is the default with --render."),
    Flag::new("ignore-filename-pattern", StringArray, "", "A regular expression for paths that are not read. Repeat the flag for several."),
    Flag::new("skip-git-ignored", Bool, "", "In directories, skip the files that git ignores. --render always does."),
    Flag::new("strict-leftovers", Bool, "", "With --render, report errors even in files that no Flux Kustomization or Argo CD Application deploys. If false, they are warnings."),
    Flag::new("skip", Strings, "", "Kinds that are not judged, such as Secret or apps/v1/Deployment."),
    Flag::new("reject", Strings, "", "Kinds that are errors, in the same form."),
    Flag::new("exit-on-error", Bool, "", "Skip the documents that would be applied after the first invalid one."),
];

/// The server's flags that decide about documents. The others would need a port, a file or the network, or do nothing.
const TAKEN: [&str; 17] = [
    "admission-control",
    "admission-control-config-file",
    "allow-privileged",
    "authorization-mode",
    "default-not-ready-toleration-seconds",
    "default-unreachable-toleration-seconds",
    "disable-admission-plugins",
    "emulated-version",
    "emulation-forward-compatible",
    "enable-admission-plugins",
    "etcd-prefix",
    "feature-gates",
    "min-compatibility-version",
    "runtime-config",
    "runtime-config-emulation-forward-compatible",
    "service-cluster-ip-range",
    "service-node-port-range",
];

/// The values of the server's flags that are not given.
const DEFAULTS: [(&str, &str); 7] = [
    // As in nearly every cluster.
    ("allow-privileged", "true"),
    // Reserved ranges, in which no manifest asks for an address that another Service may have got at random.
    ("service-cluster-ip-range", "198.18.0.0/15,2001:db8::/112"),
    // Otherwise the server opens a socket to learn its address.
    ("advertise-address", "192.0.2.1"),
    ("endpoint-reconciler-type", "none"),
    ("enable-priority-and-fairness", "false"),
    // Nothing can be found below it.
    ("data-dir", "/dev/null"),
    // The verdict must not depend on how busy the machine is.
    ("request-timeout", "1h"),
];

/// Parses the arguments. Flags may have one dash, as kubeconform's do, and two have kubectl's letters.
pub(in crate::commands) fn parse(arguments: impl Iterator<Item = OsString>) -> Parsed {
    let spelled_out = |argument: OsString| {
        let text = argument.to_str().unwrap_or_default();
        let (flag, value) = text.split_at(text.find('=').unwrap_or(text.len()));
        match flag {
            "-n" => format!("--namespace{value}").into(),
            "-o" => format!("--output{value}").into(),
            _ => argument,
        }
    };
    Parser::new("kube-apiserver", FLAGS).with(OWN).operands(usize::MAX).single_dash().parse(arguments.map(spelled_out))
}

/// Returns the paths of `--allow-read`. Fails if a repository's link leads an operand or a flag's path anywhere else.
pub(super) fn allowed(flags: &Parsed) -> Result<Vec<PathBuf>> {
    let allowed: Vec<_> = flags.list("allow-read").into_iter().map(PathBuf::from).collect();
    for path in &allowed {
        ensure!(path.exists(), "--allow-read: {} does not exist", path.display());
        check_links(path, &[])?;
    }
    let named = flags.arguments().filter_map(|(flag, value)| match flag {
        "with" | "against" | "cache" | "admission-control-config-file" => Some(Path::new(value)),
        "schema-location" => Catalogue::local_part(value),
        _ => None,
    });
    flags.operands.iter().map(Path::new).chain(named).try_for_each(|path| check_links(path, &allowed))?;
    Ok(allowed)
}

/// Adds the gates and API versions that a rendered repository enables, unless their flag is given.
pub(super) fn with_cluster_flags(given: &Parsed, plan: &Plan, reader: &mut Reader) -> Parsed {
    let (mut flags, mut seen) = (given.with_arguments(given.arguments()), HashSet::new());
    let found = plan.paths.first().filter(|_| plan.renders).map(|path| validate::cluster_flags(path));
    for ClusterFlag { name, value, file, .. } in found.unwrap_or_default() {
        if given.is_given(name) || !seen.insert(value.clone()) {
            continue;
        }
        // The cluster's release may have a gate that this one lacks.
        let more = flags.with_arguments(flags.arguments().chain([(name, value.as_str())]));
        if config(&more).is_ok() {
            reader.note(format!("judged with --{name}={value}, as in {}", file.display()));
            flags = more;
        }
    }
    flags
}

/// Returns what the flags ask to be read.
pub(super) fn plan(flags: &Parsed) -> Result<Plan> {
    let mut plan = Plan {
        renders: flags.bool("render"),
        allowed: allowed(flags)?,
        trusts_renderers: !flags.bool("confine-renderers"),
        pulls_charts: flags.bool("pull-charts"),
        assumes_post_build: flags.bool("assume-post-build"),
        paths: flags.operands.iter().map(PathBuf::from).collect(),
        ..Plan::default()
    };
    if plan.paths.is_empty() {
        plan.paths.push(if plan.renders { "." } else { "-" }.into());
    }
    plan.with = flags.list("with").into_iter().map(PathBuf::from).collect();
    plan.skips_git_ignored = flags.bool("skip-git-ignored");
    plan.has_strict_leftovers = flags.bool("strict-leftovers");
    plan.against = flags.list("against");
    for pair in flags.list("substitute") {
        let (name, value) = pair.split_once('=').ok_or_else(|| anyhow!("--substitute: {pair:?} is not NAME=VALUE"))?;
        plan.variables.push((name.to_owned(), value.to_owned()));
    }
    let version =
        flags.arguments().filter(|(flag, _)| ["kubernetes-version", "emulated-version"].contains(flag)).last();
    let version = version.and_then(|(_, version)| minor(version.trim_start_matches("kube=")).ok());
    plan.version = format!("{}.0", version.unwrap_or_else(|| Minor(NEWEST).to_string()));
    let seconds = flags.int("schema-timeout-seconds");
    ensure!((1..=3600).contains(&seconds), "--schema-timeout-seconds: {seconds} is not between 1 and 3600");
    let catalogue = &mut plan.catalogue;
    catalogue.locations = flags.list("schema-location");
    catalogue.cache = Some(flags.text("cache")).filter(|cache| !cache.is_empty()).map(PathBuf::from);
    catalogue.version = flags.text("kubernetes-version");
    catalogue.is_strict = flags.bool("strict");
    catalogue.is_insecure = flags.bool("insecure-skip-tls-verify");
    catalogue.timeout = Duration::from_secs(seconds.unsigned_abs());
    Ok(plan)
}

/// Returns the configuration of the control plane.
pub(super) fn config(flags: &Parsed) -> Result<Config> {
    let mut arguments: Vec<_> = flags.arguments().filter(|(flag, _)| OWN.iter().all(|own| own.name != *flag)).collect();
    if let Some((flag, _)) = arguments.iter().find(|(flag, _)| !TAKEN.contains(flag)) {
        bail!("--{flag} does not apply to validate; see kube-apiserver validate --help");
    }
    let version = flags.is_given("kubernetes-version").then(|| minor(&flags.text("kubernetes-version"))).transpose()?;
    ensure!(
        version.is_none() || !flags.is_given("emulated-version"),
        "--kubernetes-version and --emulated-version mean the same; give only one"
    );

    // The control plane has no store of its own that could name a version.
    let version = version.unwrap_or_else(|| Minor(NEWEST).to_string());
    if flags.list("emulated-version").is_empty() {
        arguments.push(("emulated-version", version.as_str()));
    }
    arguments.extend(DEFAULTS.into_iter().filter(|(flag, _)| !flags.is_given(flag)));
    Config::from_flags(&flags.with_arguments(arguments)).map_err(|error| anyhow!("{error}"))
}

/// Reads a version as kubectl and kubeconform write it, and returns it without the patch version.
fn minor(text: &str) -> Result<String> {
    let rest = text.trim_start_matches('v').strip_prefix("1.");
    let minor =
        if text == "master" { Some(NEWEST) } else { rest.and_then(|rest| rest.split('.').next()?.parse().ok()) };
    let known = minor.filter(|minor| (OLDEST..=NEWEST).contains(minor)).map(|minor| Minor(minor).to_string());
    known
        .ok_or_else(|| anyhow!("--kubernetes-version: {text:?} is not between {} and {}", Minor(OLDEST), Minor(NEWEST)))
}

pub(super) fn options(flags: &Parsed) -> Result<Options> {
    let (user, groups, namespace) = (flags.text("as"), flags.list("as-group"), flags.text("namespace"));
    ensure!(!user.is_empty() || !flags.is_given("as"), "--as: the user's name is empty");
    ensure!(!user.is_empty() || groups.is_empty(), "--as-group needs --as");
    if let Some(why) = names::dns1123_label(&namespace).first() {
        bail!("--namespace: {namespace:?} is invalid: {why}");
    }
    let mut options = Options {
        namespace,
        user: (!user.is_empty()).then(|| engine::user(&user, &groups)),
        skipped: flags.list("skip"),
        rejected: flags.list("reject"),
        ignores_missing_schemas: flags.bool(if flags.is_given("ignore-missing-schemas") {
            "ignore-missing-schemas"
        } else {
            "render"
        }),
        ..Options::default()
    };
    options.apply_mode = match &*flags.text("apply-mode") {
        "" => None,
        "client-side" => Some(ApplyMode::ClientSide),
        "server-side" => Some(ApplyMode::ServerSide("kubectl")),
        "helm3" => Some(ApplyMode::Helm),
        other => bail!("--apply-mode: {other:?} is not client-side, server-side or helm3"),
    };
    options.allows_unknown_fields = !flags.bool("strict");
    options.treats_warnings_as_errors = flags.bool("warnings-as-errors");
    options.stops_at_error = flags.bool("exit-on-error");
    options.keeps_objects = flags.bool("print");
    options.knows_service_range = flags.is_given("service-cluster-ip-range");
    Ok(options)
}
