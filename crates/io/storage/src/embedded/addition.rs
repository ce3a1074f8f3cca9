//! Adds keys of an earlier state to a running store. It is a restore that leaves everything else alone.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::{
    Embedded, Shared,
    batch::{Batch, Writes},
    format,
    request::Request,
    room::Shortage,
    writer::Writer,
};
use crate::{Error, RestoredKeys, growth::Demand, restores::Restoring};

/// The time in which keys are added. Every [`RestoreHold`](crate::RestoreHold) waits until it is dropped.
pub struct Addition {
    shared: Arc<Shared>,
    _restoring: Restoring,
}

impl Embedded {
    /// Interrupts every hold, and waits until they are dropped and the writes that their owners have sent are done.
    #[boxed::future]
    pub async fn begin_addition(&self) -> Result<Addition, Error> {
        let addition =
            Addition { shared: self.shared.clone(), _restoring: self.shared.restore_gate.interrupt_holds().await };
        addition.commit(Vec::new()).await?;
        Ok(addition)
    }

    /// Counts bytes that are gathered for an addition, and fails with [`Error::NoSpace`] before they use up the memory.
    /// They may draw on the reserve, so that a full store can still plan a small addition.
    pub fn count_gathered(&self, bytes: usize) -> Result<(), Error> {
        self.shared.room.memory.add(bytes as u64);
        match self.shared.memory() {
            Some(sample) if !sample.takes(Demand::Small, 0) => Err(self.shared.refusal(Shortage::Memory(sample))),
            _ => Ok(()),
        }
    }
}

impl Drop for Addition {
    fn drop(&mut self) {
        self.shared.room.keeps_history.store(false, Relaxed);
    }
}

impl Addition {
    /// Until the addition ends, a full store refuses new keys instead of compacting early. That might not make enough
    /// room, and would leave a second attempt nothing to read. Older history stays too, as it may hold another deletion.
    pub fn keep_history(&self) {
        self.shared.room.keeps_history.store(true, Relaxed);
    }

    /// Creates these keys at consecutive revisions, in one commit that is atomic across crashes. Watches see each.
    ///
    /// Fails with [`Error::Conflict`] if one of them exists, or with the store's write errors, and then changes nothing.
    #[boxed::future]
    pub async fn commit(&self, values: Vec<(Arc<str>, Bytes)>) -> Result<(), Error> {
        let summed = |(key, value): (Arc<str>, Bytes)| {
            let sum = format::value_sum(&value);
            (key, Some((value, sum)))
        };
        let keys = values.iter().map(|(key, _)| key.clone()).collect();
        let (answer, answered) = oneshot::channel();
        self.shared.queue.push(Request::Add { writes: values.into_iter().map(summed).collect(), answer }).await?;
        answered.await.unwrap_or_else(|_| Err(Error::Unavailable("the writer thread exited".into())))?;
        self.shared.restore_gate.record(RestoredKeys::Only(keys));
        Ok(())
    }
}

impl Writer {
    pub(crate) fn add(&mut self, writes: Writes) -> Result<(), Error> {
        self.usable()?;
        self.deliveries.wait();
        let mut batch = Batch::default();
        {
            let index = self.shared.index();
            if writes.iter().any(|(key, _)| index.latest(key).is_some()) {
                return Err(Error::Conflict { current: None });
            }
            batch.plan_all(&index, (index.revision, self.shared.clock.now()), &mut HashMap::new(), writes, None);
        }
        self.commit_restored(batch)
    }
}
