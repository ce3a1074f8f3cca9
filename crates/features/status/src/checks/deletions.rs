//! Deletions that do not finish, and what holds them. Only the objects that the cache has marked are read.

mod causes;
mod progress;

use std::{
    cell::OnceCell,
    collections::{HashMap, HashSet},
    time::Duration,
};

use apimachinery::{Value, json::scan};
use storage::cache::Object;

use self::{causes::Causes, progress::Progress};
use super::{
    definitions::{is_true, member, time},
    resources::{Resources, Stored},
};
use crate::{
    report::{Problem, Report},
    units::duration,
};

/// The number of deletions of one resource that are read.
const MAX_READ: usize = 5000;
/// How long a backlog may always pause, in seconds.
const PAUSE: i64 = 5;
/// How often kube-controller-manager looks at every namespace by default, in seconds.
const RESYNC: i64 = 300;
const CLAIM_PROTECTION: &str = "kubernetes.io/pvc-protection";
/// The finalizers that wait for pods to end.
const WAIT_FOR_PODS: [&str; 2] = ["foregroundDeletion", CLAIM_PROTECTION];
const NAMESPACES: &str = "namespaces";
const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";

struct Deletion<'a> {
    resource: &'a str,
    object: &'a Object,
    /// The resource, the namespace and the name.
    subject: String,
    /// The seconds since its grace period ended.
    overdue: i64,
    grace: i64,
    /// Never empty.
    waits: Vec<Wait>,
}

/// What a deletion waits for.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Wait {
    /// The kubelet of this node.
    Kubelet(String),
    Finalizer(String),
    /// The namespace controller, or another request to delete it.
    Removal,
}

pub(crate) fn check(resources: &Resources, now: i64, stuck_after: i64, report: &mut Report) {
    let (mut stuck, mut pending): (Vec<_>, Vec<_>) =
        read(resources, now, report).into_iter().partition(|deletion| deletion.overdue >= stuck_after);
    let total = stuck.len() + pending.len();
    if !stuck.is_empty() {
        let progress = Progress::read(resources, now, Duration::from_secs(stuck_after.max(PAUSE).unsigned_abs()));
        pending.extend(stuck.extract_if(.., |deletion| progress.reaches(deletion)));
    }
    // A pod in a long grace period or a moving backlog rightly holds its owner and its claims.
    let draining = pending.iter().filter(|deletion| deletion.overdue + deletion.grace >= stuck_after);
    let draining: HashSet<_> = draining.filter_map(|deletion| deletion.object.namespace()).collect();
    stuck.retain(|deletion| !deletion.waits_for_pods_in().is_some_and(|namespace| draining.contains(namespace)));
    // A namespace gets no new content, so any deletion in it is one that it waits for.
    let emptying: HashSet<_> = pending.iter().filter_map(|deletion| deletion.object.namespace()).collect();
    stuck.retain(|deletion| deletion.resource != NAMESPACES || !emptying.contains(deletion.object.name()));
    drop_sleeping_namespaces(&mut stuck, resources, now, stuck_after);
    report.pending_deletions = (total - stuck.len()) as u64;

    stuck.sort_by_key(|deletion| (deletion.resource != NAMESPACES, -deletion.overdue));
    let mut holders = HashMap::new();
    for deletion in stuck.iter().chain(&pending) {
        holders.entry(deletion.object.namespace()).or_insert(deletion);
    }
    // Deletions with one cause get the message of the oldest, and so share its line.
    let (mut causes, mut messages) = (Causes::new(resources), HashMap::new());
    for deletion in &stuck {
        let (holder, cause, step) = match holders.get(&Some(deletion.object.name())) {
            Some(holder) if deletion.resource == NAMESPACES => {
                let step = "Finish the deletion of that object, and the namespace follows.";
                (format!("{}, which waits for ", holder.subject), causes.explain(holder).0, step.to_owned())
            }
            _ => {
                let (cause, step) = causes.explain(deletion);
                (String::new(), cause, step)
            }
        };
        let message = format!("It has waited {} for {holder}{cause}.", duration(deletion.overdue));
        let message = messages.entry((holder.is_empty(), cause)).or_insert(message);
        report.add(Problem::new("StuckDeletion", &deletion.subject, message.as_str(), step));
    }
}

