//! The error of a request that got no response.

use std::{error::Error as StdError, fmt};

use http::Uri;
use hyper_util::client::legacy;

use super::channel::Closed;
use crate::{
    failure::{find, transport},
    tcp::host_and_port,
};

/// A request that got no response. It displays Go's message.
#[derive(Debug)]
pub struct SendError {
    pub(super) error: legacy::Error,
    /// The TLS error that ended an HTTP/2 connection, whose type `error` has lost.
    pub(super) tls: Option<Box<rustls::Error>>,
    pub(super) uri: Box<Uri>,
}

/// What a request has failed at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendErrorKind {
    /// No connection was made.
    Connect,
    /// The server answered the handshake with something other than TLS.
    NoTls,
    /// The server's certificate is not trusted.
    ServerCertificate,
    /// The server refused the client's certificate.
    ClientCertificate,
    /// A connection or a stream ended.
    Other,
}

impl SendError {
    /// Returns what the request has failed at.
    pub fn kind(&self) -> SendErrorKind {
        use rustls::AlertDescription as Alert;
        match find::<rustls::Error>(self) {
            Some(rustls::Error::InvalidCertificate(_)) => SendErrorKind::ServerCertificate,
            Some(rustls::Error::InvalidMessage(_)) => SendErrorKind::NoTls,
            Some(rustls::Error::AlertReceived(
                Alert::UnknownCA
                | Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateRequired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                | Alert::UnsupportedCertificate
                | Alert::DecryptError
                | Alert::AccessDenied,
            )) => SendErrorKind::ClientCertificate,
            _ if self.is_dial() => SendErrorKind::Connect,
            _ => SendErrorKind::Other,
        }
    }

    fn is_dial(&self) -> bool {
        self.error.is_connect() && find::<Closed>(&self.error).is_none()
    }
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, port) = host_and_port(&self.uri);
        f.write_str(&transport(self, host, &format!("{host}:{port}")))
    }
}

impl StdError for SendError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match &self.tls {
            Some(tls) => Some(&**tls),
            None => Some(&self.error),
        }
    }
}
