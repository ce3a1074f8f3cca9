//! Client certificate rotation. A new certificate gets a new connection pool, because a busy connection would otherwise
//! keep the old certificate past its expiry. Requests in flight finish on the old connections.

use std::{
    error::Error,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use rustls::{ClientConfig, client::Resumption, sign::SingleCertAndKey};

use crate::tls::Identity;

/// The minimum time between two reads of the files. They are read only when there are requests.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// A connection pool that is rebuilt when the client certificate's files change.
pub(crate) struct Rotating<P> {
    files: (PathBuf, PathBuf),
    config: ClientConfig,
    build: Box<dyn Fn(ClientConfig) -> P + Send + Sync>,
    state: Mutex<State<P>>,
}

struct State<P> {
    pool: P,
    /// The certificate and key that were read last, whether usable or not.
    pem: (Vec<u8>, Vec<u8>),
    next_read: Instant,
}

impl<P: Clone> Rotating<P> {
    /// Starts with `config`, which presents `identity`.
    pub(crate) fn new(
        identity: &Identity,
        files: (PathBuf, PathBuf),
        config: ClientConfig,
        build: impl Fn(ClientConfig) -> P + Send + Sync + 'static,
    ) -> Self {
        let pem = (identity.certificate.clone(), identity.key.clone());
        let state = Mutex::new(State { pool: build(config.clone()), pem, next_read: Instant::now() });
        Self { files, config, build: Box::new(build), state }
    }

    /// Returns the pool for the latest usable certificate.
    pub(crate) fn current(&self) -> P {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if now >= state.next_read {
            state.next_read = now + READ_INTERVAL;
            if let Err(error) = self.reload(&mut state) {
                tracing::warn!(file = %self.files.0.display(), %error, "cannot reload the client certificate");
            }
        }
        state.pool.clone()
    }

    fn reload(&self, state: &mut State<P>) -> Result<(), Box<dyn Error>> {
        let pem = (std::fs::read(&self.files.0)?, std::fs::read(&self.files.1)?);
        if pem == state.pem {
            return Ok(());
        }
        state.pem = pem;
        let key = x509::certified_key(&state.pem.0, &state.pem.1, self.config.crypto_provider())?;
        let mut config = self.config.clone();
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
        // A resumed session would keep the old certificate.
        config.resumption = Resumption::default();
        state.pool = (self.build)(config);
        Ok(())
    }
}
