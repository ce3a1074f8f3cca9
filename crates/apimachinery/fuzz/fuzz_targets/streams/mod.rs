//! What the targets for streaming protocols share.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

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
