//! Counts each client's requests of the last minutes, in a table of fixed size.
//!
//! A client belongs to one small set of the table. In a full set, a new client replaces the one with the least weight
//! and inherits that weight (the Space-Saving algorithm), so a busy client stays however many quiet ones pass through.
//! Counts are not inherited, so they are never too high.

use std::net::IpAddr;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const SETS: usize = 128;
const WAYS: usize = 8;
/// The number of minutes that are kept, with the current one.
pub(super) const MINUTES: usize = 5;
/// The length at which names are cut, in bytes.
const MAX_NAME: usize = 160;
/// The number of other requests after which a client's typical one is replaced, at most.
const MAX_VOTES: u32 = 100;

/// Totals over some requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Counts {
    /// The requests that were answered, or that the client gave up.
    pub requests: u64,
    /// Those with a status of 500 or more.
    pub errors: u64,
    /// Those that flow control or an in-flight limit rejected.
    pub throttled: u64,
    /// The sum of the times until their responses began, in microseconds.
    pub total_micros: u64,
    /// The longest of those times.
    pub longest_micros: u64,
}

impl Counts {
    /// Adds other requests.
    pub fn add(&mut self, other: &Counts) {
        self.requests += other.requests;
        self.errors += other.errors;
        self.throttled += other.throttled;
        self.total_micros += other.total_micros;
        self.longest_micros = self.longest_micros.max(other.longest_micros);
    }
}

/// One client's recent requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientTraffic {
    /// The user before impersonation, or an empty string if authentication failed.
    pub user: String,
    /// The `User-Agent` header.
    pub user_agent: String,
    /// The connection's address, or `None` for a part of this server.
    pub address: Option<IpAddr>,
    /// The verb and the resource or path of a recent request. If most of them were alike, it is one of those.
    pub typical_request: String,
    /// The totals.
    #[serde(flatten)]
    pub counts: Counts,
}

/// Who sent a request, and what it asked for.
pub(super) struct Sample<'a> {
    pub(super) user: &'a [u8],
    pub(super) agent: &'a [u8],
    pub(super) address: Option<IpAddr>,
    pub(super) verb: &'static str,
    pub(super) target: &'a [u8],
}

#[derive(Default)]
struct Entry {
    hash: u64,
    user: Vec<u8>,
    agent: Vec<u8>,
    address: Option<IpAddr>,
    /// The minute of the last request.
    minute: u64,
    /// The counts of that minute and of those before it.
    counts: [Counts; MINUTES],
    /// The number of requests, halved every minute.
    weight: u64,
    /// The leader of a majority vote (Boyer-Moore) among the requests, and its lead.
    verb: &'static str,
    target: Vec<u8>,
    votes: u32,
}

pub(super) struct Clients(Box<[Mutex<Vec<Entry>>]>);

impl Default for Clients {
    fn default() -> Self {
        Clients((0..SETS).map(|_| Mutex::default()).collect())
    }
}

impl Clients {
    pub(super) fn count(&self, sample: &Sample<'_>, counts: &Counts, minute: u64) {
        let (user, agent, address) = (cut(sample.user), cut(sample.agent), sample.address);
        let seed = match address {
            Some(IpAddr::V4(address)) => u64::from(address.to_bits()),
            Some(IpAddr::V6(address)) => hash(0, &address.octets()),
            None => 0,
        };
        let hash = hash(hash(seed, user), agent);
        let set = &self.0[(hash >> (u64::BITS - SETS.ilog2())) as usize];
        let mut set = set.lock();
        let is_same = |it: &Entry| it.hash == hash && it.address == address && it.user == user && it.agent == agent;
        let index = set.iter().position(is_same).unwrap_or_else(|| {
            if set.len() < WAYS {
                set.push(Entry::default());
            }
            let index = (0..set.len()).rev().min_by_key(|index| set[*index].weight_at(minute)).unwrap_or_default();
            let entry = &mut set[index];
            (entry.hash, entry.address, entry.counts, entry.votes) = (hash, address, Default::default(), 0);
            user.clone_into(&mut entry.user);
            agent.clone_into(&mut entry.agent);
            index
        });
        set[index].count(sample, counts, minute);
    }

