//! Reads from a cluster what governs manifests. kubectl makes the requests, so every kind of kubeconfig works.

use std::{collections::BTreeSet, process::Command};

use apimachinery::{
    Value,
    codec::yaml,
    json,
    meta::{Meta, kind_of},
};
use registry::fields::items;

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

/// Returns the objects of the current kubeconfig's cluster that `--with` needs, as YAML, and what was left out. It only
/// lists, and never asks for a Secret.
///
/// # Errors
/// kubectl is missing, or has failed other than for lack of a permission or a resource.
pub fn export() -> Result<(Vec<u8>, Vec<String>), CheckError> {
    let (mut objects, mut omitted) = (Vec::new(), Vec::new());
    for resource in GOVERNING {
        objects.extend(list(resource, &mut omitted)?);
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
        let all = list(&format!("{}.{}.{}", kind.kind, kind.version, kind.group), &mut omitted)?;
        objects.extend(all.into_iter().filter(|object| parameters.has(&kind_of(object), object)));
    }
    for resource in CHARGED.into_iter().filter(|_| !limited.is_empty()) {
        objects.extend(
            list(resource, &mut omitted)?.into_iter().filter(|object| limited.contains(Meta::of(object).namespace())),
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

fn list(resource: &str, omitted: &mut Vec<String>) -> Result<Vec<Value>, CheckError> {
    let mut command = Command::new("kubectl");
    command.args(["get", "--all-namespaces", "--output=json", "--show-managed-fields", "--", resource]);
    match program::output(command) {
        Ok(list) => Ok(items(&json::decode(&list).map_err(CheckError::new)?, &["items"]).to_vec()),
        Err(why) if why.contains("doesn't have a resource type") => Ok(Vec::new()),
        Err(why) if why.contains("(Forbidden)") => {
            omitted.push(format!("{resource}, which the user may not list"));
            Ok(Vec::new())
        }
        Err(why) => Err(CheckError(format!("cannot list {resource}: {}", why.lines().last().unwrap_or_default()))),
    }
}
