//! Unary gRPC calls as Go's client makes them, to trace collectors and to plugins on a Unix socket.

use std::{io, sync::Arc, time::Duration};

use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    net::UnixStream,
    time::{Instant, sleep, timeout_at},
};
use tonic::{
    Code, Request, Status,
    client::Grpc,
    transport::{Channel, Endpoint},
};

/// The pause between attempts to connect to a plugin.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A client of a plugin, such as a KMS provider or a token signer. It connects when needed, and never through a proxy.
#[derive(Clone)]
pub struct PluginClient {
    channel: Channel,
    /// The time since which every attempt to connect has failed.
    down_since: Arc<Mutex<Option<Instant>>>,
}

impl PluginClient {
    /// Creates a client for a socket (`/path`, or `@name` for an abstract one). Needs a runtime.
    pub fn new(socket: &str) -> Self {
        let down_since = Arc::<Mutex<Option<Instant>>>::default();
        let (socket, shared) = (socket.to_owned(), down_since.clone());
        let connector = tower::service_fn(move |_| {
            let (socket, down_since) = (socket.clone(), shared.clone());
            async move {
                let stream = connect(&socket).await;
                let mut since = down_since.lock();
                *since = stream.is_err().then(|| since.unwrap_or_else(Instant::now));
                stream.map(TokioIo::new)
            }
        });
        let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector);
        PluginClient { channel, down_since }
    }

    /// Calls a method (`/package.Service/Method`). Waits for a plugin that is starting or restarting.
    ///
    /// Differs: once a plugin has been unreachable for `timeout`, calls fail at once, where each of upstream's waits.
    ///
    /// # Errors
    /// The plugin is unreachable, does not answer within `timeout`, or returns an error.
    pub async fn call<Q, A>(&self, method: &str, request: Q, timeout: Duration) -> Result<A, Status>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let begun = Instant::now();
        loop {
            let left = timeout.saturating_sub(begun.elapsed());
            match unary(Grpc::new(self.channel.clone()), method, Request::new(request.clone()), left).await {
                Err(status) if status.code() == Code::Unavailable && self.may_come_up(begun, timeout) => {}
                done => return done,
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns whether the plugin is down, and there is time for another attempt to connect and a call.
    fn may_come_up(&self, begun: Instant, timeout: Duration) -> bool {
        let since = *self.down_since.lock();
        since.is_some_and(|since| since.min(begun).elapsed() + 2 * RETRY_INTERVAL < timeout)
    }
}

async fn connect(socket: &str) -> io::Result<UnixStream> {
    let path = socket.strip_prefix('@').map_or_else(|| socket.to_owned(), |name| format!("\0{name}"));
    let stream = UnixStream::connect(path).await;
    stream.map_err(|error| io::Error::other(format!("dial unix {socket}: connect: {error}")))
}

/// Makes one call, and tells the server its deadline.
pub async fn unary<Q, A>(
    mut client: Grpc<Channel>,
    method: &str,
    mut request: Request<Q>,
    timeout: Duration,
) -> Result<A, Status>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let path = PathAndQuery::try_from(method).map_err(|error| Status::internal(error.to_string()))?;
    let deadline = Instant::now() + timeout;
    request.set_timeout(timeout);
    let call = async {
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        client.unary(request, path, tonic_prost::ProstCodec::<Q, A>::default()).await
    };
    match timeout_at(deadline, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        // The channel has its own timer for the deadline, and reports it as a cancellation.
        Ok(Err(status)) if status.code() != Code::Cancelled || Instant::now() + RETRY_INTERVAL < deadline => {
            Err(status)
        }
        _ => Err(Status::deadline_exceeded("context deadline exceeded")),
    }
}

/// Returns Go's name for a code.
pub fn code_name(code: Code) -> String {
    match code {
        Code::Ok => "OK".to_owned(),
        Code::Cancelled => "Canceled".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Formats an error as Go does.
pub fn rpc_error(status: &Status) -> String {
    format!("rpc error: code = {} desc = {}", code_name(status.code()), status.message())
}
