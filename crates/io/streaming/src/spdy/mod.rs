//! The subset of SPDY/3.1 that kubelet streams use.
//!
//! SPDY flow control is not used. As in the kubelet's library, WINDOW_UPDATE and SETTINGS are read and ignored, and a
//! slow reader blocks the connection.

mod connection;
mod frame;
mod headers;
mod inflate;
mod reader;
mod stream;
mod writer;

pub use connection::{Connection, Incoming};
pub use headers::Headers;
pub use stream::{Stream, StreamReader, StreamWriter};

/// The name of the protocol in Upgrade headers.
pub const PROTOCOL: &str = "SPDY/3.1";

/// An error that ends a connection or prevents a stream from opening.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpdyError {
    /// The peer violated the protocol.
    #[error("{0}")]
    Protocol(&'static str),
    /// The connection is closed.
    #[error("connection closed")]
    Closed,
    /// The peer rejected or reset the stream.
    #[error("Stream reset")]
    Reset,
    /// The peer did not reply to the stream in time.
    #[error("Timeout occurred")]
    Timeout,
    /// An I/O error on the connection.
    #[error("{0}")]
    Io(String),
}

impl From<std::io::Error> for SpdyError {
    fn from(error: std::io::Error) -> Self {
        SpdyError::Io(error.to_string())
    }
}
