//! The list in memory, and the connections that it has admitted.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use auth::{ExpiringCache, User};
use generic_server::{
    grants::{CertificateTracker, Grant, NotAdmitted, Withdrawal},
    health::{Check, Unhealthy},
};
use parking_lot::Mutex;
use pki::{ClientCertificate, Revocations};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

/// How long a request waits for the store's copy after a start.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a certificate that may be newer than its user's revocation waits for its exemption to arrive, and a review
/// for its fingerprint.
const EXEMPTION_TIMEOUT: Duration = Duration::from_millis(1500);
/// The number of authenticated or issued certificates that are remembered, so that a later revocation finds their
/// fingerprints.
const MAX_SEEN: usize = 10_000;
/// The length of a SHA-256 hash in hexadecimal.
const FINGERPRINT_LEN: usize = 64;
/// The number of unknown fingerprints that are remembered, and for how long.
const UNKNOWN_CAPACITY: usize = 256;
const UNKNOWN_TTL: Duration = Duration::from_mins(1);
const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";

type Connections = Mutex<HashMap<u64, (ClientCertificate, Arc<Withdrawal>)>>;

/// The certificates that a server refuses. As a health check, it fails while a copy of the list is unread or damaged.
pub struct RevokedCertificates {
    list: watch::Sender<Revocations>,
    /// Canceled once the list includes the store's copy.
    pub(crate) loaded: CancellationToken,
    pub(crate) file_error: Mutex<Option<String>>,
    pub(crate) store_error: Mutex<Option<String>>,
    connections: Arc<Connections>,
    /// By fingerprint. It is locked after `list`.
    seen: Mutex<HashMap<Option<String>, ClientCertificate>>,
    /// The fingerprints that a review has waited for in vain. Further reviews do not wait, since they hold seats.
    unknown: ExpiringCache<()>,
    next_id: AtomicU64,
}

impl RevokedCertificates {
    /// Starts from the file's copy.
    pub fn new(list: Revocations) -> Arc<Self> {
        Arc::new(RevokedCertificates {
            list: watch::Sender::new(list),
            loaded: CancellationToken::new(),
            file_error: Mutex::default(),
            store_error: Mutex::default(),
            connections: Arc::default(),
            seen: Mutex::default(),
            unknown: ExpiringCache::new(UNKNOWN_CAPACITY),
            next_id: AtomicU64::new(0),
        })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Revocations> {
        self.list.subscribe()
    }

    /// Edits the list. If `change` returns true, the requests of the certificates that it now covers end.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut Revocations) -> bool) {
        let change = |list: &mut Revocations| {
            let has_changed = change(list);
            if has_changed {
                for certificate in self.seen.lock().values() {
                    list.identify(certificate);
                }
            }
            has_changed
        };
        if !self.list.send_if_modified(change) {
            return;
        }
        let mut connections = self.connections.lock();
        let list = self.list.borrow();
        for (_, (certificate, withdrawal)) in connections.extract_if(|_, (certificate, _)| list.covers(certificate)) {
            tracing::info!(
                user = certificate.user,
                id = certificate.id,
                "ending the requests of a revoked certificate"
            );
            withdrawal.withdraw();
        }
    }

    pub(crate) fn has_revocation(&self, user: &str) -> bool {
        self.list.borrow().users().contains_key(user)
    }

    /// Takes note of a certificate that was authenticated or issued. If its user has a revocation, now or later, the list
    /// gets its fingerprint, and so the other replicas do.
    pub(crate) fn learn(&self, certificate: &ClientCertificate) {
        // In this order, a concurrent edit either finds the certificate or shows in the list.
        self.remember(certificate);
        if self.has_revocation(&certificate.user) {
            self.list.send_if_modified(|list| list.identify(certificate));
        }
    }

    /// Returns whether a fingerprint belongs to an unrevoked certificate of this user.
    fn is_good(&self, list: &Revocations, user: &str, fingerprint: &str) -> bool {
        // The list's room for fingerprints is limited.
        let is_unrevoked = |certificate: &ClientCertificate| certificate.user == user && !list.covers(certificate);
        list.has_good_fingerprint(user, fingerprint)
            || self.seen.lock().get(&Some(fingerprint.to_owned())).is_some_and(is_unrevoked)
    }

