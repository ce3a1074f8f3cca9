//! `bench bounds`: operations at half and at ten times the smallest size of a cache, a window or a budget.

use std::{cell::RefCell, time::Duration};

use anyhow::{Context as _, Result};
use http::StatusCode;
use integration_tests::{Answer, Webhook};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::{
    client::{Client, Refused, Request},
    cluster::{Cluster, service_account},
    load::Limit,
    objects::{
        custom::{DEFINITIONS, definition_with},
        pod::Variety,
    },
    operation::Operation,
    options::Options,
    report::{Report, count, figure, table},
    server::{Server, Target},
    watch::{self, Start, Watches},
};

/// Each part's name, the operation that it measures, and the size of its load at which the bound is reached.
const PARTS: [(&str, &str, usize); 7] = [
    ("tokens", "A request with one of N service account tokens", 4096),
    ("authorization", "One of N requests that a webhook authorizes", 8192),
    ("patterns", "A write to one of N CRDs with 100 patterns each", 40),
    ("encodings", "A pod in a protobuf list of N pods of 10 kB", 1600),
    ("history", "An event for a watch that resumes N changes of 100 kB ago", 320),
    ("connections", "One of N connections that open at once", 512),
    ("bodies", "One of N writes of 1 MB that arrive at once", 96),
];
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// How often client-go repeats a request that got 429.
const RETRIES: usize = 10;

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    options.check_parts(&PARTS.map(|(name, ..)| name))?;
    options.print_versions()?;
    let mut targets = options.targets(&["embedded", "go"])?;
    // This keeps our bounds at their smallest on any machine.
    targets[0].command.splice(..0, ["env", "GOMEMLIMIT=4GiB"].map(String::from));
    // It has a runtime of its own, which must be neither started nor dropped within this one.
    let webhook = spawn_blocking(|| Webhook::start(&["127.0.0.1"], allow)).await?;
    let mut rows = Vec::new();
    for (name, title, bound) in PARTS.into_iter().filter(|(name, ..)| options.selects(name)) {
        for size in options.count.map_or(vec![bound / 2, 10 * bound], |size| vec![size]) {
            let mut row = vec![title.to_owned(), count(size)];
            for target in &targets {
                let cost = measure(name, target, size, &webhook, options).await;
                row.push(figure(report.check(&format!("{name}, {size}, {}", target.title), cost)));
            }
            eprintln!("{}", row.join(" | "));
            rows.push(row);
        }
    }
    spawn_blocking(|| drop(webhook)).await?;
    let titles = targets.iter().map(|target| target.title);
    table(&["CPU µs of the server for", "N"].into_iter().chain(titles).collect::<Vec<_>>(), rows);
    Ok(())
}

async fn measure(part: &str, target: &Target, size: usize, webhook: &Webhook, options: &Options) -> Result<f64> {
    let limit = options.limit();
    match part {
        "tokens" => tokens(&Server::start(target).await?, size, limit).await,
        "authorization" => authorization(target, webhook, size, limit).await,
        "patterns" => patterns(&Server::start(target).await?, size, limit).await,
        "encodings" => encodings(target, size, limit).await,
        "history" => history(&Server::start(target).await?, size).await,
        "connections" => connections(&Server::start(target).await?, size).await,
        _ => bodies(&Server::start(target).await?, size).await,
    }
}

/// Returns the server's CPU time in µs for each of the operations that `work` counts.
async fn cpu_micros(server: &Server, work: impl Future<Output = Result<usize>>) -> Result<f64> {
    let before = server.process.cpu()?;
    let operations = work.await?;
    Ok((server.process.cpu()? - before).as_secs_f64() * 1e6 / operations as f64)
}

/// Sends all requests once, and then measures them in the same order, which is the worst one for a cache.
async fn in_turn(server: &Server, client: &Client, requests: &[Request], limit: Limit) -> Result<f64> {
    Limit::count(requests.len()).drive(|i| async move { client.eventually(&requests[i]).await.map(drop) }).await?;
    cpu_micros(server, limit.drive(|i| async move { client.call(&requests[i % requests.len()]).await.map(drop) })).await
}

async fn tokens(server: &Server, size: usize, limit: Limit) -> Result<f64> {
    let client = service_account(server, "operator", "default", "operator").await?;
    let (admin, requests) = (server.admin()?, RefCell::new(Vec::new()));
    let issue = Request::create_json("/api/v1/namespaces/default/serviceaccounts/operator/token", &json!({"spec": {}}));
    let add = |_| async {
        let response: Value = serde_json::from_slice(&admin.call(&issue).await?)?;
        let token = response["status"]["token"].as_str().context("no token")?;
        requests.borrow_mut().push(Request::get("/version").with_token(token));
        anyhow::Ok(())
    };
    Limit::count(size).drive(add).await?;
    in_turn(server, &client, &requests.into_inner(), limit).await
}

