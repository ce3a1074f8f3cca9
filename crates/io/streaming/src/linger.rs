//! Lingering close (RFC 9112, 9.6). A socket that is closed with unread input resets the connection and discards what
//! it has yet to send, such as a command's exit status. So input is read until the peer closes its end too.

use std::time::Duration;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    time::timeout,
};

use crate::PIECE;

/// The longest time that a peer gets to read the end of a connection.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);
/// The idle timeout of a half-closed connection.
pub(crate) const IDLE: Duration = Duration::from_secs(30);

/// Discards input until it ends or a timeout expires.
pub(crate) async fn drain(mut input: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; PIECE];
    let discard = async { while let Ok(Ok(1..)) = timeout(IDLE, input.read(&mut buffer)).await {} };
    let _ = timeout(LIMIT, discard).await;
}
