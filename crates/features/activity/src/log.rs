//! The tables of what each client did.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use apimachinery::{Str, request::RequestInfo};
use auth::User;
use parking_lot::Mutex;

use crate::{
    findings::grouped,
    grants::{Need, Needs},
    implied::Cluster,
    loops::Loops,
    policy::Held,
    report::{ActivityReport, ClientActivity, Count, FindingKind, RewrittenObject},
    tally::{MAX_FIELDS, Tally},
};

const MAX_CLIENTS: usize = 100;
/// An operator at rest still renews its lease, and reviews its callers.
pub(crate) const ROUTINE_GROUPS: [&str; 3] = ["coordination.k8s.io", "authentication.k8s.io", "authorization.k8s.io"];

/// One server's record of what its clients did.
#[derive(Default)]
pub struct ActivityLog(Mutex<Clients>);

#[derive(Default)]
struct Clients {
    by_name: BTreeMap<Str, Client>,
    dropped: u64,
    /// Whether any entry has been forgotten.
    was_cleared: bool,
    /// The objects other than Leases that are used for leader election.
    leader_locks: Tally,
    /// Weak, because the server's tables lead back to the log, which also outlives them.
    cluster: Weak<Cluster>,
}

#[derive(Clone, Default)]
pub(crate) struct Client {
    user: Str,
    /// Whether earlier requests may have been forgotten.
    began_late: bool,
    /// As of its last request, because a suite may uninstall the operator before the report is made.
    held: Held,
    pub(crate) needs: Needs,
    pub(crate) requests: u64,
    pub(crate) writes: u64,
    pub(crate) last_write: String,
    pub(crate) unchanged: Tally,
    pub(crate) conflicts: Tally,
    pub(crate) rewritten: Tally<Rewrites>,
    pub(crate) lists: Tally,
    pub(crate) deprecated: Tally,
    pub(crate) loops: Loops,
}

#[derive(Clone, Default)]
pub(crate) struct Rewrites {
    fields: Tally<(), MAX_FIELDS>,
    /// The resourceVersion that the last one replaced.
    replaced: String,
}

impl ActivityLog {
    /// Returns the report on one user, or on all.
    pub fn report(&self, user: Option<&str>) -> ActivityReport {
        let all = self.0.lock();
        let chosen = all.by_name.values().filter(|client| user.is_none_or(|user| client.user == user));
        let (clients, dropped): (Vec<Client>, _) = (chosen.cloned().collect(), all.dropped);
        let leader_locks = all.leader_locks.clone();
        drop(all);
        ActivityReport { clients: clients.iter().map(|client| client.report(&leader_locks)).collect(), dropped }
    }

    /// Returns the number of a user's writes, if it has made any request.
    pub fn writes(&self, user: &str) -> Option<u64> {
        self.update(user, |client| client.writes)
    }

    pub(crate) fn forget(&self, user: Option<&str>) {
        let mut all = self.0.lock();
        let before = all.by_name.len();
        all.by_name.retain(|name, _| user.is_some_and(|user| name != user));
        all.was_cleared |= all.by_name.len() < before;
        if user.is_none() {
            all.dropped = 0;
        }
    }

    pub(crate) fn attach(&self, cluster: &Arc<Cluster>) {
        self.0.lock().cluster = Arc::downgrade(cluster);
    }

    /// Returns the cluster, if the user has an entry.
    pub(crate) fn cluster_for(&self, user: &User) -> Option<Arc<Cluster>> {
        if self.has(user) { self.0.lock().cluster.upgrade() } else { None }
    }

    pub(crate) fn held_by(&self, user: &User) -> Held {
        let cluster = self.0.lock().cluster.upgrade();
        cluster.map(|cluster| cluster.policy().held_by(user)).unwrap_or_default()
    }

    pub(crate) fn has(&self, user: &User) -> bool {
        self.0.lock().by_name.contains_key(&user.name)
    }

