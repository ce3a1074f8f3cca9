//! Runs the server, from its configuration to shutdown.

use std::{io::Write as _, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use generic_server::{
    pages::DebugSocket,
    tasks::Tasks,
    transport::{ConnectionOptions, Lifecycle, Tls, serve},
};

use crate::{
    chain,
    config::Config,
    flags::Parsed,
    pem_files::PemFiles,
    pki::{DataDirLock, Expiry, Pki, Renewal},
    plain_io_error,
};

/// Idle timeout for blocking threads. They take turns, so with tokio's ten seconds even a little work would keep the
/// thirty startup threads alive.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(1500);

/// Runs the server until a signal ends it.
pub(crate) fn server(flags: &Parsed) -> Result<()> {
    let pem_files = PemFiles::check(flags).map_err(|error| anyhow::anyhow!("{error}"))?;
    let config = Config::from_flags(flags).map_err(|error| anyhow::anyhow!("{error}"))?;
    crate::logging::start(&config.logging);
    for flag in &config.without_effect {
        tracing::warn!(flag, "this flag has no effect in this server; it can be removed");
    }
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    pem_files.warn();
    platform::raise_descriptor_limit();
    let ended = runtime()?.block_on(run(config, crate::authorization::fallback_warning(flags)));
    crate::logging::finish();
    ended
}

/// Builds a runtime whose threads can decode the most deeply nested objects.
pub(crate) fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    apimachinery::json::allow_upstream_depth();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).thread_stack_size(apimachinery::json::DEEP_STACK).build()
}

async fn run(config: Config, authorization_warning: Option<&str>) -> Result<()> {
    let lock = config.storage.etcd.is_none().then(|| DataDirLock::acquire(&config.data_dir)).transpose();
    let _lock =
        lock.with_context(|| format!("cannot open the store in {}", config.data_dir.join("store").display()))?;
    crate::backup::refuse_interrupted_restore(&config.data_dir)?;
    let pki = Pki::ensure(&config)?;
    let tls = Tls::load(pki.tls.clone()).context("cannot load the TLS configuration")?;
    let socket = config.debug_socket.as_deref().map(|path| {
        DebugSocket::bind(path, crate::logging::set_verbosity)
            .map_err(|error| anyhow::anyhow!("--debug-socket-path: {}: {}", path.display(), plain_io_error(&error)))
    });
    let socket = socket.transpose()?;
    let lifecycle = Lifecycle::new(config.serving.shutdown.clone());
    lifecycle.listen_for_signals().context("cannot listen for signals")?;
    let chain = chain::build(&config, &pki, &lifecycle).await?;
    let port = chain.listener.local_addr().port();
    let pipeline = chain.pipeline.clone();
    let reported = config.version.clone();
    let service = move |request| pipeline.clone().handle(request);
    let expiry = Box::new(Expiry::new(&config, &pki));
    chain.pipeline.metrics.registry().register(expiry).context("cannot register the certificate metrics")?;
    let mut renewal = Renewal::new(config.clone(), pki, SocketAddr::new(config.serving.bind.address, port));
    if let Some(path) = renewal.write_kubeconfig()? {
        say(&format!("export KUBECONFIG={}", path.display()));
    }
    let request_timeout = chain.pipeline.request_timeout;
    let connection = ConnectionOptions { request_timeout, ..config.serving.connection.clone() };
    let serving = tokio::spawn(serve(chain.listener, Arc::clone(&tls), connection, service, lifecycle.clone()));
    tokio::spawn(tls.watch_files(lifecycle.stopped_listening().clone()));
    if let Some(socket) = socket {
        tokio::spawn(socket.serve(lifecycle.stopped_listening().clone()));
    }
    tokio::spawn(renewal.run(lifecycle.requested().clone()));
    tracing::info!(version = reported, port, "serving");
    // Last of the startup messages, where it is seen.
    if let Some(warning) = authorization_warning {
        tracing::warn!("{warning}");
    }
    // A signal must also stop a server that never becomes ready, and so must a fatal store error.
    let failed = tokio::select! {
        () = serve_until_requested(&lifecycle, &chain.tasks) => None,
        error = chain.store.failed() => Some(error),
    };
    notify("STOPPING=1");
    chain.tasks.begin_shutdown();
    lifecycle.shutdown().await;
    let served = serving.await.context("the HTTPS listener failed");
    if let Some(auditor) = &chain.auditor {
        auditor.close().await;
    }
    if let Some(exporting) = chain.exporting {
        exporting.finish().await;
    }
    chain.tasks.stop().await;
    chain.store.close().await;
    for store in &chain.others {
        store.close().await;
    }
    match failed {
        Some(error) => Err(anyhow::Error::new(error).context("fatal storage error")),
        None => served,
    }
}

async fn serve_until_requested(lifecycle: &Lifecycle, tasks: &Tasks) {
    if lifecycle.requested().run_until_cancelled(tasks.wait_ready()).await.is_some() {
        notify("READY=1");
        say("ready");
    }
    lifecycle.requested().cancelled().await;
}

/// Prints a line for the operator. A closed standard output is not fatal.
fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Reports a state to systemd, if the unit has `Type=notify`.
fn notify(state: &str) {
    if let Err(error) = platform::notify_service_manager(state) {
        tracing::warn!(state, %error, "cannot notify the service manager at $NOTIFY_SOCKET");
    }
}
