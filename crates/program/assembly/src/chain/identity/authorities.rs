//! The CAs of clients and front proxies. Authentication and the ConfigMap for aggregated servers follow their files.

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use auth::reload::{Followed, ReloadError};
use authn::ClientCertificates;
use kube_core::groups::authentication::ClusterAuthenticationInfo;
use pki::is_unset;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use x509::pem::{Bundle, Pem};

use crate::chain::Environment;

/// The current CAs.
pub(crate) struct Authorities {
    /// `None` if there is no client CA.
    pub(super) clients: Option<Arc<ClientCertificates>>,
    /// `None` if there is no front proxy CA.
    pub(super) front_proxies: Option<Arc<ClientCertificates>>,
    /// What is published to aggregated servers.
    pub(crate) trust: watch::Receiver<ClusterAuthenticationInfo>,
}

/// Selects the bundle that a file provides.
type Field = fn(&mut ClusterAuthenticationInfo) -> &mut String;

impl Authorities {
    /// Reads the files, adds them to `trust`, and reloads them until `cancel`. An empty path stands for no CA.
    pub(super) fn follow(
        (clients, front_proxies): (&Path, &Path),
        trust: ClusterAuthenticationInfo,
        cancel: &CancellationToken,
        environment: &Environment,
    ) -> Result<Self> {
        let (published, trust) = watch::channel(trust);
        let follow = |what, path: &Path, field: Field| {
            let followed = (!is_unset(path)).then(|| follow(what, path, (published.clone(), field), cancel));
            environment.step(followed.transpose()).map(Option::flatten)
        };
        let clients = follow("client CA bundle", clients, |trust| &mut trust.client_ca)?;
        let front_proxies = follow("front proxy CA bundle", front_proxies, |trust| &mut trust.proxy_ca)?;
        Ok(Authorities { clients, front_proxies, trust })
    }
}

fn follow(
    what: &'static str,
    path: &Path,
    (published, field): (watch::Sender<ClusterAuthenticationInfo>, Field),
    cancel: &CancellationToken,
) -> Result<Arc<ClientCertificates>> {
    let content = super::read(path)?;
    let bundle = certificates(path, &content).with_context(|| path.display().to_string())?;
    let verifier = Arc::new(ClientCertificates::from_pem(bundle.as_bytes())?);
    published.send_modify(|trust| *field(trust) = bundle);
    let (current, file) = (verifier.clone(), path.to_owned());
    let replace = move |content: Vec<u8>| -> Result<()> {
        let bundle = certificates(&file, &content)?;
        current.replace(bundle.as_bytes())?;
        published.send_modify(|trust| *field(trust) = bundle);
        Ok(())
    };
    let reload = move |content| {
        let replace = replace.clone();
        async move {
            let replaced = tokio::task::spawn_blocking(move || replace(content)).await;
            replaced.unwrap_or_else(|error| Err(error.into())).map_err(|why| ReloadError::Invalid(why.to_string()))
        }
    };
    tokio::spawn(Followed::new(what, path.to_owned(), content).follow(None, cancel.clone(), reload));
    Ok(verifier)
}

/// Returns a file's certificates and nothing else, as PEM.
fn certificates(path: &Path, content: &[u8]) -> Result<String> {
    let mut pem = Pem::parse(content);
    let found = pem.authorities(Bundle::Clients)?;
    pem.warn(None, path);
    Ok(found.iter().map(|(der, _)| x509::pem::encode_certificate(der)).collect())
}
