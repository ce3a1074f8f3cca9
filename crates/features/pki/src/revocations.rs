//! The list of revoked client certificates, and its file.
//!
//! Copies of the list are merged, and never replace one another. The order of merges does not matter, so an old copy
//! from a backup or a replica undoes nothing.

mod good;

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use good::GoodFingerprints;
use serde::{Deserialize, Serialize};

use super::{
    issued::ClientCertificate,
    store::{Folder, PkiError},
};

/// The list's key in the store, below `--etcd-prefix`. No resource has it, so no request or controller can delete it.
pub const REVOKED_KEY: &str = "revocations/certificates";
const FILE: &str = "revoked.json";
/// The most fingerprints in a list, which take about 250 KiB. Those that expire first give way.
const MAX_FINGERPRINTS: usize = 1000;
/// The longest user name whose fingerprints are kept, in bytes.
const MAX_NAME: usize = 128;

/// The revoked certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocations {
    users: BTreeMap<String, UserRevocations>,
    /// The certificates that some server or command has found to be covered. An entry revokes nothing by itself.
    fingerprints: BTreeMap<String, Identified>,
    /// The unrevoked certificates of those users, as far as they are known.
    good: GoodFingerprints,
}

/// What decides whether the certificate with a fingerprint is revoked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Identified {
    not_after: i64,
    not_before: i64,
    user: String,
    id: String,
}

/// The revoked certificates of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct UserRevocations {
    /// The IDs of certificates that are revoked whatever the other fields say.
    pub certificates: BTreeSet<String>,
    /// All certificates whose validity begins at this Unix second or earlier are revoked.
    pub until: Option<i64>,
    /// The IDs of certificates that `until` does not apply to: they were issued later, and backdated.
    pub except: BTreeSet<String>,
}

#[derive(Deserialize, Serialize)]
struct Document {
    checksum: String,
    users: BTreeMap<String, UserRevocations>,
    /// Earlier releases skip this, so it has a checksum of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fingerprints: Option<(String, BTreeMap<String, Identified>)>,
    /// The same holds for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    good: Option<(String, GoodFingerprints)>,
}

impl UserRevocations {
    fn covers(&self, id: &str, not_before: i64) -> bool {
        self.certificates.contains(id) || self.cutoff_for(id, not_before).is_some()
    }

    fn cutoff_for(&self, id: &str, not_before: i64) -> Option<i64> {
        if self.except.contains(id) || self.certificates.contains(id) {
            return None;
        }
        self.until.filter(|until| not_before <= *until)
    }
}

fn checksum(part: &impl Serialize) -> String {
    reload::hash(&serde_json::to_vec(part).expect("its keys are strings"))
}

/// The error for a list that is cut short, edited or overwritten.
#[derive(Debug, thiserror::Error)]
#[error("the list of revoked certificates is damaged")]
pub struct DamagedList;

impl Revocations {
    /// Returns whether nothing is revoked.
    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// Returns the users who have revoked certificates.
    pub fn users(&self) -> &BTreeMap<String, UserRevocations> {
        &self.users
    }

    /// Returns whether a certificate is revoked.
    pub fn covers(&self, certificate: &ClientCertificate) -> bool {
        self.users.get(&certificate.user).is_some_and(|user| user.covers(&certificate.id, certificate.not_before))
    }

    /// Returns whether the certificate with this fingerprint is known to be revoked.
    pub fn covers_fingerprint(&self, fingerprint: &str) -> bool {
        self.fingerprints.get(fingerprint).is_some_and(|known| {
            let Identified { not_after, not_before, user, id } = known.clone();
            let groups = Vec::new();
            self.covers(&ClientCertificate { id, fingerprint: None, user, groups, not_before, not_after, is_ca: false })
        })
    }

    /// Returns whether a user who has a revocation is known to have an unrevoked certificate with this fingerprint.
    pub fn has_good_fingerprint(&self, user: &str, fingerprint: &str) -> bool {
        self.good.contains(user, fingerprint)
    }

