//! `bench standalone`: a server with its own certificates and controllers, and a new one for each measurement.

mod deletion;
mod memory;
mod requests;
pub(crate) mod server;
mod sleep;
pub(crate) mod start;

use anyhow::Result;
use serde_json::{Value, json};

use crate::{options::Options, report::Report};

const PARTS: [&str; 13] = [
    "start",
    "envtest",
    "idle",
    "namespace",
    "garbage",
    "fork",
    "large-fork",
    "objects",
    "history",
    "crds",
    "watches",
    "requests",
    "sleep",
];

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Runs the selected parts. One that fails does not stop the others.
pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    options.check_parts(&PARTS)?;
    let target = &options.named("embedded")?;
    let count = |usual| options.count.unwrap_or(usual);
    for part in PARTS.into_iter().filter(|part| options.selects(part)) {
        let result = match part {
            "start" => start::processes(target, count(15)).await,
            "envtest" => start::envtest(target, count(100)),
            "idle" => memory::idle(target, options.time).await,
            "namespace" => deletion::namespace(target, count(5000)).await,
            "garbage" => deletion::dependents(target, count(50_000)).await,
            "fork" => start::forks(target, 500, 100, count(15)).await,
            "large-fork" => start::forks(target, count(8000), 125_000, 3).await,
            "objects" => memory::objects(target, count(10_000)).await,
            "history" => memory::history(target, count(20_000)).await,
            "crds" => memory::definitions(target, count(200)).await,
            "watches" => memory::watches(target, count(2000)).await,
            "sleep" => sleep::run(target, count(100)).await,
            _ => requests::run(target).await,
        };
        report.check(part, result);
    }
    Ok(())
}

fn config_map(number: usize, size: usize) -> Value {
    json!({"metadata": {"name": format!("c{number}")}, "data": {"key": "x".repeat(size)}})
}
