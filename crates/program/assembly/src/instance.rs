//! One server, from its flags to its shutdown, whether it has a process to itself or not.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result};
use backup::PendingFiles;
use configuration::{
    config::{Config, ConfigError},
    pem_files::PemFiles,
};
use flags::Parsed;
use generic_server::{
    ApiServer,
    config_files::plain_io_error,
    logging,
    pages::DebugSocket,
    transport::{Lifecycle, Tls},
};
use outbound::egress::Egress;
use pki::{DataDirLock, Expiry, Pki, Renewal, ServingAddresses, is_unset};
use storage::encrypt::Encryption;

use crate::{
    chain::{
        self, Environment,
        activity::ReportFile,
        environment::{writable, writable_with_space},
        stores::{self, RestoredOtherVersion, Stores},
    },
    idle::IdleExit,
    service_address::ServiceAddress,
};

/// Idle timeout for blocking threads. They take turns, so with tokio's ten seconds even a little work would keep the
/// thirty startup threads alive.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(1500);

/// The longest time that connections on a passed socket wait for readiness, which a damaged object prevents for good.
/// Go's clients give up on a handshake after ten seconds.
const READY_TIMEOUT: Duration = Duration::from_secs(8);

/// Validates the flags, and logs their warnings after `start_logging`. If the configuration names generated files that
/// are missing, it generates those first. The version may still depend on the store, which [`Instance::launch`] asks.
pub fn read_config(flags: &Parsed, start_logging: impl FnOnce(&Config)) -> Result<Config> {
    let Some(pending) = PendingFiles::find(flags) else { return validate(flags, start_logging) };
    start_logging(pending.config());
    generate(&pending)?;
    validate(flags, |_| ())
}

fn generate(pending: &PendingFiles) -> Result<()> {
    let (config, environment) = (pending.config(), Environment::default());
    let _lock = open_data_dir(config, &environment)?;
    for path in pending.paths() {
        tracing::warn!("{} is missing, so it is generated anew", path.display());
    }
    pending.generate_keys()?;
    certificates(config, &environment).map(drop)
}

fn validate(flags: &Parsed, start_logging: impl FnOnce(&Config)) -> Result<Config> {
    let pem_files = PemFiles::check(flags).map_err(|error| anyhow::anyhow!("{error}"))?;
    let (config, errors) = Config::before_store(flags);
    anyhow::ensure!(errors.is_empty(), ConfigError(errors));
    start_logging(&config);
    if !config.awaits_store() {
        log_warnings(&config);
    }
    pem_files.warn();
    Ok(config)
}

fn log_warnings(config: &Config) {
    for flag in &config.without_effect {
        tracing::warn!(flag, "this flag has no effect in this server; it can be removed");
    }
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
}

/// Reads the flags again for the store's version, if the configuration awaits that. Also returns the stores that are
/// open by then.
async fn settle_version(
    flags: &Parsed,
    config: Config,
    lifecycle: &Lifecycle,
    environment: &Environment,
) -> Result<(Config, Option<Stores>)> {
    if !config.awaits_store() {
        return Ok((config, None));
    }

    let (version, opened) = stores::find_version(&config, lifecycle, environment.is_disposable).await?;
    let (config, errors) = Config::for_store(flags, version);
    if !errors.is_empty() {
        if let Some(opened) = opened {
            opened.main.close().await;
        }
        anyhow::bail!("{} (the version is {})", ConfigError(errors), config.describe_version());
    }

    log_warnings(&config);
    Ok((config, opened))
}

/// Prepares a runtime whose threads can decode the most deeply nested objects.
pub fn runtime_builder() -> tokio::runtime::Builder {
    apimachinery::json::allow_upstream_depth();
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).thread_stack_size(apimachinery::json::DEEP_STACK);
    runtime
}

/// Ends the runtime of a command. It joins the threads, unless one is stuck, for example in a name lookup.
///
/// Detaching them at once would sometimes crash: glibc's `pthread_detach` reads the stack of a thread that may just have
/// ended (glibc bug 19951), and stacks as large as ours are unmapped instead of cached.
pub fn end_runtime(runtime: tokio::runtime::Runtime) {
    runtime.shutdown_timeout(Duration::from_secs(2));
}

