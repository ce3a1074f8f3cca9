//! Finds a connection for each watch, so that watches never take the streams that requests and probes need.
//!
//! Old versions of etcd, `--max-concurrent-streams` and proxies limit the streams of a connection. Watches get half of
//! those on a link's own connection, where the probes vouch for them. The others go to further connections to the same
//! address. Whatever answers there may hold another history, so each is compared with the link's before it is used.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use etcd_client::GetOptions;
use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore},
    time::{sleep, timeout},
};
use tonic::Status;

use super::{
    convert::{Failure, NotSent, failure, root_cause},
    dial::{Connection, Dialer, Transport},
    members::Link,
};
use crate::Error;

/// The limit for opening and comparing a further connection (same as for a connection of Go's gRPC client).
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after that has failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The streams that the watches of one link may use.
pub(super) struct WatchSlots {
    dialer: Arc<Dialer>,
    /// The key that is read to learn a connection's cluster and revision.
    key: String,
    /// The free slots on the link's own connection.
    own: Arc<Semaphore>,
    /// It is locked while a connection is opened, which then serves all who have waited.
    overflow: Mutex<Overflow>,
}

#[derive(Default)]
struct Overflow {
    /// Each connection closes with its last watch.
    connections: Vec<Weak<Further>>,
    /// Whether the latest attempt to open one has failed, which is logged once.
    is_failing: bool,
}

struct Further {
    connection: Connection,
    free: Arc<Semaphore>,
}

/// The right to keep one stream open.
pub(super) struct Slot {
    pub(super) transport: Transport,
    _permit: OwnedSemaphorePermit,
    _further: Option<Arc<Further>>,
}

impl WatchSlots {
    /// Divides the streams of a link's connection, which has answered a request.
    pub(super) fn new(connection: &Connection, dialer: Arc<Dialer>, key: String) -> Self {
        WatchSlots { dialer, key, own: slots(connection.stream_limit() / 2), overflow: Mutex::default() }
    }

    /// Returns a slot for a watch on `link`, to which these slots belong. After a failure, the caller may try again.
    pub(super) async fn take(&self, link: &Link) -> Result<Slot, Status> {
        if let Ok(permit) = self.own.clone().try_acquire_owned() {
            return Ok(Slot { transport: link.connection.transport.clone(), _permit: permit, _further: None });
        }
        let mut overflow = self.overflow.lock().await;
        overflow.connections.retain(|further| further.upgrade().is_some_and(|it| !it.connection.closed.is_cancelled()));
        if let Some(slot) = overflow.connections.iter().filter_map(Weak::upgrade).find_map(Further::slot) {
            return Ok(slot);
        }
        let opened = timeout(OPEN_TIMEOUT, self.open(link)).await;
        match opened.unwrap_or_else(|_| Err(Error::Timeout(format!("no answer in {OPEN_TIMEOUT:?}")))) {
            Ok(further) => {
                overflow.is_failing = false;
                overflow.connections.push(Arc::downgrade(&further));
                if let Some(slot) = further.slot() {
                    return Ok(slot);
                }
            }
            Err(error) if !overflow.is_failing && !link.connection.closed.is_cancelled() => {
                overflow.is_failing = true;
                let endpoint = &self.dialer.address;
                tracing::warn!(%endpoint, %error, "cannot open another connection to etcd for watches, retrying");
            }
            Err(_) => {}
        }
        sleep(RETRY_INTERVAL).await;
        Err(Status::from_error(NotSent.into()))
    }

    async fn open(&self, link: &Link) -> Result<Arc<Further>, Error> {
        let connection = self.dialer.open().await.map_err(|error| Error::Unavailable(root_cause(&*error)))?;
        if let Some(why) = self.contradiction(&connection, link).await? {
            // A proxy keeps the link's connection open through a restore. Its monitor then has to connect again.
            if self.contradiction(&link.connection, link).await?.is_some() {
                link.connection.closed.cancel();
            }
            return Err(Error::Unavailable(format!("it leads to other data: {why}")));
        }
        Ok(Arc::new(Further { free: slots(connection.stream_limit()), connection }))
    }

    /// Returns how the data behind a connection contradicts the link's history, if it does.
    async fn contradiction(&self, connection: &Connection, link: &Link) -> Result<Option<String>, Failure> {
        let mut kv = connection.client.kv_client().max_decoding_message_size(usize::MAX);
        let seen = link.history.revision();
        let answer = kv.get(self.key.as_str(), Some(GetOptions::new().with_count_only())).await.map_err(failure)?;
        match link.history.header_contradiction(seen, answer.header(), link.guarantees) {
            None => link.history.contradiction(&mut kv, link.guarantees).await,
            found => Ok(found),
        }
    }
}

impl Further {
    fn slot(self: Arc<Self>) -> Option<Slot> {
        let permit = self.free.clone().try_acquire_owned().ok()?;
        Some(Slot { transport: self.connection.transport.clone(), _permit: permit, _further: Some(self) })
    }
}

fn slots(count: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)))
}
