//! Reads from a cluster what governs manifests. kubectl makes the requests, so every kind of kubeconfig works.

use std::{collections::BTreeSet, fs, process::Command};

use apimachinery::{
    Value,
    codec::yaml,
    fields::items,
    json,
    meta::{Meta, kind_of},
    object,
};

use crate::{engine::Parameters, error::CheckError, program};

const GOVERNING: [&str; 15] = [
    "namespaces",
    "customresourcedefinitions.apiextensions.k8s.io",
    "limitranges",
    "resourcequotas",
    "serviceaccounts",
    "priorityclasses.scheduling.k8s.io",
    "runtimeclasses.node.k8s.io",
    "storageclasses.storage.k8s.io",
    "ingressclasses.networking.k8s.io",
    "validatingadmissionpolicies.admissionregistration.k8s.io",
    "validatingadmissionpolicybindings.admissionregistration.k8s.io",
    "mutatingadmissionpolicies.admissionregistration.k8s.io",
    "mutatingadmissionpolicybindings.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
];

/// What tells whose a quota's usage is.
const CHARGED: [&str; 8] = [
    "deployments.apps",
    "statefulsets.apps",
    "daemonsets.apps",
    "jobs.batch",
    "cronjobs.batch",
    "replicationcontrollers",
    "services",
    "persistentvolumeclaims",
];

/// Returns the objects of a context's cluster that `--with` needs, as YAML, and what was left out. An empty name means
/// the current context. It changes nothing, and never asks for a Secret.
///
/// # Errors
/// kubectl is missing, or has failed other than for lack of a permission or a resource.
pub fn export_context(context: &str) -> Result<(Vec<u8>, Vec<String>), CheckError> {
    let (mut objects, mut omitted) = (Vec::new(), Vec::new());
    for resource in GOVERNING {
        objects.extend(list(context, Listed::of(resource), &mut omitted)?);
    }
    if objects.is_empty() {
        return Err(CheckError(format!("nothing could be read: {}", omitted.first().map_or("", String::as_str))));
    }
    let quotas = objects.iter().filter(|object| kind_of(object).kind == "ResourceQuota");
    let limited: BTreeSet<_> = quotas.map(|quota| Meta::of(quota).namespace().to_owned()).collect();
    let parameters = Parameters::of(objects.iter());
    let kinds: BTreeSet<_> =
        objects.iter().filter_map(|policy| policy.at(&["spec", "paramKind"])).map(kind_of).collect();
    for kind in kinds {
        if kind.group.is_empty() && kind.kind.to_lowercase().starts_with("secret") {
            omitted.push("the Secrets that are parameters of policies".to_owned());
            continue;
        }
        let all =
            list(context, Listed { name: &kind.kind, version: Some(&kind.version), group: &kind.group }, &mut omitted)?;
        objects.extend(all.into_iter().filter(|object| parameters.has(&kind_of(object), object)));
    }
    for resource in CHARGED.into_iter().filter(|_| !limited.is_empty()) {
        objects.extend(
            list(context, Listed::of(resource), &mut omitted)?
                .into_iter()
                .filter(|object| limited.contains(Meta::of(object).namespace())),
        );
    }
    let mut text = Vec::new();
    for mut object in objects {
        object.remove_at(&["metadata", "resourceVersion"]);
        text.extend_from_slice(b"---\n");
        text.extend_from_slice(&yaml::encode(&object));
    }
    Ok((text, omitted))
}

/// A resource, by its plural or its kind.
#[derive(Clone, Copy)]
struct Listed<'a> {
    name: &'a str,
    version: Option<&'a str>,
    group: &'a str,
}

impl<'a> Listed<'a> {
    fn of(resource: &'a str) -> Self {
        let (name, group) = resource.split_once('.').unwrap_or((resource, ""));
        Listed { name, version: None, group }
    }
}

fn list(context: &str, listed: Listed<'_>, omitted: &mut Vec<String>) -> Result<Vec<Value>, CheckError> {
    let resource = match listed {
        Listed { name, version: Some(version), group } => format!("{name}.{version}.{group}"),
        Listed { name, group: "", .. } => name.to_owned(),
        Listed { name, group, .. } => format!("{name}.{group}"),
    };
    let why =
        match kubectl(context, &["get", "--all-namespaces", "--output=json", "--show-managed-fields", "--", &resource])
        {
            Ok(list) => return Ok(items(&list, &["items"]).to_vec()),
            Err(why) => why,
        };
    // kubectl has one status for all failures, so the server is asked for the cause.
    match served_plural(context, listed) {
        Ok(None) => {}
        Ok(Some(plural)) if is_forbidden(context, listed.group, &plural).unwrap_or(false) => {
            omitted.push(format!("{resource}, which the user may not list"))
        }
        _ => return Err(CheckError(format!("cannot list {resource}: {why}"))),
    }
    Ok(Vec::new())
}

/// Looks a resource up in discovery.
fn served_plural(context: &str, Listed { name, version, group }: Listed<'_>) -> Result<Option<String>, CheckError> {
    let all = kubectl(context, &["get", "--raw=/apis"])?;
    let groups = items(&all, &["groups"]).iter().filter(|served| served.str_at(&["name"]) == Some(group));
    let versions =
        groups.flat_map(|group| items(group, &["versions"])).filter_map(|served| served.str_at(&["version"]));
    let (prefix, versions) =
        if group.is_empty() { ("/api".to_owned(), vec!["v1"]) } else { (format!("/apis/{group}"), versions.collect()) };
    for served in versions.into_iter().filter(|served| version.is_none_or(|wanted| wanted == *served)) {
        for resource in items(&kubectl(context, &["get", &format!("--raw={prefix}/{served}")])?, &["resources"]) {
            let [plural, kind] = ["name", "kind"].map(|field| resource.str_at(&[field]).unwrap_or_default());
            if !plural.contains('/') && [plural, kind].contains(&name) {
                return Ok(Some(plural.to_owned()));
            }
        }
    }
    Ok(None)
}

fn is_forbidden(context: &str, group: &str, plural: &str) -> Result<bool, CheckError> {
    let mut review = object! { "apiVersion" => "authorization.k8s.io/v1", "kind" => "SelfSubjectAccessReview" };
    review.set(&["spec", "resourceAttributes"], object! { "verb" => "list", "group" => group, "resource" => plural });
    let file = tempfile::NamedTempFile::new().map_err(CheckError::new)?;
    fs::write(&file, json::encode_text(&review)).map_err(CheckError::new)?;
    let answer =
        kubectl(context, &["create", "--validate=false", "--output=json", "-f", &file.path().to_string_lossy()])?;
    Ok(answer.at(&["status", "allowed"]) == Some(&Value::Bool(false)))
}

fn kubectl(context: &str, arguments: &[&str]) -> Result<Value, CheckError> {
    let mut command = Command::new("kubectl");
    if !context.is_empty() {
        command.arg(format!("--context={context}"));
    }
    command.args(arguments);
    let printed = program::output(command).map_err(|why| CheckError::new(why.lines().last().unwrap_or_default()))?;
    json::decode(&printed).map_err(CheckError::new)
}
