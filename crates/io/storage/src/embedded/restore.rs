//! Restores a snapshot into a running store.

use std::{collections::BTreeMap, path::PathBuf, sync::atomic::Ordering};

use bytes::Bytes;
use tokio::sync::oneshot;

pub(crate) use super::snapshot::Content;
use super::{
    Embedded,
    batch::{Batch, Planned},
    blocking,
    format::Lifetime,
    index::IndexedKey,
    memtable::Entry,
    request::Request,
    snapshot::{Row, Saved, Tables, check_prefix, warn_of_damage},
    writer::Writer,
};
use crate::Error;

/// The number of keys that a restore changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Keys written because they differed or were missing.
    pub written: usize,
    /// Keys deleted because they are not in the snapshot or have since expired.
    pub deleted: usize,
}

/// Restores the content of a snapshot, a fork or a backup into a running store.
///
/// Writes each differing key at its own revision, in one commit that is atomic across crashes. Other writes are ordered
/// before or after it, and every watch sees the changes. Keys with a TTL are restored with their remaining time, and
/// damaged values as damaged. Fails with [`Error::Corrupt`] for a corrupt snapshot, or with the store's write errors,
/// and then changes nothing.
///
/// Interrupts every [`RestoreHold`](crate::RestoreHold), and waits until they are dropped.
#[boxed::future]
pub async fn restore_into(store: &Embedded, snapshot: PathBuf) -> Result<Restored, Error> {
    let content = Box::new(blocking(move || Saved::verified(&snapshot)?.content()).await?);
    check_prefix(&content.index, &store.shared.options.key_prefix)?;
    let (answer, answered) = oneshot::channel();
    let restoring = store.shared.restore_gate.enter().await;
    store.shared.queue.push(Request::Restore { content, restoring, answer }).await?;
    answered.await.unwrap_or_else(|_| Err(Error::Unavailable("the writer thread exited".into())))
}

impl Writer {
    /// Restores the store to the content of a verified snapshot.
    pub(crate) fn restore(&mut self, content: &Content) -> Result<Restored, Error> {
        self.usable()?;
        self.deliveries.wait();
        // The plan reads the database, so it must have every write.
        self.checkpoint_all()?;
        let (batch, restored) = self.shared.reading(|| self.plan(content))?;
        self.commit_restored(batch).map(|()| restored)
    }

    /// Writes a batch in one commit. No cache counts as current until all have it.
    pub(super) fn commit_restored(&mut self, mut batch: Batch) -> Result<(), Error> {
        if batch.planned.is_empty() {
            return Ok(());
        }
        self.shared.stamp(&mut batch);
        self.admit_whole(&batch)?;
        self.bypass_journal(&batch)?;
        self.shared.restoring.store(true, Ordering::SeqCst);
        let delivery = self.publish(batch);
        self.deliveries.run(delivery);
        self.shared.restoring.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Returns the writes that make the store equal to a snapshot, in key order.
    fn plan(&self, content: &Content) -> Result<(Batch, Restored), Error> {
        let (current, newest) = {
            let index = self.shared.index();
            (index.all(), index.revision)
        };
        let mut unwanted: BTreeMap<_, _> = current.into_iter().map(|found| (found.key.clone(), found)).collect();
        let (tables, now) = (Tables::open(self.shared.begin_read()?)?, self.shared.clock.now());
        let deadline = |row: &Row<'_>| row.record.lifetime.map(|lifetime| lifetime.as_of(now).deadline());
        let (mut entries, mut damaged) = (Vec::new(), Vec::new());
        content.each(|key, wanted| {
            if deadline(&wanted).is_some_and(|deadline| deadline <= now) {
                return Ok(true);
            }
            damaged.extend(wanted.value.is_none().then(|| key.clone()));
            let found = unwanted.remove(&key).unwrap_or(IndexedKey { key, revision: 0, create_revision: 0 });
            let is_same = |current: Row<'_>| current.value == wanted.value && deadline(&current) == deadline(&wanted);
            match (found.revision != 0).then(|| tables.row(found.revision, is_same)) {
                Some(Ok(true)) => return Ok(true),
                // A restore is also a way to replace what is damaged.
                None | Some(Ok(false) | Err(Error::Corrupt(_))) => {}
                Some(Err(error)) => return Err(error),
            }
            let (value, sum) = wanted.summed();
            let lifetime = deadline(&wanted).map(|deadline| Lifetime { written: now, ttl: deadline - now });
            entries.push(Entry { value: Some((Bytes::copy_from_slice(value), sum)), lifetime, ..delete(found, now) });
            Ok(true)
        })?;
        warn_of_damage(damaged.iter());
        let restored = Restored { written: entries.len(), deleted: unwanted.len() };
        entries.extend(unwanted.into_values().map(|found| delete(found, now)));
        entries.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        let mut batch = Batch::default();
        for (revision, mut entry) in (newest + 1..).zip(entries) {
            if entry.previous == 0 {
                entry.create_revision = revision;
            }
            batch.planned.push(Planned { revision, entry, answer: None });
        }
        Ok((batch, restored))
    }
}

/// Returns the entry that deletes a key.
fn delete(IndexedKey { key, revision: previous, create_revision }: IndexedKey, written: u64) -> Entry {
    Entry { key, value: None, create_revision, previous, written, lifetime: None }
}
