//! Client certificate rotation. A new certificate gets a new connection pool, because a busy connection would otherwise
//! keep the old certificate past its expiry. Requests in flight finish on the old connections.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use reload::Watched;
use rustls::{
    ClientConfig,
    client::Resumption,
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::tls::Identity;

/// The paths of a certificate and its key.
type Files = (PathBuf, PathBuf);

/// A connection pool that is rebuilt when the client certificate's files change.
pub(crate) struct Rotating<P> {
    /// `None` if the certificate is unusable.
    key: Option<Arc<Watched<CertifiedKey>>>,
    config: ClientConfig,
    build: Box<dyn Fn(ClientConfig) -> P + Send + Sync>,
    state: Mutex<State<P>>,
}

struct State<P> {
    pool: P,
    /// The certificate that the pool presents; `None` for that of the initial configuration.
    key: Option<Arc<CertifiedKey>>,
}

impl<P: Clone> Rotating<P> {
    /// Starts with `config`, which presents `identity`.
    pub(crate) fn new(
        identity: &Identity,
        files: Files,
        config: ClientConfig,
        build: impl Fn(ClientConfig) -> P + Send + Sync + 'static,
    ) -> Self {
        let state = Mutex::new(State { pool: build(config.clone()), key: None });
        Self { key: shared(identity, files), config, build: Box::new(build), state }
    }

    /// Returns the pool for the latest usable certificate.
    pub(crate) fn current(&self) -> P {
        let mut state = self.state.lock();
        let key = self.key.as_ref().map(|key| key.current());
        if let Some(key) = key.filter(|key| !state.key.as_ref().is_some_and(|used| Arc::ptr_eq(used, key))) {
            let mut config = self.config.clone();
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key.clone()));
            // A resumed session would keep the old certificate.
            config.resumption = Resumption::default();
            *state = State { pool: (self.build)(config), key: Some(key) };
        }
        state.pool.clone()
    }
}

/// Returns the certificate of these files. All clients that present it share one subscription.
fn shared(identity: &Identity, files: Files) -> Option<Arc<Watched<CertifiedKey>>> {
    static SHARED: Mutex<BTreeMap<Files, Weak<Watched<CertifiedKey>>>> = Mutex::new(BTreeMap::new());
    let mut shared = SHARED.lock();
    shared.retain(|_, key| key.strong_count() > 0);
    if let Some(key) = shared.get(&files).and_then(Weak::upgrade) {
        return Some(key);
    }
    let key = Arc::new(watch(identity, files.clone())?);
    shared.insert(files, Arc::downgrade(&key));
    Some(key)
}

/// Starts from the files, since `identity` may have been read long ago, or from `identity` while they are unusable.
fn watch(identity: &Identity, (certificate, key): Files) -> Option<Watched<CertifiedKey>> {
    const WHAT: &str = "client certificate";
    let paths = vec![certificate.clone(), key.clone()];
    let parse = move |files: &[Vec<u8>]| x509::pem::key_pair_of((&certificate, &files[0]), (&key, &files[1]));
    if paths.iter().all(|path| reload::is_rereadable(path))
        && let Ok(watched) = Watched::load(WHAT, paths.clone(), parse.clone())
    {
        return Some(watched);
    }
    let contents = [identity.certificate.clone(), identity.key.clone()];
    let initial = parse(&contents).ok()?;
    Some(Watched::new(WHAT, paths.into_iter().zip(contents).collect(), initial, parse))
}
