//! `kubectl exec` of a command that echoes its input.

use anyhow::{Context as _, Result, ensure};
use http::Method;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::json;
use streaming::spdy::{self, Connection, Headers, StreamReader, StreamWriter};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, ReadHalf, WriteHalf};

use crate::{
    client::Request,
    cluster::{Cluster, NODES},
    objects::node,
    proxy::{backend::Backend, kubelet::VERSION},
};

/// The input of one round trip is this many frames of `FRAME`, which has the size of kubectl's.
const FRAMES: usize = 4;
static FRAME: [u8; 32 << 10] = [0; _];

type Socket = BufReader<TokioIo<Upgraded>>;

/// A running command.
pub(crate) enum Session {
    /// The server relays it unread.
    Spdy { input: StreamWriter, output: StreamReader, _connection: Connection },
    /// The server translates it to SPDY.
    WebSocket { input: WriteHalf<Socket>, output: ReadHalf<Socket> },
}

impl Session {
    pub(crate) async fn over_spdy(cluster: &Cluster) -> Result<Self> {
        let headers = [("upgrade", spdy::PROTOCOL), VERSION];
        let connection =
            Connection::client(cluster.admin.upgrade(Method::POST, &path(cluster).await?, &headers).await?);
        let (_, input) = connection.open(Headers::of([("streamtype", "stdin")])).await?.split();
        let (output, _) = connection.open(Headers::of([("streamtype", "stdout")])).await?.split();
        Ok(Session::Spdy { input, output, _connection: connection })
    }

    pub(crate) async fn over_websocket(cluster: &Cluster) -> Result<Self> {
        let headers = [
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
            ("sec-websocket-protocol", "v5.channel.k8s.io"),
        ];
        let socket = cluster.admin.upgrade(Method::GET, &path(cluster).await?, &headers).await?;
        let (output, input) = tokio::io::split(BufReader::new(socket));
        Ok(Session::WebSocket { input, output })
    }

    /// Sends some input, and reads it back.
    pub(crate) async fn round_trip(&mut self) -> Result<()> {
        let mut left = FRAMES * FRAME.len();
        match self {
            Session::Spdy { input, output, .. } => {
                for _ in 0..FRAMES {
                    input.write(FRAME[..].into()).await?;
                }
                while left > 0 {
                    left -= output.next().await.context("the output has ended")?.len();
                }
            }
            Session::WebSocket { input, output } => {
                // A binary message for channel 0, masked with zeros.
                let length = u16::try_from(1 + FRAME.len())?.to_be_bytes();
                input.write_all(&[&[0x82, 0xfe][..], &length, &[0; 5], &FRAME].concat().repeat(FRAMES)).await?;
                input.flush().await?;
                while left > 0 {
                    let [kind, length] = output.read_u16().await?.to_be_bytes();
                    let length = if length == 126 { output.read_u16().await? } else { length.into() };
                    let mut message = vec![0; length.into()];
                    output.read_exact(&mut message).await?;
                    ensure!(kind == 0x82 && message.starts_with(&[1]), "no output: {}", message.escape_ascii());
                    left -= message.len() - 1;
                }
            }
        }
        Ok(())
    }
}

/// Gives the first pod's node a kubelet, and returns the path of a command in that pod.
async fn path(cluster: &Cluster) -> Result<String> {
    let pod = cluster.pods.first().context("there is no pod")?.lock().await.clone();
    let status = json!({"status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": Backend::start()?.port}}}});
    let of_node = format!("{NODES}/{}/status", node::name(pod.node));
    let patch = Request::write(Method::PATCH, of_node, "application/merge-patch+json", status.to_string());
    cluster.write(&cluster.admin, &patch).await?;
    Ok(format!("{}/exec?command=cat&stdin=true&stdout=true", pod.path()))
}