/// What a start takes from the machine before it builds the servers. A dry run lacks what it would have to create.
struct Files {
    lock: Option<DataDirLock>,
    pki: Pki,
    tls: Option<Arc<Tls>>,
    socket: Option<DebugSocket>,
    report: Option<ReportFile>,
}

impl Files {
    fn open(config: &Config, environment: &Environment) -> Result<Self> {
        environment.step(chain::continuous::schedule_encryptor(config))?;
        chain::continuous::validate(config, environment)?;
        let lock = open_data_dir(config, environment)?;
        let pki = certificates(config, environment)?;
        let load = || Tls::load(pki.tls.clone()).context("cannot load the TLS configuration");
        let tls = environment.step((!is_unset(&pki.tls.default.certificate)).then(load).transpose())?.flatten();
        let socket = config.debug_socket.as_deref().map(|path| debug_socket(path, environment)).transpose()?.flatten();
        if let Some(schedule) = &config.backups.schedule {
            environment.probe(|| writable_with_space(&schedule.dir, true).context("--backup-dir"))?;
        }
        let report = environment.step(ReportFile::new(config, environment))?.flatten();
        Ok(Files { lock, pki, tls, socket, report })
    }
}

/// Locks the data directory of an embedded store, and notices what it has lost.
fn open_data_dir(config: &Config, environment: &Environment) -> Result<Option<DataDirLock>> {
    let data = &config.data_dir;
    let store = data.join(stores::EMBEDDED);
    let acquire =
        || DataDirLock::acquire(data).with_context(|| format!("cannot open the store in {}", store.display()));
    let probe = || if config.is_read_only { Ok(()) } else { writable_with_space(&store, true).context("--data-dir") };
    anyhow::ensure!(
        !config.is_read_only || config.storage.etcd.is_some() || storage::embedded::holds_store(&store),
        "--read-only creates no store, and {} holds none; set --etcd-servers, or run `kube-apiserver restore` first",
        data.display()
    );
    let lock = config.storage.etcd.is_none().then(|| environment.effect(acquire, probe)).transpose()?.flatten();
    // An unfinished restore or migration is the better explanation of a missing store.
    let is_migrating = data.join(stores::MIGRATING).exists();
    if environment.step(backup::refuse_interrupted_restore(data))?.is_some() && !is_migrating {
        environment.step(backup::require_store(config))?;
    }
    let keys = backup::KeyReview::new(config);
    if !environment.is_dry_run() && !config.is_read_only {
        keys.save(data);
    }
    Ok(lock)
}

/// Loads the certificates, and generates those that are missing.
fn certificates(config: &Config, environment: &Environment) -> Result<Pki> {
    let options = ServingAddresses::new(config.pki()).keeping_all();
    if !environment.is_dry_run() && !config.is_read_only {
        return Ok(Pki::ensure(&options)?);
    }
    let (pki, errors) = if config.is_read_only { Pki::read_only(&options) } else { Pki::inspect(&options) };
    for error in errors {
        environment.step::<()>(Err(error.into()))?;
    }
    if is_unset(&pki.tls.default.certificate) {
        anyhow::ensure!(
            !config.is_read_only,
            "--read-only generates no certificates; set --tls-cert-file and --tls-private-key-file"
        );
        environment.probe(|| writable(&config.data_dir.join("pki"), true).context("--data-dir"))?;
        if let Some(dir) = &config.serving.certificate_dir {
            environment.probe(|| writable(dir, true).context("--cert-dir"))?;
        }
    }
    Ok(pki)
}

fn debug_socket(path: &Path, environment: &Environment) -> Result<Option<DebugSocket>> {
    let failed = |error| anyhow::anyhow!("--debug-socket-path: {}: {}", path.display(), plain_io_error(&error));
    let dir = path.parent().filter(|dir| !is_unset(dir)).unwrap_or(Path::new("."));
    environment.effect(
        || DebugSocket::bind(path, logging::set_verbosity).map_err(failed),
        || {
            dir.metadata().and_then(|_| DebugSocket::is_left_at(path)).map_err(failed)?;
            writable(dir, true).context("--debug-socket-path")
        },
    )
}

