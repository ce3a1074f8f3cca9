//! Delivers durable writes: feeds the watch sinks, and then replies.
//!
//! Under load, a thread of its own delivers one batch while the writer syncs the next. At most one delivery is in
//! progress, so sinks and callers see the batches in order.

use std::{
    sync::{Arc, mpsc},
    thread,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::{Embedded, Shared};
use crate::{Error, Event, Revision, Store, watchers::Watchers};

/// The stack of a thread that feeds sinks, in bytes. They decode values, and recurse as deeply as those nest.
pub(super) const STACK: usize = 64 << 20;

/// A caller, and the outcome of its write.
pub(crate) type Reply = (oneshot::Sender<Result<Revision, Error>>, Result<Revision, Error>);

/// What sinks and callers are told of a committed batch.
pub(crate) struct Delivery {
    pub(crate) events: Vec<Event>,
    /// The store's revision after the batch.
    pub(crate) revision: Revision,
    /// These include conflicts, whose callers expect to find the newer value in a cache.
    pub(crate) replies: Vec<Reply>,
}

impl Delivery {
    fn run(self, shared: &Shared, watchers: &Mutex<Watchers>) {
        watchers.lock().feed(&self.events);
        shared.deliver(self.revision);
        for (caller, outcome) in self.replies {
            // The caller may no longer be waiting.
            let _ = caller.send(outcome);
        }
    }
}

impl Embedded {
    /// Holds back the result of a read until all sinks have the revision that it shows.
    ///
    /// The index has a write before the caches do, and they answer consistent reads without asking the store. A caller
    /// could otherwise see the write here, and then miss it there.
    pub(super) async fn wait_for_delivery(&self, revision: Revision) -> Result<(), Error> {
        loop {
            // This receives every notification from its creation on, so it must precede the check.
            let done = self.shared.delivery_done.notified();
            // During a restore, the caches do ask the store.
            if self.delivered_revision().is_none_or(|delivered| delivered >= revision) {
                return Ok(());
            }
            tokio::select! {
                () = done => {}
                error = self.failed() => return Err(error),
            }
        }
    }
}

/// The writer's handle to the open watches and to the delivery thread, which ends when this is dropped.
pub(crate) struct Deliveries {
    shared: Arc<Shared>,
    watchers: Arc<Mutex<Watchers>>,
    queue: mpsc::Sender<Delivery>,
    done: mpsc::Receiver<()>,
    is_busy: bool,
}

impl Deliveries {
    /// Starts the thread.
    pub(crate) fn start(shared: &Arc<Shared>) -> Result<Deliveries, Error> {
        let (queue, queued) = mpsc::channel::<Delivery>();
        let (report, done) = mpsc::channel();
        let deliveries = Deliveries { shared: shared.clone(), watchers: Arc::default(), queue, done, is_busy: false };
        let (shared, watchers) = (shared.clone(), deliveries.watchers.clone());
        let work = move || {
            for delivery in queued {
                delivery.run(&shared, &watchers);
                let _ = report.send(());
            }
        };
        server_local::spawn(thread::Builder::new().name("storage-deliver".into()).stack_size(STACK), work)
            .map_err(|error| Error::Unavailable(format!("cannot start the delivery thread: {error}")))?;
        Ok(deliveries)
    }

    /// Waits until all committed writes are delivered.
    pub(crate) fn wait(&mut self) {
        if std::mem::take(&mut self.is_busy) {
            // Sinks would have missed changes, so the store must stop.
            assert!(self.done.recv().is_ok() || thread::panicking(), "the delivery thread panicked");
        }
    }

    /// Returns the open watches, once they have all committed writes.
    pub(crate) fn watchers(&mut self) -> MutexGuard<'_, Watchers> {
        self.wait();
        self.watchers.lock()
    }

    /// Delivers a batch on the caller's thread.
    pub(crate) fn run(&mut self, delivery: Delivery) {
        self.wait();
        delivery.run(&self.shared, &self.watchers);
    }

    /// Starts to deliver a batch on the delivery thread.
    pub(crate) fn run_in_background(&mut self, delivery: Delivery) {
        self.wait();
        self.queue.send(delivery).expect("the thread finished its last delivery");
        self.is_busy = true;
    }
}
