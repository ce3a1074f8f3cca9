//! Endpoint controllers: maintain Endpoints and EndpointSlices for services that select pods, and mirror manually
//! created Endpoints into EndpointSlices.
//!
//! Each sync reads the latest state of its inputs, computes the desired state off the reactor, and writes the
//! difference. Differs: resource versions are not tracked to detect stale caches, since nothing is computed from one.

mod controller;
mod go_hash;
mod mirroring;
mod pod;
mod ports;
mod selection;
mod service;
mod slices;
mod subsets;
mod trigger_time;

use std::sync::Arc;

use apimachinery::meta::{GrRef, status::Status};
pub(crate) use controller::run;
pub(crate) use mirroring::run as mirror;
use registry::Lister;
pub(crate) use slices::run as slices;
use storage::cache::{Object, Snapshot, Term};

use crate::objects::all;

const SERVICES: GrRef<'static> = GrRef::new("", "services");
const ENDPOINTS: GrRef<'static> = GrRef::new("", "endpoints");
const SLICES: GrRef<'static> = GrRef::new("discovery.k8s.io", "endpointslices");
/// The annotation with the time of the last change reflected in an endpoints object.
const TRIGGER_TIME: &str = "endpoints.kubernetes.io/last-change-trigger-time";
/// The label on objects that belong to a service without a cluster IP.
const HEADLESS: &str = "service.kubernetes.io/headless";
/// The Endpoints annotation formerly used for leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

/// Maximum number of labels looked up in the index. The rarest of these is selective enough.
const MAX_TERMS: usize = 8;

/// Returns the objects in a namespace that have all of these labels. Fails if an unreadable one may be among them.
fn labelled<'a>(
    lister: &'a Lister,
    snapshot: &'a Snapshot,
    namespace: &str,
    labels: &[(&str, &str)],
) -> Result<Vec<&'a Arc<Object>>, Status> {
    let term = |(key, value): &(&str, &str)| Term::Label((*key).into(), (*value).into());
    let terms: Vec<Term> = labels.iter().take(MAX_TERMS).map(term).collect();
    let prefix = lister.namespace_prefix(namespace);
    let holds = |object: &&Arc<Object>| labels.iter().all(|(key, value)| object.labels().get(key) == Some(value));
    // The index is not used while any object is unreadable.
    let found = snapshot.by_terms(&terms, &prefix, None).map_or_else(|| all(lister, snapshot, namespace), Ok)?;
    Ok(found.into_iter().filter(holds).collect())
}

/// Runs work on a blocking thread, since it may be slow for a service with many pods.
async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(work).await.map_err(Status::internal_error)
}
