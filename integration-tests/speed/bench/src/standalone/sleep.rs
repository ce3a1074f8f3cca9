//! Many control planes that sleep: socket activation and `--idle-exit`.
//!
//! The benchmark holds the sockets and starts the processes, so the times leave out what systemd adds.

use std::{
    fs,
    net::TcpListener,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use integration_tests::{tls_config, with_socket};
use tempfile::TempDir;

use super::{CONFIG_MAPS, server::Standalone, start::print};
use crate::{
    client::{Client, Request, TIMEOUT},
    process::{Process, memory, proportional_memory},
    report::{figure, median},
    server::Target,
};

/// How often the server is started and restarted in the usual way, for comparison.
const RESTARTS: usize = 15;
const AUTHORIZATION: &str = "--authorization-mode=Node,RBAC";

/// One control plane.
struct Tenant {
    socket: TcpListener,
    admin: Arc<Client>,
    process: Option<Process>,
    // Last, so that it is removed after the process is gone.
    directory: TempDir,
}

impl Tenant {
    fn new() -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("bench-").tempdir()?;
        fs::write(directory.path().join("tokens"), "token,admin,admin,system:masters\n")?;
        let socket = TcpListener::bind(("127.0.0.1", 0))?;
        let admin = Client::new(socket.local_addr()?.port(), tls_config(), "kubectl", Some("token"));
        Ok(Tenant { socket, admin, process: None, directory })
    }

    /// Starts the server, and returns the time until it has answered a list. A watch then keeps it awake.
    async fn wake(&mut self, target: &Target) -> Result<(Duration, impl Sized + use<>)> {
        let (program, leading) = target.command.split_first().context("no program")?;
        let mut command = with_socket(Path::new(program), &self.socket);
        command.args(leading).args([AUTHORIZATION, "--token-auth-file=tokens", "--idle-exit=1s"]).args(&target.flags);
        let (log, begun) = (self.directory.path().join("server.log"), Instant::now());
        let process = self.process.insert(Process::spawn_with_input(command.current_dir(&self.directory), Some(&log))?);
        self.admin.call(&Request::get(CONFIG_MAPS)).await.with_context(|| process.log_tail())?;
        let took = begun.elapsed();
        Ok((took, self.admin.open(&Request::get(format!("{CONFIG_MAPS}?watch=1"))).await?))
    }

    /// Waits until the server has exited by itself.
    async fn wait_for_sleep(&mut self) -> Result<()> {
        let (mut process, since) = (self.process.take().context("it was not started")?, Instant::now());
        while !process.has_finished()? {
            ensure!(since.elapsed() < TIMEOUT, "it does not exit:\n{}", process.log_tail());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }
}

/// Creates `count` control planes and lets them fall asleep. Then wakes them one by one, until all are awake.
pub(super) async fn run(target: &Target, count: usize) -> Result<()> {
    let mut tenants = (0..count).map(|_| Tenant::new()).collect::<Result<Vec<_>>>()?;
    for tenant in &mut tenants {
        tenant.wake(target).await?;
        tenant.admin.disconnect().await;
    }
    for tenant in &mut tenants {
        tenant.wait_for_sleep().await?;
    }
    println!("Asleep: all {count} processes have exited");

    let (mut wakes, mut restarts, mut watches) = (Vec::new(), Vec::new(), Vec::new());
    for (number, tenant) in tenants.iter_mut().enumerate() {
        // In turns, so that both have the same neighbors.
        if number % count.div_ceil(RESTARTS) == 0 {
            restarts.push(restart(target).await?);
        }
        let (took, watch) = tenant.wake(target).await?;
        wakes.push(took);
        watches.push(watch);
    }
    println!("Ratio: {:.2}", print("First answer after sleep", wakes) / print("After a plain restart", restarts));

    // The allocator returns what is free.
    tokio::time::sleep(Duration::from_secs(4)).await;
    let ids: Vec<u32> = tenants.iter().flat_map(|tenant| &tenant.process).map(Process::id).collect();
    let each = |read: fn(u32) -> Result<f64>| ids.iter().map(|id| read(*id)).collect::<Result<Vec<_>>>().map(median);
    let (share, anonymous) = (figure(each(proportional_memory)?), figure(each(|id| memory(id, "RssAnon"))?));
    println!("Awake, each of {count}: PSS {share} MiB, of which {anonymous} MiB anonymous");
    Ok(())
}

/// Returns the time that a server without socket activation takes to become ready again, and to answer a list.
async fn restart(target: &Target) -> Result<Duration> {
    let target = Target { flags: [&[AUTHORIZATION.to_owned()][..], &target.flags].concat(), ..target.clone() };
    let server = Standalone::start(&target, &[]).await?.restart(&target).await?;
    let ready = Instant::now();
    server.admin.call(&Request::get(CONFIG_MAPS)).await?;
    Ok(server.ready + ready.elapsed())
}