    /// Keeps the fingerprint of a certificate, as revoked or as good, if its user has a revocation. Returns whether that
    /// has changed the list.
    pub fn identify(&mut self, certificate: &ClientCertificate) -> bool {
        let ClientCertificate { id, fingerprint: Some(fingerprint), user, not_before, not_after, .. } = certificate
        else {
            return false;
        };
        if !self.covers(certificate) {
            return self.good.add(certificate, &self.users);
        }
        if user.len() > MAX_NAME {
            return false;
        }
        let known = Identified { not_after: *not_after, not_before: *not_before, user: user.clone(), id: id.clone() };
        self.add_fingerprint(fingerprint, &known)
    }

    fn add_fingerprint(&mut self, fingerprint: &str, known: &Identified) -> bool {
        if self.fingerprints.contains_key(fingerprint) {
            return false;
        }
        self.fingerprints.insert(fingerprint.to_owned(), known.clone());
        if self.fingerprints.len() <= MAX_FINGERPRINTS {
            return true;
        }
        // Every copy drops the same one, so merges still converge.
        let first = self.fingerprints.iter().min_by_key(|(fingerprint, known)| (*known, *fingerprint));
        let dropped = first.expect("it is not empty").0.clone();
        self.fingerprints.remove(&dropped);
        dropped != fingerprint
    }

    /// Returns the time at which a certificate's user was revoked, if that is the only reason to refuse it.
    pub fn cutoff_for(&self, certificate: &ClientCertificate) -> Option<i64> {
        self.users.get(&certificate.user)?.cutoff_for(&certificate.id, certificate.not_before)
    }

    /// Revokes one certificate.
    pub fn revoke(&mut self, certificate: &ClientCertificate) {
        self.users.entry(certificate.user.clone()).or_default().certificates.insert(certificate.id.clone());
        self.good.remove_revoked(&self.users);
    }

    /// Revokes the certificates that a user has at `now`, and returns the cutoff. That is always later than the user's
    /// previous one, whatever the clock says.
    pub fn revoke_user(&mut self, name: &str, now: i64) -> i64 {
        let user = self.users.entry(name.to_owned()).or_default();
        let until = user.until.map_or(now, |previous| now.max(previous.saturating_add(1)));
        user.until = Some(until);
        user.except.clear();
        self.good.remove_revoked(&self.users);
        until
    }

    /// Exempts a certificate from its user's last revocation. Returns whether that has changed the list.
    pub fn exempt(&mut self, certificate: &ClientCertificate) -> bool {
        self.cutoff_for(certificate).is_some()
            && self.users.get_mut(&certificate.user).is_some_and(|user| user.except.insert(certificate.id.clone()))
    }

    /// Adds what another copy has. Returns whether that has changed this one.
    pub fn merge(&mut self, other: &Revocations) -> bool {
        let mut has_changed = false;
        for (name, theirs) in &other.users {
            let own = self.users.entry(name.clone()).or_default();
            let before = (own.certificates.len(), own.until, own.except.len());
            own.certificates.extend(theirs.certificates.iter().cloned());
            match own.until.cmp(&theirs.until) {
                Ordering::Less => (own.until, own.except) = (theirs.until, theirs.except.clone()),
                Ordering::Equal => own.except.extend(theirs.except.iter().cloned()),
                Ordering::Greater => {}
            }
            has_changed |= before != (own.certificates.len(), own.until, own.except.len());
        }
        for (fingerprint, known) in &other.fingerprints {
            has_changed |= self.add_fingerprint(fingerprint, known);
        }
        self.good.remove_revoked(&self.users);
        has_changed |= self.good.merge(&other.good, &self.users);
        has_changed
    }

    /// Returns the JSON that the file and the store hold.
    pub fn encode(&self) -> String {
        let fingerprints =
            (!self.fingerprints.is_empty()).then(|| (checksum(&self.fingerprints), self.fingerprints.clone()));
        let good = (!self.good.is_empty()).then(|| (checksum(&self.good), self.good.clone()));
        let document = Document { checksum: checksum(&self.users), users: self.users.clone(), fingerprints, good };
        serde_json::to_string(&document).expect("its keys are strings") + "\n"
    }

