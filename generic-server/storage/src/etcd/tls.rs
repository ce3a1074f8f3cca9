//! TLS files for etcd connections, and reconnection when they change.

use std::{collections::HashMap, path::PathBuf, time::Duration};

use etcd_client::{Certificate, Identity, TlsOptions};
use http::Uri;
use tokio::sync::mpsc::{Sender, channel};
use tonic::transport::{Endpoint, channel::Change};

use crate::Error;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

type Endpoints = Sender<Change<Uri, Endpoint>>;

/// The CA and client certificate files, with the contents that were read last.
pub(super) struct TlsFiles {
    identity: Option<(PathBuf, PathBuf)>,
    ca_pem: Option<Vec<u8>>,
    identity_pem: Option<(Vec<u8>, Vec<u8>)>,
}

impl TlsFiles {
    pub(super) fn read(ca: Option<&PathBuf>, identity: Option<(PathBuf, PathBuf)>) -> Result<Self, Error> {
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| Error::Unavailable(format!("cannot read {}: {error}", path.display())))
        };
        let ca_pem = ca.map(read).transpose()?;
        let identity_pem = match &identity {
            Some((certificate, key)) => Some((read(certificate)?, read(key)?)),
            None => None,
        };
        Ok(Self { identity, ca_pem, identity_pem })
    }

    pub(super) fn options(&self) -> TlsOptions {
        let mut tls = TlsOptions::new();
        if let Some(ca) = &self.ca_pem {
            tls = tls.ca_certificate(Certificate::from_pem(ca));
        }
        if let Some((certificate, key)) = &self.identity_pem {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        tls
    }

    /// Relays endpoint changes to `balancer`, and replaces every endpoint when the client certificate changes. The task
    /// ends when the returned sender is dropped.
    pub(super) fn follow(mut self, balancer: Endpoints) -> Endpoints {
        let (sender, mut received) = channel::<Change<Uri, Endpoint>>(balancer.max_capacity());
        tokio::spawn(async move {
            let mut known = HashMap::new();
            loop {
                let changes = match tokio::time::timeout(POLL_INTERVAL, received.recv()).await {
                    Ok(Some(change)) => {
                        match &change {
                            Change::Insert(uri, endpoint) => known.insert(uri.clone(), endpoint.clone()),
                            Change::Remove(uri) => known.remove(uri),
                        };
                        vec![change]
                    }
                    Ok(None) => return,
                    Err(_) => self.reload(&known).unwrap_or_else(|error| {
                        tracing::warn!(%error, "cannot reload the client certificate for etcd");
                        Vec::new()
                    }),
                };
                for change in changes {
                    if balancer.send(change).await.is_err() {
                        return;
                    }
                }
            }
        });
        sender
    }

    /// Returns replacements for the endpoints if the client certificate has changed. As upstream, the CA is not reloaded.
    fn reload(&mut self, known: &HashMap<Uri, Endpoint>) -> Result<Vec<Change<Uri, Endpoint>>, Error> {
        let pem = Self::read(None, self.identity.clone())?.identity_pem;
        if pem == self.identity_pem {
            return Ok(Vec::new());
        }
        self.identity_pem = pem;
        let mut changes = Vec::new();
        for (uri, endpoint) in known {
            let endpoint = endpoint.clone().tls_config(self.options());
            changes
                .push(Change::Insert(uri.clone(), endpoint.map_err(|error| Error::Unavailable(format!("{error:?}")))?));
        }
        Ok(changes)
    }
}