    pub(super) fn list(&self, minute: u64) -> Vec<ClientTraffic> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut clients = Vec::new();
        for set in &self.0 {
            let set = set.lock();
            for entry in set.iter().filter(|entry| entry.age(minute) < MINUTES) {
                let mut counts = Counts::default();
                entry.counts[..MINUTES - entry.age(minute)].iter().for_each(|minute| counts.add(minute));
                clients.push(ClientTraffic {
                    user: text(&entry.user),
                    user_agent: text(&entry.agent),
                    address: entry.address,
                    typical_request: format!("{} {}", entry.verb, text(&entry.target)).trim().to_owned(),
                    counts,
                });
            }
        }
        clients
    }
}

impl Entry {
    /// Returns the minutes since the last request, up to [`MINUTES`].
    fn age(&self, minute: u64) -> usize {
        minute.saturating_sub(self.minute).min(MINUTES as u64) as usize
    }

    fn weight_at(&self, minute: u64) -> u64 {
        if self.age(minute) < MINUTES { self.weight >> self.age(minute) } else { 0 }
    }

    fn count(&mut self, sample: &Sample<'_>, counts: &Counts, minute: u64) {
        if minute > self.minute {
            let age = self.age(minute);
            self.counts.rotate_right(age);
            self.counts[..age].fill(Counts::default());
            (self.weight, self.votes, self.minute) = (self.weight_at(minute), self.votes >> age, minute);
        }
        self.counts[0].add(counts);
        self.weight += 1;
        let target = cut(sample.target);
        if self.votes == 0 {
            (self.verb, self.votes) = (sample.verb, 1);
            target.clone_into(&mut self.target);
        } else if self.verb == sample.verb && self.target == target {
            self.votes = MAX_VOTES.min(self.votes + 1);
        } else {
            self.votes -= 1;
        }
    }
}

fn cut(name: &[u8]) -> &[u8] {
    &name[..name.len().min(MAX_NAME)]
}

/// A hash whose high bits are well mixed. Collisions cost no time here, so every request is spared a keyed one.
pub(super) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let mix = |hash: u64, word: u64| (hash.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = bytes.as_chunks::<8>();
    let last = rest.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte));
    mix(words.iter().fold(seed, |hash, word| mix(hash, u64::from_le_bytes(*word))), last)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn send(clients: &Clients, user: &str, target: &str, minute: u64) {
        let sample =
            Sample { user: user.as_bytes(), agent: b"a", address: None, verb: "list", target: target.as_bytes() };
        clients.count(&sample, &Counts { requests: 1, ..Counts::default() }, minute);
    }

    #[test]
    fn counts_match_a_log() {
        let (clients, mut log, mut minute) = (Clients::default(), Vec::new(), 0);
        for random in (0..1000).map(|seed| hash(seed, b"some random bytes") >> 32) {
            if random.is_multiple_of(23) {
                minute += random % 7;
            }
            let user = format!("user-{}", random % 40);
            send(&clients, &user, "pods", minute);
            log.push((minute, user));
            let mut expected = BTreeMap::new();
            for (_, user) in log.iter().filter(|(sent, _)| minute - sent < MINUTES as u64) {
                *expected.entry(user.clone()).or_insert(0) += 1;
            }
            let listed = clients.list(minute).into_iter().map(|client| (client.user, client.counts.requests));
            assert_eq!(BTreeMap::from_iter(listed), expected);
        }
    }

    #[test]
    fn busy_client_outlasts_a_crowd() {
        let clients = Clients::default();
        for number in 0..100_000_u32 {
            send(&clients, &format!("node-{}{}", number % 5000, "x".repeat(200)), "leases", 0);
            if number >= 50_000 && number.is_multiple_of(100) {
                send(&clients, "busy", if number.is_multiple_of(300) { "nodes" } else { "pods" }, 0);
            }
        }
        let listed = clients.list(0);
        assert_eq!(listed.len(), SETS * WAYS);
        assert!(listed.iter().all(|client| client.user.len() <= MAX_NAME));
        let busiest = listed.iter().max_by_key(|client| client.counts.requests).unwrap();
        assert_eq!((&*busiest.user, &*busiest.typical_request), ("busy", "list pods"));
        assert!((490..=500).contains(&busiest.counts.requests), "{busiest:?}");
    }
}
