//! `bench proxy`: requests to an aggregated server, through this server, the Go server and nginx.

pub(crate) mod backend;
pub(crate) mod kubelet;

use std::{
    fs,
    process::Command,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures_util::future::{join_all, try_join_all};
use platform::reserve_port;
use serde_json::json;
use tokio::time::sleep;

use self::backend::{Backend, GET, LIST, LIST_BYTES, WATCH};
use crate::{
    client::{Client, Request},
    load::Limit,
    options::Options,
    process::Process,
    report::{Report, figure, table},
    server::{Server, Target},
};

/// One process that streams responses, and keeps its connections to the backend. It can reach that only by HTTP/1.1.
const NGINX: &str = r#"
daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
events { worker_connections 16384; }
http {
    access_log off; keepalive_requests 100000000;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    upstream backend { server 127.0.0.1:BACKEND; keepalive 64; keepalive_requests 100000000; }
    server {
        listen 127.0.0.1:PORT ssl http2;
        ssl_certificate server.crt; ssl_certificate_key server.key; ssl_protocols TLSv1.3;
        location / {
            proxy_pass https://backend; proxy_http_version 1.1; proxy_set_header Connection "";
            proxy_ssl_protocols TLSv1.3; proxy_buffering off; proxy_buffer_size 64k; proxy_buffers 4 64k;
        }
    }
}"#;

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    options.print_versions()?;
    let (backend, mut rows) = (Backend::start()?, Vec::new());
    let mut add = |title: &'static str, figures: Result<Vec<String>>| {
        rows.extend(report.check(title, figures).map(|figures| [vec![title.to_owned()], figures].concat()));
    };
    let names: Vec<_> = ["embedded", "go"].into_iter().filter(|name| options.selects(name)).collect();
    for target in options.targets(&names)? {
        add(target.title, through_server(&target, &backend, options).await);
    }
    if options.selects("nginx") {
        add("nginx", through_nginx(&backend, options).await);
    }
    println!("Times are the proxy's CPU, except for the latency. Watches show failures / new connections.\n");
    let stalled = ["50 stalled lists, MiB", "Latency of a get beside them, ms"];
    let columns = [&["Proxy", "Get of 1 kB, µs", "List of 50 MB, ms"][..], &stalled, &["500 watches", "5,000 watches"]];
    table(&columns.concat(), rows);
    Ok(())
}

async fn through_server(target: &Target, backend: &Backend, options: &Options) -> Result<Vec<String>> {
    let server = Server::start(target).await?;
    register(&*server.admin()?, backend).await?;
    measure(&server.process, &|| server.admin(), backend, options).await
}

/// Registers the backend as an aggregated API, and waits until it is served.
pub(crate) async fn register(admin: &Client, backend: &Backend) -> Result<()> {
    let service = json!({"metadata": {"name": "shop"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    admin.eventually(&Request::create_json("/api/v1/namespaces/default/services", &service)).await?;
    let registration = json!({"metadata": {"name": "v1.shop.test"}, "spec": {
        "group": "shop.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "shop", "port": backend.port}}});
    admin.call(&Request::create_json("/apis/apiregistration.k8s.io/v1/apiservices", &registration)).await?;
    admin.eventually(&Request::get(GET)).await.map(drop)
}

async fn through_nginx(backend: &Backend, options: &Options) -> Result<Vec<String>> {
    // It lends its directory and certificate.
    let (server, port) = (Server::start(&options.named("embedded")?).await?, reserve_port()?);
    let (dir, config) = (server.directory(), NGINX.replace("BACKEND", &backend.port.to_string()));
    fs::write(dir.join("nginx.conf"), config.replace("PORT", &port.to_string()))?;
    let mut command = Command::new("nginx");
    let nginx = Process::spawn(command.arg("-p").arg(dir).args(["-c", "nginx.conf"]), Some(&dir.join("nginx.log")))?;
    while tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_err() {
        nginx.ensure_running()?;
        sleep(Duration::from_millis(25)).await;
    }
    measure(&nginx, &|| Ok(server.client_at(port)), backend, options).await
}

async fn measure(
    proxy: &Process,
    new_client: &dyn Fn() -> Result<Arc<Client>>,
    backend: &Backend,
    options: &Options,
) -> Result<Vec<String>> {
    let (client, [get, list, watch]) = (new_client()?, &[GET, LIST, WATCH].map(Request::get));
    let read = async |request: &Request, bytes: usize| {
        ensure!(client.open(request).await?.drain().await? == bytes, "the response has another length");
        Ok(())
    };
    let cpu_seconds = async |limit: Limit, request: &Request, bytes: usize| {
        limit.warm_up().drive(|_| read(request, bytes)).await?;
        let before = proxy.cpu()?;
        let count = limit.drive(|_| read(request, bytes)).await?;
        anyhow::Ok((proxy.cpu()? - before).as_secs_f64() / count as f64)
    };
    let per_get = cpu_seconds(options.limit(), get, 1000).await?;
    let per_list = cpu_seconds(Limit::time(options.time).in_flight(1), list, LIST_BYTES).await?;

    let clients = (0..50).map(|_| new_client()).collect::<Result<Vec<_>>>()?;
    try_join_all(clients.iter().map(|client| client.call(get))).await?;
    let before = proxy.rss()?;
    // Half of the clients stop at HTTP/2's window, and the others at TCP's.
    let stalled = (
        try_join_all(clients[..25].iter().map(|client| client.open(list))).await?,
        try_join_all(clients[25..].iter().map(|client| client.open_with_http1(LIST))).await?,
    );
    sleep(Duration::from_secs(5)).await;
    let (added, begun) = (proxy.rss()? - before, Instant::now());
    Limit::count(100).in_flight(1).drive(|_| read(get, 1000)).await?;
    let latency = begun.elapsed().as_secs_f64() / 100.0;
    drop(stalled);

    let mut figures = [per_get * 1e6, per_list * 1e3, added, latency * 1e3].map(figure).to_vec();
    for count in [500, 5000] {
        sleep(Duration::from_secs(1)).await;
        let before = backend.dials.load(Relaxed);
        let watches = join_all(clients.iter().cycle().take(count).map(|client| client.open(watch))).await;
        let failures = watches.iter().filter(|watch| watch.is_err()).count();
        figures.push(format!("{failures} / {}", backend.dials.load(Relaxed) - before));
    }
    Ok(figures)
}
