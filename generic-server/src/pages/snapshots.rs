//! `/debug/storage/snapshot`: online backup and restore of the embedded store.
//!
//! GET streams a snapshot; PUT restores the store from one. A snapshot holds all of the server's data, including
//! secrets (encrypted as stored), and read access to paths or to all resources must not grant it. So in addition to
//! permission on the path, it requires a dedicated verb, `snapshot` or `restore`, on the virtual resource
//! `embeddedstores` in the group `internal.apiserver.k8s.io`. A rule that names the path itself, without a wildcard, is
//! as deliberate and also suffices.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    codec::json,
    meta::{GvrRef, Status},
    object,
    request::resource_info,
};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use auth::{NonResourceRule, authorize_info};
use bytes::Bytes;
use futures_util::stream;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use storage::{
    Error,
    embedded::{Embedded, Snapshot, restore_into},
};
use tempfile::TempDir;
use tokio::{
    fs::File,
    io::AsyncWriteExt,
    sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc},
    task::spawn_blocking,
    time::timeout,
};

use crate::{
    body::{Body, BodyError},
    endpoint::Endpoint,
    grants::StreamGrants,
    request::Request,
    response::{self, Response},
    table::{Lookup, ResourceTable, confirm, loaded},
};

/// The name prefix of temporary directories in the data directory.
const PREFIX: &str = "snapshot-";
/// The maximum number of concurrent snapshot downloads.
const READERS: usize = 4;
/// How long a client may stall before its snapshot is aborted. A download retains overwritten data meanwhile, and an
/// upload excludes other restores.
const STALLED: Duration = Duration::from_secs(60);

/// Decides whether the store may be restored now.
pub trait RestoreGuard: Send + Sync {
    /// Is asked once a snapshot has arrived.
    ///
    /// # Errors
    /// The reason why it must not be restored, and what to do.
    fn check(&self) -> Result<(), Status>;

    /// Is told once the caches have the restored state.
    fn restored(&self);
}

/// The `/debug/storage/snapshot` endpoint. Only one restore runs at a time.
pub struct Snapshots {
    store: Arc<Embedded>,
    /// The directory for temporary files, on the same disk as the store.
    dir: PathBuf,
    guard: Arc<dyn RestoreGuard>,
    turn: Semaphore,
    readers: Arc<Semaphore>,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
}

impl Snapshots {
    /// Creates the endpoint for a store in this data directory, and removes crash leftovers.
    pub fn new(store: Arc<Embedded>, dir: &Path, guard: Arc<dyn RestoreGuard>) -> Self {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                // A failed removal is harmless.
                let _ = std::fs::remove_dir_all(entry.path());
            }
        }
        let (turn, readers) = (Semaphore::new(1), Arc::new(Semaphore::new(READERS)));
        Snapshots { store, dir: dir.to_owned(), guard, turn, readers, tables: Vec::new() }
    }

    /// Makes a restore wait until these tables serve the restored CRDs.
    #[must_use]
    pub fn with_tables(self, tables: Vec<Arc<ArcSwap<ResourceTable>>>) -> Self {
        Snapshots { tables, ..self }
    }

    /// Checks that the user has a verb on `embeddedstores`.
    ///
    /// # Errors
    /// The authorizer's refusal.
    pub async fn authorize(request: &Request, verb: &'static str) -> Result<(), Status> {
        let wanted = resource_info(verb, GvrRef::new("internal.apiserver.k8s.io", "v1", "embeddedstores"));
        authorize_info(&*request.authorizer, &wanted, &request.user).await
    }

    /// Excludes other restores until the permit is dropped.
    ///
    /// # Errors
    /// 429 while another has the turn.
    pub fn take_turn(&self) -> Result<SemaphorePermit<'_>, Status> {
        let busy = |_| Status::too_many_requests("another restore or undelete is under way", 10);
        self.turn.try_acquire().map_err(busy)
    }

    /// Writes the request's body into a file, which lasts as long as its directory.
    ///
    /// # Errors
    /// The body does not arrive, the user loses access meanwhile, or the disk fails.
    pub async fn receive(&self, request: &mut Request) -> Result<(TempDir, PathBuf), Status> {
        let folder = tempfile::Builder::new().prefix(PREFIX).tempdir_in(&self.dir).map_err(Status::internal_error)?;
        let path = folder.path().join("store");
        let grants = StreamGrants::of(&request.extensions);
        let received = grants.unless_withdrawn(Box::pin(receive(request, &path))).await;
        received.unwrap_or_else(|| Err(grants.refusal())).map(|()| (folder, path))
    }

    /// See [`RestoreGuard::check`].
    ///
    /// # Errors
    /// The guard's refusal.
    pub fn check_guard(&self) -> Result<(), Status> {
        self.guard.check()
    }

    /// Returns the tables, once they serve the stored definitions.
    ///
    /// # Errors
    /// 503 until they are loaded.
    pub async fn current_tables(&self) -> Result<Vec<Arc<ResourceTable>>, Status> {
        for table in self.tables.chunks(1) {
            // There may be a definition that cannot be served.
            let _ = confirm(table, Lookup::All).await;
        }
        loaded(&self.tables)
    }

    async fn make(&self) -> Result<Response, Status> {
        let busy = |_| Status::too_many_requests("other snapshots are being made", 10);
        let permit = self.readers.clone().try_acquire_owned().map_err(busy)?;
        let snapshot = self.store.read_snapshot().await.map_err(not_saved)?;
        let (revision, length) = (snapshot.revision(), snapshot.size());
        tracing::info!(revision, bytes = length, "sending snapshot");
        let warning = |key| format!("the stored value of {key} is damaged, and will be unreadable after a restore");
        let warnings: Vec<_> = snapshot.damaged().iter().map(warning).collect();
        let (pieces, taken) = mpsc::channel(1);
        tokio::spawn(send(snapshot, pieces, permit));
        let body = Body::large(stream::unfold(taken, next), Some(length), length);
        Ok(response::add_warnings(response::bytes(StatusCode::OK, "application/octet-stream", body), &warnings))
    }

    async fn restore(&self, mut request: Request) -> Result<Response, Status> {
        let _turn = self.take_turn()?;
        let (_folder, path) = self.receive(&mut request).await?;
        self.guard.check()?;
        let restored = restore_into(&self.store, path).await.map_err(not_restored)?;
        self.guard.restored();
        // The restore is done in any case.
        let _ = self.current_tables().await;
        tracing::warn!(?restored, "restored the running store from an uploaded snapshot");
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        let answer = object! { "written" => count(restored.written), "deleted" => count(restored.deleted) };
        let text = [json::encode(&answer), b"\n".to_vec()].concat();
        Ok(response::bytes(StatusCode::OK, "application/json", Body::full(text)))
    }
}

