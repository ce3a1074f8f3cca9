//! The transport layer: turns TCP connections into requests with peer information and sends the responses. Handles TLS
//! and HTTP, independent of the Kubernetes API.
//!
//! `listener` accepts, `tls` decides how a connection is encrypted, `connection` speaks HTTP/1.1 or HTTP/2 on it and calls
//! the service, `refuse` and `head` say what is no request
//! (`target` what is one all the same), `turn` runs the requests of HTTP/2 and `gather` what they write, `usage` says when a
//! connection is closed, `lifecycle` when all of this ends.

mod connection;
mod gather;
mod head;
mod lifecycle;
mod listener;
mod refuse;
mod target;
mod tls;
mod turn;

pub(crate) use connection::HANDSHAKE_ERRORS;
pub use connection::{ConnectionOptions, Lasting, Memo, Peer, PeerInfo, serve};
pub use lifecycle::{Lifecycle, ShutdownOptions};
pub use listener::{BindOptions, Listener};
pub use tls::{CertificateFiles, CipherSuiteError, SniCertificate, Tls, TlsError, TlsOptions, known_cipher_suites};
