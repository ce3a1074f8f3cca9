//! `bench versions`: custom resources read in another version than they are stored in, with and without a webhook.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::{Answer, Webhook};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::{
    client::{Client, Request},
    load::Limit,
    objects::custom::{DEFINITIONS, definition_with},
    options::Options,
    process::memory,
    report::{Report, count, figure, table},
    server::{Server, Target},
};

const STORED: &str = "/apis/example.com/v1/namespaces/default/widgets";
const CONVERTED: &str = "/apis/example.com/v2/namespaces/default/widgets?resourceVersion=0";
/// What each object's JSON has once, in the version that is read.
const MARK: &[u8] = br#""apiVersion":"example.com/v2","kind":"Widget","#;
/// The time after which this server asks the webhook again.
const EXPIRY: Duration = Duration::from_secs(31);

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    options.print_versions()?;
    let targets = options.targets(&["embedded", "go"])?;
    let objects = options.count.unwrap_or(10_000);
    // It has a runtime of its own, which must be neither started nor dropped within this one.
    let webhook = spawn_blocking(|| Webhook::start(&["127.0.0.1"], convert)).await?;
    let mut rows = Vec::new();
    for (strategy, webhook) in [("None", None), ("Webhook", Some(&webhook))] {
        for target in &targets {
            if let Some(figures) = report.check(target.title, measure(target, webhook, objects, options.time).await) {
                rows.push([strategy, target.title].map(str::to_owned).into_iter().chain(figures.map(figure)).collect());
            }
        }
    }
    spawn_blocking(|| drop(webhook)).await?;
    println!("{} objects of 10 kB. Reads are in milliseconds of the server's CPU.\n", count(objects));
    let reads = ["First list", "Repeated list", "List of one by label", "New watch", "List after 31 s"];
    table(&[&["Conversion", "Server", "Creating them, s"][..], &reads, &["Peak RSS MiB"]].concat(), rows);
    Ok(())
}

async fn measure(target: &Target, webhook: Option<&Webhook>, objects: usize, time: Duration) -> Result<[f64; 7]> {
    let server = &Server::start(target).await?;
    let client = &*server.admin()?;
    client.call(&Request::create_json(DEFINITIONS, &definition(webhook))).await?;
    client.eventually(&Request::get(CONVERTED).accept_json()).await?;
    // The Go server converts each object as it is written, so its first list is cheap and its writes are not.
    let fill = async || {
        let create = |i| async move { client.call(&Request::create_json(STORED, &widget(i))).await.map(drop) };
        Limit::count(objects - 1).drive(create).await?;
        let last = client.call(&Request::create_json(STORED, &widget(objects - 1))).await?;
        let last: Value = serde_json::from_slice(&last)?;
        let version = last["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        let caught_up = format!("{CONVERTED}{version}&fieldSelector=metadata.name%3Dnone");
        client.eventually(&Request::get(caught_up).accept_json()).await.map(drop)
    };
    let creating = cpu_ms(server, Duration::ZERO, fill).await? / 1e3;
    let list = async || read(client, "", objects).await;
    let first = cpu_ms(server, Duration::ZERO, list).await?;
    let repeated = cpu_ms(server, time, list).await?;
    let by_label = cpu_ms(server, time, async || read(client, "&labelSelector=number%3D0", 1).await).await?;
    let watch = cpu_ms(server, time, async || read(client, "&watch=1", objects).await).await?;
    tokio::time::sleep(EXPIRY).await;
    let later = cpu_ms(server, Duration::ZERO, list).await?;
    Ok([creating, first, repeated, by_label, watch, later, memory(server.process.id(), "VmHWM")?])
}

/// Repeats `work` for this long, and at least once. Returns the server's mean CPU time for it.
async fn cpu_ms(server: &Server, time: Duration, work: impl AsyncFn() -> Result<()>) -> Result<f64> {
    let (before, start, mut rounds) = (server.process.cpu()?, Instant::now(), 0);
    while rounds == 0 || start.elapsed() < time {
        work().await?;
        rounds += 1;
    }
    Ok((server.process.cpu()? - before).as_secs_f64() * 1e3 / f64::from(rounds))
}

/// Reads a list or a watch until it has given this many objects.
async fn read(client: &Client, query: &str, objects: usize) -> Result<()> {
    let mut body = client.open(&Request::get(format!("{CONVERTED}{query}")).accept_json()).await?;
    let (mut seen, mut text) = (0, Vec::new());
    while seen < objects {
        ensure!(body.has_more().await?, "the response has {seen} of {objects} objects");
        text.extend_from_slice(&body.take_arrived());
        seen += memchr::memmem::find_iter(&text, MARK).count();
        text.drain(..text.len().saturating_sub(MARK.len() - 1));
    }
    Ok(())
}

/// Returns a CRD whose `spec.colour` of v1 is `spec.shade` in v2.
fn definition(webhook: Option<&Webhook>) -> Value {
    let text = json!({"type": "string"});
    let route = json!({"type": "object", "properties": {"name": text, "path": text, "weight": {"type": "integer"}}});
    let schema = |field: &str| {
        let spec = json!({"type": "object", "properties": {field: text, "routes": {"type": "array", "items": route}}});
        json!({"type": "object", "properties": {"spec": spec}})
    };
    let mut definition = definition_with("example.com", "Widget", &schema("colour"));
    let v2 = json!({"name": "v2", "served": true, "storage": false, "schema": {"openAPIV3Schema": schema("shade")}});
    definition["spec"]["versions"] = json!([definition["spec"]["versions"][0], v2]);
    if let Some(webhook) = webhook {
        let config = json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
        definition["spec"]["conversion"] =
            json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": config}});
    }
    definition
}

/// Returns an object of 10 kB, most of which it shares with no other, so that the cache cannot compress it.
fn widget(number: usize) -> Value {
    let route = |i: usize| {
        let segment = |j: usize| ((number * 1000 + i * 10 + j) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let path: Vec<_> = (1..10).map(|j| format!("{:016x}", segment(j))).collect();
        json!({"name": format!("route-{i}"), "path": path.join("/"), "weight": i})
    };
    json!({"apiVersion": "example.com/v1", "kind": "Widget",
        "metadata": {"name": format!("widget-{number}"), "labels": {"number": number.to_string()}},
        "spec": {"colour": "red", "routes": (0..49).map(route).collect::<Value>()}})
}

/// Converts to v2, which is the only direction that reads need.
fn convert(mut review: Value) -> Answer {
    let mut request = review["request"].take();
    let mut objects = request["objects"].take();
    for object in objects.as_array_mut().into_iter().flatten() {
        object["apiVersion"] = "example.com/v2".into();
        object["spec"]["shade"] = object["spec"]["colour"].take();
    }
    review["response"] = json!({"uid": request["uid"], "result": {"status": "Success"}});
    review["response"]["convertedObjects"] = objects;
    Answer::Json(review)
}
