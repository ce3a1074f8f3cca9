//! Tells a backlog that moves from one that is stuck, by the changes that the watch caches still have.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use apimachinery::json::scan;

use super::{DEFINITIONS, Deletion, MAX_READ, NAMESPACES, Wait};
use crate::checks::resources::Resources;

/// What has ended lately.
#[derive(Default)]
pub(super) struct Progress<'a> {
    /// For each resource, the waits that have ended, and how overdue the oldest would be by now.
    waits: HashMap<(&'a str, Wait), i64>,
    /// The resources, the namespaces and the owners' UIDs of the objects that were removed.
    resources: HashSet<&'a str>,
    namespaces: HashSet<String>,
    owners: HashSet<String>,
}

impl<'a> Progress<'a> {
    pub(super) fn read(resources: &'a Resources, now: i64, period: Duration) -> Self {
        let mut progress = Progress::default();
        for (resource, stored) in &resources.stored {
            let replaced = stored.lister.running_cache().map(|cache| cache.replaced_within(period)).unwrap_or_default();
            let changes = replaced.iter().map(|old| (old, stored.successor_of(old)));
            for (old, new) in changes.filter(|(old, new)| old.may_be_terminating() || new.is_none()).take(MAX_READ) {
                if let Some(before) = Deletion::of(resource, stored, old, now) {
                    let after = new.and_then(|new| Deletion::of(resource, stored, new, now));
                    let remaining: HashSet<_> = after.into_iter().flat_map(|after| after.waits).collect();
                    for wait in before.waits.into_iter().filter(|wait| !remaining.contains(wait)) {
                        let oldest = progress.waits.entry((resource.as_str(), wait)).or_insert(before.overdue);
                        *oldest = before.overdue.max(*oldest);
                    }
                }
                if new.is_none() {
                    progress.resources.insert(resource.as_str());
                    progress.namespaces.extend(old.namespace().map(str::to_owned));
                    let json = old.json();
                    let owners = scan::field(&json, &["metadata", "ownerReferences"]).into_iter().flat_map(scan::items);
                    progress.owners.extend(owners.filter_map(|owner| scan::text(owner, &["uid"])).map(String::from));
                }
            }
        }
        progress
    }

    /// Returns whether what a deletion waits for has moved.
    pub(super) fn reaches(&self, deletion: &Deletion<'a>) -> bool {
        let name = deletion.object.name();
        let is_emptying = match deletion.resource {
            NAMESPACES => self.namespaces.contains(name),
            DEFINITIONS => self.resources.contains(name),
            _ => {
                scan::text(&deletion.object.json(), &["metadata", "uid"]).is_some_and(|uid| self.owners.contains(&*uid))
            }
        };
        // A controller that ends only much newer waits has left this one behind.
        let ended = |wait: &Wait| self.waits.get(&(deletion.resource, wait.clone()));
        is_emptying || deletion.waits.iter().filter_map(ended).any(|overdue| *overdue >= deletion.overdue / 2)
    }
}
