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
use auth::User;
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
/// How long a certificate that may be newer than its user's revocation waits for its exemption to arrive.
const EXEMPTION_TIMEOUT: Duration = Duration::from_millis(1500);
/// The number of admitted certificates that are remembered, so that a later revocation finds their fingerprints.
const MAX_SEEN: usize = 10_000;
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
        self.remember(&certificate);
        // Under this lock, an edit either shows in the list or finds the connection.
        let mut connections = self.connections.lock();
        if self.list.borrow().covers(&certificate) {
            drop(connections);
            self.list.send_if_modified(|list| list.identify(&certificate));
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
        let list = self.list.borrow();
        fingerprints.iter().any(|fingerprint| list.covers_fingerprint(fingerprint))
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
