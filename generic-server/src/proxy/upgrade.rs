//! Protocol upgrades for client and backend connections.

use apimachinery::meta::status::Status;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method, StatusCode, Uri};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use outbound::HttpsClient;

use super::{ForwardError, send};
use crate::{
    body::Body,
    grants::StreamGrants,
    recorded::{OfTunnel, Tunnel},
    request::Request,
    response::Response,
};

/// An upgraded connection.
pub type Switched = TokioIo<Upgraded>;

/// A backend's response to an upgrade request.
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body, which is empty after a protocol switch.
    pub body: Body,
    upgrade: OnUpgrade,
}

impl Answer {
    pub(super) fn of(mut response: http::Response<outbound::ResponseBody>) -> Self {
        let upgrade = hyper::upgrade::on(&mut response);
        let (parts, body) = response.into_parts();
        let switches = parts.status == StatusCode::SWITCHING_PROTOCOLS;
        let body = if switches { Body::empty() } else { Body::wrap(body) };
        Answer { status: parts.status, headers: parts.headers, body, upgrade }
    }

    /// Returns the upgraded connection, if the protocol was switched.
    ///
    /// # Errors
    /// The protocol was not switched, or the connection failed.
    #[boxed::future]
    pub async fn connection(self) -> Result<Switched, ForwardError> {
        self.upgrade.await.map(TokioIo::new).map_err(|error| ForwardError::Broken(error.to_string()))
    }
}

/// Asks a backend to upgrade to the protocol named in the headers.
///
/// # Errors
/// The backend is unreachable.
#[boxed::future]
pub async fn ask(
    client: &HttpsClient,
    method: Method,
    target: Uri,
    headers: HeaderMap,
) -> Result<Answer, ForwardError> {
    send(client, None, method, target, headers, Body::empty()).await.map(Answer::of)
}

/// Upgrades a client connection, responding with the given headers, and runs `work` on it.
///
/// # Errors
/// The client connection cannot be upgraded.
pub fn switch<W, F>(request: &mut Request, headers: HeaderMap, work: W) -> Result<Response, Status>
where
    W: FnOnce(Switched) -> F + Send + 'static,
    F: Future<Output = ()> + Send,
{
    switch_boxed(request, headers, Box::new(|client| Box::pin(async { work(client).await })))
}

type Work = Box<dyn FnOnce(Switched) -> BoxFuture<'static, ()> + Send>;

fn switch_boxed(request: &mut Request, headers: HeaderMap, work: Work) -> Result<Response, Status> {
    let client = request.extensions.remove::<OnUpgrade>();
    let client = client.ok_or_else(|| Status::bad_request("Upgrade request required"))?;
    let grants = StreamGrants::of(&request.extensions);
    let tunnel = Tunnel::default();
    let held = tunnel.clone();
    tokio::spawn(async move {
        let _held = held;
        // The client may disconnect before it receives the response.
        if let Ok(client) = client.await {
            tokio::select! {
                biased;
                () = grants.withdrawn() => {}
                () = work(TokioIo::new(client)) => {}
            }
        }
    });
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    *response.headers_mut() = headers;
    response.extensions_mut().insert(OfTunnel(tunnel));
    Ok(response)
}