#[async_trait]
impl Endpoint for Snapshots {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let (verb, verb_on_path) = match request.method {
            Method::GET => ("snapshot", "get"),
            Method::PUT => ("restore", "put"),
            _ => return Err(Status::method_not_allowed()),
        };
        if let Err(refusal) = Self::authorize(&request, verb).await {
            let rules = request.authorizer.rules_of(&request.user, "").await;
            if !rules.non_resource.iter().any(|rule| names_path(rule, verb_on_path, &request.info.path)) {
                return Err(refusal);
            }
        }
        if request.method == Method::GET { self.make().await } else { self.restore(request).await }
    }
}

/// Returns whether a rule allows a verb on a path that it spells out.
fn names_path(rule: &NonResourceRule, verb: &str, path: &str) -> bool {
    rule.urls.iter().any(|url| url == path) && rule.verbs.iter().any(|allowed| allowed == verb || allowed == "*")
}

/// Reads a snapshot piece by piece, as the client consumes it.
async fn send(mut snapshot: Snapshot, pieces: mpsc::Sender<Result<Bytes, BodyError>>, _permit: OwnedSemaphorePermit) {
    loop {
        let read = spawn_blocking(move || {
            let piece = snapshot.next_piece();
            (piece, snapshot)
        });
        let piece = match read.await {
            Ok((piece, rest)) => {
                snapshot = rest;
                piece.map_err(BodyError::from).transpose()
            }
            Err(error) => {
                let _ = pieces.send(Err(error.into())).await;
                return;
            }
        };
        let Some(piece) = piece else { return };
        let failed = piece.as_ref().err().map(ToString::to_string);
        // The client may be gone. A truncated body ends with an error.
        let sent = timeout(STALLED, pieces.send(piece)).await.is_ok_and(|sent| sent.is_ok());
        if let Some(error) = failed {
            return tracing::warn!(error, "snapshot download failed; check the data directory's disk and retry");
        }
        if !sent {
            return tracing::info!("snapshot download aborted: the client disconnected or stalled");
        }
    }
}

async fn next<T>(mut taken: mpsc::Receiver<T>) -> Option<(T, mpsc::Receiver<T>)> {
    taken.recv().await.map(|piece| (piece, taken))
}

/// Writes the request's body into a file.
async fn receive(request: &mut Request, path: &Path) -> Result<(), Status> {
    let mut body = request.body.take().ok_or_else(|| Status::bad_request("the request has no body"))?;
    let written = async {
        let mut file = File::create(path).await?;
        while let Some(frame) = timeout(STALLED, body.frame()).await? {
            if let Ok(data) = frame.map_err(io::Error::other)?.into_data() {
                file.write_all(&data).await?;
            }
        }
        file.flush().await
    };
    written.await.map_err(|error: io::Error| Status::internal_error(format!("cannot keep the snapshot: {error}")))
}

/// Converts the error of making a snapshot or a fork.
pub(super) fn not_saved(error: Error) -> Status {
    match error {
        Error::Corrupt(_) => Status::internal_error(error),
        error => Status::service_unavailable(error.to_string()),
    }
}

/// Converts the error of a restore.
fn not_restored(error: Error) -> Status {
    match error {
        Error::NewerSnapshot { .. } | Error::NewerFormat { .. } => Status::bad_request(error.to_string()),
        Error::Corrupt(why) => Status::bad_request(format!("this is no snapshot of a store, or a damaged one: {why}")),
        error => Status::service_unavailable(error.to_string()),
    }
}
