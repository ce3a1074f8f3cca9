//! Reads: looks up revisions in the index, and their values in the memtable and the database.

use std::sync::Arc;

use bytes::Bytes;
use redb::{ReadTransaction, ReadableTable as _};

use super::{
    Shared,
    damage::Damage,
    data_dir::in_table,
    disk::{failed, sound},
    format::{LOG, Record, VALUES, decode_value},
    index::{Index, IndexedKey},
    memtable::{Entry, Memtable},
};
use crate::{Error, Event, KeyValue, Range, RangeResult, Revision, compressed::is_compressed};

/// A point-in-time view of all values.
pub(crate) struct View {
    pub(crate) memtable: Memtable,
    pub(crate) read: ReadTransaction,
}

impl View {
    /// Creates a view of a database that has no writer.
    pub(crate) fn of(read: ReadTransaction) -> View {
        View { memtable: Memtable::default(), read }
    }
}

impl Shared {
    /// Returns a view of the current values. Entries reach the database before they leave memory, so memory is captured
    /// first.
    pub(crate) fn view(&self) -> Result<View, Error> {
        let memtable = self.memtable().clone();
        Ok(View { memtable, read: self.begin_read()? })
    }

    /// Queries the index and takes a view that covers everything in it. Revisions enter the view before the index, and
    /// leave it after.
    pub(crate) fn consult<T>(
        &self,
        ask: impl FnOnce(&Index) -> Result<T, Error>,
    ) -> Result<(T, Revision, View), Error> {
        let index = self.index();
        let answer = ask(&index)?;
        let view = self.view()?;
        Ok((answer, index.revision, view))
    }

    /// Runs a read for a [`Store`](crate::Store) method. If it meets damage that is tolerated, it runs again with the
    /// means to substitute it. The first run has ruled out a database that was replaced under it.
    pub(crate) fn serving<T>(
        &self,
        mut read: impl FnMut(Option<&Arc<Damage>>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        match self.reading(|| read(None)) {
            Err(Error::Corrupt(_)) if self.damage.is_tolerated() => self.reading(|| read(Some(&self.damage))),
            done => done,
        }
    }

    /// Reads a key.
    pub(crate) fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        self.serving(|damage| {
            let (found, revision, view) = self.consult(|index| Ok(index.latest(key)))?;
            let value = found.map(|found| Values::open(&view)?.tolerating(damage).key_value(found)).transpose()?;
            Ok((value, revision))
        })
        .map_err(of_read)
    }

    /// Reads a range.
    pub(crate) fn range(&self, range: &Range) -> Result<RangeResult, Error> {
        let found = self.serving(|damage| self.range_once(range, None, damage)).map_err(of_read)?;
        self.count_unpacked(&found.items);
        Ok(found)
    }

    /// Reads a range, up to the value that reaches `max_bytes`.
    pub(crate) fn range_within(&self, range: &Range, max_bytes: usize) -> Result<RangeResult, Error> {
        let found = self.serving(|damage| self.range_once(range, Some(max_bytes), damage)).map_err(of_read)?;
        self.count_unpacked(&found.items);
        Ok(found)
    }

    /// Corrects the memory estimate for the compressed values of a list. A start builds the index without reading any
    /// value, so the store learns their unpacked sizes when the caches load.
    fn count_unpacked(&self, listed: &[KeyValue]) {
        let mut compressed = listed.iter().filter(|item| is_compressed(&item.value)).peekable();
        if compressed.peek().is_none() {
            return;
        }

        let mut index = self.index_mut();
        for item in compressed {
            index.count_unpacked(&item.key, item.mod_revision, &item.value);
        }
        drop(index);
        self.room.memory.forget();
    }

    /// Reads the changes that a watch has missed; see [`changes`]. Fails with [`Error::Compacted`] if they are gone.
    pub(crate) fn missed(&self, prefix: &str, after: Revision, limits: (usize, usize)) -> Result<Changes, Error> {
        self.serving(|damage| {
            // Order matters: nothing was dropped from the view if it is still readable afterward.
            let view = self.view()?;
            self.index().check_watchable(after)?;
            changes_in(&view, &Values::open(&view)?.tolerating(damage), prefix, after, limits, |key| self.key(key))
        })
    }

