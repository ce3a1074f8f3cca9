//! The time until a server is ready: as a process, under envtest, from a fork, and inside another program.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use integration_tests::{Assets, Environment};
use serde_json::json;

use super::{CONFIG_MAPS, config_map, server::Standalone};
use crate::{
    client::Request,
    process::memory,
    report::{figure, median},
    server::Target,
};

/// Prints the median and the longest of some times, and returns the median in milliseconds.
pub(super) fn print(what: &str, times: impl IntoIterator<Item = Duration>) -> f64 {
    let millis: Vec<f64> = times.into_iter().map(|time| time.as_secs_f64() * 1e3).collect();
    let (count, longest, median) = (millis.len(), millis.iter().copied().reduce(f64::max), median(millis));
    println!("{what}: median {} ms, longest {} ms, of {count}", figure(median), figure(longest));
    median.unwrap_or(f64::NAN)
}

pub(super) async fn processes(target: &Target, rounds: usize) -> Result<()> {
    let (mut first, mut again) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let server = Standalone::start(target, &[]).await?;
        first.push(server.ready);
        again.push(server.restart(target).await?.ready);
    }
    print("First start", first);
    print("Restart", again);
    Ok(())
}

/// Starts the server and the `etcd` beside it, as controller-runtime's envtest does.
pub(super) fn envtest(target: &Target, rounds: usize) -> Result<()> {
    let api_server = PathBuf::from(target.command.last().context("no program")?);
    let (assets, directory) = (Assets { etcd: api_server.with_file_name("etcd"), api_server }, tempfile::tempdir()?);
    let start = |number| Environment::start(&assets, directory.path(), number);
    print("Environments in a row", (0..rounds).map(|number| start(number).took));
    let at_once: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (rounds..rounds + rounds.div_ceil(5)).map(|n| scope.spawn(move || start(n))).collect();
        threads.into_iter().map(|thread| thread.join().ok().context("an environment did not start")).collect()
    });
    print("Environments at once", at_once.into_iter().collect::<Result<Vec<_>>>()?.iter().map(|one| one.took));
    Ok(())
}

/// Forks a store of `count` ConfigMaps of `size` bytes, and starts a server from each fork.
pub(super) async fn forks(target: &Target, count: usize, size: usize, rounds: usize) -> Result<()> {
    const FORKS: &str = "/debug/storage/fork";
    let server = Standalone::start(target, &[]).await?;
    server.fill(CONFIG_MAPS, count, |number| config_map(number, size)).await?;
    let (mut times, mut fork) = (Vec::new(), json!({}));
    for _ in 0..rounds {
        let begun = Instant::now();
        fork = server.json(Request::create_json(FORKS, &json!({}))).await?;
        let (took, text) = (begun.elapsed(), |name: &str| fork[name].as_str().unwrap_or_default());
        let forked = Standalone::start(target, &[&format!("--from-snapshot={}", text("path"))]).await?;
        times.push([took, forked.serving, forked.ready]);
        server.admin.call(&Request::delete(format!("{FORKS}/{}", text("name")), &json!({}))).await?;
    }
    let what = format!("Fork of {} bytes (shares blocks: {})", fork["bytes"], fork["sharesBlocks"]);
    for (column, what) in [&what, "Start from it, until it serves", "Until it is ready"].into_iter().enumerate() {
        print(what, times.iter().map(|row| row[column]));
    }
    Ok(())
}

/// Compares control planes in this process, which `start` makes, with server processes.
pub(crate) async fn in_process<T>(target: &Target, count: usize, start: impl AsyncFn() -> Result<T>) -> Result<()> {
    let rss = || memory(std::process::id(), "VmRSS");
    let mut running = vec![start().await?];
    let first = rss()?;
    let (mut inside, mut outside) = (Vec::new(), Vec::new());
    while running.len() <= count {
        // The last server's background work would slow the next start.
        tokio::time::sleep(Duration::from_millis(100)).await;
        outside.push(Standalone::start(target, &["--authorization-mode=Node,RBAC"]).await?.ready);
        let begun = Instant::now();
        running.push(start().await?);
        inside.push(begun.elapsed());
    }
    println!("Ratio: {:.2}", print("In process", inside) / print("As a process", outside));
    println!("RSS: {first:.1} MiB with one, and {:.1} MiB for each further one", (rss()? - first) / count as f64);

    running.truncate(1);
    let before = rss()?;
    for _ in 0..4 * count {
        drop(start().await?);
    }
    println!("Starting and dropping {} more: {before:.1} MiB before, {:.1} MiB after", 4 * count, rss()?);
    Ok(())
}
