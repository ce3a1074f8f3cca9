//! A `CONNECT` proxy on a Unix socket or a port.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use net::Stream;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream, UnixListener},
    runtime::Runtime,
};

/// The proxy, which stops on drop.
pub struct Proxy {
    asked: Arc<Mutex<Vec<String>>>,
    _runtime: Runtime,
}

impl Proxy {
    /// Starts a proxy that connects to any requested address.
    pub fn start_at(socket: PathBuf) -> Self {
        Self::serve(socket, |address| Some(address.to_owned()))
    }

    /// Starts a proxy that maps each address through `to`, and rejects it on `None`.
    pub fn serve(socket: PathBuf, to: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Self {
        let runtime = runtime();
        let listener = runtime.block_on(async { UnixListener::bind(socket) }).expect("a socket");
        Self::run(runtime, move |cx| listener.poll_accept(cx).map_ok(|(stream, _)| stream), to)
    }

    /// Like [`Proxy::serve`], on a free port of 127.0.0.1. Also returns the proxy's address.
    pub fn serve_tcp(to: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> (Self, String) {
        let runtime = runtime();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        (Self::run(runtime, move |cx| listener.poll_accept(cx).map_ok(|(stream, _)| stream), to), address)
    }

    fn run<S: Stream + 'static>(
        runtime: Runtime,
        mut accept: impl FnMut(&mut Context<'_>) -> Poll<std::io::Result<S>> + Send + 'static,
        to: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let asked = Arc::<Mutex<Vec<String>>>::default();
        let to: Arc<Leading> = Arc::new(to);
        let seen = asked.clone();
        runtime.spawn(async move {
            while let Ok(stream) = std::future::poll_fn(&mut accept).await {
                tokio::spawn(serve(stream, seen.clone(), to.clone()));
            }
        });
        Proxy { asked, _runtime: runtime }
    }

    /// Returns the distinct addresses requested.
    pub fn asked(&self) -> Vec<String> {
        let mut asked = self.asked.lock().expect("not poisoned").clone();
        asked.sort_unstable();
        asked.dedup();
        asked
    }
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime starts")
}

/// Maps a requested address to its target.
type Leading = dyn Fn(&str) -> Option<String> + Send + Sync;

async fn serve(mut stream: impl Stream, seen: Arc<Mutex<Vec<String>>>, to: Arc<Leading>) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head).into_owned();
    let address = head.strip_prefix("CONNECT ").and_then(|rest| rest.split(' ').next()).unwrap_or_default().to_owned();
    seen.lock().expect("not poisoned").push(address.clone());
    let Some(address) = to(&address) else {
        return stream.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await;
    };
    let mut to = TcpStream::connect(address).await?;
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut stream, &mut to).await.map(drop)
}
