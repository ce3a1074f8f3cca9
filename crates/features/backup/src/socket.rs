//! How the `backup` subcommand gets a backup from a running server, without credentials or the network.
//!
//! The subcommand listens on a Unix socket in the data directory. The server notices the file, connects, and sends a
//! backup if the listener is root or the server's own user. In this direction the socket exists only for a moment, so
//! the data directory stays a tree of regular files that any tool can copy.

use std::{
    fs, io,
    os::unix::{
        fs::{MetadataExt as _, symlink},
        net::{SocketAddr, UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, ensure};
use platform::owner::Owner;
use tempfile::TempDir;
use tokio::sync::Notify;

use super::{Server, archive, cannot, parent};

const SOCKET: &str = "backup.sock";
/// How long the subcommand may stall, and how long the server may, which reads the whole store before it sends a byte.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const READ_TIMEOUT: Duration = Duration::from_secs(900);

/// Answers requests until it is dropped.
pub(super) async fn answer(server: Arc<Server>) {
    let (path, changed) = (server.data_dir.join(SOCKET), Arc::new(Notify::new()));
    let (watched, notify) = (path.clone(), changed.clone());
    let _subscription = reload::on_change(move || reload::Stamp::of([&watched]), move || notify.notify_one());
    loop {
        changed.notified().await;
        if !path.exists() {
            continue;
        }
        // If the server is exiting, the subcommand reads the store itself afterward.
        let Some(hold) = server.usage.hold() else { return };
        let connected = async {
            let (short, _link) = shorten(&path)?;
            tokio::net::UnixStream::connect(short).await
        };
        let connected = connected.await;
        // This makes way for the next request, also if a killed process left the socket.
        let _ = fs::remove_file(&path);
        let server = server.clone();
        tokio::spawn(async move {
            let _hold = hold;
            match send(server, connected).await {
                Ok(()) => tracing::info!("sent a backup to the backup subcommand"),
                Err(error) => tracing::warn!(error = format!("{error:#}"), "cannot answer the backup subcommand"),
            }
        });
    }
}

async fn send(server: Arc<Server>, connected: io::Result<tokio::net::UnixStream>) -> Result<()> {
    let stream = connected?;
    // Others may be able to write to the data directory, as in a container's volume, without being able to read keys.
    let (peer, own) = (stream.peer_cred()?.uid(), tokio::net::UnixStream::pair()?.0.peer_cred()?.uid());
    ensure!(peer == 0 || peer == own, "user {peer} is neither root nor the server's user");
    let mut stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
    let snapshot = server.snapshot().await?;
    let write = move || archive::write(&mut stream, server.files()?, snapshot, &mut server.observer());
    tokio::task::spawn_blocking(write).await?
}

/// The subcommand's request for a backup.
pub(super) struct Request {
    path: PathBuf,
    /// The listener, and the inode of its file.
    listening: Option<(UnixListener, u64)>,
}

impl Request {
    pub(super) fn new(data_dir: &Path) -> Self {
        Request { path: data_dir.join(SOCKET), listening: None }
    }

    /// Returns the stream of the backup once the server has connected. Concurrent requests take turns.
    pub(super) fn poll(&mut self) -> Result<Option<UnixStream>> {
        // The server connects before it removes the file, so this order misses no connection.
        let is_free = !self.path.exists();
        if let Some(Ok((stream, _))) = self.listening.as_ref().map(|(listener, _)| listener.accept()) {
            stream.set_nonblocking(false)?;
            stream.set_read_timeout(Some(READ_TIMEOUT))?;
            return Ok(Some(stream));
        }
        if is_free {
            self.listening = Some(self.listen().map_err(cannot("create the socket", &self.path))?);
        }
        Ok(None)
    }

    fn listen(&self) -> io::Result<(UnixListener, u64)> {
        let new = self.path.with_file_name(format!("{SOCKET}.{}", std::process::id()));
        let (short, _link) = shorten(&new)?;
        let _ = fs::remove_file(&new);
        let listener = UnixListener::bind(short)?;
        listener.set_nonblocking(true)?;
        // The server can only connect to a socket that it owns.
        let _ = Owner::of(parent(&self.path)).map(|owner| owner.give(&new));
        let inode = new.metadata()?.ino();
        fs::rename(&new, &self.path)?;
        Ok((listener, inode))
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let own = self.listening.as_ref().map(|(_, inode)| *inode);
        if self.path.metadata().is_ok_and(|file| Some(file.ino()) == own) {
            // The server removes it otherwise.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns a path to the same file that fits a socket address (about 100 bytes), and the temporary link it may need.
fn shorten(path: &Path) -> io::Result<(PathBuf, Option<TempDir>)> {
    if SocketAddr::from_pathname(path).is_ok() {
        return Ok((path.to_owned(), None));
    }
    let dir = tempfile::tempdir_in("/tmp")?;
    let link = dir.path().join("data");
    symlink(std::path::absolute(parent(path))?, &link)?;
    Ok((link.join(path.file_name().unwrap_or_default()), Some(dir)))
}
