//! The connection to a KMS plugin: gRPC over a Unix socket.
//!
//! All calls run on a thread with its own runtime, so that a sink, which must not wait on the runtime it runs on, can
//! have a data key decrypted.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use futures_util::TryFutureExt as _;
use net::grpc::{PluginClient, code_name, rpc_error};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::Reached;
use crate::encrypt::{
    error::{EncryptionFault, KmsError, KmsFailure},
    metrics::EncryptionMetrics,
};

/// The extra time to wait for the thread, beyond the plugin's timeout.
const MORE: Duration = Duration::from_secs(1);

/// A plugin's socket and call timeout.
#[derive(Clone)]
pub(super) struct Connection {
    client: PluginClient,
    timeout: Duration,
    meter: Meter,
}

/// The metrics, and the name that a plugin has in them.
#[derive(Clone)]
pub(super) struct Meter {
    pub(super) provider: Arc<str>,
    pub(super) metrics: Arc<EncryptionMetrics>,
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;
type Job = Box<dyn FnOnce(Connection) -> Work + Send>;

/// The thread that talks to a plugin; it ends when this is dropped.
pub(super) struct Thread {
    name: String,
    endpoint: String,
    timeout: Duration,
    jobs: tokio::sync::mpsc::UnboundedSender<Job>,
    /// When a health check last probed the plugin.
    probed: Mutex<Instant>,
}

impl Thread {
    /// Starts a client for the plugin at a socket (`unix:///path`, or `unix:///@name` for an abstract one). `poll` runs
    /// immediately, and again after each delay it returns.
    pub(super) fn start<P>(
        Reached { name, endpoint, timeout }: Reached<'_>,
        meter: Meter,
        poll: impl Fn(Connection) -> P + Send + 'static,
    ) -> Result<Thread, EncryptionFault>
    where
        P: Future<Output = Duration>,
    {
        let socket = socket_of(endpoint);
        let (jobs, asked) = tokio::sync::mpsc::unbounded_channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| EncryptionFault::Client { what: "runtime", error })?;
        let thread = std::thread::Builder::new().name("storage-kms".into());
        let started = server_local::spawn(thread, move || runtime.block_on(run(socket, timeout, meter, poll, asked)));
        started.map_err(|error| EncryptionFault::Client { what: "thread", error })?;
        Ok(Thread { name: name.into(), endpoint: endpoint.into(), timeout, jobs, probed: Mutex::new(Instant::now()) })
    }

    /// Returns the plugin's name.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the connection settings.
    pub(super) fn reached(&self) -> Reached<'_> {
        Reached { name: &self.name, endpoint: &self.endpoint, timeout: self.timeout }
    }

    /// Returns whether the last probe is older than `age`, in which case the caller makes the next.
    pub(super) fn claim_probe(&self, age: Duration) -> bool {
        let mut probed = self.probed.lock();
        let is_due = probed.elapsed() >= age;
        if is_due {
            *probed = Instant::now();
        }
        is_due
    }

    /// Runs `work` on the plugin's thread and awaits the result.
    pub(super) async fn ask<T, F>(&self, work: impl FnOnce(Connection) -> F + Send + 'static) -> Result<T, KmsFailure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, KmsFailure>> + Send + 'static,
    {
        let (tell, told) = oneshot::channel();
        self.send(work, move |result| drop(tell.send(result)))?;
        told.await.unwrap_or(Err(KmsError::ThreadEnded.into()))
    }

    /// Runs a health check on the plugin's thread and awaits the result.
    pub(super) async fn probe<F>(&self, check: impl FnOnce(Connection) -> F + Send + 'static) -> Result<(), KmsError>
    where
        F: Future<Output = Result<(), KmsError>> + Send + 'static,
    {
        self.ask(|connection| check(connection).err_into()).await.map_err(|failure| failure.error)
    }

    /// Runs `work` on the plugin's thread, for callers that can only block. It may make one call.
    pub(super) fn ask_blocking<T, F>(
        &self,
        work: impl FnOnce(Connection) -> F + Send + 'static,
    ) -> Result<T, KmsFailure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, KmsFailure>> + Send + 'static,
    {
        let (tell, told) = mpsc::sync_channel(1);
        self.send(work, move |result| drop(tell.send(result)))?;
        told.recv_timeout(self.timeout + MORE).map_err(|_| KmsError::NoAnswer)?
    }

    fn send<T, F>(
        &self,
        work: impl FnOnce(Connection) -> F + Send + 'static,
        tell: impl FnOnce(Result<T, KmsFailure>) + Send + 'static,
    ) -> Result<(), KmsError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, KmsFailure>> + Send + 'static,
    {
        let job: Job = Box::new(|connection| {
            let work = work(connection);
            Box::pin(async move { tell(work.await) })
        });
        self.jobs.send(job).map_err(|_| KmsError::ThreadEnded)
    }
}

/// Returns the path or `@name` in an endpoint.
fn socket_of(endpoint: &str) -> String {
    let path = endpoint.strip_prefix("unix://").or(endpoint.strip_prefix("unix:")).unwrap_or(endpoint);
    path.strip_prefix('/').filter(|name| name.starts_with('@')).unwrap_or(path).to_owned()
}

async fn run<P: Future<Output = Duration>>(
    socket: String,
    timeout: Duration,
    meter: Meter,
    poll: impl Fn(Connection) -> P,
    mut asked: tokio::sync::mpsc::UnboundedReceiver<Job>,
) {
    let connection = Connection { client: PluginClient::new(&socket), timeout, meter };
    let polling = || async {
        loop {
            let pause = poll(connection.clone()).await;
            tokio::time::sleep(pause).await;
        }
    };
    let working = async {
        while let Some(job) = asked.recv().await {
            tokio::spawn(job(connection.clone()));
        }
    };
    tokio::select! {
        () = supervisor::supervise(format!("kms-status {}", connection.meter.provider), polling) => {}
        () = working => {}
    }
}

impl Connection {
    /// Calls a method of a service (`v2.KeyManagementService`).
    pub(super) async fn call<Q, A>(&self, service: &str, method: &'static str, request: Q) -> Result<A, KmsFailure>
    where
        Q: Message + Default + Clone + 'static,
        A: Message + Default + 'static,
    {
        let (begun, name) = (Instant::now(), format!("/{service}/{method}"));
        let answer = self.client.call(&name, request, self.timeout).await;
        let code = answer.as_ref().map_or_else(Status::code, |_| Code::Ok);
        self.meter.metrics.called(&self.meter.provider, &name, &code_name(code), begun.elapsed());
        answer.map_err(|status| {
            let error = match code {
                Code::DeadlineExceeded if begun.elapsed() >= self.timeout => {
                    KmsError::Timeout { method, timeout: self.timeout }
                }
                Code::Unavailable => KmsError::Away(rpc_error(&status)),
                _ => KmsError::Call(rpc_error(&status)),
            };
            KmsFailure { error, code: Some(code) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_name_sockets() {
        assert_eq!(
            ["unix:///a/b", "unix:/a/b", "unix:///@a", "unix://@a"].map(socket_of),
            ["/a/b", "/a/b", "@a", "@a"]
        );
    }
}
