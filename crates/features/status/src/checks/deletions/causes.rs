//! Says what a deletion waits for, and what to do about it.

use std::collections::HashMap;

use apimachinery::json::scan;

use super::{CLAIM_PROTECTION, Deletion, NAMESPACES, Wait, strings};
use crate::checks::{
    definitions::{is_true, member},
    resources::Resources,
};

const VOLUME_PROTECTION: &str = "kubernetes.io/pv-protection";
/// Finalizers of Kubernetes, and until when each rightly stays.
const PURPOSES: [(&str, &str); 11] = [
    (CLAIM_PROTECTION, "no pod uses the claim"),
    (VOLUME_PROTECTION, "no claim is bound to the volume"),
    ("kubernetes.io/vac-protection", "no claim or volume uses the class"),
    ("foregroundDeletion", "the object's dependents are gone"),
    ("orphan", "the object's dependents are released"),
    ("customresourcecleanup.apiextensions.k8s.io", "the CRD's objects are gone"),
    ("networking.k8s.io/service-cidr-finalizer", "no Service needs an address of the range"),
    ("service.kubernetes.io/load-balancer-cleanup", "the load balancer is deleted"),
    ("batch.kubernetes.io/job-tracking", "the Job has counted the pod"),
    ("resource.kubernetes.io/delete-protection", "no pod uses the devices"),
    ("scheduling.k8s.io/podgroup-protection", "the group's pods have ended"),
];

pub(super) struct Causes<'a> {
    resources: &'a Resources,
    /// For each namespace whose pods were read, the claims in use and a pod that uses each.
    claims: HashMap<&'a str, HashMap<String, &'a str>>,
}

impl<'a> Causes<'a> {
    pub(super) fn new(resources: &'a Resources) -> Self {
        Causes { resources, claims: HashMap::new() }
    }

    /// Returns what a deletion waits for, and the next step.
    pub(super) fn explain(&mut self, deletion: &Deletion<'a>) -> (String, String) {
        if let Some(Wait::Kubelet(node)) = deletion.waits.first() {
            let step = format!("Check the node {node}. If it is gone for good, delete the pod with --force.");
            return (format!("the kubelet of {node}"), step);
        }
        let finalizers: Vec<_> = deletion.waits.iter().filter_map(Wait::finalizer).collect();
        if let Some((kind, name)) = self.user_of(deletion, &finalizers) {
            let step = format!("Delete that {kind} once it no longer needs the data, and the deletion follows.");
            (format!("the {kind} {name}, which still uses it"), step)
        } else if !finalizers.is_empty() {
            (named(&finalizers), next_step(&finalizers))
        } else if deletion.resource == NAMESPACES {
            explain_namespace(&deletion.object.json())
        } else {
            ("its removal".to_owned(), "Delete it again.".to_owned())
        }
    }

    /// Returns the kind and the name of what uses a protected claim or volume.
    fn user_of(&mut self, deletion: &Deletion<'a>, finalizers: &[&str]) -> Option<(&'static str, String)> {
        if finalizers.contains(&CLAIM_PROTECTION) {
            let namespace = deletion.object.namespace()?;
            let used = self.claims.entry(namespace).or_insert_with(|| claims_in_use(self.resources, namespace));
            return Some(("pod", format!("{namespace}/{}", used.get(deletion.object.name())?)));
        }
        let json = deletion.object.json();
        if finalizers.contains(&VOLUME_PROTECTION) && scan::text(&json, &["status", "phase"])? == "Bound" {
            let [namespace, name] = ["namespace", "name"].map(|key| scan::text(&json, &["spec", "claimRef", key]));
            return Some(("claim", format!("{}/{}", namespace?, name?)));
        }
        None
    }
}

fn claims_in_use<'a>(resources: &'a Resources, namespace: &str) -> HashMap<String, &'a str> {
    let mut used = HashMap::new();
    for pod in resources.stored.get("pods").into_iter().flat_map(|pods| pods.objects_in(namespace)) {
        let json = pod.json();
        if scan::text(&json, &["spec", "nodeName"]).is_none() {
            continue;
        }
        for volume in member(&json, &["spec", "volumes"]).as_array().unwrap_or_default() {
            if let Some(claim) = volume.str_at(&["persistentVolumeClaim", "claimName"]) {
                used.insert(claim.to_owned(), pod.name());
            } else if volume.get("ephemeral").is_some() {
                used.insert(format!("{}-{}", pod.name(), volume.str_at(&["name"]).unwrap_or_default()), pod.name());
            }
        }
    }
    used
}

/// Nothing here can tell that a finalizer has no work left, so no step is to remove one.
fn next_step(finalizers: &[&str]) -> String {
    match PURPOSES.iter().find(|(name, _)| finalizers.contains(name)) {
        Some((name, end)) => {
            format!("{name} stays until {end}. If that is so already, check that its controller runs.")
        }
        None => "Check that the finalizer's controller runs, and read its log and the object's events.".to_owned(),
    }
}

fn explain_namespace(json: &[u8]) -> (String, String) {
    let (conditions, finalizers) = (member(json, &["status", "conditions"]), member(json, &["spec", "finalizers"]));
    let cause = named(&Vec::from_iter(strings(&finalizers)));
    let Some(failed) = conditions.as_array().unwrap_or_default().iter().find(|condition| is_true(condition)) else {
        let step = "Check that the namespace controller and the finalizer's owner run. kube-controller-manager can take \
                    five minutes to notice that the last pod has ended.";
        return (cause, step.to_owned());
    };
    let why = match failed.str_at(&["type"]) {
        // A webhook that refuses the deletion of a Secret may quote it.
        Some("NamespaceDeletionContentFailure") => "its content cannot be deleted, and `kubectl describe` says why",
        _ => failed.str_at(&["message"]).unwrap_or_default(),
    };
    (format!("{cause}: {why}"), "Remove that cause, and the namespace follows.".to_owned())
}

fn named(finalizers: &[&str]) -> String {
    match finalizers {
        [] => "its removal".to_owned(),
        [one] => format!("the finalizer {one}"),
        all => format!("the finalizers {}", all.join(", ")),
    }
}
