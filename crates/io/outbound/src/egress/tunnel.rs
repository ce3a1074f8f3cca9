//! A tunnel through a konnectivity server, with a dedicated gRPC stream and connection.

use std::{io, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt as _, future::BoxFuture, stream};
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split},
    net::UnixStream,
    sync::mpsc,
    time::timeout,
};
use tonic::{
    Streaming,
    transport::{Endpoint, Uri},
};
use tower::ServiceExt as _;

use super::{
    EgressMetrics, Stream, failed,
    metrics::Connection,
    packet::{CloseDial, CloseRequest, Data, DialRequest, PROXY, Packet, PacketType, Payload},
};
use crate::small_frames::{Merging, SmallFrames, Tracked};

/// The timeouts for the server to open and to close a connection.
const DIAL: Duration = Duration::from_secs(30);
const CLOSE: Duration = Duration::from_secs(10);
/// The capacity of the send queue, in packets.
const WAITING: usize = 10;
/// The size of a packet, and of the buffer between a connection's two halves, in bytes.
const PIECE: usize = 32 << 10;

/// A stream to the server that has not dialed a target yet.
pub(super) struct Tunnel {
    packets: mpsc::Sender<Packet>,
    /// Starts the call when first polled. A gRPC server sends its headers with its first message, so this completes
    /// only after the server has answered a dial request.
    call: BoxFuture<'static, Result<Streaming<Packet>, tonic::Status>>,
    state: Connection,
}

