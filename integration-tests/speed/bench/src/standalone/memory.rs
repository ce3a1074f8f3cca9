//! The memory and disk that a server needs when idle, and for objects, history, CRDs and watches.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::{CONFIG_MAPS, config_map, server::Standalone};
use crate::{
    client::Request,
    load::Limit,
    objects::custom::{DEFINITIONS, definition_with},
    process::memory,
    server::Target,
};

const PODS: &str = "/api/v1/namespaces/default/pods";

/// Returns a pod with two containers, each with variables, probes and resources.
fn pod(number: usize) -> Value {
    let probe = json!({"httpGet": {"path": "/healthz", "port": 8080}});
    let variable = |n| json!({"name": format!("SETTING_{n}"), "value": format!("value-{n}")});
    let container = |name| {
        json!({"name": name, "image": "registry.example.com/team/application:1.2.3",
            "env": (0..10).map(variable).collect::<Value>(), "ports": [{"containerPort": 8080}],
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
            "livenessProbe": probe, "readinessProbe": probe})
    };
    json!({"metadata": {"name": format!("p{number}"), "labels": {"app": format!("app-{}", number / 10), "tier": "web"}},
        "spec": {"nodeName": format!("node-{}", number / 100), "containers": [container("a"), container("b")]}})
}

/// Lets each server rest for `time`, and measures it over as long again.
pub(super) async fn idle(target: &Target, time: Duration) -> Result<()> {
    let everything = ["--runtime-config=api/all=true", "--feature-gates=AllAlpha=true,AllBeta=true"];
    for (name, flags) in [("default", &[][..]), ("no controllers", &["--controllers="]), ("all APIs", &everything)] {
        let server = Standalone::start(target, flags).await?;
        tokio::time::sleep(time).await;
        let before = server.process.idle_cpu()?;
        tokio::time::sleep(time).await;
        let percent = server.process.idle_cpu()?.saturating_sub(before).div_duration_f64(time) * 100.0;
        let (rss, anonymous) = (server.process.rss()?, memory(server.process.id(), "RssAnon")?);
        println!("Idle, {name}: RSS {rss:.1} MiB, of which {anonymous:.1} MiB anonymous; {percent:.3} % of a core");
    }
    Ok(())
}

pub(super) async fn objects(target: &Target, count: usize) -> Result<()> {
    let small: fn(usize) -> Value = |number| config_map(number, 100);
    for (what, path, object) in [("ConfigMaps", CONFIG_MAPS, small), ("pods", PODS, pod)] {
        let server = Standalone::start(target, &[]).await?;
        let (empty, disk) = (server.settled_rss().await?, server.disk()?);
        server.fill(path, count, object).await?;
        let written = server.settled_rss().await? - empty;
        let size = server.admin.open(&Request::get(path).accept_json()).await?.drain().await?;
        println!("{count} {what}, each {} bytes as JSON", size / count);
        println!("  empty: RSS {empty:.0} MiB, disk {disk:.0} MiB");
        println!("  written: RSS {written:+.0} MiB, disk {:+.0} MiB", server.disk()? - disk);

        let server = server.restart(target).await?;
        let (rss, peak) = (server.settled_rss().await? - empty, memory(server.process.id(), "VmHWM")? - empty);
        println!("  restarted: RSS {rss:+.0} MiB, peak {peak:+.0} MiB");
        server.admin.open(&Request::get(path)).await?.drain().await?;
        println!("  listed as protobuf: RSS {:+.0} MiB", server.settled_rss().await? - empty);
    }
    Ok(())
}

pub(super) async fn history(target: &Target, count: usize) -> Result<()> {
    let (server, pods) = (Standalone::start(target, &[]).await?, count.div_ceil(20));
    server.fill(PODS, pods, pod).await?;
    let (rss, disk) = (server.settled_rss().await?, server.disk()?);
    let update = async |round: usize| {
        let patch = json!({"metadata": {"annotations": {"round": round.to_string()}}});
        server.admin.call(&Request::patch(format!("{PODS}/p{}", round % pods), &patch)).await.map(drop)
    };
    Limit::count(count).drive(update).await?;
    let (rss, disk) = (server.settled_rss().await? - rss, server.disk()? - disk);
    println!("{count} pod updates: RSS {rss:+.0} MiB, disk {disk:+.0} MiB");
    Ok(())
}

pub(super) async fn definitions(target: &Target, count: usize) -> Result<()> {
    let of = |count, name: &str, each: &Value| {
        let properties = (0..count).map(|n| (format!("{name}{n}"), each.clone()));
        json!({"type": "object", "properties": properties.collect::<Value>()})
    };
    let description = "A sentence of the usual length for a field. ".repeat(3);
    let section = of(20, "field", &json!({"type": "string", "maxLength": 64, "description": description}));
    for sections in [1, 25] {
        let (server, schema) = (Standalone::start(target, &[]).await?, of(sections, "section", &section));
        let empty = server.settled_rss().await?;
        server.fill(DEFINITIONS, count, |n| definition_with("example.com", &format!("K{n}"), &schema)).await?;
        for n in 0..count {
            let one = json!({"apiVersion": "example.com/v1", "kind": format!("K{n}"), "metadata": {"name": "one"}});
            let path = format!("/apis/example.com/v1/namespaces/default/k{n}s");
            server.admin.eventually(&Request::create_json(path, &one)).await?;
        }
        server.admin.eventually(&Request::get("/openapi/v3/apis/example.com/v1").accept_json()).await?;
        let (size, each) = (schema.to_string().len() / 1024, (server.settled_rss().await? - empty) / count as f64);
        println!("CRD of {} fields ({size} KiB): RSS {each:+.2} MiB each", sections * 20);
    }
    Ok(())
}

pub(super) async fn watches(target: &Target, count: usize) -> Result<()> {
    let server = Standalone::start(target, &[]).await?;
    let (empty, mut open) = (server.settled_rss().await?, Vec::new());
    for _ in 0..count {
        open.push(server.admin.open_with_http1(&format!("{CONFIG_MAPS}?watch")).await?);
    }
    let each = (server.settled_rss().await? - empty) * 1024.0 / open.len() as f64;
    println!("A watch on its own HTTP/1.1 connection: RSS {each:+.0} KiB");
    Ok(())
}
