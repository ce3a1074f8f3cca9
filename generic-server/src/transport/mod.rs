//! The transport layer: turns TCP connections into requests with peer information and sends the responses. Handles TLS
//! and HTTP, independent of the Kubernetes API.
//!
//! `listener` accepts connections, `tls` configures their encryption, and `connection` serves HTTP/1.1 or HTTP/2 and
//! calls the service. `refuse` and `head` reject malformed requests, while `target`, `long_target` and `frames` let
//! unusual ones through. `turn` runs HTTP/2 requests, `interim` tells them to continue, and `gather` batches their
//! writes. `activity` decides when to close a connection, `usage` whether there are any, and `lifecycle` coordinates
//! shutdown. `sending` keeps a response open until it is written, and `lingering_close` lets a client read its end.
//! `counted` measures what an unauthenticated connection holds.

mod connection;
mod counted;
mod frames;
mod gather;
mod head;
mod header_names;
mod hpack;
mod interim;
mod lifecycle;
mod lingering_close;
mod listener;
mod long_target;
mod refuse;
mod sending;
mod target;
mod tls;
mod turn;
mod usage;

pub use connection::{ConnectionOptions, Lasting, Memo, Peer, PeerInfo, serve};
pub(crate) use connection::{HANDSHAKE_ERRORS, STREAM_WINDOW};
pub use lifecycle::{Lifecycle, ShutdownOptions};
pub use listener::{BindOptions, Listener};
pub(crate) use long_target::LongTarget;
pub use tls::{CertificateFiles, SniCertificate, Tls, TlsError, TlsOptions, known_cipher_suites};
#[doc(hidden)]
pub use usage::{Hold, Usage};
