//! The fingerprints of the unrevoked certificates of users who have a revocation.
//!
//! The holder of a revoked certificate can change its fingerprint, so an access review of such a user needs one of these.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::UserRevocations;
use crate::issued::ClientCertificate;

/// The most good fingerprints in a list, which take about 130 KiB. Those that expire first give way.
const MAX_GOOD: usize = 1000;
/// The most of one user, so that one user's certificates cannot displace everybody else's.
const MAX_GOOD_PER_USER: usize = 100;

type RevokedUsers = BTreeMap<String, UserRevocations>;

/// The certificates by user, and then by fingerprint. The list removes each one as soon as it is revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct GoodFingerprints(BTreeMap<String, BTreeMap<String, Facts>>);

/// A certificate's `notAfter`, `notBefore` and ID. It is stored as an array, to keep the list within etcd's size limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
struct Facts(i64, i64, String);

impl Facts {
    fn is_good(&self, user: &str, revoked: &RevokedUsers) -> bool {
        let Facts(_, not_before, id) = self;
        revoked.get(user).is_some_and(|revocations| !revocations.covers(id, *not_before))
    }
}

impl GoodFingerprints {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, user: &str, fingerprint: &str) -> bool {
        self.0.get(user).is_some_and(|own| own.contains_key(fingerprint))
    }

    /// Adds a certificate, if it is unrevoked and its user has a revocation. Returns whether that has changed anything.
    pub(super) fn add(&mut self, certificate: &ClientCertificate, revoked: &RevokedUsers) -> bool {
        let Some(fingerprint) = &certificate.fingerprint else { return false };
        let facts = Facts(certificate.not_after, certificate.not_before, certificate.id.clone());
        self.insert(&certificate.user, fingerprint, &facts, revoked)
    }

    /// Adds those of another copy that are still good. Returns whether that has changed this one.
    pub(super) fn merge(&mut self, other: &Self, revoked: &RevokedUsers) -> bool {
        let mut has_changed = false;
        for (user, theirs) in &other.0 {
            for (fingerprint, facts) in theirs {
                has_changed |= self.insert(user, fingerprint, facts, revoked);
            }
        }
        has_changed
    }

    pub(super) fn remove_revoked(&mut self, revoked: &RevokedUsers) {
        self.0.retain(|user, own| {
            own.retain(|_, facts| facts.is_good(user, revoked));
            !own.is_empty()
        });
    }

    fn insert(&mut self, user: &str, fingerprint: &str, facts: &Facts, revoked: &RevokedUsers) -> bool {
        if !facts.is_good(user, revoked) || self.contains(user, fingerprint) {
            return false;
        }
        let own = self.0.entry(user.to_owned()).or_default();
        own.insert(fingerprint.to_owned(), facts.clone());

        if own.len() > MAX_GOOD_PER_USER {
            self.remove_first_to_expire(|owner| owner == user);
        } else if self.0.values().map(BTreeMap::len).sum::<usize>() > MAX_GOOD {
            self.remove_first_to_expire(|_| true);
        }
        self.contains(user, fingerprint)
    }

    /// Every copy removes the same one, so merges still converge.
    fn remove_first_to_expire(&mut self, is_candidate: impl Fn(&str) -> bool) {
        let candidates = self.0.iter().filter(|(user, _)| is_candidate(user));
        let all = candidates.flat_map(|(user, own)| own.iter().map(move |(print, facts)| (facts, print, user)));
        let Some((_, fingerprint, user)) = all.min() else { return };
        let fingerprint = fingerprint.clone();
        let user = user.clone();

        let own = self.0.get_mut(&user).expect("it was just found");
        own.remove(&fingerprint);
        if own.is_empty() {
            self.0.remove(&user);
        }
    }
}
