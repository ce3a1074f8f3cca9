//! A TCP proxy that can be disconnected.

use std::sync::{
    Arc,
    atomic::{AtomicU16, Ordering},
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

pub(crate) struct Proxy {
    port: u16,
    /// The port that new connections lead to.
    target: Arc<AtomicU16>,
    /// `None` while disconnected.
    connections: Arc<Mutex<Option<JoinSet<()>>>>,
}

impl Proxy {
    /// Starts a proxy to a local port.
    pub(crate) async fn start(to: u16) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connections = Arc::new(Mutex::new(Some(JoinSet::new())));
        let target = Arc::new(AtomicU16::new(to));
        let proxy = Proxy {
            port: listener.local_addr().unwrap().port(),
            target: target.clone(),
            connections: connections.clone(),
        };
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                if let Some(connections) = connections.lock().as_mut() {
                    let to = target.load(Ordering::SeqCst);
                    connections.spawn(async move {
                        let Ok(mut server) = TcpStream::connect(("127.0.0.1", to)).await else { return };
                        let _ = copy_bidirectional(&mut client, &mut server).await; // either side may reset
                    });
                }
            }
        });
        proxy
    }

    /// Returns the proxy's URL.
    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Sends new connections to another local port.
    pub(crate) fn redirect(&self, to: u16) {
        self.target.store(to, Ordering::SeqCst);
    }

    /// Rejects new connections, and waits until the open ones are closed.
    pub(crate) async fn disconnect(&self) {
        let mut open = self.connections.lock().take().expect("it is connected");
        open.shutdown().await;
    }

    /// Accepts connections again.
    pub(crate) fn resume(&self) {
        self.connections.lock().get_or_insert_default();
    }
}

#[tokio::test]
async fn nothing_passes_after_a_disconnect() {
    let target = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = Proxy::start(target.local_addr().unwrap().port()).await;
    for _ in 0..2 {
        let mut client = TcpStream::connect(("127.0.0.1", proxy.port)).await.unwrap();
        let (mut server, _) = target.accept().await.unwrap();
        server.write_u8(1).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 1);
        proxy.disconnect().await;
        server.write_u8(2).await.unwrap();
        // This blocks the runtime's only thread, so the proxy must have closed the connection already.
        let client = client.into_std().unwrap();
        client.set_nonblocking(false).unwrap();
        client.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
        assert_eq!(client.peek(&mut [0]).expect("the connection is closed"), 0);
        proxy.resume();
    }
}
