//! `pods/portforward` for a simulated pod with local ports. The server plays the kubelet's part, and dials only the
//! ports of 127.0.0.1 that the proxy subresource would.

use std::{collections::HashMap, io, net::Ipv4Addr, sync::Arc};

use apimachinery::{
    Value,
    meta::{Meta, status::Status},
};
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use generic_server::{
    proxy::upgrade::{Switched, switch},
    request::Request,
    response::Response,
};
use http::HeaderValue;
use registry::Lister;
use streaming::{
    PIECE,
    spdy::{Connection, Stream},
    throttle::{self, Rate},
    tunnel,
    websocket::{Frame, Handshake, Idle, NORMAL, WebSocketReader, asked_protocols, is_websocket, sink},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
    net::{TcpStream, tcp::OwnedReadHalf},
    task::JoinSet,
};

use super::{
    local_ports::local_port,
    websocket::{PROTOCOL_VERSION, refused, spdy_headers},
};

const PROTOCOL: &str = "portforward.k8s.io";
const TUNNEL: &str = "SPDY/3.1+portforward.k8s.io";
const CHANNELS: &str = "v4.channel.k8s.io";
/// Each port has two channels, whose number is one byte.
const MAX_PORTS: usize = 128;
/// The number of a client's connections, and also of its streams that wait for their other half.
const MAX_STREAMS: usize = 512;

/// Serves kubectl's SPDY, alone or in a WebSocket, and the channels that Python's client and kube-rs use.
pub(super) fn serve(
    request: &mut Request,
    pods: &Arc<Lister>,
    pod: Value,
    rate: Option<Rate>,
) -> Result<Response, Status> {
    let target = Arc::new(Target { pods: pods.clone(), pod });
    let (near, far) = tokio::io::duplex(PIECE);
    if !is_websocket(&request.headers) {
        let mut headers = spdy_headers();
        headers.insert(PROTOCOL_VERSION, HeaderValue::from_static(PROTOCOL));
        return switch(request, headers, move |client| async move {
            tokio::join!(throttle::join(client, near, rate), streams(far, target));
        });
    }
    let handshake = match Handshake::read(&request.method, &request.headers) {
        Ok(handshake) => handshake,
        Err(refusal) => return Ok(refused(&refusal)),
    };
    let asks_for = |protocol| asked_protocols(&request.headers).any(|asked| asked == protocol);
    if asks_for(TUNNEL) {
        return switch(request, handshake.answer(Some(TUNNEL)), move |client| async move {
            tokio::join!(tunnel::carry(client, near, rate), streams(far, target));
        });
    }
    let ports = request.query.all("ports").flat_map(|list| list.split(',')).map(str::parse);
    let ports = ports.collect::<Result<Vec<u16>, _>>().unwrap_or_default();
    if !asks_for(CHANNELS) || !(1..=MAX_PORTS).contains(&ports.len()) {
        let why = format!("a WebSocket needs the protocol {TUNNEL}, or {CHANNELS} and 1 to {MAX_PORTS} port numbers");
        return Err(Status::bad_request(why));
    }
    switch(request, handshake.answer(Some(CHANNELS)), move |client: Switched| async move {
        tokio::join!(throttle::join(client, near, rate), channels(far, target, ports));
    })
}

struct Target {
    pods: Arc<Lister>,
    pod: Value,
}

impl Target {
    /// Connects to the local port that the pod has now. Fails with the text for the client.
    async fn dial(&self, port: u16) -> Result<TcpStream, Bytes> {
        let meta = Meta::of(&self.pod);
        let failed = |why: &str| Bytes::from(format!("error forwarding port {port} to pod {}: {why}", meta.name()));
        let pod = self.pods.get_value(meta.namespace(), meta.name()).await.map_err(|status| failed(&status.message))?;
        if Meta::of(&pod).uid() != meta.uid() {
            return Err(failed("the pod has been replaced"));
        }
        let Some(local) = local_port(&pod, port.into(), None).map_err(|why| failed(&why))? else {
            return Err(failed(&format!("it leads to no local port; pass --local-port={port}={port} to run-as")));
        };
        TcpStream::connect((Ipv4Addr::LOCALHOST, local)).await.map_err(|error| failed(&error.to_string()))
    }
}