    /// Returns whether a fingerprint is good, or becomes known as good in a moment: another replica may just have
    /// authenticated the certificate, and proxied its request to the server that now asks.
    async fn proves_good(&self, user: &str, fingerprint: &str) -> bool {
        let key = fingerprint.as_bytes();
        if self.unknown.get(key).is_some() {
            return self.is_good(&self.list.borrow(), user, fingerprint);
        }

        let mut changes = self.subscribe();
        let known = changes.wait_for(|list| self.is_good(list, user, fingerprint));
        let is_good = matches!(timeout(EXEMPTION_TIMEOUT, known).await, Ok(Ok(_)));
        if !is_good && key.len() == FINGERPRINT_LEN {
            self.unknown.insert(key, (), UNKNOWN_TTL);
        }
        is_good
    }

    fn remember(&self, certificate: &ClientCertificate) {
        let mut seen = self.seen.lock();
        if seen.contains_key(&certificate.fingerprint) {
            return;
        }
        if seen.len() >= MAX_SEEN {
            // The map's order is arbitrary.
            let mut is_kept = false;
            seen.retain(|_, _| {
                is_kept = !is_kept;
                is_kept
            });
        }
        seen.insert(certificate.fingerprint.clone(), ClientCertificate { groups: Vec::new(), ..certificate.clone() });
    }

    async fn wait_for_exemption(&self, certificate: &ClientCertificate) {
        // Generated certificates are valid from 1970, which says nothing of their age.
        let may_be_newer = |cutoff| certificate.not_before == 0 || certificate.issued_at() > cutoff;
        let mut changes = self.subscribe();
        let settled = changes.wait_for(|list| !list.cutoff_for(certificate).is_some_and(may_be_newer));
        let _ = timeout(EXEMPTION_TIMEOUT, settled).await;
    }
}

#[async_trait]
impl CertificateTracker for RevokedCertificates {
    async fn admit(&self, certificate: &[u8]) -> Result<Grant, NotAdmitted> {
        let certificate = ClientCertificate::from_der(certificate).ok_or(NotAdmitted::Unknown)?;
        let is_loaded = timeout(LOAD_TIMEOUT, self.loaded.cancelled()).await.is_ok();
        self.wait_for_exemption(&certificate).await;
        self.learn(&certificate);
        // Under this lock, an edit either shows in the list or finds the connection.
        let mut connections = self.connections.lock();
        if self.list.borrow().covers(&certificate) {
            return Err(NotAdmitted::Revoked(certificate.user));
        }
        if !is_loaded {
            return Err(NotAdmitted::Unknown);
        }
        let (id, withdrawal) = (self.next_id.fetch_add(1, Ordering::Relaxed), Arc::<Withdrawal>::default());
        connections.insert(id, (certificate, withdrawal.clone()));
        Ok(Grant::new(withdrawal, Registration { connections: self.connections.clone(), id }))
    }

    async fn has_revoked_certificate(&self, user: &User) -> bool {
        let ids = user.extra.iter().filter(|(key, _)| key == CREDENTIAL_ID).flat_map(|(_, ids)| ids);
        let fingerprints: Vec<&str> = ids.filter_map(|id| id.strip_prefix("X509SHA256=")).collect();
        if fingerprints.is_empty() {
            return false;
        }
        // Callers cache the answer. If the store's copy is late, the file's has to do.
        let _ = timeout(LOAD_TIMEOUT, self.loaded.cancelled()).await;
        if fingerprints.iter().any(|fingerprint| self.list.borrow().covers_fingerprint(fingerprint)) {
            return true;
        }
        if !self.has_revocation(&user.name) {
            return false;
        }

        // The holder of a revoked certificate can alter its signature, and so its fingerprint. Only a known one passes.
        for fingerprint in fingerprints {
            if !self.proves_good(&user.name, fingerprint).await {
                return true;
            }
        }
        false
    }
}

struct Registration {
    connections: Arc<Connections>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.connections.lock().remove(&self.id);
    }
}

#[async_trait]
impl Check for RevokedCertificates {
    async fn check(&self) -> Result<(), Unhealthy> {
        if !self.loaded.is_cancelled() {
            return Err(self.store_error.lock().clone().map_or(Unhealthy::Starting, Unhealthy::Task));
        }
        self.file_error.lock().clone().map_or(Ok(()), |error| Err(Unhealthy::Task(error)))
    }

    fn is_listed(&self) -> bool {
        false
    }
}
