//! One identity's HTTP/2 connection, set up as client-go's.

use std::{cell::RefCell, error::Error as _, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use apimachinery::codec::protobuf;
use bytes::{Buf as _, Bytes};
use http::{Method, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
    upgrade::Upgraded,
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::{ClientConfig, pki_types::ServerName};
use serde_json::Value;
use tokio::{net::TcpStream, sync::Mutex, time::timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::balancer::Balancer;

const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const JSON: &str = "application/json";
/// Twice the server's own deadline for a request.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

type Header = (&'static str, &'static str);

/// A request, and the status that it must get.
#[derive(Clone)]
pub(crate) struct Request {
    method: Method,
    path: String,
    accept: &'static str,
    accepts_gzip: bool,
    body: Option<(&'static str, Bytes)>,
    expected: StatusCode,
    /// The Authorization header, instead of the client's.
    authorization: Option<String>,
}

impl Request {
    pub(crate) fn get(path: impl Into<String>) -> Self {
        let accept = "application/vnd.kubernetes.protobuf,application/json";
        Request {
            method: Method::GET,
            path: path.into(),
            accept,
            accepts_gzip: false,
            body: None,
            expected: StatusCode::OK,
            authorization: None,
        }
    }

    pub(crate) fn write(
        method: Method,
        path: impl Into<String>,
        media_type: &'static str,
        body: impl Into<Bytes>,
    ) -> Self {
        Request { method, body: Some((media_type, body.into())), ..Request::get(path) }
    }

    pub(crate) fn create(path: impl Into<String>, protobuf: Vec<u8>) -> Self {
        Request::write(Method::POST, path, PROTOBUF, protobuf).expect(StatusCode::CREATED)
    }

    pub(crate) fn create_json(path: impl Into<String>, object: &Value) -> Self {
        Request::write(Method::POST, path, JSON, object.to_string()).expect(StatusCode::CREATED).accept_json()
    }

    pub(crate) fn update(path: impl Into<String>, protobuf: Vec<u8>) -> Self {
        Request::write(Method::PUT, path, PROTOBUF, protobuf)
    }

    pub(crate) fn patch(path: impl Into<String>, patch: &Value) -> Self {
        Request::write(Method::PATCH, path, "application/strategic-merge-patch+json", patch.to_string())
    }

    pub(crate) fn apply(path: impl Into<String>, object: &Value) -> Self {
        Request::write(Method::PATCH, path, "application/apply-patch+yaml", object.to_string()).accept_json()
    }

    pub(crate) fn delete(path: impl Into<String>, options: &Value) -> Self {
        Request::write(Method::DELETE, path, JSON, options.to_string())
    }

    pub(crate) fn accept_json(self) -> Self {
        self.accept(JSON)
    }

    pub(crate) fn accept(self, accept: &'static str) -> Self {
        Request { accept, ..self }
    }

    /// Lets the server compress the response, which the client does not decompress.
    pub(crate) fn accept_gzip(self) -> Self {
        Request { accepts_gzip: true, ..self }
    }

    pub(crate) fn with_token(self, token: &str) -> Self {
        Request { authorization: Some(format!("Bearer {token}")), ..self }
    }

    pub(crate) fn expect(self, expected: StatusCode) -> Self {
        Request { expected, ..self }
    }

    async fn check(&self, response: http::Response<Incoming>) -> Result<Body> {
        let (head, body) = response.into_parts();
        if head.status != self.expected {
            let message = excerpt(&body.collect().await?.to_bytes());
            return Err(Refused { status: head.status, message }.into());
        }
        let media_type = head.headers.get(header::CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
        Ok(Body { rest: body, chunk: Bytes::new(), is_protobuf: media_type.starts_with(PROTOBUF.as_bytes()) })
    }
}

/// A response with a status other than the expected one.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    message: String,
}

impl Refused {
    /// Converts the Status of a watch's error event.
    pub(crate) fn of(status: &Value) -> Self {
        let code = status["code"].to_string().parse().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Refused { status: code, message: status["message"].to_string() }
    }

    /// Whether `error` is a response with this status.
    pub(crate) fn with(error: &anyhow::Error, status: StatusCode) -> bool {
        error.downcast_ref::<Refused>().is_some_and(|refused| refused.status == status)
    }
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.status, self.message)
    }
}

impl std::error::Error for Refused {}

/// Renders the start of a protobuf or text body for an error message.
pub(crate) fn excerpt(body: &[u8]) -> String {
    let json = protobuf::decode(body).map(|value| apimachinery::json::encode(&value));
    String::from_utf8_lossy(json.as_deref().unwrap_or(body)).chars().take(500).collect()
}

/// A request that [`record`] saw, with its response.
pub(crate) struct Exchange {
    /// A number that the requests of one connection share.
    pub(crate) connection: usize,
    /// An unconnected client with the sender's identity.
    pub(crate) client: Arc<Client>,
    pub(crate) request: Request,
    pub(crate) response: Bytes,
}

tokio::task_local! {
    static RECORDED: RefCell<Vec<Exchange>>;
}

/// Runs `work`, and returns its successful uses of [`Client::call`].
pub(crate) async fn record<T>(work: impl Future<Output = Result<T>>) -> Result<Vec<Exchange>> {
    let recorded = async {
        work.await?;
        anyhow::Ok(RECORDED.with(RefCell::take))
    };
    RECORDED.scope(RefCell::default(), recorded).await
}

/// A client that connects on first use, and again after its connection has closed.
pub(crate) struct Client {
    balancer: Arc<Balancer>,
    tls: ClientConfig,
    /// The User-Agent, from which the server derives the field manager.
    agent: String,
    authorization: Option<String>,
    /// The window of each stream, in bytes.
    window: u32,
    sender: Mutex<Option<http2::SendRequest<Full<Bytes>>>>,
}

impl Client {
    pub(crate) fn new(port: u16, tls: ClientConfig, program: &str, token: Option<&str>) -> Arc<Self> {
        Self::behind(Balancer::new(vec![port]), tls, program, token)
    }

    pub(crate) fn behind(
        balancer: Arc<Balancer>,
        mut tls: ClientConfig,
        program: &str,
        token: Option<&str>,
    ) -> Arc<Self> {
        tls.resumption = rustls::client::Resumption::disabled();
        Arc::new(Client {
            balancer,
            tls,
            agent: format!("{program}/v1.36.2 (linux/amd64) kubernetes/0000000"),
            authorization: token.map(|token| format!("Bearer {token}")),
            window: 4 << 20,
            sender: Mutex::default(),
        })
    }

    /// Returns a client with the same identity for another server.
    pub(crate) fn at(&self, port: u16) -> Arc<Self> {
        self.copy(Balancer::new(vec![port]), self.window)
    }

    /// Returns a client with the same identity and a connection of its own.
    pub(crate) fn reconnected(&self) -> Arc<Self> {
        self.with_window(self.window)
    }

    /// Returns a client with the same identity that takes only this many bytes of a response before it reads them.
    pub(crate) fn with_window(&self, window: u32) -> Arc<Self> {
        self.copy(self.balancer.clone(), window)
    }

    fn copy(&self, balancer: Arc<Balancer>, window: u32) -> Arc<Self> {
        let (tls, agent, authorization) = (self.tls.clone(), self.agent.clone(), self.authorization.clone());
        Arc::new(Client { balancer, tls, agent, authorization, window, sender: Mutex::default() })
    }

    async fn connect(&self, protocol: &[u8]) -> Result<TokioIo<TlsStream<TcpStream>>> {
        let tcp = TcpStream::connect(("127.0.0.1", self.balancer.pick())).await.context("cannot connect")?;
        tcp.set_nodelay(true)?;
        let mut tls = self.tls.clone();
        tls.alpn_protocols = vec![protocol.to_vec()];
        let connected = TlsConnector::from(Arc::new(tls)).connect(ServerName::try_from("localhost")?, tcp);
        Ok(TokioIo::new(connected.await.context("TLS handshake failed")?))
    }

    async fn sender(&self) -> Result<http2::SendRequest<Full<Bytes>>> {
        let mut slot = self.sender.lock().await;
        if let Some(sender) = slot.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(Duration::from_secs(30))
            .keep_alive_timeout(TIMEOUT)
            .initial_stream_window_size(self.window)
            .initial_connection_window_size(1 << 30)
            .handshake(self.connect(b"h2").await?)
            .await?;
        tokio::spawn(connection);
        Ok(slot.insert(sender).clone())
    }

    /// Lets the connection close once its responses are dropped.
    pub(crate) async fn disconnect(&self) {
        self.sender.lock().await.take();
    }

    /// Sends a request, and returns its response's body as a stream. Any but the expected status is [`Refused`].
    pub(crate) async fn open(&self, request: &Request) -> Result<Body> {
        let response = timeout(TIMEOUT, self.send(request)).await.context("no response").flatten();
        response.with_context(|| format!("{} {}", request.method, request.path))
    }

    /// Sends a GET on an HTTP/1.1 connection of its own, which lasts as long as the response.
    pub(crate) async fn open_with_http1(&self, path: &str) -> Result<Body> {
        let request = Request::get(path).accept_json();
        request.check(self.send_with_http1(&request, &[]).await?).await
    }

    /// Opens a connection, and switches it to the protocol that the headers name.
    pub(crate) async fn upgrade(&self, method: Method, path: &str, headers: &[Header]) -> Result<TokioIo<Upgraded>> {
        let request = Request { method, ..Request::get(path) }.expect(StatusCode::SWITCHING_PROTOCOLS);
        let mut response = self.send_with_http1(&request, &[headers, &[("connection", "Upgrade")]].concat()).await?;
        let upgraded = hyper::upgrade::on(&mut response);
        request.check(response).await?;
        Ok(TokioIo::new(upgraded.await?))
    }

    async fn send_with_http1(&self, request: &Request, headers: &[Header]) -> Result<http::Response<Incoming>> {
        let (mut sender, connection) = http1::handshake(self.connect(b"http/1.1").await?).await?;
        tokio::spawn(connection.with_upgrades());
        let mut message = self.message(request)?;
        *message.uri_mut() = request.path.parse()?;
        for &(name, value) in headers.iter().chain(&[("host", "localhost")]) {
            message.headers_mut().insert(name, header::HeaderValue::from_static(value));
        }
        Ok(sender.send_request(message).await?)
    }

    async fn send(&self, request: &Request) -> Result<Body> {
        loop {
            match self.sender().await?.send_request(self.message(request)?).await {
                Err(error) if was_not_processed(&error) => tokio::time::sleep(Duration::from_millis(1)).await,
                response => return request.check(response?).await,
            }
        }
    }

    fn message(&self, request: &Request) -> http::Result<http::Request<Full<Bytes>>> {
        let mut head = http::Request::builder()
            .method(&request.method)
            .uri(format!("https://localhost{}", request.path))
            .header(header::ACCEPT, request.accept)
            .header(header::USER_AGENT, &self.agent);
        if let Some(authorization) = request.authorization.as_ref().or(self.authorization.as_ref()) {
            head = head.header(header::AUTHORIZATION, authorization);
        }
        if request.accepts_gzip {
            head = head.header(header::ACCEPT_ENCODING, "gzip");
        }
        match &request.body {
            Some((media_type, body)) => head.header(header::CONTENT_TYPE, *media_type).body(Full::new(body.clone())),
            None => head.body(Full::default()),
        }
    }

    /// Sends a request, and returns its response's whole body.
    pub(crate) async fn call(&self, request: &Request) -> Result<Bytes> {
        let body = self.open(request).await?.rest;
        let response = timeout(TIMEOUT, body.collect()).await??.to_bytes();
        // Usually nobody records.
        let _ = RECORDED.try_with(|recorded| {
            let (connection, client) = (std::ptr::from_ref(self).addr(), self.reconnected());
            let exchange = Exchange { connection, client, request: request.clone(), response: response.clone() };
            recorded.borrow_mut().push(exchange);
        });
        Ok(response)
    }

    /// Repeats a request until it succeeds, for what takes effect after a delay.
    pub(crate) async fn eventually(&self, request: &Request) -> Result<Bytes> {
        let deadline = std::time::Instant::now() + TIMEOUT;
        loop {
            match self.call(request).await {
                Err(error) if error.is::<Refused>() && std::time::Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                result => return result,
            }
        }
    }
}

/// Whether a request met a connection that was closing. Go's client then sends it on a new one.
fn was_not_processed(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    let is_graceful = |cause: &h2::Error| cause.is_go_away() && cause.reason() == Some(h2::Reason::NO_ERROR);
    error.is_canceled() || error.is_closed() || cause.is_some_and(is_graceful)
}

/// A response's body, read as it arrives.
pub(crate) struct Body {
    rest: Incoming,
    chunk: Bytes,
    pub(crate) is_protobuf: bool,
}

impl Body {
    /// Waits for more bytes, or for the end.
    pub(crate) async fn has_more(&mut self) -> Result<bool> {
        while self.chunk.is_empty() {
            let Some(frame) = self.rest.frame().await else { return Ok(false) };
            self.chunk = frame?.into_data().unwrap_or_default();
        }
        Ok(true)
    }

    /// Returns between one and `most` bytes.
    async fn some(&mut self, most: usize) -> Result<Bytes> {
        ensure!(self.has_more().await?, "the response ended");
        Ok(self.chunk.split_to(most.min(self.chunk.len())))
    }

    pub(crate) async fn take(&mut self, length: usize) -> Result<Bytes> {
        if self.chunk.len() >= length {
            return Ok(self.chunk.split_to(length));
        }
        let mut bytes = Vec::with_capacity(length.min(1 << 20));
        while bytes.len() < length {
            bytes.extend_from_slice(&self.some(length - bytes.len()).await?);
        }
        Ok(bytes.into())
    }

    /// Takes the bytes that [`Self::has_more`] has found.
    pub(crate) fn take_arrived(&mut self) -> Bytes {
        std::mem::take(&mut self.chunk)
    }

    pub(crate) async fn skip(&mut self, mut length: usize) -> Result<()> {
        while length > 0 {
            length -= self.some(length).await?.len();
        }
        Ok(())
    }

    /// Discards the rest, and returns its length.
    pub(crate) async fn drain(mut self) -> Result<usize> {
        let mut length = 0;
        while self.has_more().await? {
            length += std::mem::take(&mut self.chunk).len();
        }
        Ok(length)
    }

    pub(crate) async fn varint(&mut self) -> Result<usize> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.some(1).await?.get_u8();
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        Ok(value)
    }
}
