//! Counts the refused requests of authenticated users, in a table of fixed size.
//!
//! A controller retries ever more rarely, in the end every 17 minutes. So an entry is not judged by its rate: it lasts
//! while each refusal follows the last within [`MINUTES`]. No success ends it, since that may concern another object.

use std::{cmp::Reverse, net::IpAddr, time::Duration};

use apimachinery::meta::status::Status;
use http::StatusCode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::clients::hash;

const SETS: usize = 128;
const WAYS: usize = 8;
/// The number of minutes over which refusals are counted, with the current one.
const MINUTES: usize = 20;
/// The number of refusals that a few typos, or a race between healthy controllers, stay below.
const LISTED_FROM: u64 = 10;
/// The lengths at which names and messages are cut, in bytes.
const MAX_NAME: usize = 256;
const MAX_MESSAGE: usize = 800;

/// Requests of one user that keep being refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RefusedRequests {
    /// The user before impersonation.
    pub user: String,
    /// The verb, as in authorization. It is empty for a path that is no resource.
    pub verb: String,
    /// The resource with its group and subresource, such as `deployments.apps/scale`, or a path.
    pub resource: String,
    /// For a kubelet, the object's namespace and name. It gets 403 for each pod that is gone, which is no lasting refusal.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub object: String,
    /// The webhook, policy or admission plugin that refused, such as `webhook pods.example.com`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused_by: Option<String>,
    /// The number of refusals in the last twenty minutes.
    pub count: u64,
    /// The time since the latest one, which the remaining fields describe.
    pub seconds_ago: u64,
    /// The `User-Agent` header.
    pub user_agent: String,
    /// The connection's address, or `None` for a part of this server.
    pub address: Option<IpAddr>,
    /// The status code.
    pub code: u16,
    /// The error's message, or only its reason and fields if it may quote an object.
    pub message: String,
}

impl RefusedRequests {
    /// The time over which refusals are counted.
    pub const WINDOW: Duration = Duration::from_secs(MINUTES as u64 * 60);

    fn key(&self) -> [&str; 5] {
        [&self.user, &self.verb, &self.resource, &self.object, self.refused_by.as_deref().unwrap_or_default()]
    }

    fn shorten(&mut self) {
        let names = [&mut self.user, &mut self.resource, &mut self.object, &mut self.user_agent]
            .into_iter()
            .chain(&mut self.refused_by);
        for (text, limit) in names.map(|name| (name, MAX_NAME)).chain([(&mut self.message, MAX_MESSAGE)]) {
            text.truncate(text.floor_char_boundary(limit));
            text.shrink_to_fit();
        }
    }
}

/// Returns whether a response is a refusal, and not one of the errors that healthy clients expect.
pub(super) fn is_refusal(code: StatusCode, status: Option<&Status>, subresource: &str) -> bool {
    match code {
        StatusCode::NOT_FOUND | StatusCode::CONFLICT | StatusCode::GONE => false,
        StatusCode::TOO_MANY_REQUESTS => subresource != "eviction",
        StatusCode::FORBIDDEN => {
            let details = status.and_then(|status| status.details.as_deref());
            !details.is_some_and(|details| details.causes.iter().any(|cause| cause.reason == "NamespaceTerminating"))
        }
        _ => code.as_u16() >= 400,
    }
}

#[derive(Default)]
struct Entry {
    latest: RefusedRequests,
    /// The time of the latest refusal, in seconds since the server's start.
    second: u64,
    /// The counts of its minute and of those before it.
    counts: [u32; MINUTES],
    /// The number of refusals since the last pause of [`MINUTES`].
    total: u64,
}

impl Entry {
    /// Returns the minutes since the latest refusal, up to [`MINUTES`].
    fn age(&self, second: u64) -> usize {
        (second / 60).saturating_sub(self.second / 60).min(MINUTES as u64) as usize
    }
}

pub(super) struct Refused(Box<[Mutex<Vec<Entry>>]>);

impl Default for Refused {
    fn default() -> Self {
        Refused((0..SETS).map(|_| Mutex::default()).collect())
    }
}

