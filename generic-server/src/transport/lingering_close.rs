//! Keeps a finished HTTP/2 connection's socket open while its client still reads.
//!
//! Such a client sends window updates. One that reached a closed socket would reset the connection, and the end of a
//! response would be lost with the kernel's send buffer.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

/// How long a silent client keeps the socket. Go's server closes this long after its last frame.
const SILENCE: Duration = Duration::from_secs(1);
/// How long any client keeps it, except in a shutdown, which has its own deadline. Differs: a slow link needs more than
/// Go's second to empty the send buffer.
const LONGEST: Duration = Duration::from_secs(5);

/// Discards what the client sends, until it closes its side or falls silent.
pub(super) async fn lingering_close(mut stream: impl AsyncRead + Unpin, shutdown: &CancellationToken) {
    let mut discarded = [0; 1024];
    let begun = Instant::now();
    while let Ok(Ok(1..)) = timeout(SILENCE, stream.read(&mut discarded)).await {
        if begun.elapsed() >= LONGEST && !shutdown.is_cancelled() {
            break;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncWriteExt as _, duplex},
        time::sleep,
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lingers_only_while_client_sends() {
        let (serving, stopping) = (CancellationToken::new(), CancellationToken::new());
        stopping.cancel();
        for (updates, closes, shutdown, expected) in [
            (0, true, &serving, 0),
            (0, false, &serving, 1000),
            (4, true, &serving, 2000),
            (100, false, &serving, 5000),
            (16, false, &stopping, 9000),
        ] {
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
            lingering_close(server, shutdown).await;
            assert_eq!(begun.elapsed().as_millis(), expected, "{updates} updates");
        }
    }
}