/// A running server.
pub struct Instance {
    /// The configuration for the version that is served.
    pub config: Config,
    /// The front of the chain.
    pub server: ApiServer,
    /// The administrator's kubeconfig, unless another CA issues client certificates.
    pub kubeconfig: Option<PathBuf>,
    lock: Option<DataDirLock>,
    report: Option<ReportFile>,
    restored_other_version: Arc<OnceLock<RestoredOtherVersion>>,
}

impl Instance {
    /// Starts a server with what [`read_config`] has made of `flags`, and returns once it accepts connections.
    #[boxed::future]
    pub async fn launch(
        flags: &Parsed,
        config: Config,
        lifecycle: &Lifecycle,
        environment: &Environment,
    ) -> Result<Self> {
        let Files { lock, pki, tls, socket, report } = Files::open(&config, environment)?;
        let tls = tls.expect("only a dry run goes without it");
        let (config, opened) = settle_version(flags, config, lifecycle, environment).await?;

        let assembled = chain::assemble(&config, &pki, lifecycle, environment, opened).await?;
        let service =
            ServiceAddress { services: assembled.services(), certificate: ServingAddresses::new(config.pki()) };
        // etcd may be down, and the server listens all the same.
        if config.storage.etcd.is_none() && !config.is_read_only {
            service.certify_before_serving(&tls).await;
        }
        let prepared = assembled.prepare().await?;
        tracing::info!("the version is {}", config.describe_version());
        let expiry = Box::new(Expiry::new(&config.pki(), &pki));
        prepared.pipeline.metrics.registry().register(expiry).context("cannot register the certificate metrics")?;
        let address = SocketAddr::new(config.serving.bind.address, prepared.listener.local_addr().port());
        let mut renewal = Renewal::new(config.pki(), pki, address);
        let kubeconfig = if config.is_read_only { None } else { renewal.write_kubeconfig()? };
        if environment.socket.is_some() {
            // The client that caused this start has no way to wait for /readyz first.
            let ready = tokio::time::timeout(READY_TIMEOUT, prepared.tasks.wait_ready());
            lifecycle.requested().run_until_cancelled(ready).await;
        }
        let backlog = environment.backlog.get().cloned().unwrap_or_default();
        if let Some(exit) = prepared.stores.first().and_then(|store| IdleExit::new(&config, lifecycle, store, backlog))
        {
            let tasks = prepared.tasks.clone();
            supervisor::spawn("idle-exit", lifecycle.requested(), move || exit.clone().run(tasks.clone()));
        }
        let server = prepared.serve(tls, config.serving.connection.clone());
        if let Some(socket) = socket {
            tokio::spawn(socket.serve(lifecycle.stopped_listening().clone()));
        }
        if !config.is_read_only {
            tokio::spawn(renewal.run(lifecycle.requested().clone()));
            supervisor::spawn("service-address", lifecycle.requested(), move || service.clone().follow());
        }
        let restored_other_version = environment.restored_other_version.clone();
        Ok(Instance { config, server, kubeconfig, lock, report, restored_other_version })
    }

    /// Runs a start up to where it would bind the port, in the environment of a dry run. Returns what it takes to reach
    /// the store and to decrypt its values.
    #[boxed::future]
    pub async fn dry_run(config: &Config, environment: &Environment) -> Result<(Egress, Option<Arc<Encryption>>)> {
        let lifecycle = Lifecycle::new(config.serving.shutdown.clone());
        let Files { pki, .. } = Files::open(config, environment)?;
        Ok(chain::assemble(config, &pki, &lifecycle, environment, None).await?.into_store_access())
    }

    /// Waits until the server has stopped, and then unlocks its data directory.
    pub async fn wait(self) -> Result<()> {
        let stopped = self.server.wait().await;
        drop(self.lock);
        let reported = self.report.as_ref().map_or(Ok(()), ReportFile::write);
        stopped?;
        if let Some(reason) = self.restored_other_version.get() {
            anyhow::bail!(*reason);
        }
        reported
    }
}
