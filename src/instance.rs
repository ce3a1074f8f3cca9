//! One server, from its flags to its shutdown, whether it has a process to itself or not.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result};
use generic_server::{
    ApiServer, logging,
    pages::DebugSocket,
    transport::{Lifecycle, Tls},
};

use crate::{
    backup,
    chain::{self, Environment},
    config::Config,
    flags::Parsed,
    pem_files::PemFiles,
    pki::{DataDirLock, Expiry, Pki, Renewal},
    plain_io_error,
};

/// Idle timeout for blocking threads. They take turns, so with tokio's ten seconds even a little work would keep the
/// thirty startup threads alive.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(1500);

/// Validates the flags, and logs their warnings after `start_logging`.
pub(crate) fn configure(flags: &Parsed, start_logging: impl FnOnce(&Config)) -> Result<Config> {
    let pem_files = PemFiles::check(flags).map_err(|error| anyhow::anyhow!("{error}"))?;
    let config = Config::from_flags(flags).map_err(|error| anyhow::anyhow!("{error}"))?;
    start_logging(&config);
    for flag in &config.without_effect {
        tracing::warn!(flag, "this flag has no effect in this server; it can be removed");
    }
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    pem_files.warn();
    Ok(config)
}

/// Prepares a runtime whose threads can decode the most deeply nested objects.
pub(crate) fn runtime_builder() -> tokio::runtime::Builder {
    apimachinery::json::allow_upstream_depth();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).thread_stack_size(apimachinery::json::DEEP_STACK);
    runtime
}

/// A running server.
pub(crate) struct Instance {
    pub(crate) server: ApiServer,
    /// The administrator's kubeconfig, unless another CA issues client certificates.
    pub(crate) kubeconfig: Option<PathBuf>,
    lock: Option<DataDirLock>,
}

impl Instance {
    /// Starts a server, and returns once it accepts connections.
    pub(crate) async fn start(config: &Config, lifecycle: &Lifecycle, environment: &Environment) -> Result<Self> {
        let lock = config.storage.etcd.is_none().then(|| DataDirLock::acquire(&config.data_dir)).transpose();
        let lock =
            lock.with_context(|| format!("cannot open the store in {}", config.data_dir.join("store").display()))?;
        backup::refuse_interrupted_restore(&config.data_dir)?;
        let pki = Pki::ensure(config)?;
        let tls = Tls::load(pki.tls.clone()).context("cannot load the TLS configuration")?;
        let socket = config.debug_socket.as_deref().map(|path| {
            DebugSocket::bind(path, logging::set_verbosity)
                .map_err(|error| anyhow::anyhow!("--debug-socket-path: {}: {}", path.display(), plain_io_error(&error)))
        });
        let socket = socket.transpose()?;
        let prepared = chain::prepare(config, &pki, lifecycle, environment).await?;
        let expiry = Box::new(Expiry::new(config, &pki));
        prepared.pipeline.metrics.registry().register(expiry).context("cannot register the certificate metrics")?;
        let address = SocketAddr::new(config.serving.bind.address, prepared.listener.local_addr().port());
        let mut renewal = Renewal::new(config.clone(), pki, address);
        let kubeconfig = renewal.write_kubeconfig()?;
        let server = prepared.serve(tls, config.serving.connection.clone());
        if let Some(socket) = socket {
            tokio::spawn(socket.serve(lifecycle.stopped_listening().clone()));
        }
        tokio::spawn(renewal.run(lifecycle.requested().clone()));
        Ok(Instance { server, kubeconfig, lock })
    }

    /// Waits until the server has stopped, and then unlocks its data directory.
    pub(crate) async fn wait(self) -> Result<()> {
        let stopped = self.server.wait().await;
        drop(self.lock);
        Ok(stopped?)
    }
}
