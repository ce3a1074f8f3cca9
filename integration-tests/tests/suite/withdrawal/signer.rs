//! An external signer that only publishes keys. The test signs its own tokens.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use integration_tests::TokenKey;
use prost::Message;
use rustls::pki_types::{SubjectPublicKeyInfoDer, pem::PemObject as _};
use tokio::{net::UnixListener, runtime::Runtime};

/// A timestamp or the signer's metadata, which have the same encoding.
#[derive(Clone, Message)]
struct Seconds(#[prost(int64, tag = "1")] i64);

#[derive(Clone, Message)]
struct Key {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(bytes = "vec", tag = "2")]
    der: Vec<u8>,
}

#[derive(Clone, Message)]
struct Keys {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<Key>,
    #[prost(message, optional, tag = "2")]
    timestamp: Option<Seconds>,
    #[prost(int64, tag = "3")]
    refresh_hint_seconds: i64,
}

pub(crate) struct Signer {
    keys: Arc<Mutex<Vec<Key>>>,
    _runtime: Runtime,
}

impl Signer {
    pub(crate) fn start(socket: &Path, keys: &[TokenKey]) -> Self {
        let public = |key: &TokenKey| Key {
            id: key.jwk()["kid"].as_str().expect("an ID").to_owned(),
            der: SubjectPublicKeyInfoDer::from_pem_slice(key.public_pem().as_bytes()).expect("PEM").to_vec(),
        };
        let keys = Arc::new(Mutex::new(keys.iter().map(public).collect::<Vec<_>>()));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let listener = runtime.block_on(async { UnixListener::bind(socket) }).expect("a socket");
        let published = keys.clone();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let keys = published.clone();
                let service = service_fn(move |request| answer(request, keys.lock().expect("not poisoned").clone()));
                tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
            }
        });
        Signer { keys, _runtime: runtime }
    }

    pub(super) fn withdraw(&self, id: &str) {
        self.keys.lock().expect("not poisoned").retain(|key| key.id != id);
    }
}

type Response = http::Response<tonic::body::Body>;

async fn answer(request: http::Request<Incoming>, keys: Vec<Key>) -> Result<Response, !> {
    Ok(match request.uri().path() {
        "/v1.ExternalJWTSigner/Metadata" => reply(request, Seconds(3600)).await,
        _ => reply(request, Keys { keys, timestamp: Some(Seconds(1)), refresh_hint_seconds: 1 }).await,
    })
}

async fn reply<M: Message + Clone + 'static>(request: http::Request<Incoming>, message: M) -> Response {
    let respond = move |_: tonic::Request<()>| std::future::ready(Ok(tonic::Response::new(message.clone())));
    tonic::server::Grpc::new(tonic_prost::ProstCodec::default()).unary(tower::service_fn(respond), request).await
}
