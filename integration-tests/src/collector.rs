//! An OpenTelemetry collector that stores the spans it receives.

use std::{
    io::Read as _,
    path::PathBuf,
    sync::{Arc, Condvar, Mutex},
    time::Duration,
};

use bytes::Bytes;
use flate2::{
    Compression,
    read::{GzDecoder, GzEncoder},
};
use futures_util::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    body::{Frame, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, UnixListener},
    runtime::Runtime,
};
use traces::otlp::{Any, EXPORT, ExportRequest, KeyValue, Span};

/// Maximum wait for spans, which are exported every five seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A span with its resource.
#[derive(Clone, Debug)]
pub struct Collected {
    /// The service and its instance.
    pub resource: Vec<(String, String)>,
    /// The span.
    pub span: Span,
}

impl Collected {
    /// Returns an attribute as a string.
    pub fn attribute(&self, key: &str) -> Option<String> {
        self.span.attributes.iter().find(|attribute| attribute.key == key).map(text)
    }

    /// Returns the names of the span's events.
    pub fn events(&self) -> Vec<&str> {
        self.span.events.iter().map(|event| event.name.as_str()).collect()
    }
}

/// Returns an attribute's value as a string.
fn text(attribute: &KeyValue) -> String {
    match attribute.value.as_ref().and_then(|value| value.value.clone()) {
        Some(Any::Text(text)) => text,
        Some(Any::Int(number)) => number.to_string(),
        Some(Any::Bool(truth)) => truth.to_string(),
        None => String::new(),
    }
}

/// The spans, the signal for more, and the last call's head.
type Kept = Arc<(Mutex<Vec<Collected>>, Condvar, Mutex<Request<()>>)>;

/// A collector that stops on drop.
pub struct Collector {
    kept: Kept,
    port: u16,
    _runtime: Runtime,
}

impl Collector {
    /// Starts a collector on 127.0.0.1. Port 0 selects a free port.
    pub fn start(port: u16) -> Self {
        let (runtime, kept) = (runtime(), Kept::default());
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", port))).expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let own = kept.clone();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, own.clone()));
            }
        });
        Collector { kept, port, _runtime: runtime }
    }

    /// Starts a collector with TLS on a free port of 127.0.0.1. Also returns its CA as PEM.
    pub fn start_tls(names: &[&str]) -> (Self, String) {
        let (runtime, kept) = (runtime(), Kept::default());
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", 0))).expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let (authority, mut tls) = crate::webhook::identity(names);
        tls.alpn_protocols = vec![b"h2".to_vec()];
        let (own, acceptor) = (kept.clone(), tokio_rustls::TlsAcceptor::from(Arc::new(tls)));
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                assert!(stream.get_ref().1.alpn_protocol().is_some(), "grpc-go requires ALPN");
                tokio::spawn(serve(stream, own.clone()));
            }
        });
        (Collector { kept, port, _runtime: runtime }, authority)
    }

    /// Starts a collector on a Unix socket.
    pub fn start_at(socket: PathBuf) -> Self {
        let (runtime, kept) = (runtime(), Kept::default());
        let listener = runtime.block_on(async { UnixListener::bind(socket) }).expect("a socket");
        let own = kept.clone();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, own.clone()));
            }
        });
        Collector { kept, port: 0, _runtime: runtime }
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL and headers of the last call.
    pub fn last_call(&self) -> Request<()> {
        self.kept.2.lock().expect("not poisoned").clone()
    }

    /// Returns the spans received so far.
    pub fn spans(&self) -> Vec<Collected> {
        self.kept.0.lock().expect("not poisoned").clone()
    }

    /// Waits for a span that matches `which` and returns it.
    pub fn wait(&self, which: impl Fn(&Collected) -> bool) -> Collected {
        let (kept, more, _) = &*self.kept;
        let spans = kept.lock().expect("not poisoned");
        let spans = more.wait_timeout_while(spans, TIMEOUT, |spans| !spans.iter().any(&which)).expect("not poisoned").0;
        let found = spans.iter().find(|span| which(span)).cloned();
        found.unwrap_or_else(|| {
            let names: Vec<_> = spans.iter().map(|span| span.span.name.clone()).collect();
            panic!("no such span among {names:?}")
        })
    }

    /// Returns a trace's spans in start order. Call it once the last span to end has arrived.
    pub fn trace(&self, trace: &[u8]) -> Vec<Collected> {
        let mut spans: Vec<_> = self.spans().into_iter().filter(|span| span.span.trace_id == trace).collect();
        spans.sort_by_key(|span| span.span.start_time_unix_nano);
        spans
    }
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime starts")
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, kept: Kept) {
    let service = service_fn(move |request| take(request, kept.clone()));
    // Clients may disconnect.
    let _ = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
}

type Answer = Response<StreamBody<stream::Iter<std::array::IntoIter<Result<Frame<Bytes>, !>, 2>>>>;

/// Handles one gRPC call: reads a message and responds with an empty one, which as in grpc-go has the same encoding.
async fn take(request: Request<Incoming>, kept: Kept) -> Result<Answer, !> {
    assert_eq!(request.uri().path(), EXPORT);
    let (head, body) = request.into_parts();
    let encoding = head.headers.get("grpc-encoding").cloned();
    *kept.2.lock().expect("not poisoned") = Request::from_parts(head, ());
    // A call that is canceled at shutdown has no message.
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let mut message = body.get(5..).unwrap_or_default().to_vec();
    if body.first() == Some(&1) {
        message.clear();
        GzDecoder::new(&body[5..]).read_to_end(&mut message).expect("gzip");
    }
    keep(ExportRequest::decode(message.as_slice()).expect("spans"), &kept);
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    let mut reply = vec![u8::from(encoding.is_some()), 0, 0, 0, 0];
    if encoding.is_some() {
        let length = GzEncoder::new(&[][..], Compression::fast()).read_to_end(&mut reply).expect("gzip");
        reply[4] = length.try_into().expect("it is short");
    }
    let frames = [Ok(Frame::data(Bytes::from(reply))), Ok(Frame::trailers(trailers))];
    let mut answer = Response::new(StreamBody::new(stream::iter(frames)));
    answer.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    answer.headers_mut().extend(encoding.map(|name| (HeaderName::from_static("grpc-encoding"), name)));
    Ok(answer)
}

fn keep(request: ExportRequest, kept: &Kept) {
    let (all, more, _) = &**kept;
    let mut all = all.lock().expect("not poisoned");
    for of_resource in request.resource_spans {
        let attributes = of_resource.resource.unwrap_or_default().attributes;
        let resource: Vec<_> = attributes.iter().map(|a| (a.key.clone(), text(a))).collect();
        for of_scope in of_resource.scope_spans {
            let spans = of_scope.spans.into_iter();
            all.extend(spans.map(|span| Collected { resource: resource.clone(), span }));
        }
    }
    more.notify_all();
}
