//! Runs the search for the managers' fields, which is synchronous, with conversions that may call a webhook.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    fields::items,
    meta::status::Status,
    patch::apply::{ConvertError, MovedManagers, Versions},
    schema::{self, Schema},
};
use registry::{
    Lister,
    resource::{Converter, Resource},
};
use tokio::sync::{mpsc, oneshot};

use crate::kinds::StoredKind;

/// A conversion that the search waits for.
struct Request {
    object: Value,
    to: Str,
    reply: oneshot::Sender<Result<Value, Status>>,
}

/// A resource's versions, for a thread that may block.
struct BlockingVersions {
    lister: Arc<Lister>,
    served: Vec<Str>,
    requests: mpsc::Sender<Request>,
}

/// Finds what the managers of `object`, which is in the storage version, own there. It was converted from `original`.
pub(super) async fn find(kind: &StoredKind, object: &Value, original: &Value) -> Result<MovedManagers, Status> {
    let lister = &kind.lister;
    // A webhook that has not just converted the object may hang, and must hold no thread then.
    if original.get("apiVersion") == object.get("apiVersion") {
        let entries = items(object, &["metadata", "managedFields"]).iter();
        let mut rows = entries.filter_map(|entry| row_of(lister, entry.str_at(&["apiVersion"])?).ok());
        let other = rows.find(|row| row.version != lister.row.version && !kind.versions.contains(&row.version));
        lister.value_as(other.unwrap_or(&lister.row), object.clone()).await?;
    }
    let (requests, mut received) = mpsc::channel(1);
    let versions = BlockingVersions { lister: lister.clone(), served: kind.versions.clone(), requests };
    let states = (object.clone(), original.clone());
    let search = tokio::task::spawn_blocking(move || MovedManagers::find(&states.0, &states.1, &versions));
    while let Some(Request { object: probe, to, reply }) = received.recv().await {
        let (from, to) = (row_of(lister, probe.str_at(&["apiVersion"]).unwrap_or_default())?, row_of(lister, &to)?);
        let mut result = convert_probe(lister, to, probe.clone()).await;
        if result.is_err() {
            // The search takes an error to mean that it has made the object invalid, so an outage must not reach it.
            let other = if from.version == lister.row.version { to } else { from };
            lister.value_as(other, object.clone()).await?;
            result = convert_probe(lister, to, probe).await;
            lister.value_as(other, object.clone()).await?;
        }
        let _ = reply.send(result);
    }
    let found = search.await.map_err(Status::internal_error)?;
    found.map_err(|why| Status::unknown_error(why.to_string()))
}

async fn convert_probe(lister: &Lister, to: &Resource, probe: Value) -> Result<Value, Status> {
    let version = to.api_version();
    match &to.conversion {
        Some(Converter::Remote(webhook)) if probe.str_at(&["apiVersion"]) != Some(&version) => {
            let mut converted = webhook.probe(vec![probe], &version).await?.pop().expect("each object has a result");
            schema::prune_converted(&to.schema, &mut converted);
            Ok(converted)
        }
        _ => lister.value_as(to, probe).await,
    }
}

/// Returns the row of a version, served or not.
fn row_of<'a>(lister: &'a Lister, api_version: &str) -> Result<&'a Resource, Status> {
    let row = lister.versions().iter().chain([&*lister.row]).find(|row| row.api_version() == api_version);
    row.ok_or_else(|| Status::unknown_error(format!("the definition has no version {api_version}")))
}

impl Versions for BlockingVersions {
    fn schema(&self, version: &str) -> Option<&Schema> {
        row_of(&self.lister, version).ok().map(|row| &*row.schema)
    }

    fn has_clients(&self, version: &str) -> bool {
        row_of(&self.lister, version).is_ok_and(|row| self.served.contains(&row.version))
    }

    fn convert(&self, object: &Value, _from: &str, to: &str) -> Result<Value, ConvertError> {
        let (reply, result) = oneshot::channel();
        // If the migration has ended, this drops `reply`.
        let _ = self.requests.blocking_send(Request { object: object.clone(), to: to.into(), reply });
        let result = result.blocking_recv().map_err(|_| ConvertError(Str::new_static("the migration has ended")))?;
        result.map_err(|status| ConvertError(status.message.into()))
    }
}
