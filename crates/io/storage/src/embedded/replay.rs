//! Catch-up for watches that start at a past revision. Missed events are read from the log concurrently with the
//! writer, which takes over once few remain.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{Shared, blocking, request::Request};
use crate::{
    Error, Revision, Sink, Watch,
    watchers::{Alive, Watcher},
};

/// The number of revisions read at a time.
const CHUNK: usize = 512;
/// The size of values at which a read ends early.
const CHUNK_BYTES: usize = 4 << 20;

/// Opens a watch.
pub(crate) async fn watch(
    shared: &Arc<Shared>,
    prefix: &str,
    after: Revision,
    sink: Arc<dyn Sink>,
) -> Result<Watch, Error> {
    let (alive, watch) = Alive::new();
    let mut watcher = Watcher { sink, alive, after };
    if after < shared.delivered() {
        let (shared, prefix) = (shared.clone(), prefix.to_owned());
        watcher = blocking(move || catch_up(&shared, &prefix, watcher)).await?;
    }
    if watcher.sink.is_done() {
        return Ok(watch);
    }
    let (answer, answered) = oneshot::channel();
    shared.queue.push(Request::Watch { prefix: prefix.into(), watcher, answer }).await?;
    answered.await.unwrap_or(Err(Error::Closed))?;
    Ok(watch)
}

/// Replays the log until the remainder is small enough for the writer to send inline.
fn catch_up(shared: &Shared, prefix: &str, mut watcher: Watcher) -> Result<Watcher, Error> {
    loop {
        // Order matters: what is read afterward contains everything delivered.
        let delivered = shared.delivered();
        let found = shared.missed(prefix, watcher.after, (CHUNK, CHUNK_BYTES))?;
        // The writer sends changes that are committed but not yet delivered.
        watcher.feed_until(&found.events, delivered);
        let seen = found.last.unwrap_or(delivered).min(delivered);
        watcher.after = watcher.after.max(seen);
        if !watcher.alive.get() || watcher.sink.is_done() || watcher.after >= delivered {
            return Ok(watcher);
        }
    }
}