    fn range_once(
        &self,
        range: &Range,
        max_bytes: Option<usize>,
        damage: Option<&Arc<Damage>>,
    ) -> Result<RangeResult, Error> {
        let start = range.start.as_deref().unwrap_or("");
        let ((found, remaining), revision, view) = self.consult(|index| {
            let at = range.at.unwrap_or(index.revision);
            index.check_readable(at)?;
            Ok(index.range(&range.prefix, start, range.limit, at))
        })?;
        let (values, keys) = (Values::open(&view)?.tolerating(damage), found.len() + remaining);
        let items = match max_bytes {
            Some(max_bytes) => values.first_key_values(found, max_bytes)?,
            None => values.key_values(found)?,
        };
        Ok(RangeResult { remaining: keys - items.len(), items, revision })
    }
}

/// A read needs no space. If a full disk keeps the database from being reopened, the read is to be retried.
fn of_read(error: Error) -> Error {
    match error {
        Error::NoSpace(why) => Error::Unavailable(why),
        error => error,
    }
}

/// The values of a view.
pub(crate) struct Values {
    memtable: Memtable,
    table: redb::ReadOnlyTable<u64, &'static [u8]>,
    /// What supplies the placeholders for damaged values, if they are tolerated.
    damage: Option<Arc<Damage>>,
}

impl Values {
    pub(crate) fn open(view: &View) -> Result<Self, Error> {
        let table = view.read.open_table(VALUES).map_err(failed)?;
        Ok(Values { memtable: view.memtable.clone(), table, damage: None })
    }

    /// Makes damaged values read as placeholders, if `damage` is given.
    pub(crate) fn tolerating(self, damage: Option<&Arc<Damage>>) -> Self {
        Values { damage: damage.cloned(), ..self }
    }

    /// Reads the value of an indexed key. Fails with [`Error::Corrupt`] if it is missing or corrupt, unless that is
    /// tolerated.
    pub(crate) fn key_value(&self, found: IndexedKey) -> Result<KeyValue, Error> {
        let IndexedKey { key, revision, create_revision } = found;
        let value = match (self.value_of(&key, revision)?, &self.damage) {
            (Some(value), _) => value,
            (None, Some(damage)) => damage.substitute(&key, revision),
            (None, None) => {
                return Err(Error::Corrupt(format!("table values: {key} at revision {revision} is missing")));
            }
        };
        Ok(KeyValue { key, value, create_revision, mod_revision: revision })
    }

    /// Reads the value that a key got at a revision, or `None` if there is none any more.
    fn value_of(&self, key: &str, revision: Revision) -> Result<Option<Bytes>, Error> {
        match (self.value(revision), &self.damage) {
            (Err(Error::Corrupt(_)), Some(damage)) => Ok(Some(damage.substitute(key, revision))),
            (Err(Error::Corrupt(message)), None) => Err(Error::Corrupt(format!("{message}, key {key}"))),
            (read, _) => read,
        }
    }

    /// Reads the values of indexed keys, preserving their order.
    pub(crate) fn key_values(&self, found: Vec<IndexedKey>) -> Result<Vec<KeyValue>, Error> {
        // Read in revision order, which is the on-disk order, so neighbors share pages.
        let mut order: Vec<usize> = (0..found.len()).collect();
        order.sort_unstable_by_key(|at| found[*at].revision);
        let mut items: Vec<Option<KeyValue>> = vec![None; found.len()];
        for at in order {
            items[at] = Some(self.key_value(found[at].clone())?);
        }
        Ok(items.into_iter().flatten().collect())
    }

    /// Reads the values of indexed keys, up to the one that reaches `max_bytes`.
    fn first_key_values(&self, found: Vec<IndexedKey>, max_bytes: usize) -> Result<Vec<KeyValue>, Error> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        for key in found {
            let item = self.key_value(key)?;
            bytes += item.value.len();
            items.push(item);
            if bytes >= max_bytes {
                break;
            }
        }
        Ok(items)
    }

    pub(crate) fn value(&self, revision: Revision) -> Result<Option<Bytes>, Error> {
        if let Some(entry) = self.memtable.get(revision) {
            return Ok(entry.value.as_ref().map(|(value, _)| value.clone()));
        }
        sound("table values", || {
            let value = self.table.get(revision).map_err(|error| in_table("values", error))?;
            value.map(|value| Ok(Bytes::copy_from_slice(decode_value(revision, value.value())?))).transpose()
        })
    }

    /// Reads an event. It shares its previous value with one of `earlier`, which are in order, if that wrote it.
    fn event(&self, revision: Revision, record: &Record<'_>, key: Arc<str>, earlier: &[Event]) -> Result<Event, Error> {
        let create_revision = record.create_revision;
        let mut value = None;
        if !record.delete {
            value = Some(self.key_value(IndexedKey { key: key.clone(), revision, create_revision })?.value);
        }
        let previous = match earlier.binary_search_by_key(&record.previous, |event| event.revision) {
            Ok(at) => earlier[at].value.clone(),
            Err(_) if record.previous == 0 => None,
            Err(_) => self.value_of(&key, record.previous)?,
        };
        let previous = previous.map(|value| replaced(&key, value, record));
        Ok(Event { revision, key, value, previous, create_revision })
    }
}

