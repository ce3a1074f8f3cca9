//! The name that a client requires in a server's certificate.
//!
//! Go accepts a host name whose last label is a number, such as `node.1`, and rustls does not. Such a name passes
//! through rustls with a suffix, which [`ServerVerifier`](crate::ServerVerifier) removes.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls_pki_types::{InvalidDnsNameError, ServerName};

const SUFFIX: &str = ".escaped.invalid";

/// A host name or an IP address.
#[derive(Clone, Debug)]
pub struct PeerName(ServerName<'static>);

impl PeerName {
    /// Parses a name.
    ///
    /// # Errors
    /// It is neither a host name nor an IP address.
    pub fn parse(name: &str) -> Result<Self, InvalidDnsNameError> {
        match ServerName::try_from(name.to_owned()) {
            Ok(parsed) if !name.ends_with(SUFFIX) => Ok(PeerName(parsed)),
            Err(error) if name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => Err(error),
            _ => ServerName::try_from(format!("{}{SUFFIX}", name.strip_suffix('.').unwrap_or(name))).map(PeerName),
        }
    }

    /// Returns the settings and the name to start a handshake with. Differs: a name that rustls refuses is not sent in
    /// the SNI extension.
    pub fn handshake(&self, mut config: Arc<ClientConfig>) -> (Arc<ClientConfig>, ServerName<'static>) {
        if self.0.to_str().ends_with(SUFFIX) {
            Arc::make_mut(&mut config).enable_sni = false;
        }
        (config, self.0.clone())
    }
}

/// Returns the name that a [`PeerName`] was parsed from.
pub(crate) fn unescaped(name: &str) -> &str {
    name.strip_suffix(SUFFIX).unwrap_or(name)
}
