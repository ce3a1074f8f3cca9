//! A SPDY stream and its read and write halves.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::{
    Headers, SpdyError,
    connection::Shared,
    frame::{CANCEL, REFUSED_STREAM},
    writer::Outgoing,
};
use crate::PIECE;

/// A bidirectional stream.
pub struct Stream {
    /// The headers the stream was opened with.
    pub headers: Headers,
    pub(super) id: u32,
    pub(super) shared: Arc<Shared>,
    pub(super) pieces: mpsc::Receiver<Bytes>,
}

impl Stream {
    /// Accepts a stream opened by the peer.
    ///
    /// # Errors
    /// The connection is closed.
    pub async fn accept(&self) -> Result<(), SpdyError> {
        self.shared.send(Outgoing::Reply { stream: self.id }).await
    }

    /// Rejects a stream opened by the peer.
    pub fn refuse(self) {
        self.shared.reset(self.id, REFUSED_STREAM);
    }

    /// Splits the stream into its read and write halves.
    pub fn split(self) -> (StreamReader, StreamWriter) {
        let writer = StreamWriter { id: self.id, shared: self.shared };
        (StreamReader { pieces: self.pieces }, writer)
    }
}

/// The read half of a stream. Once it is dropped, incoming data is discarded.
pub struct StreamReader {
    pieces: mpsc::Receiver<Bytes>,
}

impl StreamReader {
    /// Returns the next piece, or `None` once the peer has finished, reset the stream or disconnected.
    pub async fn next(&mut self) -> Option<Bytes> {
        self.pieces.recv().await
    }
}

/// The write half of a stream.
pub struct StreamWriter {
    id: u32,
    shared: Arc<Shared>,
}

impl StreamWriter {
    /// Sends bytes, waiting for queue capacity.
    ///
    /// # Errors
    /// The connection or the stream is closed.
    pub async fn write(&self, mut bytes: Bytes) -> Result<(), SpdyError> {
        while !bytes.is_empty() {
            if !self.shared.is_writable(self.id) {
                return Err(SpdyError::Reset);
            }
            let piece = bytes.split_to(bytes.len().min(PIECE));
            self.shared.send(Outgoing::Data { stream: self.id, piece, fin: false }).await?;
        }
        Ok(())
    }

    /// Signals that nothing more will be sent.
    ///
    /// # Errors
    /// The connection or the stream is closed.
    pub async fn finish(&self) -> Result<(), SpdyError> {
        if !self.shared.is_writable(self.id) {
            return Err(SpdyError::Reset);
        }
        self.shared.send(Outgoing::Data { stream: self.id, piece: Bytes::new(), fin: true }).await?;
        self.shared.finished_here(self.id);
        Ok(())
    }

    /// Closes the stream in both directions.
    pub fn reset(&self) {
        self.shared.reset(self.id, CANCEL);
    }
}