/// Builds the key-value pair that a record's write replaced.
fn replaced(key: &Arc<str>, value: Bytes, record: &Record<'_>) -> KeyValue {
    let (create_revision, mod_revision) = (record.create_revision, record.previous);
    KeyValue { key: key.clone(), value, create_revision, mod_revision }
}

/// A lookup of the values that the writer's entries replace. Queries the database only if they are not in memory.
pub(crate) struct Past<'a> {
    shared: &'a Shared,
    values: Option<Values>,
}

impl<'a> Past<'a> {
    pub(crate) fn new(shared: &'a Shared) -> Past<'a> {
        Past { shared, values: None }
    }

    /// Reads from the view taken on first use, if that database is still open.
    pub(crate) fn read<T>(&mut self, read: impl Fn(&Values) -> Result<T, Error>) -> Result<T, Error> {
        self.shared.serving(|damage| {
            let values = match self.values.take() {
                Some(values) => values,
                None => Values::open(&self.shared.view()?)?,
            };
            let values = values.tolerating(damage);
            let done = read(&values)?;
            self.values = Some(values);
            Ok(done)
        })
    }

    /// Returns the value that an entry replaces, or `None` if there is none or it was compacted.
    pub(crate) fn previous(&mut self, entry: &Entry) -> Result<Option<KeyValue>, Error> {
        if entry.previous == 0 {
            return Ok(None);
        }
        let known = self.shared.memtable().get(entry.previous).and_then(|entry| entry.value.clone());
        let value = match known {
            Some((value, _)) => Some(value),
            None => self.read(|values| values.value_of(&entry.key, entry.previous))?,
        };
        Ok(value.map(|value| replaced(&entry.key, value, &entry.record())))
    }
}

/// The changes after a revision, read from the log.
pub(crate) struct Changes {
    pub(crate) events: Vec<Event>,
    /// The last revision examined, or `None` if there was none.
    pub(crate) last: Option<Revision>,
}

/// Reads the changes after `after` to keys with `prefix`, examining up to `most` revisions, and stopping
/// once the values exceed `most_bytes`.
pub(crate) fn changes(
    view: &View,
    prefix: &str,
    after: Revision,
    limits: (usize, usize),
    shared_key: impl Fn(&str) -> Arc<str>,
) -> Result<Changes, Error> {
    changes_in(view, &Values::open(view)?, prefix, after, limits, shared_key)
}

fn changes_in(
    view: &View,
    values: &Values,
    prefix: &str,
    after: Revision,
    (most, most_bytes): (usize, usize),
    shared_key: impl Fn(&str) -> Arc<str>,
) -> Result<Changes, Error> {
    let log = view.read.open_table(LOG).map_err(failed)?;
    let (mut changes, mut seen) = (Changes { events: Vec::new(), last: None }, 0);
    let size = |event: &Event| {
        event.value.as_ref().map_or(0, Bytes::len) + event.previous.as_ref().map_or(0, |previous| previous.value.len())
    };
    let mut total = 0;
    sound("table log", || {
        for entry in log.range(after + 1..).map_err(|error| in_table("log", error))?.take(most) {
            if total > most_bytes {
                break;
            }
            let (revision, bytes) = entry.map_err(|error| in_table("log", error))?;
            let revision = revision.value();
            let record = Record::decode(revision, bytes.value())?;
            if record.key.starts_with(prefix) {
                changes.events.push(values.event(revision, &record, shared_key(record.key), &changes.events)?);
                total += changes.events.last().map_or(0, size);
            }
            (changes.last, seen) = (Some(revision), seen + 1);
        }
        Ok(())
    })?;
    for (revision, entry) in view.memtable.after(changes.last.unwrap_or(after)).take(most - seen) {
        if total > most_bytes {
            break;
        }
        if entry.key.starts_with(prefix) {
            changes.events.push(values.event(revision, &entry.record(), entry.key.clone(), &changes.events)?);
            total += changes.events.last().map_or(0, size);
        }
        changes.last = Some(revision);
    }
    Ok(changes)
}