async fn next_piece(program: &mut OwnedReadHalf) -> Option<Bytes> {
    let mut piece = BytesMut::with_capacity(PIECE);
    (program.read_buf(&mut piece).await.ok()? > 0).then(|| piece.freeze())
}

/// Serves SPDY, in which a connection is a data stream and an error stream with the same request ID.
async fn streams(client: DuplexStream, target: Arc<Target>) {
    let (_connection, mut opened) = Connection::server(client);
    let (mut halves, mut connections) = (HashMap::<String, Stream>::new(), JoinSet::new());
    while let Some(stream) = opened.next().await {
        while connections.try_join_next().is_some() {}
        let port = header(&stream, "port").parse().ok();
        let has_room = halves.len().max(connections.len()) < MAX_STREAMS;
        let (Some(port), true) = (port, has_room) else {
            stream.refuse();
            continue;
        };
        if stream.accept().await.is_err() {
            return;
        }
        let id = header(&stream, "requestid").to_owned();
        if let Some(other) = halves.remove(&id) {
            let is_data = header(&stream, "streamtype") == "data";
            let (data, errors) = if is_data { (stream, other) } else { (other, stream) };
            connections.spawn(relay(target.clone(), port, data, errors));
        } else {
            halves.insert(id, stream);
        }
    }
}

fn header<'a>(stream: &'a Stream, name: &str) -> &'a str {
    stream.headers.get(name).unwrap_or_default()
}

async fn relay(target: Arc<Target>, port: u16, data: Stream, errors: Stream) {
    let ((mut from_client, to_client), (_, errors)) = (data.split(), errors.split());
    match target.dial(port).await.map(TcpStream::into_split) {
        Ok((mut from_program, mut to_program)) => {
            let upload = async move {
                while let Some(piece) = from_client.next().await {
                    to_program.write_all(&piece).await?;
                }
                io::Result::Ok(())
            };
            let mut download = std::pin::pin!(async {
                while let Some(piece) = next_piece(&mut from_program).await
                    && to_client.write(piece).await.is_ok()
                {}
            });
            // A client that has finished sending still gets the answer.
            tokio::select! {
                _ = upload => download.await,
                () = &mut download => {}
            }
        }
        Err(why) => drop(errors.write(why).await),
    }
    // The client may have gone.
    let _ = (to_client.finish().await, errors.finish().await);
}

/// Serves a WebSocket with a data channel and an error channel for each port. Both begin with the port's number.
async fn channels(client: DuplexStream, target: Arc<Target>, ports: Vec<u16>) {
    let (input, output) = tokio::io::split(client);
    let (sink, writer) = sink(output, Idle::default(), Default::default());
    let mut reader = WebSocketReader::new(input, sink.clone(), Idle::default(), u64::MAX >> 1);
    let work = async {
        let (sink, mut downloads, mut programs) = (&sink, Vec::new(), HashMap::new());
        for (channel, port) in (0..=u8::MAX).step_by(2).zip(ports) {
            for channel in [channel, channel + 1] {
                let _ = sink.send(Frame::Channel(channel, Bytes::copy_from_slice(&port.to_le_bytes()))).await;
            }
            match target.dial(port).await.map(TcpStream::into_split) {
                Ok((mut from_program, to_program)) => {
                    programs.insert(channel, to_program);
                    downloads.push(async move {
                        while let Some(piece) = next_piece(&mut from_program).await
                            && sink.send(Frame::Channel(channel, piece)).await.is_ok()
                        {}
                    });
                }
                Err(why) => _ = sink.send(Frame::Channel(channel + 1, why)).await,
            }
        }
        let upload = async {
            let mut channel = 0;
            while let Some(mut message) = reader.next().await {
                if message.begins && !message.bytes.is_empty() {
                    channel = message.bytes.split_to(1)[0];
                }
                if let Some(program) = programs.get_mut(&channel) {
                    let _ = program.write_all(&message.bytes).await;
                }
            }
        };
        tokio::select! {
            () = upload => {}
            _ = join_all(downloads) => {}
        }
        sink.close(NORMAL).await;
    };
    tokio::join!(work, writer);
}
