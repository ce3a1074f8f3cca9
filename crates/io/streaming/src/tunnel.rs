//! Tunnels SPDY over binary WebSocket messages, which clients use for port forwarding.

use std::io;

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    PIECE, linger,
    throttle::{Rate, Throttle},
    websocket::{Frame, Idle, WebSocketReader, WebSocketSink, close, sink},
};

/// The name prefix of subprotocols that tunnel SPDY.
pub const PREFIX: &str = "SPDY/3.1+";
const SUFFIX: &str = ".k8s.io";

/// Returns the stream protocol that a subprotocol tunnels, or `None` if it is not a tunnel.
pub fn carried(subprotocol: &str) -> Option<&str> {
    (subprotocol.starts_with(PREFIX) && subprotocol.ends_with(SUFFIX)).then(|| &subprotocol[PREFIX.len()..])
}

/// Relays bytes between a client's established WebSocket and a backend connection until either closes.
pub async fn carry<C, T>(client: C, backend: T, rate: Option<Rate>)
where
    C: AsyncRead + AsyncWrite + Send + 'static,
    T: AsyncRead + AsyncWrite + Unpin,
{
    let (mut read_half, write_half) = tokio::io::split(client);
    let (idle, gone) = (Idle::default(), CancellationToken::new());
    let (sink, writer) = sink(write_half, idle.clone(), gone.clone());
    let writer = AbortOnDropHandle::new(tokio::spawn(writer));
    let reader = WebSocketReader::new(&mut read_half, sink.clone(), idle, u64::MAX >> 1);
    let (mut from, mut to) = tokio::io::split(backend);
    // These connections normally end with either side disconnecting.
    tokio::select! {
        () = unpack(reader, &mut to, rate) => {}
        _ = pack(&mut from, &sink, rate) => {}
        () = gone.cancelled() => {}
    }
    let close_backend = async { tokio::join!(timeout(linger::LIMIT, to.shutdown()), linger::drain(from)) };
    let _ = tokio::join!(close(None, sink, writer, read_half), close_backend);
}

/// Forwards the client's messages until it closes. They are discarded once the backend takes no more, because what it
/// has sent may still be on its way.
async fn unpack<R, W>(mut reader: WebSocketReader<R>, to: &mut W, rate: Option<Rate>)
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let (mut throttle, mut is_open) = (Throttle::new(rate), true);
    while let Some(mut message) = reader.next().await.filter(|message| !message.is_text) {
        while is_open && !message.bytes.is_empty() {
            let some = throttle.some_of(message.bytes.len()).await;
            is_open = to.write_all(&message.bytes.split_to(some)).await.is_ok();
        }
        if is_open && message.ends {
            is_open = to.flush().await.is_ok();
        }
    }
}

async fn pack<R: AsyncRead + Unpin>(from: &mut R, sink: &WebSocketSink, rate: Option<Rate>) -> io::Result<()> {
    let mut throttle = Throttle::new(rate);
    let mut buffer = bytes::BytesMut::new();
    loop {
        buffer.reserve(PIECE);
        if from.take(PIECE as u64).read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
        while !buffer.is_empty() {
            let some = throttle.some_of(buffer.len()).await;
            let piece = buffer.split_to(some).freeze();
            sink.send(Frame::Binary(piece)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[test]
    fn protocols_are_carried_under_their_names() {
        assert_eq!(carried("SPDY/3.1+portforward.k8s.io"), Some("portforward.k8s.io"));
        assert_eq!(carried("SPDY/3.1+x"), None);
        assert_eq!(carried("portforward.k8s.io"), None);
    }

    #[tokio::test]
    async fn bytes_go_both_ways_until_one_end_closes() {
        let ((mut client, there), (mut kubelet, here)) = (duplex(1024), duplex(1024));
        let carrying = tokio::spawn(carry(there, here, None));
        client
            .write_all(b"\x82\x83\x00\x00\x00\x00abc\x02\x81\x00\x00\x00\x00d\x80\x81\x00\x00\x00\x00e")
            .await
            .expect("sent");
        let mut received = [0; 5];
        kubelet.read_exact(&mut received).await.expect("received");
        assert_eq!(&received, b"abcde");
        kubelet.write_all(b"xyz").await.expect("sent");
        let mut message = [0; 5];
        client.read_exact(&mut message).await.expect("received");
        assert_eq!(&message, b"\x82\x03xyz");
        drop(kubelet);
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.expect("closed");
        assert_eq!(rest, b"\x88\x02\x03\xe8");
        carrying.await.expect("it ends");
    }

    #[tokio::test]
    async fn text_carries_nothing() {
        let ((mut client, there), (mut kubelet, here)) = (duplex(1024), duplex(1024));
        tokio::spawn(carry(there, here, None));
        client.write_all(b"\x81\x81\x00\x00\x00\x00a").await.expect("sent");
        let mut received = Vec::new();
        kubelet.read_to_end(&mut received).await.expect("closed");
        assert_eq!(received, b"");
    }

    #[tokio::test]
    async fn output_survives_unread_input() {
        let ((mut client, there), (mut kubelet, here)) = (duplex(64), duplex(1 << 20));
        kubelet.write_all(&vec![b'x'; 200_000]).await.expect("sent");
        drop(kubelet);
        tokio::spawn(carry(there, here, None));
        for _ in 0..1000 {
            client.write_all(b"\x82\x81\x00\x00\x00\x00a").await.expect("discarded");
        }
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.expect("closed");
        assert_eq!(received.into_iter().filter(|byte| *byte == b'x').count(), 200_000);
    }
}
