//! A KMS plugin on a Unix socket that supports both protocol versions.

use std::{
    collections::HashMap,
    future::Future,
    path::Path,
    pin::Pin,
    sync::{Arc, Mutex},
};

use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::UnixListener;
use tonic::{Code, Request, Response, Status, body::Body};

/// The plugin's behavior and the requests it has received.
#[derive(Clone, Debug)]
pub(crate) struct State {
    pub(crate) key_id: String,
    /// The key that `Encrypt` uses, if it is not the one that `Status` names.
    pub(crate) other_key_id: Option<String>,
    /// The name of the annotation that `Decrypt` needs back.
    pub(crate) annotation: String,
    pub(crate) healthz: String,
    pub(crate) mood: Mood,
    pub(crate) encrypted: usize,
    pub(crate) decrypted: usize,
    /// Every plaintext it was asked to encrypt.
    pub(crate) seen: Vec<Vec<u8>>,
}

/// A plugin's failure mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mood {
    /// Healthy.
    Well,
    /// Returns errors.
    Refusing,
    /// Never responds.
    #[allow(dead_code, reason = "the tests of the server have it as well")]
    Silent,
    /// Returns incorrect data.
    Lying,
}

/// A plugin that serves until dropped.
pub(crate) struct Plugin {
    pub(crate) state: Arc<Mutex<State>>,
    task: tokio::task::JoinHandle<()>,
}

#[derive(Clone, PartialEq, Message)]
struct Empty {}

/// StatusResponse.
#[derive(Clone, PartialEq, Message)]
struct Told {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

/// EncryptRequest, plus the extra fields of DecryptRequest.
#[derive(Clone, PartialEq, Message)]
struct Asked {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
    #[prost(string, tag = "3")]
    key_id: String,
    #[prost(map = "string, bytes", tag = "4")]
    annotations: HashMap<String, Vec<u8>>,
}

/// The v1 EncryptRequest and DecryptRequest. VersionRequest has only the first field.
#[derive(Clone, PartialEq, Message)]
struct FirstAsked {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(bytes = "vec", tag = "2")]
    text: Vec<u8>,
}

/// VersionResponse.
#[derive(Clone, PartialEq, Message)]
struct Version {
    #[prost(string, tag = "1")]
    version: String,
}

/// The v1 EncryptResponse and DecryptResponse.
#[derive(Clone, PartialEq, Message)]
struct FirstAnswer {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
}

/// EncryptResponse. DecryptResponse has only the first field.
#[derive(Clone, PartialEq, Message)]
struct Answer {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(map = "string, bytes", tag = "3")]
    annotations: HashMap<String, Vec<u8>>,
}

