//! The services of etcd's API, one per file.

mod cluster;
mod election;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod turns;
mod watch;

use std::{pin::Pin, sync::Arc, time::Duration};

pub(crate) use cluster::Cluster;
pub(crate) use election::Election;
use futures_util::Stream;
pub(crate) use kv::Kv;
pub(crate) use lease::Lease;
pub(crate) use lock::Lock;
pub(crate) use maintenance::Maintenance;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;
pub(crate) use watch::Watch;

use crate::{database::Database, metrics::Metrics};

/// The identity of the single member.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    /// `--name`.
    pub(crate) name: String,
    /// `--initial-advertise-peer-urls`.
    pub(crate) peer_urls: Vec<String>,
    /// `--advertise-client-urls`.
    pub(crate) client_urls: Vec<String>,
}

/// State shared by all services.
pub(crate) struct Context {
    pub(crate) database: Arc<Database>,
    pub(crate) identity: Identity,
    /// The interval of progress notifications for idle watches that request them.
    pub(crate) progress_interval: Duration,
    pub(crate) metrics: Metrics,
    /// The shutdown signal.
    pub(crate) stopped: CancellationToken,
}

/// A response stream.
pub(crate) type Streamed<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Converts a channel receiver into a stream.
fn stream_of<T: Send + 'static>(receiver: mpsc::Receiver<Result<T, Status>>) -> Streamed<T> {
    Box::pin(futures_util::stream::unfold(receiver, async |mut receiver| {
        receiver.recv().await.map(|item| (item, receiver))
    }))
}
