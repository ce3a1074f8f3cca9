//! Keeps generated certificates and `admin.kubeconfig` current while the server runs.

use std::{net::SocketAddr, path::PathBuf, sync::Arc};

use parking_lot::Mutex;
use reload::Stamp;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{
    Options, Pki, PkiError, REVOKED, folder,
    pass::{Pass, Phase},
    store::Folder,
};

/// Renews certificates at their paths, from which they are reloaded like any others.
pub struct Renewal {
    options: Options,
    pki: Pki,
    /// The address that the server listens on.
    address: SocketAddr,
    /// The kubeconfig that was written last. The file is left alone until this changes, since kubectl edits it too.
    kubeconfig: Option<String>,
}

impl Renewal {
    /// Prepares the renewal for a server that listens on `address`.
    pub fn new(options: Options, pki: Pki, address: SocketAddr) -> Self {
        Renewal { options, pki, address, kubeconfig: None }
    }

    /// Writes the admin kubeconfig if it has changed, and then returns its path.
    pub fn write_kubeconfig(&mut self) -> Result<Option<PathBuf>, PkiError> {
        if self.pki.admin.is_none() {
            return Ok(None);
        }
        let text = {
            // Another replica may be between writing a key and its certificate.
            let _lock = Folder::existing(&folder(&self.options)).lock()?;
            self.pki.admin_kubeconfig(self.address)?
        };
        let Some(text) = text.filter(|text| self.kubeconfig.as_ref() != Some(text)) else { return Ok(None) };
        let path = self.pki.store_kubeconfig(&text)?;
        // On a full disk the old file stays, and the next check tries again.
        self.kubeconfig = Some(text).filter(|text| std::fs::read(&path).is_ok_and(|file| file == text.as_bytes()));
        Ok(Some(path))
    }

    /// Checks the certificates when their files change, and every minute, so that a corrected clock is noticed too.
    #[boxed::future]
    pub async fn run(self, cancel: CancellationToken) {
        if !self.pki.has_generated {
            return;
        }
        let mut paths = self.pki.server_trust().paths();
        paths.push(self.pki.tls.default.certificate.clone());
        paths.extend(self.pki.admin.iter().map(|admin| admin.certificate.clone()));
        paths.push(self.options.data_dir.join(REVOKED));
        let due = Arc::new(Notify::new());
        let notify = due.clone();
        let _subscription = reload::on_change(move || Stamp::of(&paths), move || notify.notify_one());
        let renewal = Arc::new(Mutex::new(self));
        let mut supervisor = supervisor::Supervisor::new("certificate-renewal");
        while cancel.run_until_cancelled(due.notified()).await.is_some() {
            let renewal = renewal.clone();
            let check = move || renewal.lock().check(Pass::now(Phase::Running));
            match supervisor.run(async { supervisor::propagate(tokio::task::spawn_blocking(check).await) }).await {
                Ok(Some(Err(error))) => {
                    tracing::warn!(%error, "failed to renew certificates or admin.kubeconfig, retrying in a minute");
                }
                Ok(_) => {}
                Err(panic) => {
                    cancel.run_until_cancelled(tokio::time::sleep(supervisor.failed(&panic))).await;
                    due.notify_one();
                }
            }
        }
    }

    pub(super) fn check(&mut self, pass: Pass) -> Result<(), PkiError> {
        let renewed = Pki::given(&self.options).generate_missing(&self.options, pass);
        if let Some(path) = self.write_kubeconfig()?.filter(|_| self.kubeconfig.is_some()) {
            tracing::info!(path = %path.display(), "updated the admin kubeconfig");
        }
        renewed
    }
}
