//! A stand-alone server: it makes its own certificates, and runs the built-in controllers.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    client::{Client, Request, TIMEOUT},
    load::Limit,
    process::Process,
    server::Target,
};

pub(crate) struct Standalone {
    pub(crate) process: Process,
    /// The time from the spawn until the store was open and requests were served.
    pub(super) serving: Duration,
    /// The time from the spawn until the server printed `ready`.
    pub(super) ready: Duration,
    pub(crate) admin: Arc<Client>,
    port: u16,
    tls: ClientConfig,
    // Last, so that it is removed after the process is gone.
    directory: TempDir,
}

impl Standalone {
    pub(crate) async fn start(target: &Target, flags: &[&str]) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("bench-").tempdir()?;
        fs::write(directory.path().join("tokens"), "token,admin,admin,system:masters\n")?;
        Standalone::start_in(directory, target, flags).await
    }

    /// Stops the server, and starts another on its data.
    pub(super) async fn restart(self, target: &Target) -> Result<Self> {
        self.admin.disconnect().await;
        self.process.stop(Signal::TERM).await?;
        Standalone::start_in(self.directory, target, &[]).await
    }

    async fn start_in(directory: TempDir, target: &Target, flags: &[&str]) -> Result<Self> {
        let (port, dir) = (platform::reserve_port()?, directory.path());
        let (program, leading) = target.command.split_first().context("no program")?;
        let mut command = Command::new(program);
        command.args(leading).args(["--bind-address=127.0.0.1", "--token-auth-file=tokens"]);
        command.arg(format!("--secure-port={port}")).args(flags).args(&target.flags).current_dir(dir);

        let (log, spawned) = (dir.join("server.log"), Instant::now());
        let process = Process::spawn(&mut command, Some(&log))?;
        let printed = async |start: &str| {
            while !fs::read_to_string(&log)?.lines().any(|line| line.starts_with(start)) {
                process.ensure_running()?;
                ensure!(spawned.elapsed() < TIMEOUT, "not ready:\n{}", process.log_tail());
                tokio::time::sleep(Duration::from_micros(500)).await;
            }
            Ok(spawned.elapsed())
        };
        let (serving, ready) = (printed("export KUBECONFIG=").await?, printed("ready").await?);

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(dir.join("data/pki/ca.crt"))?)?;
        let tls = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let admin = Client::new(port, tls.clone(), "kubectl", Some("token"));
        Ok(Standalone { process, serving, ready, admin, port, tls, directory })
    }

    /// Returns an administrator with a connection of its own.
    pub(super) fn client(&self) -> Arc<Client> {
        Client::new(self.port, self.tls.clone(), "kubectl", Some("token"))
    }

    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.directory.path().join("data/admin.kubeconfig")
    }

    /// Sends a request, and decodes its response.
    pub(super) async fn json(&self, request: Request) -> Result<Value> {
        Ok(serde_json::from_slice(&self.admin.call(&request.accept_json()).await?)?)
    }

    /// Creates `count` objects in a collection.
    pub(super) async fn fill(&self, path: &str, count: usize, object: impl Fn(usize) -> Value) -> Result<()> {
        let create = async |number| self.admin.call(&Request::create_json(path, &object(number))).await.map(drop);
        Limit::count(count).drive(create).await.map(drop)
    }

    /// Returns the resident memory in MiB, once the allocator has returned what is free.
    pub(super) async fn settled_rss(&self) -> Result<f64> {
        tokio::time::sleep(Duration::from_secs(4)).await;
        self.process.rss()
    }

    /// Returns the blocks that the data directory occupies, in MiB.
    pub(super) fn disk(&self) -> Result<f64> {
        Ok(blocks(&self.directory.path().join("data"))? as f64 / 2048.0)
    }
}

fn blocks(path: &Path) -> std::io::Result<u64> {
    if !path.is_dir() {
        return Ok(path.symlink_metadata()?.blocks());
    }
    fs::read_dir(path)?.map(|entry| blocks(&entry?.path())).sum()
}
