//! Keeps a finished HTTP/2 connection's socket open while its client still reads.
//!
//! Such a client sends window updates. One that reached a closed socket would reset the connection, and the end of a
//! response would be lost with the kernel's send buffer.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::gather::Gather;

/// How long a client is silent before the server closes its own side. Node then discards what its program has yet to
/// read, so a client in the middle of a large response gets [`SILENCE`] instead. Differs: Go always waits that long, which
/// would delay every shutdown, and keep the places of anonymous connections taken.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a silent client then keeps the socket. Go's server closes this long after its last frame.
const SILENCE: Duration = Duration::from_secs(1);
/// How long any client keeps it, except in a shutdown, which has its own deadline. Differs: a slow link needs more than
/// Go's second to empty the send buffer.
const LONGEST: Duration = Duration::from_secs(5);

/// Discards what the client sends, until it closes its side or falls silent.
pub(super) async fn lingering_close(
    mut stream: Gather<impl AsyncRead + AsyncWrite + Unpin>,
    shutdown: &CancellationToken,
) {
    let mut discarded = [0; 1024];
    let begun = Instant::now();
    let has_time = || begun.elapsed() < LONGEST || shutdown.is_cancelled();
    let is_downloading = stream.last_bulk_write().is_some_and(|at| at.elapsed() < SILENCE);
    for silence in [if is_downloading { SILENCE } else { PAUSE }, SILENCE] {
        while has_time() && matches!(timeout(silence, stream.read(&mut discarded)).await, Ok(Ok(1..))) {}
        stream.half_close();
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
            (0, false, &serving, 1100),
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
            lingering_close(Gather::new(server), shutdown).await;
            assert_eq!(begun.elapsed().as_millis(), expected, "{updates} updates");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn half_close_follows_a_pause_of_the_client() {
        for (bytes, idle, updates, expected) in
            [(1000, 0, 0, 100), (1000, 0, 4, 300), (30_000, 0, 0, 1000), (30_000, 900, 4, 1200), (30_000, 1000, 0, 100)]
        {
            let (mut client, server) = duplex(65_536);
            let mut server = Gather::new(server);
            let mut response = vec![0; bytes];
            server.write_all(&response).await.expect("a response");
            server.shutdown().await.expect("hyper ends with this");
            client.read_exact(&mut response).await.expect("the response");
            sleep(Duration::from_millis(idle)).await;
            let begun = Instant::now();
            let read = async {
                for _ in 0..updates {
                    sleep(Duration::from_millis(50)).await;
                    client.write_all(&[0; 13]).await.expect("the server reads");
                }
                assert_eq!(client.read(&mut [0]).await.expect("the end"), 0);
                begun.elapsed().as_millis()
            };
            let serving = CancellationToken::new();
            let (waited, ()) = tokio::join!(read, lingering_close(server, &serving));
            assert_eq!(waited, expected, "{bytes} bytes, {idle} ms ago, then {updates} updates");
        }
    }
}
