//! The flags of `validate`, and the control plane and options that they stand for.

use std::ffi::OsString;

use anyhow::{Result, anyhow, bail, ensure};
use apimachinery::meta::names;
use configuration::{
    config::Config,
    flags::{
        FLAGS, Flag, Parsed,
        ValueKind::{Bool, String as Text, StringArray, Strings},
    },
};
use flags::Parser;
use registry::features::{BINARY, Minor, OLDEST};
use validate::engine::{self, Options};

#[rustfmt::skip]
pub(super) const OWN: &[Flag] = &[
    Flag::new("with", StringArray, "", "What the cluster already has, such as CRDs, policies and namespaces, which is not judged. A file, a directory, the output of kubectl get -o yaml, or a snapshot. Repeat the flag for several."),
    Flag::new("against", StringArray, "", "The manifests that were applied before, as a file or directory. The documents are then checked as updates. Repeat the flag for several."),
    Flag::new("as", Text, "", "The user who applies the documents, such as system:serviceaccount:ci:deployer. Unset: an administrator."),
    Flag::new("as-group", StringArray, "", "A group of that user. Repeat the flag for several groups."),
    Flag::new("namespace", Text, "default", "The namespace of the documents that name none. Also -n."),
    Flag::new("kubernetes-version", Text, "", "The cluster's version, from 1.33 to 1.36. A patch version is ignored. Unset: the newest."),
    Flag::new("print", Bool, "", "Write the accepted objects as they would be stored, including Secrets. The report goes to standard error."),
    Flag::new("output", Text, "text", "The format of the report: text, json, junit, sarif or github. Also -o."),
    Flag::new("verbose", Bool, "", "Also list valid documents and skipped files."),
    Flag::new("summary", Bool, "", "End the report with the totals, as it always does."),
    Flag::new("strict", Bool, "true", "Treat unknown and duplicate fields as errors. If false, they are warnings."),
    Flag::new("warnings-as-errors", Bool, "", "Treat warnings, and what could not be checked, as errors."),
    Flag::new("ignore-missing-schemas", Bool, "", "Skip the documents of kinds that have no CRD, which are otherwise errors."),
    Flag::new("ignore-filename-pattern", StringArray, "", "A regular expression for paths that are not read. Repeat the flag for several."),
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
const DEFAULTS: [(&str, &str); 8] = [
    // As in nearly every cluster.
    ("allow-privileged", "true"),
    ("authorization-mode", "Node,RBAC"),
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
    arguments.extend(version.as_deref().map(|version| ("emulated-version", version)));
    arguments.extend(DEFAULTS.into_iter().filter(|(flag, _)| !flags.is_given(flag)));
    Config::from_flags(&flags.with_arguments(arguments)).map_err(|error| anyhow!("{error}"))
}

/// Reads a version as kubectl and kubeconform write it, and returns it without the patch version.
fn minor(text: &str) -> Result<String> {
    let rest = text.trim_start_matches('v').strip_prefix("1.");
    let minor =
        if text == "master" { Some(BINARY) } else { rest.and_then(|rest| rest.split('.').next()?.parse().ok()) };
    let known = minor.filter(|minor| (OLDEST..=BINARY).contains(minor)).map(|minor| Minor(minor).to_string());
    known
        .ok_or_else(|| anyhow!("--kubernetes-version: {text:?} is not between {} and {}", Minor(OLDEST), Minor(BINARY)))
}

pub(super) fn options(flags: &Parsed) -> Result<Options> {
    let (user, groups, namespace) = (flags.text("as"), flags.list("as-group"), flags.text("namespace"));
    ensure!(!user.is_empty() || !flags.is_given("as"), "--as: the user's name is empty");
    ensure!(!user.is_empty() || groups.is_empty(), "--as-group needs --as");
    if let Some(why) = names::dns1123_label(&namespace).first() {
        bail!("--namespace: {namespace:?} is invalid: {why}");
    }
    let mut options = Options::default();
    options.namespace = namespace;
    options.user = (!user.is_empty()).then(|| engine::user(&user, &groups));
    options.skipped = flags.list("skip");
    options.rejected = flags.list("reject");
    options.ignores_missing_schemas = flags.bool("ignore-missing-schemas");
    options.allows_unknown_fields = !flags.bool("strict");
    options.treats_warnings_as_errors = flags.bool("warnings-as-errors");
    options.stops_at_error = flags.bool("exit-on-error");
    options.keeps_objects = flags.bool("print");
    options.knows_service_range = flags.is_given("service-cluster-ip-range");
    Ok(options)
}
