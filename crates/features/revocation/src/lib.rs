//! Takes access away while the server runs. docs/guides/revocation.md describes the behavior.
//!
//! [`RevokedCertificates`] holds the list of `pki::Revocations` in memory, and withdraws the grants of the connections
//! that it covers. `copies` merges it with its file and its key in the store, and `signing_requests` exempts what was
//! signed after a revocation. [`StreamPermissions`] withdraws the grants of streams that are no longer allowed.
//!
//! The file lets a command revoke without a server or credentials, and outlasts a restore of the store. The key reaches
//! other replicas, and travels with snapshots.

mod certificates;
mod copies;
mod signing_requests;
mod stored;
mod streams;

use std::sync::Arc;

pub use certificates::RevokedCertificates;
pub use copies::LocalFiles;
use registry::Listers;
pub use stored::{StoredList, StoredListError};
pub use streams::{ChainTraits, StreamPermissions};
use tokio_util::sync::CancellationToken;

/// Keeps the list current until `stop`. Each source has its own task, so a store that hangs does not delay the file.
pub fn follow(
    revoked: &Arc<RevokedCertificates>,
    files: LocalFiles,
    stored: StoredList,
    listers: &Listers,
    stop: &CancellationToken,
) {
    let is_read_only = stored.store.is_read_only();
    let list = revoked.clone();
    supervisor::spawn("revocation-file", stop, move || copies::follow_file(list.clone(), files.clone(), is_read_only));
    let list = revoked.clone();
    supervisor::spawn("revocation-store", stop, move || copies::follow_store(list.clone(), stored.clone()));
    if let Some(requests) = listers.get("certificates.k8s.io", "certificatesigningrequests").cloned() {
        let list = revoked.clone();
        let follow = move || signing_requests::follow(list.clone(), requests.clone());
        supervisor::spawn("revocation-signing-requests", stop, follow);
    }
}
