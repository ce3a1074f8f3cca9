//! Compares control planes in this process with server processes: the time until each is ready, and its memory.
//!
//!     cargo build --release --bin kube-apiserver --example control_planes
//!     target/release/examples/control_planes target/release/kube-apiserver

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use kube_apiserver::ControlPlane;

const COUNT: usize = 50;
/// The time that a new server gets to finish its background work, which would slow the next start.
const SETTLE: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let binary = std::env::args().nth(1).context("usage: control_planes KUBE-APISERVER")?;
    let mut running = vec![ControlPlane::start().await?];
    let first = resident_mib()?;
    let (mut in_process, mut processes) = (Vec::new(), Vec::new());
    while running.len() < COUNT {
        tokio::time::sleep(SETTLE).await;
        processes.push(start_process(&binary)?);
        let begun = Instant::now();
        running.push(ControlPlane::start().await?);
        in_process.push(begun.elapsed());
    }
    let each = (resident_mib()? - first) / (COUNT - 1) as f64;
    let (in_process, process) = (median(in_process), median(processes));
    println!(
        "ready: {in_process:.1?} in process, {process:.1?} as a process ({:.2})",
        in_process.div_duration_f64(process)
    );
    println!("memory: {first:.1} MiB with one, and {each:.1} MiB for each further one");

    running.truncate(1);
    let before = resident_mib()?;
    for _ in 0..4 * COUNT {
        drop(ControlPlane::start().await?);
    }
    println!("starting and dropping {} more: {before:.1} MiB before, {:.1} MiB after", 4 * COUNT, resident_mib()?);
    Ok(())
}

/// Returns the time that a process with the same settings takes to print `ready`.
fn start_process(binary: &str) -> Result<Duration> {
    let (directory, begun) = (tempfile::tempdir()?, Instant::now());
    let mut server = Command::new(binary);
    server.args(["--bind-address=127.0.0.1", "--secure-port=0", "--authorization-mode=Node,RBAC", "--data-dir"]);
    let mut server = server.arg(directory.path()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let lines = BufReader::new(server.stdout.take().context("no output")?).lines();
    let is_ready = lines.map_while(Result::ok).any(|line| line == "ready");
    let took = begun.elapsed();
    server.kill()?;
    server.wait()?;
    ensure!(is_ready, "{binary} did not start");
    Ok(took)
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

fn resident_mib() -> Result<f64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
}
