//! A webhook with test-controlled responses.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use serde_json::Value;
use tokio::{net::TcpListener, runtime::Runtime, sync::oneshot};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::Authority;

/// A webhook's response.
pub enum Answer {
    /// A JSON body.
    Json(Value),
    /// An arbitrary status code and body.
    Raw(u16, String),
    /// No response, for as long as the client waits.
    Hang,
    /// A JSON body that is supplied later.
    Later(oneshot::Receiver<Value>),
    /// A dropped connection.
    Cut,
}

/// An HTTPS webhook on its own port. Like Go's servers, it offers HTTP/2. It stops on drop.
pub struct Webhook {
    port: u16,
    bundle: String,
    calls: Arc<AtomicUsize>,
    last: Arc<Mutex<Request<()>>>,
    _runtime: Runtime,
}

type Answering = dyn Fn(&str, Value) -> Answer + Send + Sync;

impl Webhook {
    /// Starts a webhook with a certificate for these names. `answer` maps each request body to a response.
    pub fn start(names: &[&str], answer: impl Fn(Value) -> Answer + Send + Sync + 'static) -> Self {
        Self::serve(names, move |_, document| answer(document))
    }

    /// Starts a server whose handler also receives the request path.
    pub fn serve(names: &[&str], answer: impl Fn(&str, Value) -> Answer + Send + Sync + 'static) -> Self {
        Self::with(identity(names), answer)
    }

    /// Like `serve`, but with a certificate that has only a common name.
    pub fn serve_nameless(name: &str, answer: impl Fn(&str, Value) -> Answer + Send + Sync + 'static) -> Self {
        Self::with(identity_of(name, &[]), answer)
    }

    /// A server that accepts only clients with a certificate from `clients`.
    pub fn serve_mutual(
        names: &[&str],
        clients: &Authority,
        answer: impl Fn(&str, Value) -> Answer + Send + Sync + 'static,
    ) -> Self {
        let (bundle, open) = identity(names);
        let provider = open.crypto_provider();
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(clients.pem().as_bytes()).expect("PEM")).expect("a CA");
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
        let tls = rustls::ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .expect("the provider has suites")
            .with_client_cert_verifier(verifier.build().expect("a verifier"))
            .with_cert_resolver(open.cert_resolver.clone());
        Self::with((bundle, tls), answer)
    }

    /// Starts a server with this CA (PEM) and these TLS settings.
    pub fn with(
        (bundle, mut tls): (String, rustls::ServerConfig),
        answer: impl Fn(&str, Value) -> Answer + Send + Sync + 'static,
    ) -> Self {
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime starts");
        let listener = runtime.block_on(TcpListener::bind(("127.0.0.1", 0))).expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let calls = Arc::new(AtomicUsize::new(0));
        let last = Arc::<Mutex<Request<()>>>::default();
        let seen = (calls.clone(), last.clone());
        runtime.spawn(serve(listener, TlsAcceptor::from(Arc::new(tls)), Arc::new(answer), seen));
        Webhook { port, bundle: STANDARD.encode(bundle), calls, last, _runtime: runtime }
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the webhook's CA as PEM.
    pub fn authority(&self) -> String {
        let pem = STANDARD.decode(&self.bundle).expect("it was encoded here");
        String::from_utf8(pem).expect("PEM is text")
    }

    /// Returns the webhook's CA as a caBundle.
    pub fn bundle(&self) -> &str {
        &self.bundle
    }

    /// Returns the number of calls received.
    pub fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }

    /// Returns a header from the last call.
    pub fn header(&self, name: &str) -> Option<String> {
        let last = self.last.lock().expect("not poisoned");
        last.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
    }

    /// Returns the path, query and protocol version of the last call.
    pub fn request_line(&self) -> String {
        let last = self.last.lock().expect("not poisoned");
        format!("{} {:?}", last.uri().path_and_query().map_or("", |path| path.as_str()), last.version())
    }
}

/// Returns a CA (PEM) and a server configuration with a certificate it issued.
pub(crate) fn identity(names: &[&str]) -> (String, rustls::ServerConfig) {
    identity_of("webhook", names)
}

fn identity_of(common_name: &str, names: &[&str]) -> (String, rustls::ServerConfig) {
    let authority = Authority::new("webhooks");
    let own = authority.issue(common_name, &[], names);
    let (chain, key) = own.parsed();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has suites")
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .expect("certificate and key fit");
    (authority.pem(), config)
}

/// The call count and the last call's head.
type Seen = (Arc<AtomicUsize>, Arc<Mutex<Request<()>>>);

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, answer: Arc<Answering>, seen: Seen) {
    while let Ok((tcp, _)) = listener.accept().await {
        let (acceptor, answer, seen) = (acceptor.clone(), answer.clone(), seen.clone());
        tokio::spawn(async move {
            let Ok(tls) = acceptor.accept(tcp).await else { return };
            let cut = CancellationToken::new();
            let service = service_fn(|request| reply(request, answer.clone(), seen.clone(), cut.clone()));
            let http = auto::Builder::new(TokioExecutor::new());
            cut.run_until_cancelled(http.serve_connection(TokioIo::new(tls), service)).await; // may disconnect
        });
    }
}

async fn reply(
    request: Request<Incoming>,
    answer: Arc<Answering>,
    (calls, last): Seen,
    cut: CancellationToken,
) -> io::Result<Response<Full<Bytes>>> {
    let path = request.uri().path().to_owned();
    let (head, body) = request.into_parts();
    *last.lock().expect("not poisoned") = Request::from_parts(head, ());
    let body = body.collect().await.map(|b| b.to_bytes()).unwrap_or_default();
    calls.fetch_add(1, Ordering::SeqCst);
    let (code, body) = match answer(&path, serde_json::from_slice(&body).unwrap_or_default()) {
        Answer::Json(document) => (200, document.to_string()),
        Answer::Raw(code, body) => (code, body),
        Answer::Hang => std::future::pending().await,
        Answer::Later(document) => match document.await {
            Ok(document) => (200, document.to_string()),
            Err(_) => return Err(io::Error::other("nobody has an answer")),
        },
        Answer::Cut => {
            cut.cancel();
            std::future::pending().await
        }
    };
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = StatusCode::from_u16(code).expect("a status code");
    Ok(response)
}
