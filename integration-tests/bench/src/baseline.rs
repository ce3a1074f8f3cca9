//! The baseline: a server of only hyper and rustls that sends prepared bytes. It shows what HTTPS itself costs.

use std::{
    convert::Infallible,
    fs,
    path::Path,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use http::{HeaderValue, Response, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::{
    client::{Client, Request, TIMEOUT},
    cluster::Cluster,
    load::Limit,
    options::Options,
    process::Process,
    report::{count, figure, median, table},
    server::free_ports,
};

/// The paths that are compared, and the files in which the baseline finds their responses.
const PAGES: [(&str, &str); 2] =
    [("/api/v1/namespaces/team-0/configmaps/kube-root-ca.crt", "get.json"), ("/api/v1/pods", "list.json")];
const CONNECTIONS: usize = 4;
const IN_FLIGHT: usize = 32;

/// Serves [`PAGES`] until it is killed. The operands are a server's directory and a port.
pub(crate) async fn serve(operands: &[String]) -> Result<()> {
    let [dir, port] = operands else { bail!("usage: bench serve-baseline DIR PORT") };
    let dir = Path::new(dir);
    let [get, list] = PAGES.map(|(_, file)| fs::read(dir.join(file)).map(Bytes::from));
    let pages = Arc::new([get?, list?]);
    let chain = vec![CertificateDer::from_pem_file(dir.join("server.crt"))?];
    let key = PrivateKeyDer::from_pem_file(dir.join("server.key"))?;
    let mut tls = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key)?;
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    let listener = TcpListener::bind(("127.0.0.1", port.parse::<u16>()?)).await?;
    loop {
        let (tcp, _) = listener.accept().await?;
        tcp.set_nodelay(true)?;
        let (handshake, pages) = (acceptor.accept(tcp), pages.clone());
        let service = service_fn(move |request: http::Request<Incoming>| {
            let page = &pages[usize::from(request.uri().path() == PAGES[1].0)];
            let mut response = Response::new(Full::new(page.clone()));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            std::future::ready(Ok::<_, Infallible>(response))
        });
        tokio::spawn(async move {
            let tls = TokioIo::new(handshake.await?);
            anyhow::Ok(http2::Builder::new(TokioExecutor::new()).serve_connection(tls, service).await?)
        });
    }
}

/// Compares JSON gets and lists on the embedded store with the baseline.
pub(crate) async fn compare(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&options.named("embedded")?, options.nodes, options.pods).await?;
    let (server, requests) = (&cluster.server, PAGES.map(|(path, _)| Request::get(path).accept_json()));
    let mut sizes = Vec::new();
    for (request, (_, file)) in requests.iter().zip(PAGES) {
        let page = cluster.admin.call(request).await?;
        sizes.push(page.len() as f64);
        fs::write(server.directory().join(file), page)?;
    }
    let [port] = free_ports::<1>()?;
    let mut command = Command::new(std::env::current_exe()?);
    let mut baseline =
        Process::spawn(command.arg("serve-baseline").arg(server.directory()).arg(port.to_string()), None)?;
    let ours = (0..CONNECTIONS).map(|_| server.admin()).collect::<Result<Vec<_>>>()?;
    let bare: Vec<_> = (0..CONNECTIONS).map(|_| server.client_at(port)).collect();
    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = bare[0].call(&requests[0]).await {
        baseline.ensure_running()?;
        ensure!(Instant::now() < deadline, "the baseline does not answer: {error:#}");
        tokio::time::sleep(Duration::from_millis(25)).await;
    }

    let titles = [
        format!("Get a ConfigMap ({:.1} kB)", sizes[0] / 1e3),
        format!("List {} pods ({:.1} MB)", count(options.pods), sizes[1] / 1e6),
    ];
    let (limit, mut rows) = (options.limit().in_flight(IN_FLIGHT), Vec::new());
    for (title, request) in titles.into_iter().zip(&requests) {
        let mut rounds = Vec::new();
        for _ in 0..options.rounds {
            let (rate, cpu) = measure(&ours, &server.process, request, limit).await?;
            let (bare_rate, bare_cpu) = measure(&bare, &baseline, request, limit).await?;
            eprintln!("{title}: {rate:.0}/s at {cpu:.1} µs; baseline {bare_rate:.0}/s at {bare_cpu:.1} µs");
            rounds.push([rate, cpu, bare_rate, bare_cpu, 100.0 * rate / bare_rate]);
        }
        let column = |(i, unit): (usize, &str)| figure(median(rounds.iter().map(|round| round[i]))) + unit;
        rows.push(
            [title].into_iter().chain(["", " µs", "", " µs", " %"].into_iter().enumerate().map(column)).collect(),
        );
    }
    println!("JSON, with {IN_FLIGHT} requests in flight over {CONNECTIONS} connections:\n");
    let ratio = "Throughput against the baseline";
    table(&["Request", "Per second", "CPU each", "Baseline per second", "Baseline CPU each", ratio], rows);
    Ok(())
}

/// Returns requests per second, and the server's CPU µs for each.
async fn measure(clients: &[Arc<Client>], server: &Process, request: &Request, limit: Limit) -> Result<(f64, f64)> {
    let get = |i: usize| async move { clients[i % clients.len()].open(request).await?.drain().await.map(drop) };
    limit.warm_up().drive(get).await?;
    let (before, start) = (server.cpu()?, Instant::now());
    let requests = limit.drive(get).await? as f64;
    Ok((requests / start.elapsed().as_secs_f64(), (server.cpu()? - before).as_secs_f64() * 1e6 / requests))
}
