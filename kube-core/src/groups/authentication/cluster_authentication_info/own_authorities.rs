//! Withdraws a replaced CA of the data directory from the ConfigMap for aggregated servers.
//!
//! An annotation of the ConfigMap lists the keys of the CAs that the data directory had. One write removes a CA and its
//! entry in that list, so no crash or restore separates the two, and a CA that someone adds again stays.
//!
//! Replicas share the ConfigMap, so each keeps its own list in its data directory, and shortens it after the write. A
//! replica that still trusts the CA publishes it again, and removes it when it is replaced there too.

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::Value;
use parking_lot::Mutex;
use x509::pem::{Pem, encode_certificate};
use x509_parser::parse_x509_certificate;

use super::{CLIENT_CA, ClusterAuthenticationInfo, NAME, NAMESPACE, PROXY_CA};

/// The annotation with the fingerprints, which commas separate.
const ANNOTATION: [&str; 3] = ["metadata", "annotations", "kube-apiserver/own-ca-keys"];

/// Writes a replica's list. It may block.
type SaveList = dyn Fn(&BTreeSet<String>) + Send + Sync;

/// The CAs in the data directory of a server.
#[derive(Clone)]
pub struct OwnAuthorities {
    current: BTreeSet<String>,
    /// A replica's list. For another server, it stands in for the annotation in a ConfigMap that lacks it, as those of
    /// earlier releases do.
    recorded: Arc<Mutex<BTreeSet<String>>>,
    /// Set for a replica.
    save: Option<Arc<SaveList>>,
}

impl OwnAuthorities {
    /// Takes the content of the CAs' certificate files, and the fingerprints of the CAs that the store is known to
    /// have been served with. A fingerprint is the `reload::hash` of a public key in PKIX.
    pub fn new(files: &[Vec<u8>], recorded: BTreeSet<String>) -> Self {
        let current = files.iter().flat_map(|pem| fingerprints(pem)).collect();
        OwnAuthorities { current, recorded: Arc::new(Mutex::new(recorded)), save: None }
    }

    /// Like [`OwnAuthorities::new`], for a server that shares its store. `published` is what `save` last got.
    pub fn of_replica(
        files: &[Vec<u8>],
        published: BTreeSet<String>,
        save: impl Fn(&BTreeSet<String>) + Send + Sync + 'static,
    ) -> Self {
        OwnAuthorities { save: Some(Arc::new(save)), ..Self::new(files, published) }
    }

    fn is_replica(&self) -> bool {
        self.save.is_some()
    }

    fn listed(&self, config_map: &Value) -> BTreeSet<String> {
        match config_map.str_at(&ANNOTATION).filter(|_| !self.is_replica()) {
            Some(list) => list.split(',').map(str::to_owned).collect(),
            None => self.recorded.lock().clone(),
        }
    }

    /// Returns the list without the CAs that a write withdraws.
    fn remaining(&self, listed: &BTreeSet<String>, trust: &ClusterAuthenticationInfo) -> BTreeSet<String> {
        &self.current | &(listed & &keys_in([&trust.client_ca, &trust.proxy_ca].map(String::as_str)))
    }

    /// Updates a replica's list, once the ConfigMap lacks its replaced CAs. Blocks.
    pub(super) fn note_withdrawn(&self, trust: &ClusterAuthenticationInfo) {
        let Some(save) = &self.save else { return };
        let mut recorded = self.recorded.lock();
        *recorded = self.remaining(&recorded, trust);
        save(&recorded);
    }

    /// Removes the replaced CAs from the ConfigMap, and updates its annotation. A CA that a flag still trusts stays in
    /// the annotation, so that it is withdrawn once the flag drops it. The caller publishes it again until then.
    pub(super) fn withdraw_replaced(&self, config_map: &mut Value, trust: &ClusterAuthenticationInfo) {
        let listed = self.listed(config_map);
        let replaced = &listed - &self.current;
        let is_replaced = |der: &[u8]| fingerprint(der).is_some_and(|key| replaced.contains(&key));
        for key in [CLIENT_CA, PROXY_CA] {
            let pem = Pem::parse(config_map.str_at(&["data", key]).unwrap_or_default().as_bytes());
            let (gone, kept): (Vec<_>, Vec<_>) = pem.certificates().partition(|der| is_replaced(der));
            if !gone.is_empty() {
                config_map.set(&["data", key], kept.into_iter().map(encode_certificate).collect::<String>());
            }
        }
        if !self.is_replica() {
            config_map.set(&ANNOTATION, Vec::from_iter(self.remaining(&listed, trust)).join(","));
        }
    }

    /// Warns if the ConfigMap has another's CA. On a shared store, each start does that.
    pub(super) fn warn_at_start(&self, config_map: &Value, trust: &ClusterAuthenticationInfo) {
        if self.is_replica() {
            warn_of_others(config_map, trust, &(&self.current | &self.listed(config_map)));
        }
    }

    /// Logs what a write has withdrawn. The first one also names the CAs that may have been replaced before it.
    pub(super) fn report(&self, before: &Value, after: &Value, trust: &ClusterAuthenticationInfo) {
        let listed = self.listed(before);
        let published = published_authorities(after);
        for key in published_authorities(before).difference(&published).filter(|key| listed.contains(*key)) {
            tracing::info!(key, "removed a replaced CA from the ConfigMap {NAMESPACE}/{NAME}");
        }
        if !self.is_replica() && before.str_at(&ANNOTATION).is_none() {
            warn_of_others(after, trust, &self.current);
        }
    }
}

/// Warns if the ConfigMap has a CA that this server neither trusts nor owns.
fn warn_of_others(config_map: &Value, trust: &ClusterAuthenticationInfo, own: &BTreeSet<String>) {
    let trusted = keys_in([&trust.client_ca, &trust.proxy_ca].map(String::as_str));
    if published_authorities(config_map).iter().any(|key| !trusted.contains(key) && !own.contains(key)) {
        tracing::warn!(
            "aggregated servers trust a CA that this server does not. If you have replaced that CA on every replica, run \
             `kubectl -n {NAMESPACE} delete configmap {NAME}`; the server creates it anew"
        );
    }
}

/// Returns the fingerprints of the CAs in the ConfigMap.
pub fn published_authorities(config_map: &Value) -> BTreeSet<String> {
    keys_in([CLIENT_CA, PROXY_CA].map(|key| config_map.str_at(&["data", key]).unwrap_or_default()))
}

fn keys_in(bundles: [&str; 2]) -> BTreeSet<String> {
    bundles.iter().flat_map(|pem| fingerprints(pem.as_bytes())).collect()
}

fn fingerprints(pem: &[u8]) -> Vec<String> {
    Pem::parse(pem).certificates().filter_map(fingerprint).collect()
}

/// Identifies a CA by its key, which all renewals of its certificate share.
fn fingerprint(der: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    Some(reload::hash(certificate.public_key().raw))
}