    /// Gives a user an entry, if there is room.
    pub(crate) fn register(&self, user: &User, held: Held) {
        let mut all = self.0.lock();
        if all.by_name.len() >= MAX_CLIENTS && !all.by_name.contains_key(&user.name) {
            all.dropped += 1;
            return;
        }
        let new = Client { user: user.name.clone(), began_late: all.was_cleared, ..Client::default() };
        all.by_name.entry(user.name.clone()).or_insert(new).held = held;
    }

    /// Records a permission, if the user has an entry.
    pub(crate) fn need(&self, user: &User, info: &RequestInfo, need: Need) {
        if self.has(user) {
            let held = self.held_by(user);
            self.update(&user.name, |client| {
                client.needs.add(&held, info, need);
                // Requests for resources are the better source, since a review may name other groups.
                if client.requests == 0 {
                    client.held = held;
                }
            });
        }
    }

    pub(crate) fn add_leader_lock(&self, object: &str) {
        self.0.lock().leader_locks.add(object);
    }

    pub(crate) fn update_all(&self, change: impl FnMut(&mut Client)) {
        self.0.lock().by_name.values_mut().for_each(change);
    }

    /// Changes a user's entry, if it has one.
    pub(crate) fn update<T>(&self, user: &str, change: impl FnOnce(&mut Client) -> T) -> Option<T> {
        self.0.lock().by_name.get_mut(user).map(change)
    }
}

impl Client {
    /// Counts a change of an object. Of concurrent updates of one version, only one can be stored.
    pub(crate) fn rewrite(&mut self, object: &str, version: &str, fields: &[String]) {
        if version.is_empty() || self.rewritten.get_mut(object).is_none_or(|last| last.replaced != version) {
            let rewrites = self.rewritten.add(object);
            version.clone_into(&mut rewrites.replaced);
            fields.iter().for_each(|field| *rewrites.fields.add(field));
        }
    }

    fn report(&self, leader_locks: &Tally) -> ClientActivity {
        let fields: BTreeMap<_, _> =
            self.rewritten.iter().map(|(name, _, rewrites)| (name, &rewrites.fields)).collect();
        let fields_of = |name: &str| fields[name].top(2);
        let with_fields = |Count { name, count }| RewrittenObject { fields: fields_of(&name), name, count };
        let without_locks = |mut objects: Vec<Count>| {
            objects.retain(|object| leader_locks.count(&object.name) == 0);
            objects
        };
        let plain = |objects: Vec<Count>| objects.into_iter().map(|object| (object, Vec::new())).collect::<Vec<_>>();
        let rewritten =
            self.rewritten.at_least(2).iter().map(|object| (object.clone(), fields_of(&object.name))).collect();
        let findings = [
            (FindingKind::Rewritten, rewritten),
            (FindingKind::Recreated, plain(self.loops.recreated())),
            (FindingKind::Rejected, self.loops.rejected()),
            (FindingKind::Unchanged, plain(self.unchanged.at_least(1))),
            (FindingKind::Conflict, plain(without_locks(self.conflicts.at_least(1)))),
            (FindingKind::Polled, plain(without_locks(self.loops.polled()))),
            (FindingKind::Relisted, plain(self.lists.at_least(2))),
        ];
        let mut report = ClientActivity {
            user: self.user.to_string(),
            findings: findings.into_iter().flat_map(|(kind, objects)| grouped(kind, objects)).collect(),
            requests: self.requests,
            writes: self.writes,
            last_write: self.last_write.clone(),
            unchanged_writes: self.unchanged.top(1),
            conflicts: without_locks(self.conflicts.top(1)),
            rewritten: self.rewritten.top(2).into_iter().map(with_fields).collect(),
            repeated_lists: self.lists.top(2),
            deprecated_calls: self.deprecated.top(1),
            ..ClientActivity::default()
        };
        if self.began_late {
            let caveat =
                "Records were cleared before this one began. Earlier requests, even open watches, are not covered.";
            report.caveats.push(caveat.to_owned());
        }
        self.needs.compare(&self.held, &mut report);
        report
    }
}
