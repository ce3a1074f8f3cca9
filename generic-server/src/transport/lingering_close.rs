//! Keeps a finished HTTP/2 connection's socket open while its client still reads.
//!
//! Such a client sends window updates. One that reached a closed socket would reset the connection, and the end of a
//! response would be lost with the kernel's send buffer.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    time::timeout,
};

/// How long a silent client keeps the socket. Go's server closes this long after its last frame.
const SILENCE: Duration = Duration::from_secs(1);
/// How long any client keeps it. Differs: a slow link needs more than Go's second to empty the send buffer.
const LONGEST: Duration = Duration::from_secs(5);

/// Discards what the client sends, until it closes its side or falls silent.
pub(super) async fn lingering_close(mut stream: impl AsyncRead + Unpin) {
    let mut discarded = [0; 1024];
    let drain = async { while let Ok(Ok(1..)) = timeout(SILENCE, stream.read(&mut discarded)).await {} };
    // The connection ends in any case.
    let _ = timeout(LONGEST, drain).await;
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncWriteExt as _, duplex},
        time::{Instant, sleep},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lingers_only_while_client_sends() {
        for (updates, closes, expected) in [(0, true, 0), (0, false, 1000), (4, true, 2000), (100, false, 5000)] {
            let (mut client, server) = duplex(1024);
            tokio::spawn(async move {
                for _ in 0..updates {
                    sleep(SILENCE / 2).await;
                    let _ = client.write_all(b"update").await;
                }
                if !closes {
                    std::future::pending::<()>().await;
                }
            });
            let begun = Instant::now();
            lingering_close(server).await;
            assert_eq!(begun.elapsed().as_millis(), expected, "{updates} updates");
        }
    }
}
