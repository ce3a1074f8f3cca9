//! A TCP proxy that adds the delay of a network. Not every kernel has netem.

use std::{
    io, thread,
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    runtime::Builder,
    sync::{mpsc, oneshot},
    time::sleep_until,
};

/// The most reads that are under way on a connection, and their largest size.
const READS: usize = 1024;
const READ_BYTES: usize = 256 << 10;

/// Proxies that stop when this is dropped. They have a thread of their own, so a busy load generator adds no delay.
pub(crate) struct Delay {
    pub(crate) ports: Vec<u16>,
    running: Option<(oneshot::Sender<()>, thread::JoinHandle<()>)>,
}

impl Delay {
    /// Starts a proxy for each of these ports. What the server sends arrives `delay` later.
    pub(crate) fn start(servers: &[u16], delay: Duration) -> io::Result<Self> {
        let (runtime, mut ports) = (Builder::new_current_thread().enable_all().build()?, Vec::new());
        for &server in servers {
            let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
            listener.set_nonblocking(true)?;
            ports.push(listener.local_addr()?.port());
            runtime.spawn(accept(listener, server, delay));
        }
        let (stop, stopped) = oneshot::channel();
        let thread = thread::Builder::new().name("delay".into()).spawn(move || drop(runtime.block_on(stopped)))?;
        Ok(Delay { ports, running: Some((stop, thread)) })
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

async fn accept(listener: std::net::TcpListener, server: u16, delay: Duration) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(relay(listener.accept().await?.0, server, delay));
    }
}

async fn relay(mut client: TcpStream, server: u16, delay: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", server)).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (client.split(), server.split());
    let (sender, mut under_way) = mpsc::channel(READS);
    let requests = async {
        tokio::io::copy(&mut from_client, &mut to_server).await?;
        to_server.shutdown().await
    };
    let receive = async move {
        let mut buffer = vec![0; READ_BYTES];
        while let length @ 1.. = from_server.read(&mut buffer).await? {
            sender.send((Instant::now() + delay, buffer[..length].to_vec())).await.map_err(io::Error::other)?;
        }
        Ok(())
    };
    let deliver = async {
        while let Some((due, bytes)) = under_way.recv().await {
            sleep_until(due.into()).await;
            to_client.write_all(&bytes).await?;
        }
        to_client.shutdown().await
    };
    tokio::try_join!(requests, receive, deliver).map(drop)
}
