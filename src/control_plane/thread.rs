//! The thread that owns a control plane's runtime and files.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, thread, time::Duration};

use admission::RestMapper;
use assembly::{
    chain::Environment,
    instance::{self, Instance},
};
use configuration::config::Config;
use flags::Parsed;
use generic_server::transport::Lifecycle;
use manifests::Client;
use pki::Cluster;
use server_local::Scope;
use tokio::{runtime::Handle, sync::oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    Builder, ControlPlaneError,
    manifests::Manifests,
    report::Report,
    settings::Settings,
    webhooks::{WebhookOptions, WebhookServing},
};

/// A test's requests are few, and a process may hold many servers.
const WORKERS: usize = 2;
/// How long the store's and the audit log's threads may take to end.
const THREADS_END_WITHIN: Duration = Duration::from_secs(30);

type Outcome<T> = Result<T, ControlPlaneError>;

/// How a ready server is reached.
pub(super) struct Endpoint {
    pub(super) address: SocketAddr,
    pub(super) kubeconfig: String,
    pub(super) kubeconfig_path: PathBuf,
    pub(super) cluster: Cluster,
    pub(super) config: Box<Config>,
    pub(super) client: Client,
    pub(super) runtime: Handle,
    pub(super) webhooks: Option<WebhookServing>,
    pub(super) refusals: Report,
    pub(super) activity: Arc<activity::ActivityLog>,
}

/// What is installed once the server is ready.
struct Contents {
    manifests: Manifests,
    webhooks: Option<WebhookOptions>,
}

/// A handle that ends the server and waits for its thread when it is dropped.
pub(super) struct ServerThread {
    signals: Signals,
    ended: oneshot::Receiver<Outcome<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

#[derive(Clone, Default)]
struct Signals {
    stop: CancellationToken,
    /// Also closes the connections at once: their clients may run on the very thread that is waiting.
    abort: CancellationToken,
}

impl ServerThread {
    /// Starts a server, and waits until it is ready.
    pub(super) async fn start(builder: Builder) -> Outcome<(Self, Endpoint)> {
        let ((report_ready, ready), (report_end, ended)) = (oneshot::channel(), oneshot::channel());
        let (signals, thread) = (Signals::default(), thread::Builder::new().name("control-plane".to_owned()));
        let received = signals.clone();
        let work = move || drop(report_end.send(run(builder, &received, report_ready)));
        let thread = thread.stack_size(apimachinery::json::DEEP_STACK).spawn(work)?;
        let handle = ServerThread { signals, ended, thread: Some(thread) };
        match ready.await {
            Ok(endpoint) => Ok((handle, endpoint)),
            Err(_) => Err(handle.stop().await.err().unwrap_or_else(panicked)),
        }
    }

    pub(super) async fn stop(mut self) -> Outcome<()> {
        self.signals.stop.cancel();
        (&mut self.ended).await.unwrap_or_else(|_| Err(panicked()))
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        self.signals.abort.cancel();
        // A panic has been printed already.
        let _ = self.thread.take().map(thread::JoinHandle::join);
    }
}

fn panicked() -> ControlPlaneError {
    ControlPlaneError::Server("the control plane's thread panicked".to_owned())
}

/// Runs a server until a signal, and then releases all that it held.
fn run(builder: Builder, signals: &Signals, ready: oneshot::Sender<Endpoint>) -> Outcome<()> {
    let scope = Scope::default();
    scope.enter();
    let contents = Contents { manifests: Manifests::read(&builder.sources)?, webhooks: builder.webhooks };
    let Settings { flags, config, directory } = Settings::new(builder.flags)?;
    let environment = Environment { is_disposable: directory.is_some(), ..Environment::default() };
    let of_workers = scope.clone();
    let mut runtime = instance::runtime_builder();
    let runtime = runtime.worker_threads(WORKERS).on_thread_start(move || of_workers.enter()).build()?;
    let outcome = runtime.block_on(serve(&flags, config, &environment, contents, signals, ready));
    drop(runtime);
    environment.tables.clear();
    if !scope.wait_for_threads(THREADS_END_WITHIN) {
        tracing::warn!("a thread of the control plane is still running");
    }
    drop(directory);
    outcome
}

async fn serve(
    flags: &Parsed,
    config: Config,
    environment: &Environment,
    contents: Contents,
    signals: &Signals,
    ready: oneshot::Sender<Endpoint>,
) -> Outcome<()> {
    let lifecycle = Lifecycle::new(config.serving.shutdown.clone());
    let (signals, told) = (signals.clone(), lifecycle.clone());
    tokio::spawn(async move {
        signals.abort.run_until_cancelled(signals.stop.cancelled()).await;
        told.request_shutdown();
        signals.abort.cancelled().await;
        told.abort();
    });
    let Some(instance) =
        lifecycle.requested().run_until_cancelled(Instance::launch(flags, config, &lifecycle, environment)).await
    else {
        return Ok(());
    };
    let instance = instance.map_err(ControlPlaneError::of_server)?;
    let prepared = lifecycle.requested().run_until_cancelled(prepare(&instance, environment, contents)).await;
    let failure = match prepared {
        Some(Ok(endpoint)) => {
            let _ = ready.send(endpoint); // a caller that has gone has also aborted the server
            None
        }
        Some(Err(error)) => Some(error),
        None => None,
    };
    if failure.is_some() {
        lifecycle.abort();
    }
    instance.wait().await.map_err(ControlPlaneError::of_server)?;
    failure.map_or(Ok(()), Err)
}

/// Waits until the server is ready, and installs the objects.
async fn prepare(
    instance: &Instance,
    environment: &Environment,
    Contents { mut manifests, webhooks }: Contents,
) -> Outcome<Endpoint> {
    let config = &instance.config;
    instance.server.ready().await.map_err(|error| ControlPlaneError::Server(error.to_string()))?;
    let serving = webhooks.as_ref().map(|options| WebhookServing::new(options, &config.data_dir)).transpose()?;
    if let Some((serving, options)) = serving.as_ref().zip(webhooks.as_ref()) {
        serving.redirect(options, &mut manifests)?;
    }
    let client = Client::new(instance.server.pipeline(), RestMapper(environment.tables.all()), "control-plane");
    manifests.install(&client).await?;
    let kubeconfig_path = instance.kubeconfig.clone().ok_or(ControlPlaneError::NoAdministrator)?;
    Ok(Endpoint {
        address: instance.server.address(),
        kubeconfig: std::fs::read_to_string(&kubeconfig_path)?,
        cluster: Cluster::read(&kubeconfig_path).ok_or(ControlPlaneError::NoAdministrator)?,
        kubeconfig_path,
        config: Box::new(config.clone()),
        client,
        runtime: Handle::current(),
        webhooks: serving,
        activity: environment.activity.clone(),
        refusals: Report::new(environment.refusals.clone()),
    })
}
