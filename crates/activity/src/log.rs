//! The tables of what each client did.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use apimachinery::Str;
use auth::User;

use crate::{
    grants::{Needs, Policy},
    report::{ActivityReport, ClientActivity, Count, RewrittenObject},
};

const MAX_CLIENTS: usize = 100;
/// The number of names in a tally of objects, and in one of an object's fields.
const MAX_OBJECTS: usize = 512;
const MAX_FIELDS: usize = 32;
/// The length in bytes at which a name is cut.
const MAX_NAME: usize = 512;
/// The number of names that a report shows of each tally.
const SHOWN: usize = 20;

/// One server's record of what its clients did.
#[derive(Default)]
pub struct ActivityLog(Mutex<Clients>);

#[derive(Default)]
struct Clients {
    by_name: BTreeMap<Str, Client>,
    dropped: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Client {
    user: Arc<User>,
    /// As of its last request, because a suite may uninstall the operator before the report is made.
    pub(crate) policy: Policy,
    pub(crate) needs: Needs,
    pub(crate) requests: u64,
    pub(crate) writes: u64,
    pub(crate) last_write: String,
    pub(crate) unchanged: Tally,
    pub(crate) conflicts: Tally,
    pub(crate) rewritten: Tally<Rewrites>,
    pub(crate) lists: Tally,
    pub(crate) deprecated: Tally,
}

#[derive(Clone, Default)]
pub(crate) struct Rewrites {
    fields: Tally<(), MAX_FIELDS>,
    /// The resourceVersion that the last one replaced.
    replaced: String,
}

/// Counts of at most `N` names, each with details. When it is full, it forgets the rarer half, so that a loop which
/// begins late still shows.
#[derive(Clone, Default)]
pub(crate) struct Tally<T = (), const N: usize = MAX_OBJECTS>(BTreeMap<String, (u64, T)>);

impl<T: Default, const N: usize> Tally<T, N> {
    pub(crate) fn add(&mut self, name: &str) -> &mut T {
        let name = &name[..name.floor_char_boundary(MAX_NAME)];
        if self.0.len() >= N && !self.0.contains_key(name) {
            for Count { name, .. } in self.ranked().split_off(N / 2) {
                self.0.remove(&name);
            }
        }
        let (count, details) = self.0.entry(name.to_owned()).or_default();
        *count += 1;
        details
    }

    fn ranked(&self) -> Vec<Count> {
        descending(self.0.iter().map(|(name, (count, _))| Count { name: name.clone(), count: *count }).collect())
    }

    fn top(&self, least: u64) -> Vec<Count> {
        self.ranked().into_iter().take_while(|entry| entry.count >= least).take(SHOWN).collect()
    }
}

fn descending(mut counts: Vec<Count>) -> Vec<Count> {
    counts.sort_by_key(|entry| Reverse(entry.count));
    counts
}

impl ActivityLog {
    /// Returns the report on one user, or on all.
    pub fn report(&self, user: Option<&str>) -> ActivityReport {
        let all = self.lock();
        let chosen = all.by_name.values().filter(|client| user.is_none_or(|user| client.user.name == user));
        let (clients, dropped): (Vec<Client>, _) = (chosen.cloned().collect(), all.dropped);
        drop(all);
        ActivityReport { clients: clients.iter().map(Client::report).collect(), dropped }
    }

    /// Returns the number of a user's writes, if it has made any request.
    pub fn writes(&self, user: &str) -> Option<u64> {
        self.update(user, |client| client.writes)
    }

    pub(crate) fn forget(&self, user: Option<&str>) {
        match user {
            Some(user) => drop(self.lock().by_name.remove(user)),
            None => *self.lock() = Clients::default(),
        }
    }

    /// Gives a user an entry, if there is room.
    pub(crate) fn register(&self, user: &Arc<User>) {
        let mut all = self.lock();
        match all.by_name.len() < MAX_CLIENTS || all.by_name.contains_key(&user.name) {
            true => all.by_name.entry(user.name.clone()).or_default().user = user.clone(),
            false => all.dropped += 1,
        }
    }

    /// Changes a user's entry, if it has one.
    pub(crate) fn update<T>(&self, user: &str, change: impl FnOnce(&mut Client) -> T) -> Option<T> {
        self.lock().by_name.get_mut(user).map(change)
    }

    fn lock(&self) -> MutexGuard<'_, Clients> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// Counts a change of an object. Of concurrent updates of one version, only one can be stored.
    pub(crate) fn rewrite(&mut self, object: &str, version: &str, fields: &[String]) {
        if version.is_empty() || self.rewritten.0.get(object).is_none_or(|(_, last)| last.replaced != version) {
            let rewrites = self.rewritten.add(object);
            version.clone_into(&mut rewrites.replaced);
            fields.iter().for_each(|field| *rewrites.fields.add(field));
        }
    }

    fn report(&self) -> ClientActivity {
        let with_fields =
            |Count { name, count }| RewrittenObject { fields: self.rewritten.0[&name].1.fields.top(2), name, count };
        let mut report = ClientActivity {
            user: self.user.name.to_string(),
            requests: self.requests,
            writes: self.writes,
            last_write: self.last_write.clone(),
            unchanged_writes: self.unchanged.top(1),
            conflicts: self.conflicts.top(1),
            rewritten: self.rewritten.top(2).into_iter().map(with_fields).collect(),
            repeated_lists: self.lists.top(2),
            deprecated_calls: self.deprecated.top(1),
            ..ClientActivity::default()
        };
        self.needs.compare(&self.user, &self.policy, &mut report);
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_tally_finds_late_loop() {
        let mut tally = Tally::<(), 8>::default();
        for number in 0..200 {
            tally.add(&number.to_string());
            if number >= 100 {
                tally.add("loop");
            }
            assert!(tally.0.len() <= 8);
        }
        assert!(matches!(&tally.top(2)[..], [Count { name, count: 99.. }] if name == "loop"));
    }
}