impl Refused {
    /// Counts one refusal. In a full set, a new entry replaces the smallest of the user who has the most entries there. So
    /// neither a crowd of users nor one user's invented paths displace what is listed, or is about to be.
    pub(super) fn count(&self, mut refusal: RefusedRequests, second: u64) {
        refusal.shorten();
        let hash = refusal.key().iter().fold(0, |seed, part| hash(seed, part.as_bytes()));
        let set = &self.0[(hash >> (u64::BITS - SETS.ilog2())) as usize];
        let mut set = set.lock();
        set.retain(|entry| entry.age(second) < MINUTES);
        let index = set.iter().position(|entry| entry.latest.key() == refusal.key()).unwrap_or_else(|| {
            if set.len() == WAYS {
                let share = |entry: &Entry| set.iter().filter(|other| other.latest.user == entry.latest.user).count();
                let least = (0..WAYS).min_by_key(|index| (Reverse(share(&set[*index])), set[*index].total));
                set.remove(least.unwrap_or_default());
            }
            set.push(Entry { second, ..Entry::default() });
            set.len() - 1
        });
        let entry = &mut set[index];
        let age = entry.age(second);
        entry.counts.rotate_right(age);
        entry.counts[..age].fill(0);
        entry.counts[0] = entry.counts[0].saturating_add(1);
        entry.total += 1;
        entry.second = entry.second.max(second);
        entry.latest = refusal;
    }

    pub(super) fn list(&self, second: u64) -> Vec<RefusedRequests> {
        let mut listed = Vec::new();
        for set in &self.0 {
            let set = set.lock();
            for entry in set.iter().filter(|entry| entry.total >= LISTED_FROM && entry.age(second) < MINUTES) {
                let count = entry.counts[..MINUTES - entry.age(second)].iter().copied().map(u64::from).sum();
                let seconds_ago = second.saturating_sub(entry.second);
                listed.push(RefusedRequests { count, seconds_ago, ..entry.latest.clone() });
            }
        }
        listed
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn refuse(table: &Refused, user: &str, second: u64) {
        table.count(RefusedRequests { user: user.to_owned(), message: "é".repeat(900), ..Default::default() }, second);
    }

    #[test]
    fn counts_match_a_log() {
        let (table, mut second, mut listed) = (Refused::default(), 0, 0);
        let mut minutes: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        for random in (0..3000).map(|seed| hash(seed, b"some random bytes") >> 32) {
            second += if random.is_multiple_of(97) { random % 1500 } else { random % 20 };
            minutes.retain(|_, all| all.last().is_some_and(|last| second / 60 - last < 20));
            let user = format!("user-{}", random % 7);
            refuse(&table, &user, second);
            minutes.entry(user).or_default().push(second / 60);
            let recent = |all: &[u64]| all.iter().filter(|minute| second / 60 - **minute < 20).count() as u64;
            let expected = minutes.iter().filter(|(_, all)| all.len() >= 10).map(|(it, all)| (it.clone(), recent(all)));
            let found = BTreeMap::from_iter(table.list(second).into_iter().map(|it| (it.user, it.count)));
            listed += found.len();
            assert_eq!(found, expected.collect());
        }
        assert!((3000..7 * 2900).contains(&listed), "{listed}");
    }

    #[test]
    fn backed_off_controller_stays_listed() {
        let (table, mut millis) = (Refused::default(), 0);
        for attempt in 0..30 {
            refuse(&table, "controller", millis / 1000);
            millis += (5_u64 << attempt).min(1_000_000);
            assert_eq!(table.list(millis / 1000).len(), usize::from(attempt >= 9), "{attempt}");
        }
        assert!(table.list(millis / 1000 + 200).is_empty());
    }

    #[test]
    fn invented_paths_hide_no_client() {
        let table = Refused::default();
        for number in 0..40_000 {
            let resource = (number / 2).to_string();
            table.count(RefusedRequests { user: "scanner".into(), resource, ..Default::default() }, 0);
            if number % 4000 == 3999 {
                refuse(&table, "controller", 0);
            }
        }
        assert_eq!(Vec::from_iter(table.list(0).into_iter().map(|it| it.user)), ["controller"]);
    }

    #[test]
    fn crowd_displaces_no_entry() {
        let table = Refused::default();
        (0..10).for_each(|_| refuse(&table, "controller", 0));
        (0..20_000).for_each(|number| refuse(&table, &format!("{number}{}", "x".repeat(300)), 60));
        let [listed] = &table.list(60)[..] else { panic!("{:?}", table.list(60)) };
        assert_eq!((&*listed.user, listed.count, listed.message.len()), ("controller", 10, MAX_MESSAGE));
        assert_eq!(table.0.iter().map(|set| set.lock().len()).sum::<usize>(), SETS * WAYS);
    }
}
