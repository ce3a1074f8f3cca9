//! Keeps a finished HTTP/2 connection's socket open while its client still reads.
//!
//! Such a client sends window updates. One that reached a closed socket would reset the connection, and the end of a
//! response would be lost with the kernel's send buffer. Node also discards what its program has yet to read when the
//! server closes.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::activity::LINGER;

/// How long a client that still sends keeps the socket, except in a shutdown, which has its own deadline. Differs: a slow
/// link needs more than Go's second to empty the send buffer.
const LONGEST: Duration = Duration::from_secs(5);

/// Discards what the client sends, until it closes its side or is silent for [`LINGER`].
pub(super) async fn lingering_close(mut stream: impl AsyncRead + Unpin, shutdown: &CancellationToken) {
    let mut discarded = [0; 1024];
    let begun = Instant::now();
    let has_time = || begun.elapsed() < LONGEST || shutdown.is_cancelled();
    while has_time() && matches!(timeout(LINGER, stream.read(&mut discarded)).await, Ok(Ok(1..))) {}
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
                    sleep(LINGER / 2).await;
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
