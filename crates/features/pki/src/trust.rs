//! The CA bundle with which clients verify this server, in kubeconfigs and in `kube-root-ca.crt`.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

use apimachinery::Str;
use generic_server::transport::CertificateFiles;
use reload::{Stamp, is_rereadable};
use tokio::sync::watch;
use x509::pem::{Bundle, Pem, encode_certificate};

use super::{
    authority::has_signed,
    store::{PkiError, read},
};

/// Where the bundle comes from.
#[derive(Clone, Debug)]
pub enum Trust {
    /// A file of CAs, used as it is. An empty path stands for none.
    Bundle(PathBuf),
    /// The issuers of a serving certificate that the operator provides, so that its successors are trusted too. The
    /// certificate itself is trusted only if no issuer is found.
    Issuers {
        serving: CertificateFiles,
        /// CAs that are trusted whether or not they issued it.
        declared: Option<PathBuf>,
        /// Files that may hold its issuer, or may not exist.
        candidates: Vec<PathBuf>,
    },
}

impl Trust {
    /// Returns the bundle as PEM. Blocks.
    pub(super) fn read(&self) -> Result<String, PkiError> {
        match self {
            Trust::Bundle(path) if path.as_os_str().is_empty() => Ok(String::new()),
            Trust::Bundle(path) => {
                let content = read(path)?;
                Pem::parse(&content).authorities(Bundle::Servers).map_err(|error| PkiError::new(path, error))?;
                let text = String::from_utf8(content).map_err(|error| PkiError::new(path, error))?;
                reload::accepted([(path.as_path(), text.as_bytes())]);
                Ok(text)
            }
            Trust::Issuers { serving, declared, candidates } => {
                let chain = chain(serving)?;
                let mut trusted: Vec<_> = chain.iter().skip(1).cloned().collect();
                trusted.extend(declared.iter().flat_map(|path| authorities(path)));
                let others = candidates.iter().flat_map(|path| authorities(path));
                trusted.extend(others.filter(|other| chain.iter().any(|link| has_signed(other, link))));
                let pinned = chain.first().filter(|leaf| !trusted.iter().any(|issuer| has_signed(issuer, leaf)));
                let mut seen = HashSet::new();
                let distinct = pinned.into_iter().chain(&trusted).filter(|der| seen.insert(*der));
                Ok(distinct.map(|der| encode_certificate(der)).collect())
            }
        }
    }

    /// Returns the files that the bundle depends on.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        match self {
            Trust::Bundle(path) => vec![path.clone()],
            Trust::Issuers { serving, declared, candidates } => {
                [&serving.certificate, &serving.key].into_iter().chain(declared).chain(candidates).cloned().collect()
            }
        }
    }

    /// Reads the bundle, and again whenever its files change, for as long as a receiver exists.
    pub fn follow(self) -> Result<watch::Receiver<Str>, PkiError> {
        let (sender, receiver) = watch::channel(Str::from(self.read()?));
        let (paths, published) = (self.paths(), sender.clone());
        if !is_rereadable(&paths[0]) {
            return Ok(receiver);
        }
        let state = reload::ReloadState::register("root CA bundle", paths.clone());
        let reload = move || {
            let read = self.read();
            state.set_failed(read.is_err());
            match read {
                Ok(bundle) if *published.borrow() == bundle => {}
                Ok(bundle) => {
                    published.send_replace(bundle.into());
                    tracing::info!("reloaded the root CA bundle for kube-root-ca.crt");
                }
                Err(error) => tracing::warn!(%error, "cannot reload the root CA bundle, the old one stays in use"),
            }
        };
        let subscription = reload::on_change(move || Stamp::of(&paths), reload);
        tokio::spawn(async move {
            sender.closed().await;
            drop(subscription);
        });
        Ok(receiver)
    }
}

/// Returns the certificates that the listener serves. A pipe yields none, because the listener has consumed it.
fn chain(serving: &CertificateFiles) -> Result<Vec<Vec<u8>>, PkiError> {
    let CertificateFiles { certificate, key } = serving;
    if !is_rereadable(certificate) {
        return Ok(Vec::new());
    }
    let (chain, leaf) = Pem::parse(&read(certificate)?).chain().map_err(|error| PkiError::new(certificate, error))?;
    // The listener keeps the old certificate until the new one's key is there.
    if is_rereadable(key) {
        Pem::parse(&read(key)?).key_for(&leaf, &x509::provider()).map_err(|error| PkiError::new(key, error))?;
    }
    Ok(chain.iter().map(|der| der.to_vec()).collect())
}

/// Returns the certificates in a regular file, if there is one.
fn authorities(path: &Path) -> Vec<Vec<u8>> {
    let content = path.is_file().then(|| std::fs::read(path).ok()).flatten().unwrap_or_default();
    let found = Pem::parse(&content).authorities(Bundle::Servers).unwrap_or_default();
    found.iter().map(|(der, _)| der.to_vec()).collect()
}
