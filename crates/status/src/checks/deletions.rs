//! Deletions that do not finish, and what holds them. Only the objects that the cache has marked are read.

use std::collections::{HashMap, HashSet};

use apimachinery::Value;
use storage::cache::Object;

use super::{
    definitions::{is_true, member, time},
    resources::Resources,
};
use crate::{
    report::{Problem, Report},
    units::duration,
};

/// The number of deletions of one resource that are read.
const MAX_READ: usize = 5000;
/// The finalizers that wait for pods to end.
const WAIT_FOR_PODS: [&str; 2] = ["foregroundDeletion", "kubernetes.io/pvc-protection"];
const NAMESPACES: &str = "namespaces";

struct Deletion<'a> {
    resource: &'a str,
    object: &'a Object,
    /// The resource, the namespace and the name.
    subject: String,
    /// The seconds since its grace period ended.
    overdue: i64,
    grace: i64,
    finalizers: Vec<String>,
}

pub(crate) fn check(resources: &Resources, now: i64, stuck_after: i64, report: &mut Report) {
    let (mut stuck, pending): (Vec<_>, Vec<_>) =
        read(resources, now, report).into_iter().partition(|deletion| deletion.overdue >= stuck_after);
    let total = stuck.len() + pending.len();
    // A pod that uses a long grace period rightly holds its owner, its claims and its namespace.
    let draining = pending.iter().filter(|deletion| deletion.overdue + deletion.grace >= stuck_after);
    let draining: HashSet<_> = draining.filter_map(|deletion| deletion.object.namespace()).collect();
    stuck.retain(|deletion| !deletion.waits_for_pods_in().is_some_and(|namespace| draining.contains(namespace)));
    report.pending_deletions = (total - stuck.len()) as u64;

    stuck.sort_by_key(|deletion| (deletion.resource != NAMESPACES, -deletion.overdue));
    let mut holders = HashMap::new();
    for deletion in stuck.iter().chain(&pending) {
        holders.entry(deletion.object.namespace()).or_insert(deletion);
    }
    for deletion in &stuck {
        let (cause, step) = match holders.get(&Some(deletion.object.name())) {
            Some(holder) if deletion.resource == NAMESPACES => {
                let (cause, _) = holder.explain();
                let step = "Finish the deletion of that object, and the namespace follows.";
                (format!("{}, which waits for {cause}", holder.subject), step.to_owned())
            }
            _ => deletion.explain(),
        };
        let message = format!("It has waited {} for {cause}.", duration(deletion.overdue));
        report.add(Problem::new("StuckDeletion", &deletion.subject, message, step));
    }
}

fn read<'a>(resources: &'a Resources, now: i64, report: &mut Report) -> Vec<Deletion<'a>> {
    let mut deletions = Vec::new();
    for (resource, stored) in &resources.stored {
        let mut marked = stored.objects().filter(|object| object.may_be_terminating());
        for object in marked.by_ref().take(MAX_READ) {
            let json = object.json();
            let Some(deadline) = time(&json, "deletionTimestamp") else { continue };
            let grace = member(&json, &["metadata", "deletionGracePeriodSeconds"]).as_i64().unwrap_or(0);
            deletions.push(Deletion {
                resource,
                object,
                subject: format!("{resource} {}", stored.name_of(object.key())),
                overdue: now - deadline,
                grace: grace.clamp(0, i32::MAX.into()),
                finalizers: strings(&member(&json, &["metadata", "finalizers"])),
            });
        }
        if marked.next().is_some() {
            report.unchecked.push(format!("Only the first {MAX_READ} deletions of {resource} were read."));
        }
    }
    deletions
}

impl Deletion<'_> {
    /// Returns the namespace whose pods may be all that it waits for.
    fn waits_for_pods_in(&self) -> Option<&str> {
        if self.resource == NAMESPACES {
            Some(self.object.name())
        } else if !self.finalizers.is_empty() && self.finalizers.iter().all(|it| WAIT_FOR_PODS.contains(&it.as_str())) {
            self.object.namespace()
        } else {
            None
        }
    }

    /// Returns what it waits for, and the next step.
    fn explain(&self) -> (String, String) {
        if !self.finalizers.is_empty() {
            let step = "Check the controller that owns the finalizer. If it is gone for good, remove the finalizer with \
                        `kubectl edit`, which skips its cleanup.";
            return (named(&self.finalizers), step.to_owned());
        }
        let json = self.object.json();
        if self.resource == NAMESPACES {
            let conditions = member(&json, &["status", "conditions"]);
            let failed = conditions.as_array().unwrap_or_default().iter().find(|condition| is_true(condition));
            let cause = named(&strings(&member(&json, &["spec", "finalizers"])));
            return match failed.and_then(|condition| condition.str_at(&["message"])) {
                Some(why) => (format!("{cause}: {why}"), "Remove that cause, and the namespace follows.".to_owned()),
                None => (cause, "Check that the namespace controller and the finalizer's owner run.".to_owned()),
            };
        }
        match member(&json, &["spec", "nodeName"]).as_str() {
            Some(node) if self.resource == "pods" => (
                format!("the kubelet of {node}"),
                format!("Check the node {node}. If it is gone for good, delete the pod with --force."),
            ),
            _ => ("its removal".to_owned(), "Delete it again.".to_owned()),
        }
    }
}

fn strings(list: &Value) -> Vec<String> {
    list.as_array().unwrap_or_default().iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn named(finalizers: &[String]) -> String {
    match finalizers {
        [] => "its removal".to_owned(),
        [one] => format!("the finalizer {one}"),
        all => format!("the finalizers {}", all.join(", ")),
    }
}
