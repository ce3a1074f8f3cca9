//! Restores a snapshot into a running store.

use std::{iter::Peekable, path::PathBuf, sync::atomic::Ordering};

use bytes::Bytes;
use redb::{Database, ReadTransaction, ReadableDatabase};
use tokio::sync::oneshot;

use super::{
    Embedded,
    batch::{Batch, Planned},
    blocking,
    data_dir::{in_table, load},
    disk::{failed, sound},
    disk_space,
    format::{LOG, Lifetime, Record, value_sum},
    index::{Index, IndexedKey},
    memtable::{Entries, Entry},
    read::{Values, View},
    request::Request,
    snapshot::{check_prefix, open_snapshot, verify},
    writer::Writer,
};
use crate::{Error, KeyValue, Revision};

/// The number of keys examined at a time.
const CHUNK: usize = 500;

/// The number of keys that a restore changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Keys written because they differed or were missing.
    pub written: usize,
    /// Keys deleted because they are not in the snapshot or have since expired.
    pub deleted: usize,
}

/// Restores a snapshot's content into a running store.
///
/// Writes each differing key at its own revision, in one commit that is atomic across crashes. Other writes are ordered
/// before or after it, and every watch sees the changes. Keys with a TTL are restored with their remaining time. Fails
/// with [`Error::Corrupt`] for a corrupt snapshot, or with the store's write errors, and then changes nothing.
///
/// Interrupts every [`RestoreHold`](crate::RestoreHold), and waits until they are dropped.
pub async fn restore_into(store: &Embedded, snapshot: PathBuf) -> Result<Restored, Error> {
    let content = Box::new(blocking(move || Content::read(snapshot)).await?);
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
        // Drain the journal first, so that a single database commit covers the whole restore.
        self.settle_all()?;
        let (mut batch, restored) = self.shared.reading(|| self.plan(content))?;
        self.shared.stamp(&mut batch);
        if batch.planned.is_empty() {
            return Ok(restored);
        }
        let stored = batch.planned.iter().map(|planned| planned.entry.record().stored()).sum();
        disk_space::check(&self.shared, stored)?;
        let entries: Entries = batch.planned.iter().map(|planned| (planned.revision, planned.entry.clone())).collect();
        self.commit_whole(entries)?;
        self.shared.restoring.store(true, Ordering::SeqCst);
        self.publish(&batch);
        self.shared.restoring.store(false, Ordering::SeqCst);
        Ok(restored)
    }

    fn plan(&self, content: &Content) -> Result<(Batch, Restored), Error> {
        let (wanted, wanted_values) = (content.index.all(), Side::of(content.database.begin_read().map_err(failed)?)?);
        let (current, revision) = {
            let index = self.shared.index();
            (index.all(), index.revision)
        };
        let current_values = Side::of(self.shared.begin_read()?)?;
        let now = self.shared.clock.now();
        let mut plan = Plan { batch: Batch::default(), revision, now, restored: Restored::default() };
        for (wanted, current) in pairs(wanted.into_iter().peekable(), current.into_iter().peekable()) {
            let wanted = wanted.map(|found| wanted_values.read(found, now)).transpose()?;
            let wanted = wanted.filter(|(_, lifetime)| lifetime.is_none_or(|lifetime| lifetime.deadline() > now));
            match (wanted, current) {
                (None, Some(current)) => plan.delete(current),
                (Some((found, lifetime)), current) => {
                    let current = current.map(|found| current_values.read(found, now)).transpose()?;
                    let deadline = |lifetime: Option<Lifetime>| lifetime.map(|lifetime| lifetime.deadline());
                    let same = current.as_ref().is_some_and(|(current, current_lifetime)| {
                        current.value == found.value && deadline(*current_lifetime) == deadline(lifetime)
                    });
                    if !same {
                        let lifetime = deadline(lifetime).map(|at| Lifetime { written: now, ttl: at - now });
                        plan.put(found, current.map(|(current, _)| current), lifetime);
                    }
                }
                (None, None) => {}
            }
        }
        Ok((plan.batch, plan.restored))
    }
}

/// The writes planned so far for a restore.
struct Plan {
    batch: Batch,
    revision: Revision,
    now: u64,
    restored: Restored,
}

impl Plan {
    fn put(&mut self, wanted: KeyValue, current: Option<KeyValue>, lifetime: Option<Lifetime>) {
        self.revision += 1;
        self.restored.written += 1;
        let create_revision = current.as_ref().map_or(self.revision, |current| current.create_revision);
        let previous = current.as_ref().map_or(0, |current| current.mod_revision);
        let key = current.map_or(wanted.key, |current| current.key);
        let value = Some((Bytes::clone(&wanted.value), value_sum(&wanted.value)));
        self.push(Entry { key, value, create_revision, previous, written: self.now, lifetime });
    }

    fn delete(&mut self, current: IndexedKey) {
        self.revision += 1;
        self.restored.deleted += 1;
        let IndexedKey { key, revision: previous, create_revision } = current;
        self.push(Entry { key, value: None, create_revision, previous, written: self.now, lifetime: None });
    }

    fn push(&mut self, entry: Entry) {
        self.batch.planned.push(Planned { revision: self.revision, entry, answer: None });
    }
}

/// Merges two lists in key order.
fn pairs(
    mut one: Peekable<impl Iterator<Item = IndexedKey>>,
    mut other: Peekable<impl Iterator<Item = IndexedKey>>,
) -> impl Iterator<Item = (Option<IndexedKey>, Option<IndexedKey>)> {
    std::iter::from_fn(move || {
        let order = match (one.peek(), other.peek()) {
            (None, None) => return None,
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, Some(_)) => std::cmp::Ordering::Greater,
            (Some(one), Some(other)) => one.key.cmp(&other.key),
        };
        let one = if order.is_le() { one.next() } else { None };
        Some((one, if order.is_ge() { other.next() } else { None }))
    })
}

/// One of the two databases being compared.
struct Side {
    values: Values,
    log: redb::ReadOnlyTable<u64, &'static [u8]>,
}

impl Side {
    fn of(read: ReadTransaction) -> Result<Side, Error> {
        let view = View::of(read);
        Ok(Side { values: Values::open(&view)?, log: view.read.open_table(LOG).map_err(failed)? })
    }

    /// Reads a key's value and lifetime.
    fn read(&self, found: IndexedKey, now: u64) -> Result<(KeyValue, Option<Lifetime>), Error> {
        let revision = found.revision;
        let lifetime = sound("table log", || {
            let record = self.log.get(revision).map_err(|error| in_table("log", error))?;
            let missing = || Error::Corrupt(format!("table log: the record of revision {revision} is missing"));
            Ok(Record::decode(revision, record.ok_or_else(missing)?.value())?.lifetime)
        })?;
        Ok((self.values.key_value(found)?, lifetime.map(|lifetime| lifetime.as_of(now))))
    }
}

/// A snapshot's content.
pub(crate) struct Content {
    database: Database,
    index: Index,
}

impl Content {
    /// Reads a snapshot, and checks every value in it.
    fn read(file: PathBuf) -> Result<Content, Error> {
        verify(&file)?;
        let database = open_snapshot(&file)?;
        let index = load(&database)?.index;
        let content = Content { database, index };
        for chunk in content.index.all().chunks(CHUNK) {
            let read = content.database.begin_read().map_err(failed)?;
            Values::open(&View::of(read))?.key_values(chunk.to_vec())?;
        }
        Ok(content)
    }
}
