//! `/debug/storage/fork`: saves the embedded store's current state to an adjacent file that other servers can start
//! from.
//!
//! POST creates a fork and returns its path, for `--from-snapshot`. If the file system can share blocks, it takes no
//! space and the time of one commit; otherwise it is copied. The path is on the server's machine, where operator tests
//! start their servers. Clients cannot choose the path, so callers cannot write elsewhere. DELETE on
//! `/debug/storage/fork/NAME` removes a fork. Otherwise it is kept for a day, or until 256 newer ones exist; old forks
//! are removed when another is created and at startup.
//!
//! A fork is as sensitive as a snapshot, so it also requires a dedicated verb, `fork` (see [`super::Snapshots`]).

use std::{
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use apimachinery::{
    codec::json,
    meta::{GvrRef, Status},
    object,
    request::resource_info,
};
use async_trait::async_trait;
use auth::authorize_info;
use http::{Method, StatusCode};
use storage::embedded::Embedded;
use tokio::task::spawn_blocking;

use super::snapshots::not_saved;
use crate::{
    body::Body,
    endpoint::Endpoint,
    request::Request,
    response::{self, Response},
};

const PATH: &str = "/debug/storage/fork";
/// The name prefix of fork files, and their subdirectory in the data directory.
const PREFIX: &str = "fork-";
const FOLDER: &str = "forks";

/// The maximum age of a fork.
const LIFE: Duration = Duration::from_secs(24 * 60 * 60);
/// The number of newer forks after which a fork is removed.
const NEWER: usize = 256;

/// The `/debug/storage/fork` endpoint.
pub struct Forks {
    store: Arc<Embedded>,
    dir: PathBuf,
}

impl Forks {
    /// Creates the endpoint for a store in this data directory, and removes expired forks.
    pub fn new(store: Arc<Embedded>, dir: &Path) -> Self {
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        let dir = dir.join(FOLDER);
        remove_old(&dir, SystemTime::now());
        Forks { store, dir }
    }

    async fn make(&self) -> Result<Response, Status> {
        let dir = self.dir.clone();
        let name = move || {
            match DirBuilder::new().mode(0o700).create(&dir) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
            remove_old(&dir, SystemTime::now());
            Ok(tempfile::Builder::new().prefix(PREFIX).rand_bytes(12).tempfile_in(&dir)?.into_temp_path())
        };
        // The name is unique, and is released if it goes unused.
        let name = spawn_blocking(name).await.map_err(Status::internal_error)?.map_err(Status::internal_error)?;
        let fork = self.store.fork(name.to_path_buf()).await.map_err(not_saved)?;
        let path = name.keep().map_err(Status::internal_error)?;
        let answer = object! {
            "name" => path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            "path" => path.to_string_lossy().into_owned(),
            "resourceVersion" => fork.revision.to_string(),
            "bytes" => i64::try_from(fork.size).unwrap_or(i64::MAX),
            "sharesBlocks" => fork.shared,
        };
        let text = [json::encode(&answer), b"\n".to_vec()].concat();
        Ok(response::bytes(StatusCode::CREATED, "application/json", Body::full(text)))
    }

    async fn remove(&self, name: &str) -> Result<Response, Status> {
        let known = |byte: u8| byte.is_ascii_alphanumeric();
        if !name.strip_prefix(PREFIX).is_some_and(|rest| !rest.is_empty() && rest.bytes().all(known)) {
            return Err(Status::path_not_found());
        }
        match tokio::fs::remove_file(self.dir.join(name)).await {
            Ok(()) => Ok(response::text(StatusCode::OK, "removed\n")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(Status::path_not_found()),
            Err(error) => Err(Status::internal_error(error)),
        }
    }
}

/// Removes expired forks and crash leftovers. Failing to remove one is harmless.
fn remove_old(dir: &Path, now: SystemTime) {
    let made = |entry: std::fs::DirEntry| {
        let is_fork = entry.file_name().to_string_lossy().starts_with(PREFIX);
        let made = entry.metadata().ok().filter(std::fs::Metadata::is_file)?.modified().ok()?;
        is_fork.then(|| (made, entry.path()))
    };
    let mut forks: Vec<(SystemTime, PathBuf)> =
        std::fs::read_dir(dir).into_iter().flatten().flatten().filter_map(made).collect();
    forks.sort_unstable_by(|a, b| b.cmp(a));
    for (newer, (made, path)) in forks.into_iter().enumerate() {
        if newer >= NEWER || now.duration_since(made).is_ok_and(|age| age >= LIFE) {
            let _ = std::fs::remove_file(path);
        }
    }
}

#[async_trait]
impl Endpoint for Forks {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let wanted = resource_info("fork", GvrRef::new("internal.apiserver.k8s.io", "v1", "embeddedstores"));
        authorize_info(&*request.authorizer, &wanted, &request.user).await?;
        let name = request.info.path.strip_prefix(PATH).and_then(|rest| rest.strip_prefix('/'));
        match (&request.method, name) {
            (&Method::POST, None) => self.make().await,
            (&Method::DELETE, Some(name)) => self.remove(name).await,
            _ => Err(Status::method_not_allowed()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forks_that_nobody_removes_go_after_a_day_or_when_there_are_many_newer_ones() {
        let dir = tempfile::tempdir().expect("a folder");
        let now = SystemTime::now();
        let file = |name: &str, age: u64| {
            let file = std::fs::File::create(dir.path().join(name)).expect("made");
            file.set_modified(now - Duration::from_secs(age)).expect("its time is set");
        };
        let left = || {
            let entries = std::fs::read_dir(dir.path()).expect("it is there").flatten();
            let mut names: Vec<String> = entries.map(|e| e.file_name().to_string_lossy().into_owned()).collect();
            names.sort();
            names
        };
        file("fork-old", 24 * 60 * 60);
        file("fork-young", 24 * 60 * 60 - 1);
        file("fork-cut.partial", 25 * 60 * 60);
        file("another", 48 * 60 * 60);
        std::fs::create_dir(dir.path().join("fork-folder")).expect("made");
        remove_old(dir.path(), now);
        assert_eq!(left(), ["another", "fork-folder", "fork-young"]);
        (0..NEWER).for_each(|i| file(&format!("fork-{i:03}"), 60));
        remove_old(dir.path(), now);
        assert_eq!(left().len(), NEWER + 2, "all but the oldest one");
        assert!(!left().contains(&"fork-young".to_owned()));
        remove_old(&dir.path().join("none"), now);
    }
}