impl Plugin {
    /// Serves on a socket, replacing any existing file.
    pub(crate) fn start(socket: &Path) -> Plugin {
        let _ = std::fs::remove_file(socket);
        let listener = UnixListener::bind(socket).unwrap();
        let state = Arc::new(Mutex::new(State {
            key_id: "one".into(),
            other_key_id: None,
            annotation: "kek.example.com".into(),
            healthz: "ok".into(),
            mood: Mood::Well,
            encrypted: 0,
            decrypted: 0,
            seen: Vec::new(),
        }));
        let shared = state.clone();
        let task = tokio::spawn(async move {
            // They close with the plugin, as those of a process do.
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let state = shared.clone();
                let service = hyper::service::service_fn(move |request| answer(state.clone(), request));
                connections.spawn(async move {
                    let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                    // The client eventually disconnects.
                    let _ = builder.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        Plugin { state, task }
    }

    pub(crate) fn set(&self, mood: Mood) {
        self.state.lock().unwrap().mood = mood;
    }

    pub(crate) fn state(&self) -> State {
        self.state.lock().unwrap().clone()
    }
}

impl Drop for Plugin {
    fn drop(&mut self) {
        self.task.abort();
    }
}

type Answered<T> = Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send>>;

async fn answer(
    state: Arc<Mutex<State>>,
    request: http::Request<hyper::body::Incoming>,
) -> Result<http::Response<Body>, !> {
    let request = request.map(Body::new);
    assert!(request.headers().contains_key("grpc-timeout") && request.uri().host() == Some("localhost"));
    let (service, method) = request.uri().path().rsplit_once('/').map(|(s, m)| (s.to_owned(), m.to_owned())).unwrap();
    match (&*service, &*method) {
        ("/v1beta1.KeyManagementService", "Version" | "Encrypt" | "Decrypt") => {
            return Ok(answer_first(state, &method, request).await);
        }
        ("/v2.KeyManagementService", "Status" | "Encrypt" | "Decrypt") => {}
        _ => return Ok(Status::unimplemented("unknown method").into_http()),
    }
    Ok(match &*method {
        "Status" => {
            let service = tower::service_fn(move |_: Request<Empty>| -> Answered<Told> {
                let state = state.lock().unwrap().clone();
                let version = if state.mood == Mood::Lying { "v9" } else { "v2" };
                let told = Told { version: version.into(), healthz: state.healthz, key_id: state.key_id };
                said(state.mood, Ok(told))
            });
            tonic::server::Grpc::new(tonic_prost::ProstCodec::default()).unary(service, request).await
        }
        method => {
            let encrypt = method == "Encrypt";
            let service = tower::service_fn(move |asked: Request<Asked>| -> Answered<Answer> {
                let mut state = state.lock().unwrap();
                let result = crypt(&mut state, encrypt, asked.into_inner());
                said(state.mood, result)
            });
            tonic::server::Grpc::new(tonic_prost::ProstCodec::default()).unary(service, request).await
        }
    })
}

/// Handles a KMS v1 request.
async fn answer_first(state: Arc<Mutex<State>>, method: &str, request: http::Request<Body>) -> http::Response<Body> {
    if method == "Version" {
        let service = tower::service_fn(move |asked: Request<FirstAsked>| -> Answered<Version> {
            assert_eq!(asked.into_inner().version, "v1beta1");
            said(state.lock().unwrap().mood, Ok(Version { version: "v1beta1".into() }))
        });
        return tonic::server::Grpc::new(tonic_prost::ProstCodec::default()).unary(service, request).await;
    }
    let encrypt = method == "Encrypt";
    let service = tower::service_fn(move |asked: Request<FirstAsked>| -> Answered<FirstAnswer> {
        let mut state = state.lock().unwrap();
        let FirstAsked { version, text } = asked.into_inner();
        assert_eq!(version, "v1beta1");
        let turned = FirstAnswer { text: turn(&state, &text) };
        if encrypt {
            state.encrypted += 1;
            state.seen.push(text);
        } else {
            state.decrypted += 1;
        }
        said(state.mood, Ok(turned))
    });
    tonic::server::Grpc::new(tonic_prost::ProstCodec::default()).unary(service, request).await
}

fn said<T: Send + 'static>(mood: Mood, answer: Result<T, Status>) -> Answered<T> {
    match mood {
        Mood::Well | Mood::Lying => Box::pin(std::future::ready(answer.map(Response::new))),
        Mood::Refusing => Box::pin(std::future::ready(Err(Status::new(Code::Unavailable, "the vault is sealed")))),
        Mood::Silent => Box::pin(std::future::pending()),
    }
}

fn turn(state: &State, text: &[u8]) -> Vec<u8> {
    let turn = if state.mood == Mood::Lying { 0x5a } else { 0xa5 };
    text.iter().map(|byte| byte ^ turn).collect()
}

/// "Encrypts" by flipping bits. Decryption requires the key that was used to encrypt.
fn crypt(state: &mut State, encrypt: bool, asked: Asked) -> Result<Answer, Status> {
    assert!(asked.uid.split('-').map(str::len).eq([8, 4, 4, 4, 12]), "a UUID");
    let turned = turn(state, &asked.text);
    if encrypt {
        state.encrypted += 1;
        state.seen.push(asked.text);
        let key_id = state.other_key_id.clone().unwrap_or_else(|| state.key_id.clone());
        let annotations = HashMap::from([(state.annotation.clone(), key_id.clone().into_bytes())]);
        return Ok(Answer { text: turned, key_id, annotations });
    }
    state.decrypted += 1;
    if asked.annotations.get(&state.annotation).map(Vec::as_slice) != Some(asked.key_id.as_bytes()) {
        return Err(Status::new(Code::InvalidArgument, "the annotations are not those of the encryption"));
    }
    Ok(Answer { text: turned, ..Answer::default() })
}
