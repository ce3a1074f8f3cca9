//! Ends a WebSocket without losing its last messages.

use tokio::{io::AsyncRead, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Frame, NORMAL, WebSocketSink};
use crate::linger;

/// Sends the last message and a close frame, and waits for the sink's `writer`. The client's input is discarded
/// meanwhile, and afterward until it disconnects.
pub(crate) async fn close(
    last: Option<Frame>,
    sink: WebSocketSink,
    writer: AbortOnDropHandle<()>,
    input: impl AsyncRead + Unpin + Send + 'static,
) {
    if sink.is_gone() {
        return;
    }
    let draining = tokio::spawn(linger::drain(input));
    let sending = async {
        if let Some(last) = last {
            // The client may disconnect at any time.
            let _ = sink.send(last).await;
        }
        sink.close(NORMAL).await;
        drop(sink);
        writer.await
    };
    if timeout(linger::LIMIT, sending).await.is_err() {
        draining.abort();
    }
}
