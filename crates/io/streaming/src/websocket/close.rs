//! Ends a WebSocket without losing its last messages.

use std::time::Duration;

use tokio::{io::AsyncRead, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Frame, NORMAL, WebSocketSink};
use crate::linger;

/// Idle timeout after which a WebSocket is closed.
pub(crate) const IDLE: Duration = Duration::from_secs(4 * 60 * 60);

/// Sends the last message and a close frame, and waits for the sink's `writer`. The client's input is discarded
/// meanwhile, and afterward until it disconnects.
pub(crate) async fn close(
    last: Option<Frame>,
    sink: WebSocketSink,
    writer: AbortOnDropHandle<()>,
    mut input: impl AsyncRead + Unpin + Send + 'static,
) {
    if sink.is_gone() {
        return;
    }
    let half_closed = async {
        // An error ends the input too.
        let _ = tokio::io::copy(&mut input, &mut tokio::io::sink()).await;
        tokio::time::sleep(linger::LIMIT).await;
    };
    let sending = async {
        if let Some(last) = last {
            // The client may disconnect at any time.
            let _ = sink.send(last).await;
        }
        sink.close(NORMAL).await;
        drop(sink);
        writer.await
    };
    // A client may pause before the last bytes for as long as before any others.
    let is_sent = tokio::select! {
        sent = timeout(IDLE, sending) => sent.is_ok(),
        () = half_closed => false,
    };
    if is_sent {
        tokio::spawn(linger::drain(input));
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, duplex, split};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::websocket::{Idle, sink};

    #[tokio::test(start_paused = true)]
    async fn paused_client_gets_the_end() {
        for (pause, is_complete) in [(IDLE / 2, true), (IDLE * 2, false)] {
            let (mut client, server) = duplex(1);
            let (input, output) = split(server);
            let (sink, writer) = sink(output, Idle::default(), CancellationToken::new());
            tokio::spawn(close(None, sink, AbortOnDropHandle::new(tokio::spawn(writer)), input));
            tokio::time::sleep(pause).await;
            assert_eq!(client.read_exact(&mut [0; 4]).await.is_ok(), is_complete);
        }
    }
}