fn allow(mut review: Value) -> Answer {
    review["status"] = json!({"allowed": true});
    Answer::Json(review)
}

async fn authorization(target: &Target, webhook: &Webhook, size: usize, limit: Limit) -> Result<f64> {
    let url = format!("https://127.0.0.1:{}/", webhook.port());
    let kubeconfig = json!({"current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": url, "certificate-authority-data": webhook.bundle()}}]});
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, kubeconfig.to_string())?;
    let mut target = target.clone();
    target.flags.push("--authorization-mode=Webhook".into());
    target.flags.push(format!("--authorization-webhook-config-file={}", file.path().display()));
    let server = Server::start(&target).await?;
    let get = |i| Request::get(format!("{MAPS}/map-{i}?resourceVersion=0")).expect(StatusCode::NOT_FOUND);
    in_turn(&server, &*server.client("kubectl", "user", &[])?, &(0..size).map(get).collect::<Vec<_>>(), limit).await
}

async fn patterns(server: &Server, size: usize, limit: Limit) -> Result<f64> {
    let (admin, mut requests) = (server.admin()?, Vec::new());
    for kind in 0..size {
        let group = format!("g{kind}.example.com");
        let mut schema = json!({"type": "object"});
        let mut object = json!({"apiVersion": format!("{group}/v1"), "kind": "Widget", "metadata": {"name": "a"}});
        for field in (0..100).map(|i| format!("f{i}")) {
            let pattern = format!("^{kind}{field}:[a-z0-9]([-a-z0-9]*[a-z0-9])?$");
            schema["properties"][&field] = json!({"type": "string", "pattern": pattern});
            object[&field] = format!("{kind}{field}:some-name").into();
        }
        admin.call(&Request::create_json(DEFINITIONS, &definition_with(&group, "Widget", &schema))).await?;
        requests.push(Request::create_json(format!("/apis/{group}/v1/namespaces/default/widgets?dryRun=All"), &object));
    }
    in_turn(server, &admin, &requests, limit).await
}

async fn encodings(target: &Target, size: usize, limit: Limit) -> Result<f64> {
    // With this much noise, no pod is compressed.
    let cluster = Cluster::with_variety(target, 1, size, Variety { noise: 5000, ..Variety::default() }).await?;
    Ok(Operation::List.measure(&cluster, limit).await?.cpu_micros)
}

fn config_map(bytes: usize) -> Value {
    json!({"metadata": {"name": "a"}, "data": {"text": "x".repeat(bytes)}})
}

async fn history(server: &Server, size: usize) -> Result<f64> {
    const WATCHES: usize = 4;
    let admin = server.admin()?;
    admin.eventually(&Request::create_json(MAPS, &config_map(100_000))).await?;
    let start = Start::At(watch::latest_version(&admin, MAPS).await?);
    for i in 0..size {
        admin.call(&Request::patch(format!("{MAPS}/a"), &json!({"data": {"number": i.to_string()}}))).await?;
    }
    let resume = async {
        let mut watches = Watches::default();
        (0..WATCHES).for_each(|_| watches.add(&admin, MAPS, start.clone()));
        watches.received(WATCHES * size).await.map(|()| WATCHES * size)
    };
    cpu_micros(server, resume).await
}

async fn connections(server: &Server, size: usize) -> Result<f64> {
    at_once(server, &Request::get("/version"), size).await
}

async fn bodies(server: &Server, size: usize) -> Result<f64> {
    let request = Request::create_json(format!("{MAPS}?dryRun=All"), &config_map(1_000_000));
    server.admin()?.eventually(&request).await?;
    at_once(server, &request, size).await
}

/// Sends a request on many new connections at the same time, and repeats it as client-go would.
async fn at_once(server: &Server, request: &Request, size: usize) -> Result<f64> {
    let clients = &(0..size).map(|_| server.admin()).collect::<Result<Vec<_>>>()?;
    let send = |i: usize| async move {
        for _ in 0..RETRIES {
            match clients[i].call(request).await {
                Err(error) if Refused::with(&error, StatusCode::TOO_MANY_REQUESTS) => {}
                outcome => return outcome.map(drop),
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        clients[i].call(request).await.map(drop)
    };
    cpu_micros(server, Limit::count(size).in_flight(size).drive(send)).await
}
