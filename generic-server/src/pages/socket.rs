//! `--debug-socket-path`: serves profiles and log verbosity to anyone who can open the Unix socket. Requests are not
//! authenticated and bypass the server's limits.

use std::{
    io,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::meta::status::Status;
use auth::{Mode, User};
use http::StatusCode;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::{UnixListener, UnixStream},
    sync::Semaphore,
};
use tokio_util::sync::CancellationToken;

use super::{Profiles, SetVerbosity, Verbosity};
use crate::{
    Body,
    endpoint::Endpoint,
    request::{Request, RequestBody, RequestParts},
    response::{self, Response, page_not_found},
};

/// The maximum number of concurrent connections. The socket is meant for manual use.
const CONNECTIONS: usize = 16;
/// The timeout for reading request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(32);
/// The request timeout, slightly longer than the longest profile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(360);
/// The time for a connection's one request, and for reading its response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(480);

/// The listening debug socket.
pub struct DebugSocket {
    path: PathBuf,
    listener: UnixListener,
    verbosity: Arc<Verbosity>,
}

impl DebugSocket {
    /// Returns whether a socket is at the path, as a killed server leaves one.
    ///
    /// # Errors
    /// Something else is there.
    pub fn is_left_at(path: &Path) -> io::Result<bool> {
        match path.symlink_metadata() {
            Ok(found) if found.file_type().is_socket() => Ok(true),
            Ok(_) => Err(io::Error::other("it exists and is not a socket; choose another path")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Binds the socket, replacing an old one. Differs: upstream deletes any file at the path.
    ///
    /// # Errors
    /// The path cannot be bound.
    pub fn bind(path: &Path, set_verbosity: SetVerbosity) -> io::Result<Self> {
        if Self::is_left_at(path)? {
            std::fs::remove_file(path)?;
        }
        let listener = UnixListener::bind(path)?;
        Ok(DebugSocket { path: path.to_owned(), listener, verbosity: Arc::new(Verbosity(set_verbosity)) })
    }

    /// Serves until canceled, then removes the socket.
    #[boxed::future]
    pub async fn serve(self, ended: CancellationToken) {
        ended.run_until_cancelled(supervisor::supervise("debug-socket", || self.accept_all(&ended))).await;
        if Self::is_left_at(&self.path).unwrap_or(false) {
            let _ = std::fs::remove_file(&self.path);
        }
    }

    async fn accept_all(&self, ended: &CancellationToken) {
        let places = Arc::new(Semaphore::new(CONNECTIONS));
        loop {
            let Some(Ok(place)) = ended.run_until_cancelled(places.clone().acquire_owned()).await else { break };
            let Some(accepted) = ended.run_until_cancelled(self.listener.accept()).await else { break };
            match accepted {
                Ok((stream, _)) => {
                    let (verbosity, ended) = (self.verbosity.clone(), ended.clone());
                    tokio::spawn(async move {
                        ended.run_until_cancelled(connection(stream, verbosity)).await;
                        drop(place);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept on the debug socket; check the open file limit");
                    tokio::time::sleep(Duration::from_secs(1)).await; // possibly out of file descriptors
                }
            }
        }
    }
}

async fn connection(stream: UnixStream, verbosity: Arc<Verbosity>) {
    let service = service_fn(move |request| {
        let verbosity = verbosity.clone();
        async move { Ok::<_, !>(answer(request, &verbosity).await) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).keep_alive(false);
    let serving = http.serve_connection(TokioIo::new(stream), service);
    if let Ok(Err(error)) = tokio::time::timeout(CONNECTION_TIMEOUT, serving).await {
        tracing::debug!(%error, "debug socket connection closed with an error");
    }
}

async fn answer(request: http::Request<Incoming>, verbosity: &Verbosity) -> http::Response<Body> {
    let (parts, body) = request.into_parts();
    let (body, _) = RequestBody::new(body, None);
    let request = Request::from(RequestParts {
        user: Arc::new(User::default()),
        deadline: Some(Instant::now() + REQUEST_TIMEOUT),
        body: Some(body),
        extensions: parts.extensions,
        ..RequestParts::new(parts.method, parts.uri, parts.headers, Arc::new(Mode::AlwaysAllow))
    });
    let answered = tokio::time::timeout(REQUEST_TIMEOUT, route(request, verbosity)).await;
    match answered {
        Ok(Ok(response)) => response,
        Ok(Err(status)) => response::text(
            StatusCode::from_u16(status.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            format!("{}\n", status.message),
        ),
        Err(_) => response::text(StatusCode::GATEWAY_TIMEOUT, "this took too long\n"),
    }
}

async fn route(request: Request, verbosity: &Verbosity) -> Result<Response, Status> {
    match request.info.path.as_str() {
        "/debug/pprof" => Profiles.serve(request).await,
        path if path.starts_with("/debug/pprof/") => Profiles.serve(request).await,
        "/debug/flags" => verbosity.serve(request).await,
        path if path.starts_with("/debug/flags/") => verbosity.serve(request).await,
        _ => Ok(page_not_found()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::pages::debug::VerbosityError;

    /// Sends a request and returns the response's status line and body.
    async fn ask(path: &Path, request: &str) -> (String, String) {
        let mut stream = UnixStream::connect(path).await.expect("somebody listens");
        stream
            .write_all(format!("{request}Host: x\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .expect("it is sent");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.expect("it is answered");
        let (head, body) = text.split_once("\r\n\r\n").expect("an answer");
        (head.lines().next().expect("a line").to_owned(), body.to_owned())
    }

    #[tokio::test]
    async fn whoever_may_open_the_socket_sees_profiles_and_nothing_else() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("debug.sock");
        std::fs::write(&path, "notes").expect("it is written");
        assert!(DebugSocket::bind(&path, |_| Ok(())).is_err());
        std::fs::remove_file(&path).expect("the file was spared");
        drop(UnixListener::bind(&path).expect("an old socket"));
        let socket =
            DebugSocket::bind(
                &path,
                |text| if text == "4" { Ok(()) } else { Err(VerbosityError::Syntax(text.to_owned())) },
            );
        let ended = CancellationToken::new();
        let serving = tokio::spawn(socket.expect("it opens").serve(ended.clone()));
        let (status, body) = ask(&path, "GET /debug/pprof/cmdline HTTP/1.1\r\n").await;
        assert_eq!((status.as_str(), body.is_empty()), ("HTTP/1.1 200 OK", false));
        let (status, _) = ask(&path, "GET /debug/pprof HTTP/1.1\r\n").await;
        assert_eq!(status, "HTTP/1.1 301 Moved Permanently");
        let (status, _) = ask(&path, "GET /api/v1/secrets HTTP/1.1\r\n").await;
        assert_eq!(status, "HTTP/1.1 404 Not Found");
        let (status, _) = ask(&path, "GET /debug/flags HTTP/1.1\r\n").await;
        assert_eq!(status, "HTTP/1.1 200 OK");
        ended.cancel();
        serving.await.expect("it ends");
        assert!(!path.exists(), "the socket is gone");
    }
}