    /// Returns the bytes that the revocations take in that JSON. The fingerprints have a bound of their own.
    pub fn revoked_len(&self) -> usize {
        serde_json::to_vec(&self.users).expect("its keys are strings").len()
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(content: &[u8]) -> Result<Self, DamagedList> {
        let document: Document = serde_json::from_slice(content).map_err(|_| DamagedList)?;
        let is_intact = checksum(&document.users) == document.checksum
            && document.fingerprints.as_ref().is_none_or(|(sum, fingerprints)| checksum(fingerprints) == *sum)
            && document.good.as_ref().is_none_or(|(sum, good)| checksum(good) == *sum);
        if !is_intact {
            return Err(DamagedList);
        }
        Ok(Revocations {
            users: document.users,
            fingerprints: document.fingerprints.unwrap_or_default().1,
            good: document.good.unwrap_or_default().1,
        })
    }

    /// Reads the file of a data directory. Only a missing file is an empty list. Blocks.
    pub fn load(data_dir: &Path) -> Result<Self, PkiError> {
        let dir = data_dir.join("pki");
        if dir.is_dir() { Self::read(&Folder::existing(&dir)) } else { Ok(Self::default()) }
    }

    /// Merges this list into the file of a data directory that has `pki/`. Blocks.
    pub fn save(&self, data_dir: &Path) -> Result<(), PkiError> {
        if self.is_empty() {
            return Ok(());
        }
        let folder = Folder::existing(&data_dir.join("pki"));
        let _lock = folder.lock()?;
        Self::edit(&folder, |list| list.merge(self))
    }

    pub(super) fn read(folder: &Folder) -> Result<Self, PkiError> {
        const ADVICE: &str = "delete the file, and the server restores it from the store. Then repeat any revocation \
                              that `kube-apiserver revoke --list` lacks";
        let Some(text) = folder.read(FILE)? else { return Ok(Self::default()) };
        Self::decode(text.as_bytes()).map_err(|error| PkiError::new(&folder.path(FILE), format!("{error}; {ADVICE}")))
    }

    /// Rewrites the file if `change` returns true. The caller holds the folder's lock.
    pub(super) fn edit(folder: &Folder, change: impl FnOnce(&mut Self) -> bool) -> Result<(), PkiError> {
        let mut list = Self::read(folder)?;
        if change(&mut list) { folder.write(FILE, &list.encode()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(id: usize, not_before: i64) -> ClientCertificate {
        let (id, user) = (id.to_string(), "jane".to_owned());
        let fingerprint = Some(format!("of-{id}"));
        ClientCertificate { id, fingerprint, user, groups: Vec::new(), not_before, not_after: i64::MAX, is_ca: false }
    }

    #[test]
    fn fingerprints_follow_their_certificates() {
        let (mut list, old, new) = (Revocations::default(), certificate(1, 900), certificate(2, 1100));
        list.revoke_user("jane", 1000);
        let released = list.encode();
        assert!(list.identify(&old) && !list.identify(&old) && list.identify(&new));
        assert!(list.has_good_fingerprint("jane", "of-2") && !list.has_good_fingerprint("jane", "of-1"));
        assert!(list.covers_fingerprint("of-1") && !list.covers_fingerprint("of-2"));
        assert!(
            list.encode().starts_with(released.trim_end().strip_suffix('}').expect("an object")),
            "a rollback reads it"
        );
        assert_eq!(Revocations::decode(list.encode().as_bytes()).expect("intact"), list);
        assert!(Revocations::decode(list.encode().replace("900", "901").as_bytes()).is_err());
        assert!(Revocations::decode(list.encode().replace("1100", "1101").as_bytes()).is_err());
        list.exempt(&old);
        assert!(!list.covers_fingerprint("of-1"));
    }

    #[test]
    fn full_copies_converge() {
        let [mut one, mut other] = [0, 50].map(|first| {
            let mut list = Revocations::default();
            list.revoke_user("jane", 1000);
            for id in first..first + MAX_FINGERPRINTS {
                list.identify(&ClientCertificate { not_after: id as i64, ..certificate(id, 0) });
            }
            list
        });
        assert!(!other.merge(&one) && one.merge(&other));
        assert_eq!(one, other);
    }

    #[test]
    fn full_copies_keep_the_same_good_fingerprints() {
        let mut revoked = Revocations::default();
        let users: Vec<String> = (0..20).map(|user| user.to_string()).collect();
        for user in &users {
            revoked.revoke_user(user, -1);
        }
        // The first user has half of the certificates, and those that expire last.
        let all: Vec<ClientCertificate> = (0..2400)
            .map(|id| {
                let user = users[if id >= 1200 { 0 } else { 1 + id % 19 }].clone();
                ClientCertificate { user, not_after: id as i64, ..certificate(id, 0) }
            })
            .collect();

        let mut one = revoked.clone();
        let mut other = revoked;
        for index in 0..all.len() {
            let copy = if index % 3 == 0 { &mut one } else { &mut other };
            copy.identify(&all[index * 7 % all.len()]);
        }
        assert!(one.merge(&other) && other.merge(&one) && !one.merge(&other));
        assert_eq!(one, other);

        let is_kept = |id: &usize| one.has_good_fingerprint(&all[*id].user, &format!("of-{id}"));
        assert!((0..all.len()).filter(is_kept).eq((300..1200).chain(2300..2400)));
    }

    /// Plays every history of six steps. The model knows only their order, and no times.
    #[test]
    fn old_copies_undo_nothing() {
        for history in 0..5_usize.pow(6) {
            let (mut list, mut copies, mut now) = (Revocations::default(), Vec::new(), 1000);
            let mut model: Vec<(ClientCertificate, bool)> = Vec::new();
            for step in 0..6 {
                match history / 5_usize.pow(step) % 5 {
                    0 => {
                        let new = certificate(model.len(), now - 300);
                        list.exempt(&new);
                        list.identify(&new);
                        model.push((new, false));
                    }
                    1 => {
                        list.revoke_user("jane", now);
                        model.iter_mut().for_each(|(_, is_revoked)| *is_revoked = true);
                    }
                    2 => {
                        if let Some((last, is_revoked)) = model.last_mut() {
                            list.revoke(last);
                            *is_revoked = true;
                        }
                    }
                    3 => now += 200,
                    _ => now -= 50,
                }
                copies.push(list.clone());
            }
            assert!(model.iter().all(|(one, is_revoked)| list.covers(one) == *is_revoked), "{history}");
            for (one, is_revoked) in &model {
                let is_known_good = list.has_good_fingerprint("jane", &format!("of-{}", one.id));
                assert!(!(is_known_good && *is_revoked), "{history}");
            }
            for mut copy in copies {
                assert!(!list.merge(&copy), "{history}");
                let was_behind = copy != list;
                assert_eq!((copy.merge(&list), &copy), (was_behind, &list), "{history}");
            }
        }
    }

    #[test]
    fn damage_never_changes_the_list() {
        let mut list = Revocations::default();
        list.revoke(&certificate(1, 0));
        list.revoke_user("jane", 1000);
        let text = list.encode().trim_end().as_bytes().to_vec();
        assert_eq!(Revocations::decode(&text).expect("intact"), list);
        for at in 0..text.len() {
            assert!(Revocations::decode(&text[..at]).is_err());
            for bit in 0..8 {
                let mut flipped = text.clone();
                flipped[at] ^= 1 << bit;
                assert!(Revocations::decode(&flipped).is_err(), "{at}");
            }
        }
    }

    #[test]
    fn id_ignores_the_signature() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).expect("a certificate");
        let mut der = made.cert.der().to_vec();
        let id = ClientCertificate::from_der(&der).expect("parsed").id;
        *der.last_mut().expect("a signature") ^= 1;
        assert_eq!(ClientCertificate::from_der(&der).expect("parsed").id, id);
    }
}
