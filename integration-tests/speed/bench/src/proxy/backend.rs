//! An aggregated server that costs little and counts its connections. It has Go's limit of streams, and also stands in for
//! a kubelet.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use anyhow::Result;
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use http::{Request, Response, header};
use http_body_util::StreamBody;
use hyper::{
    body::{Frame, Incoming},
    service::service_fn,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rustls::{ServerConfig, pki_types::PrivatePkcs8KeyDer};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::kubelet;

pub(crate) const GET: &str = "/apis/shop.test/v1/carts/one";
pub(super) const LIST: &str = "/apis/shop.test/v1/carts";
pub(super) const WATCH: &str = "/apis/shop.test/v1/carts?watch=true";
pub(super) const LIST_BYTES: usize = 50_000_000;

static TEXT: [u8; 100_000] = [b' '; _];

pub(crate) struct Backend {
    pub(crate) port: u16,
    pub(super) dials: Arc<AtomicUsize>,
}

impl Backend {
    /// Starts a server that lasts as long as the runtime.
    pub(crate) fn start() -> Result<Self> {
        let own = rcgen::generate_simple_self_signed(["shop.default.svc".to_owned()])?;
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let mut tls = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key.into())?;
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let (acceptor, socket) = (TlsAcceptor::from(Arc::new(tls)), TcpSocket::new_v4()?);
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let (listener, dials) = (socket.listen(4096)?, Arc::<AtomicUsize>::default());
        let backend = Backend { port: listener.local_addr()?.port(), dials: dials.clone() };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                dials.fetch_add(1, Relaxed);
                tokio::spawn(serve(acceptor.clone(), stream));
            }
        });
        Ok(backend)
    }
}

async fn serve(acceptor: TlsAcceptor, stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let stream = TokioIo::new(acceptor.accept(stream).await?);
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http2().max_concurrent_streams(1000).max_pending_accept_reset_streams(1000);
    builder.serve_connection_with_upgrades(stream, service_fn(answer)).await.map_err(anyhow::Error::from_boxed)
}

type Body = StreamBody<BoxStream<'static, Result<Frame<Bytes>, !>>>;

async fn answer(request: Request<Incoming>) -> http::Result<Response<Body>> {
    let head = Response::builder().header(header::CONTENT_TYPE, "application/json");
    let times = |count, text: &'static [u8]| stream::repeat(Bytes::from_static(text)).take(count).boxed();
    if request.uri().path().starts_with("/exec/") {
        return kubelet::accept(request, StreamBody::new(stream::empty().boxed()));
    }
    let (head, pieces) = match request.uri().path_and_query().map_or("", |target| target.as_str()) {
        GET => (head.header(header::CONTENT_LENGTH, 1000), times(1, &TEXT[..1000])),
        LIST => (head, times(LIST_BYTES / TEXT.len(), &TEXT)),
        WATCH => (head, times(1, b"{}\n").chain(stream::pending()).boxed()),
        "/apis/shop.test/v1" => (head, times(1, br#"{"kind":"APIResourceList","resources":[]}"#)),
        _ => (head.status(404), times(0, b"")),
    };
    head.body(StreamBody::new(pieces.map(|piece| Ok(Frame::data(piece))).boxed()))
}
