//! What the targets for streaming protocols share.
#![allow(dead_code)] // each target uses a part

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};

/// Returns a connection that yields `bytes`, at most `size` at a time, and discards what is written to it.
pub fn peer(bytes: &[u8], size: usize) -> impl AsyncRead + AsyncWrite + Send + Unpin + use<> {
    let (reader, mut writer) = tokio::io::duplex(size);
    let bytes = bytes.to_vec();
    tokio::spawn(async move { writer.write_all(&bytes).await });
    tokio::io::join(reader, tokio::io::sink())
}

/// Runs `work` on a simulated clock, and panics if it is still waiting after an hour.
pub fn finish<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let limited = async { tokio::time::timeout(Duration::from_secs(3600), work).await };
    runtime.expect("a runtime").block_on(limited).expect("the input has ended")
}

/// Bytes that have all arrived, and are read at most `size` at a time.
pub struct Reads {
    bytes: Bytes,
    size: usize,
}

impl Reads {
    /// Like [`peer`], but never waits, and so needs no runtime.
    pub fn connection(bytes: &[u8], size: usize) -> Box<dyn net::Stream> {
        Box::new(tokio::io::join(Reads { bytes: Bytes::copy_from_slice(bytes), size }, Vec::new()))
    }
}

impl AsyncRead for Reads {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let count = self.size.min(self.bytes.len()).min(buffer.remaining());
        buffer.put_slice(&self.bytes.split_to(count));
        Poll::Ready(Ok(()))
    }
}

/// Reads all of a stream that never waits, through a buffer of this size.
pub fn read_all(stream: &mut (impl AsyncRead + Unpin), size: usize) -> io::Result<Vec<u8>> {
    let (mut all, mut buffer) = (Vec::new(), vec![0; size]);
    while let count @ 1.. = stream.read(&mut buffer).now_or_never().expect("no wait")? {
        all.extend_from_slice(&buffer[..count]);
    }
    Ok(all)
}

/// Returns the type and payload of each whole HTTP/2 frame.
pub fn http2_frames(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, kind, ..] = bytes.split_off(..9)? else { return None };
        Some((kind, bytes.split_off(..u32::from_be_bytes([0, a, b, c]) as usize)?))
    })
}
