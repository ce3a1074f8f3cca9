//! The baseline's process. It decodes nothing, and answers every request with the same bytes.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::Path,
    sync::{Arc, mpsc},
};

use anyhow::{Result, bail};
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use http::{HeaderValue, Method, Request, Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Either, Full, StreamBody};
use hyper::{
    body::{Frame, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio::{
    net::TcpListener,
    sync::{mpsc as queue, oneshot},
};
use tokio_rustls::TlsAcceptor;

/// The file with the body of every response.
pub(super) const RESPONSE: &str = "baseline.response";
/// The file with what a write appends to the journal, and sends to each watch.
pub(super) const RECORD: &str = "baseline.record";
/// The journal's size. As in the embedded store, its blocks are written in advance and then reused.
const JOURNAL_BYTES: usize = 4 << 20;
/// The events that may wait for a watch before the writer does.
const WATCH_QUEUE: usize = 1024;

type Body = Either<Full<Bytes>, StreamBody<BoxStream<'static, Result<Frame<Bytes>, !>>>>;

/// What a request asks of the writer thread.
enum Work {
    Write(oneshot::Sender<()>),
    Watch(queue::Sender<Bytes>),
}

/// Serves until it is killed. The operands are a server's directory and a port.
pub(crate) async fn serve(operands: &[String]) -> Result<()> {
    let [dir, port] = operands else { bail!("usage: bench serve-baseline DIR PORT") };
    let dir = Path::new(dir);
    let (response, record) = (Bytes::from(fs::read(dir.join(RESPONSE))?), fs::read(dir.join(RECORD))?);
    let mut journal = File::create(dir.join("baseline.journal"))?;
    journal.write_all(&vec![0; JOURNAL_BYTES])?;
    journal.sync_all()?;
    let (writer, work) = mpsc::channel();
    std::thread::spawn(move || commit(&work, &journal, &record).expect("the journal can be written"));

    let chain = vec![CertificateDer::from_pem_file(dir.join("server.crt"))?];
    let key = PrivateKeyDer::from_pem_file(dir.join("server.key"))?;
    let mut tls = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind(("127.0.0.1", port.parse::<u16>()?)).await?;
    loop {
        let (tcp, _) = listener.accept().await?;
        tcp.set_nodelay(true)?;
        let (handshake, response, writer) = (acceptor.accept(tcp), response.clone(), writer.clone());
        let service = service_fn(move |request| answer(request, response.clone(), writer.clone()));
        tokio::spawn(async move {
            let tls = TokioIo::new(handshake.await?);
            anyhow::Ok(http2::Builder::new(TokioExecutor::new()).serve_connection(tls, service).await?)
        });
    }
}

async fn answer(request: Request<Incoming>, body: Bytes, writer: mpsc::Sender<Work>) -> Result<Response<Body>> {
    let mut response = Response::new(Either::Left(Full::new(body)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    if request.method() == Method::POST {
        *response.status_mut() = StatusCode::CREATED;
    }
    if request.method() != Method::GET {
        request.into_body().collect().await?;
        let (done, committed) = oneshot::channel();
        writer.send(Work::Write(done))?;
        committed.await?;
    } else if request.uri().query().is_some_and(|query| query.ends_with("watch=true")) {
        let (sender, mut events) = queue::channel(WATCH_QUEUE);
        writer.send(Work::Watch(sender))?;
        let frames = stream::poll_fn(move |cx| events.poll_recv(cx)).map(|bytes| Ok(Frame::data(bytes)));
        *response.body_mut() = Either::Right(StreamBody::new(frames.boxed()));
    }
    Ok(response)
}

/// Commits all waiting writes with one write and one sync, sends their events, and acknowledges them.
fn commit(work: &mpsc::Receiver<Work>, journal: &File, record: &[u8]) -> io::Result<()> {
    let (mut watches, mut writes, mut offset) = (Vec::new(), Vec::new(), 0);
    while let Ok(first) = work.recv() {
        for work in std::iter::once(first).chain(work.try_iter()) {
            match work {
                Work::Write(done) => writes.push(done),
                Work::Watch(watch) => watches.push(watch),
            }
        }
        if writes.is_empty() {
            continue;
        }
        let batch = Bytes::from(record.repeat(writes.len()));
        if offset + batch.len() > JOURNAL_BYTES {
            offset = 0;
        }
        journal.write_all_at(&batch, offset as u64)?;
        journal.sync_data()?;
        offset += batch.len();
        watches.retain(|watch| watch.blocking_send(batch.clone()).is_ok());
        for done in writes.drain(..) {
            let _ = done.send(()); // the client may have left
        }
    }
    Ok(())
}
