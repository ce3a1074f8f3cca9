//! Sends a byte stream, such as a log, to a client over a WebSocket.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::websocket::{Frame, Idle, WebSocketReader, close, sink};

/// The encoding of outgoing messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Raw binary messages.
    Binary,
    /// Text messages, for data that is already text.
    Text,
    /// Base64, with each message encoded separately.
    Base64,
}

/// Maximum message size in bytes before encoding (same as upstream).
const MESSAGE: usize = 2048;
/// Maximum size in bytes of a client frame, whose content is ignored.
const MAX_FRAME: u64 = 32 << 20;

/// Selects the client's first supported subprotocol (`binary.k8s.io` or `base64.binary.k8s.io`) and its encoding, or no
/// subprotocol if none was requested. Returns `None` if all requested ones are unsupported.
pub fn choose<'a>(asked: impl IntoIterator<Item = &'a str>) -> Option<(Option<&'static str>, Encoding)> {
    let mut asked = asked.into_iter().peekable();
    if asked.peek().is_none() {
        return Some((None, Encoding::Binary));
    }
    asked.find_map(|protocol| match protocol {
        "binary.k8s.io" => Some((Some("binary.k8s.io"), Encoding::Binary)),
        "base64.binary.k8s.io" => Some((Some("base64.binary.k8s.io"), Encoding::Base64)),
        _ => None,
    })
}

/// An asynchronous source of bytes.
pub trait Pieces: Send {
    /// Returns the next piece, or `None` at the end.
    fn next(&mut self) -> impl Future<Output = Option<Bytes>> + Send;
}

/// Sends an empty message, then the data in messages of bounded size, until the source ends or the client closes the
/// WebSocket. Client messages are discarded.
pub async fn send<C, P>(client: C, encoding: Encoding, pieces: P)
where
    C: AsyncRead + AsyncWrite + Send + 'static,
    P: Pieces,
{
    // The first message tells the client that it is connected.
    messages(client, encoding, Parts { pieces, left: Bytes::new(), has_begun: false }).await;
}

/// Splits pieces into parts, preceded by an empty part.
struct Parts<P> {
    pieces: P,
    left: Bytes,
    has_begun: bool,
}

impl<P: Pieces> Pieces for Parts<P> {
    async fn next(&mut self) -> Option<Bytes> {
        if !std::mem::replace(&mut self.has_begun, true) {
            return Some(Bytes::new());
        }
        while self.left.is_empty() {
            self.left = self.pieces.next().await?;
        }
        Some(self.left.split_to(self.left.len().min(MESSAGE)))
    }
}

/// Sends each piece as one message until the source ends or the client closes the WebSocket. Client messages are
/// discarded.
pub async fn messages<C, P>(client: C, encoding: Encoding, mut pieces: P)
where
    C: AsyncRead + AsyncWrite + Send + 'static,
    P: Pieces,
{
    let (mut read_half, write_half) = tokio::io::split(client);
    let (idle, gone) = (Idle::default(), CancellationToken::new());
    let (sink, writer) = sink(write_half, idle.clone(), gone.clone());
    let writer = AbortOnDropHandle::new(tokio::spawn(writer));
    let mut reader = WebSocketReader::new(&mut read_half, sink.clone(), idle, MAX_FRAME);
    let sending = async {
        while let Some(piece) = pieces.next().await {
            let frame = match encoding {
                Encoding::Binary => Frame::Binary(piece),
                Encoding::Text => Frame::Text(piece),
                Encoding::Base64 => Frame::Text(STANDARD.encode(piece).into()),
            };
            if sink.send(frame).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = sending => {}
        () = async { while reader.next().await.is_some() {} } => {}
        () = gone.cancelled() => {}
    }
    drop(reader);
    close(None, sink, writer, read_half).await;
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[test]
    fn the_first_protocol_that_there_is_counts() {
        assert_eq!(choose([]), Some((None, Encoding::Binary)));
        assert_eq!(choose(["binary.k8s.io"]), Some((Some("binary.k8s.io"), Encoding::Binary)));
        assert_eq!(choose(["x", "base64.binary.k8s.io"]), Some((Some("base64.binary.k8s.io"), Encoding::Base64)));
        assert_eq!(choose(["v4.channel.k8s.io"]), None);
    }

    /// Yields the given pieces in order.
    struct Given(Vec<&'static [u8]>);

    impl Pieces for Given {
        async fn next(&mut self) -> Option<Bytes> {
            (!self.0.is_empty()).then(|| Bytes::from_static(self.0.remove(0)))
        }
    }

    /// Never yields anything.
    struct Silence;

    impl Pieces for Silence {
        async fn next(&mut self) -> Option<Bytes> {
            std::future::pending().await
        }
    }

    async fn received(encoding: Encoding, pieces: &[&'static [u8]]) -> Vec<u8> {
        let (mut client, there) = duplex(64 * 1024);
        send(there, encoding, Given(pieces.to_vec())).await;
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.expect("closed");
        received
    }

    #[tokio::test]
    async fn what_is_read_is_sent_in_messages() {
        let found = received(Encoding::Binary, &[b"one", b"", b"two"]).await;
        assert_eq!(found, b"\x82\x00\x82\x03one\x82\x03two\x88\x02\x03\xe8");
        let found = received(Encoding::Base64, &[b"foo\n"]).await;
        assert_eq!(found, b"\x81\x00\x81\x08Zm9vCg==\x88\x02\x03\xe8");
        let found = received(Encoding::Text, &[b"foo\n"]).await;
        assert_eq!(found, b"\x81\x00\x81\x04foo\n\x88\x02\x03\xe8");
        let long = received(Encoding::Binary, &[&[7; MESSAGE + 1]]).await;
        assert_eq!(long.len(), 2 + (4 + MESSAGE) + (2 + 1) + 4);
    }

    #[tokio::test]
    async fn a_client_that_closes_is_sent_nothing_more() {
        let (mut client, there) = duplex(64);
        client.write_all(b"\x88\x80\x00\x00\x00\x00").await.expect("sent");
        send(there, Encoding::Binary, Silence).await;
    }
}
