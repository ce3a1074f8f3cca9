//! Port forwarding to local ports, with two streams per connection.

use std::collections::HashMap;

use bytes::{Bytes, BytesMut};
use streaming::{
    spdy::{Connection, StreamReader, StreamWriter},
    websocket::{Frame, Idle, NORMAL, WebSocketReader, sink},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_util::sync::CancellationToken;

type Ends = (StreamReader, StreamWriter);

/// Forwards a connection for each pair of `error` and `data` streams that the client opens with the same `requestid`.
pub(super) async fn ports<T: AsyncRead + AsyncWrite + Send + 'static>(io: T) {
    let (_connection, mut incoming) = Connection::server(io);
    let mut errors: HashMap<String, Ends> = HashMap::new();
    while let Some(stream) = incoming.next().await {
        let header = |name: &str| stream.headers.get(name).unwrap_or_default().to_owned();
        let (kind, port, id) = (header("streamtype"), header("port"), header("requestid"));
        if stream.accept().await.is_err() {
            return;
        }
        match (kind.as_str(), errors.remove(&id)) {
            ("error", _) => drop(errors.insert(id, stream.split())),
            ("data", Some((_, error))) => drop(tokio::spawn(connect(port, error, stream.split()))),
            _ => stream.split().1.reset(),
        }
    }
}

async fn connect(port: String, error: StreamWriter, (mut from, to): Ends) {
    let connected = match port.parse::<u16>() {
        Ok(port) => TcpStream::connect(("127.0.0.1", port)).await.map_err(|why| why.to_string()),
        Err(why) => Err(why.to_string()),
    };
    match connected {
        Ok(stream) => {
            let (mut read_half, mut write_half) = stream.into_split();
            let up = async {
                while let Some(bytes) = from.next().await {
                    if write_half.write_all(&bytes).await.is_err() {
                        break;
                    }
                }
                let _ = write_half.shutdown().await;
            };
            let down = async {
                let mut buffer = BytesMut::new();
                while read_half.read_buf(&mut buffer).await.is_ok_and(|read| read > 0) {
                    if to.write(buffer.split().freeze()).await.is_err() {
                        break;
                    }
                }
                let _ = to.finish().await;
            };
            tokio::join!(up, down);
        }
        Err(why) => {
            let text = format!("error forwarding port {port} to pod: {why}");
            let _ = error.write(text.into()).await;
            let _ = to.finish().await;
        }
    }
    let _ = error.finish().await;
}

/// Forwards one connection over a WebSocket. Its data channel (0) and its error channel (1) begin with the port.
pub(super) async fn over_websocket<T: AsyncRead + AsyncWrite + Send + 'static>(io: T, port: u16) {
    let (read_half, write_half) = tokio::io::split(io);
    let (client, writer) = sink(write_half, Idle::default(), CancellationToken::new());
    tokio::spawn(writer);
    let mut reader = WebSocketReader::new(read_half, client.clone(), Idle::default(), 1 << 20);
    for channel in [0, 1] {
        let _ = client.send(Frame::Channel(channel, Bytes::copy_from_slice(&port.to_le_bytes()))).await;
    }
    if let Ok(stream) = TcpStream::connect(("127.0.0.1", port)).await {
        let (mut from, mut to) = stream.into_split();
        let up = async {
            while let Some(message) = reader.next().await {
                let data = message.bytes.get(usize::from(message.begins)..).unwrap_or_default();
                if to.write_all(data).await.is_err() {
                    break;
                }
            }
        };
        let down = async {
            let mut buffer = BytesMut::new();
            while from.read_buf(&mut buffer).await.is_ok_and(|read| read > 0) {
                if client.send(Frame::Channel(0, buffer.split().freeze())).await.is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            () = up => {}
            () = down => {}
        }
    }
    client.close(NORMAL).await;
}
