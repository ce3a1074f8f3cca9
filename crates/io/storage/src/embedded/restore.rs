//! Restores a snapshot into a running store.

use std::{collections::BTreeMap, path::PathBuf, sync::atomic::Ordering};

use bytes::Bytes;
use tokio::sync::oneshot;

pub(crate) use super::snapshot::Content;
use super::{
    Embedded, Shared,
    batch::{Batch, Planned},
    blocking,
    format::Lifetime,
    index::{IndexedKey, Size},
    memtable::Entry,
    request::Request,
    room::NEGLIGIBLE_MEMORY,
    snapshot::{Row, Saved, Tables, check_prefix, warn_of_damage},
    writer::Writer,
};
use crate::{Error, compressed::unpacked_size, growth::Demand};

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
/// damaged values as damaged. Fails with [`Error::Corrupt`] for a corrupt snapshot, with [`Error::NoSpace`] if the
/// differing values do not fit into the memory beside the current ones, or with the store's other write errors, and then
/// changes nothing.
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
        let values = batch.planned.iter().filter_map(|Planned { entry, .. }| Some((&entry.key, entry.value.as_ref()?)));
        self.shared
            .check_room_to_deliver(values.map(|(key, (value, _))| self.shared.memory_to_deliver(key, value)).sum())?;
        self.shared.stamp(&mut batch);
        self.admit_whole(&batch)?;
        self.bypass_journal(&batch)?;
        self.shared.restoring.store(true, Ordering::SeqCst);
        self.shared.restore_gate.advance_commit_stamp();
        let delivery = self.publish(batch);
        self.deliveries.run(delivery);
        self.shared.restore_gate.advance_commit_stamp();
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
        let is_unrestored = |key: &str| self.shared.options.unrestored_key.as_deref() == Some(key);
        unwanted.retain(|key, _| !is_unrestored(key));
        let (tables, now) = (Tables::open(self.shared.begin_read()?)?, self.shared.clock.now());
        let deadline = |row: &Row<'_>| row.record.lifetime.map(|lifetime| lifetime.as_of(now).deadline());
        let (mut entries, mut damaged) = (Vec::new(), Vec::new());
        let mut to_deliver = 0;
        content.each(|key, wanted| {
            if is_unrestored(&key) || deadline(&wanted).is_some_and(|deadline| deadline <= now) {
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
            // The copy takes memory now, and the caches take more while it still exists.
            self.shared.room.memory.add(value.len() as u64);
            to_deliver += self.shared.memory_to_deliver(&found.key, value);
            self.shared.check_room_to_deliver(to_deliver)?;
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

impl Shared {
    /// Returns the memory that the caches take for a restored value, in bytes. What it replaces frees nothing in time,
    /// since a cache decodes the whole commit before it drops an object.
    fn memory_to_deliver(&self, key: &str, value: &[u8]) -> u64 {
        let bytes = unpacked_size(value) as u64;
        // Any other value is first decrypted or unpacked into a copy, or grows as it is converted to JSON.
        let converted = if value.starts_with(b"{") { 0 } else { bytes };
        self.room.memory.estimator.memory_of(key, Size { keys: 1, bytes }) + converted
    }

    /// Fails with [`Error::NoSpace`] unless the process can take so many more bytes. They are needed only briefly, so they
    /// may draw on the reserve.
    fn check_room_to_deliver(&self, bytes: u64) -> Result<(), Error> {
        match self.memory() {
            Some(sample) if bytes > NEGLIGIBLE_MEMORY && !sample.takes(Demand::Small, bytes) => {
                Err(Error::NoSpace(format!(
                    "the objects to bring back do not fit beside the current ones within the server's memory limit of \
                     {} MiB; delete objects, give the server more memory, or stop it and restore a backup",
                    sample.report().limit >> 20
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the entry that deletes a key.
fn delete(IndexedKey { key, revision: previous, create_revision }: IndexedKey, written: u64) -> Entry {
    Entry { key, value: None, create_revision, previous, written, lifetime: None }
}