/// A failed dial: a metric label and a message.
type DialFailure = (&'static str, String);

impl Tunnel {
    /// Connects to the server.
    pub(super) async fn begin(socket: UnixStream, metrics: &EgressMetrics) -> io::Result<Self> {
        let small_frames = SmallFrames::default();
        let mut socket = Some(TokioIo::new(Merging::new(socket, small_frames.clone())));
        // The connector is called once: the stream lives as long as its connection.
        let connector = tower::service_fn(move |_: Uri| {
            let socket = socket.take().ok_or_else(|| io::Error::other("connection closed"));
            async move { socket }
        });
        let endpoint = Endpoint::from_static("http://konnectivity");
        let connecting = endpoint.connect_with_connector(connector);
        let unreachable = |why: String| failed(format!("no response from the konnectivity server: {why}"));
        let channel = timeout(DIAL, connecting).await.map_err(|_| unreachable("i/o timeout".to_owned()))?;
        let channel = channel.map_err(|error| unreachable(crate::root_cause(&error)))?;
        let (packets, waiting) = mpsc::channel::<Packet>(WAITING);
        let sent = stream::unfold(waiting, |mut waiting| async move { Some((waiting.recv().await?, waiting)) });
        let track = move |response: http::Response<tonic::body::Body>| {
            response.map(|body| Tracked::new(body, Some(small_frames)))
        };
        let mut client = tonic::client::Grpc::new(channel.map_response(track));
        client.ready().await.map_err(|error| unreachable(crate::root_cause(&error)))?;
        let call = async move {
            let codec: tonic_prost::ProstCodec<Packet, Packet> = tonic_prost::ProstCodec::default();
            let answer = client.streaming(tonic::Request::new(sent), PathAndQuery::from_static(PROXY), codec).await;
            answer.map(tonic::Response::into_inner)
        };
        Ok(Tunnel { packets, call: call.boxed(), state: metrics.connection("created") })
    }

    /// Asks the server to connect to an address.
    pub(super) async fn open(mut self, address: &str, metrics: &EgressMetrics) -> io::Result<Box<dyn Stream>> {
        self.state = metrics.connection("dialing");
        let random = rand::random_range(1..=i64::MAX);
        let request = DialRequest { protocol: "tcp".to_owned(), address: address.to_owned(), random };
        let opened = match timeout(DIAL, self.dial(request, metrics)).await {
            Ok(opened) => opened,
            Err(_) => {
                let _ = self.packets.try_send(Packet::new(Payload::CloseDial(CloseDial { random })));
                Err(("timeout", "dial timeout, backstop".to_owned()))
            }
        };
        let (answers, connect_id) = opened.map_err(|(reason, why)| {
            metrics.not_dialed(reason);
            failed(why)
        })?;
        let (ours, theirs) = duplex(PIECE);
        let open = Open { packets: self.packets, answers, connect_id, metrics: metrics.clone() };
        let state = metrics.connection("ok");
        tokio::spawn(async move {
            open.run(theirs).await;
            drop(state);
        });
        Ok(Box::new(ours))
    }

    /// Sends the request and waits for the connection. Returns the server's packets and the connection's ID.
    async fn dial(
        &mut self,
        request: DialRequest,
        metrics: &EgressMetrics,
    ) -> Result<(Streaming<Packet>, i64), DialFailure> {
        let closed = || ("tunnelclosed", "tunnel closed".to_owned());
        let random = request.random;
        metrics.sent(PacketType::DialReq);
        self.packets.send(Packet::new(Payload::DialRequest(request))).await.map_err(|_| closed())?;
        let mut answers = self.call.as_mut().await.map_err(|status| {
            metrics.broken(status.code());
            ("tunnelclosed", format!("tunnel closed: {}", status.message()))
        })?;
        while let Some(packet) = next(&mut answers, metrics).await {
            match packet.payload {
                Some(Payload::DialResponse(answer)) if answer.random != random => break,
                Some(Payload::DialResponse(answer)) if !answer.error.is_empty() => {
                    return Err(("endpoint", answer.error));
                }
                Some(Payload::DialResponse(answer)) => return Ok((answers, answer.connect_id)),
                Some(Payload::CloseDial(_)) => return Err(("dialclosed", "dial closed".to_owned())),
                _ => {}
            }
        }
        Err(closed())
    }
}

/// Returns the next packet, or none at the end of the stream.
async fn next(answers: &mut Streaming<Packet>, metrics: &EgressMetrics) -> Option<Packet> {
    match answers.message().await {
        Ok(packet) => {
            let packet = packet?;
            metrics.received(packet.r#type());
            Some(packet)
        }
        Err(status) => {
            metrics.broken(status.code());
            None
        }
    }
}

/// An established connection.
struct Open {
    packets: mpsc::Sender<Packet>,
    answers: Streaming<Packet>,
    connect_id: i64,
    metrics: EgressMetrics,
}

impl Open {
    /// Relays bytes in both directions until one end closes. A stalled reader blocks only its own stream.
    async fn run(self, inside: DuplexStream) {
        let Open { packets, answers, connect_id, metrics } = self;
        let (read, write) = split(inside);
        let outgoing = send_all(read, packets.clone(), connect_id, &metrics);
        let mut incoming = Box::pin(receive_all(write, answers, connect_id, &metrics));
        tokio::select! {
            () = &mut incoming => return,
            () = outgoing => {}
        }
        let close = Packet::new(Payload::CloseRequest(CloseRequest { connect_id }));
        metrics.sent(PacketType::CloseReq);
        if packets.send(close).await.is_ok() {
            let _ = timeout(CLOSE, incoming).await;
        }
    }
}

async fn send_all(
    mut read: ReadHalf<DuplexStream>,
    packets: mpsc::Sender<Packet>,
    connect_id: i64,
    metrics: &EgressMetrics,
) {
    let mut buffer = BytesMut::with_capacity(PIECE);
    while matches!(read.read_buf(&mut buffer).await, Ok(1..)) {
        let data: Bytes = buffer.split().freeze();
        let packet = Packet::new(Payload::Data(Data { connect_id, error: String::new(), data }));
        metrics.sent(PacketType::Data);
        if packets.send(packet).await.is_err() {
            return;
        }
        buffer.reserve(PIECE);
    }
}

async fn receive_all(
    mut write: WriteHalf<DuplexStream>,
    mut answers: Streaming<Packet>,
    connect_id: i64,
    metrics: &EgressMetrics,
) {
    while let Some(packet) = next(&mut answers, metrics).await {
        match packet.payload {
            Some(Payload::Data(data)) if data.connect_id == connect_id => {
                // A caller that dropped the connection needs no data, but keep waiting for the close.
                let _ = write.write_all(&data.data).await;
            }
            Some(Payload::CloseResponse(closed)) if closed.connect_id == connect_id => break,
            _ => {}
        }
    }
    let _ = write.shutdown().await;
}