/// Once kube-controller-manager has seen pods in a namespace, it sleeps for half of their grace period or until its
/// [`RESYNC`], however soon they end.
fn drop_sleeping_namespaces(stuck: &mut Vec<Deletion<'_>>, resources: &Resources, now: i64, stuck_after: i64) {
    let held: HashSet<_> = stuck.iter().filter_map(|deletion| deletion.object.namespace()).collect();
    let (period, progress) = (RESYNC + stuck_after, OnceCell::new());
    stuck.retain(|deletion| {
        let is_recent = || {
            let read = || Progress::read(resources, now, Duration::from_secs(period.unsigned_abs()));
            deletion.overdue < period || progress.get_or_init(read).reaches(deletion)
        };
        !(deletion.awaits_next_pass() && !held.contains(deletion.object.name()) && is_recent())
    });
}

fn read<'a>(resources: &'a Resources, now: i64, report: &mut Report) -> Vec<Deletion<'a>> {
    let mut deletions = Vec::new();
    for (resource, stored) in &resources.stored {
        let mut marked = stored.objects().filter(|object| object.may_be_terminating());
        deletions.extend(marked.by_ref().take(MAX_READ).filter_map(|it| Deletion::of(resource, stored, it, now)));
        if marked.next().is_some() {
            report.unchecked.push(format!("Only the first {MAX_READ} deletions of {resource} were read."));
        }
    }
    deletions
}

impl<'a> Deletion<'a> {
    /// Returns `None` if the object is not being deleted.
    fn of(resource: &'a str, stored: &Stored, object: &'a Object, now: i64) -> Option<Self> {
        let json = object.json();
        let overdue = now - time(&json, "deletionTimestamp")?;
        let grace = member(&json, &["metadata", "deletionGracePeriodSeconds"]).as_i64().unwrap_or(0);
        let mut waits = Vec::new();
        if resource == "pods" && grace > 0 {
            waits.extend(scan::text(&json, &["spec", "nodeName"]).map(|node| Wait::Kubelet(node.into_owned())));
        }
        waits.extend(strings(&member(&json, &["metadata", "finalizers"])).map(|name| Wait::Finalizer(name.to_owned())));
        if waits.is_empty() {
            waits.push(Wait::Removal);
        }
        let subject = format!("{resource} {}", stored.name_of(object.key()));
        Some(Deletion { resource, object, subject, overdue, grace: grace.clamp(0, i32::MAX.into()), waits })
    }

    /// Returns whether it is a namespace that its controller has begun to empty, without a failure. While the stock one
    /// waits for pods, all conditions are false.
    fn awaits_next_pass(&self) -> bool {
        if self.resource != NAMESPACES {
            return false;
        }
        let json = self.object.json();
        let conditions = member(&json, &["status", "conditions"]);
        let conditions = conditions.as_array().unwrap_or_default();
        let is_about_content = |condition: &Value| {
            matches!(condition.str_at(&["type"]), Some("NamespaceContentRemaining" | "NamespaceFinalizersRemaining"))
        };
        strings(&member(&json, &["spec", "finalizers"])).any(|finalizer| finalizer == "kubernetes")
            && conditions.iter().any(is_about_content)
            && conditions.iter().filter(|condition| is_true(condition)).all(is_about_content)
    }

    /// Returns the namespace whose pods may be all that it waits for.
    fn waits_for_pods_in(&self) -> Option<&str> {
        if self.waits.iter().all(|wait| wait.finalizer().is_some_and(|name| WAIT_FOR_PODS.contains(&name))) {
            self.object.namespace()
        } else {
            None
        }
    }
}

impl Wait {
    fn finalizer(&self) -> Option<&str> {
        if let Wait::Finalizer(name) = self { Some(name) } else { None }
    }
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().unwrap_or_default().iter().filter_map(Value::as_str)
}
