//! Reads the rows of a database and writes them to another. A damaged value is a row like any other.

use bytes::Bytes;
use redb::{Database, Durability, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable};

use super::stream::State;
use crate::{
    Error, Revision,
    embedded::{
        OpenFile,
        data_dir::in_table,
        disk::{close, failed, sound},
        engine_file::database_in,
        format::{LOG, Record, STATE, SUM, VALUES, encode_value, value_sum},
        overlay::Overlay,
        read::{Values, View},
    },
};

/// Stands for a damaged value. Only the watches of a live restore see it, and a cache holds it as unreadable.
const PLACEHOLDER: &[u8] = b"k8s:enc:broken:the stored value is damaged";

/// What one revision did.
pub(crate) struct Row<'a> {
    pub(crate) revision: Revision,
    pub(crate) record: Record<'a>,
    /// The value, or `None` if the record is a delete or the value is damaged.
    pub(crate) value: Option<&'a [u8]>,
}

impl<'a> Row<'a> {
    /// Returns the value and checksum to store for a write. A damaged value gets a wrong checksum.
    pub(crate) fn summed(&self) -> (&'a [u8], u32) {
        self.value.map_or((PLACEHOLDER, !value_sum(PLACEHOLDER)), |value| (value, value_sum(value)))
    }
}

/// A database that is open without its file being modified.
pub(super) struct Unmodified(Option<Database>);

impl Unmodified {
    /// Opens the first `len` bytes of a file. `name` stands for it in errors.
    pub(super) fn open(file: Box<dyn OpenFile>, len: u64, name: &str) -> Result<Unmodified, Error> {
        let overlay = Overlay::new(file, len);
        let open = || database_in(overlay, 1 << 20);
        sound(name, open).map(|database| Unmodified(Some(database)))
    }

    pub(super) fn database(&self) -> &Database {
        self.0.as_ref().expect("only a drop takes it")
    }

    pub(super) fn begin_read(&self) -> Result<ReadTransaction, Error> {
        self.database().begin_read().map_err(failed)
    }
}

impl Drop for Unmodified {
    fn drop(&mut self) {
        close(self.0.take());
    }
}

/// The log and the values of a database, as of one commit.
pub(crate) struct Tables {
    log: ReadOnlyTable<u64, &'static [u8]>,
    values: Values,
}

impl Tables {
    pub(crate) fn open(read: ReadTransaction) -> Result<Tables, Error> {
        let view = View::of(read);
        sound("store.redb", || {
            Ok(Tables { log: view.read.open_table(LOG).map_err(failed)?, values: Values::open(&view)? })
        })
    }

    /// Passes each record after a revision to `visit` while that returns `true`. Returns whether it saw them all.
    pub(super) fn records(
        &self,
        mut after: Revision,
        mut visit: impl FnMut(Revision, Record<'_>) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        sound("table log", || {
            for entry in self.log.range(after + 1..).map_err(|error| in_table("log", error))? {
                let (revision, record) = entry.map_err(|error| in_table("log", error))?;
                if revision.value() <= after {
                    return Err(Error::Corrupt(format!("table log: the record after revision {after} is damaged")));
                }
                after = revision.value();
                if !visit(after, Record::decode(after, record.value())?)? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// Passes the row of a revision to `look`. Fails with [`Error::Corrupt`] if its record is missing or damaged.
    pub(crate) fn row<T>(&self, revision: Revision, look: impl FnOnce(Row<'_>) -> T) -> Result<T, Error> {
        let record = sound("table log", || self.log.get(revision).map_err(|error| in_table("log", error)))?;
        let record =
            record.ok_or_else(|| Error::Corrupt(format!("table log: the record of revision {revision} is missing")))?;
        let (record, value) = (Record::decode(revision, record.value())?, self.value(revision)?);
        Ok(look(Row { revision, record, value: value.as_deref() }))
    }

    /// Returns the value of a revision, or `None` if it is missing or damaged.
    pub(super) fn value(&self, revision: Revision) -> Result<Option<Bytes>, Error> {
        match self.values.value(revision) {
            Err(Error::Corrupt(_)) => Ok(None),
            read => read,
        }
    }

    /// Returns, in order, the revisions that a compaction to `oldest` has made unreachable but not yet removed.
    pub(super) fn compacted(&self, oldest: Revision) -> Result<Vec<Revision>, Error> {
        let mut compacted = Vec::new();
        self.records(0, |revision, record| {
            if revision > oldest {
                return Ok(false);
            }
            if self.log.get(record.previous).map_err(|error| in_table("log", error))?.is_some() {
                compacted.push(record.previous);
            }
            if record.delete && revision < oldest {
                compacted.push(revision);
            }
            Ok(true)
        })?;
        compacted.sort_unstable();
        Ok(compacted)
    }
}

/// Reads the whole state table.
pub(super) fn state(read: &ReadTransaction) -> Result<State, Error> {
    sound("table state", || {
        let table = read.open_table(STATE).map_err(failed)?;
        let entries = table.iter().map_err(|error| in_table("state", error))?;
        let entries = entries.map(|entry| entry.map(|(name, value)| (name.value().to_owned(), value.value())));
        entries.collect::<Result<_, _>>().map_err(|error| in_table("state", error))
    })
}

/// Takes a row.
pub(super) type Insert<'a> = &'a mut dyn FnMut(Row<'_>) -> Result<(), Error>;

/// Fills an empty database with a state and the rows that `rows` inserts. The next commit makes that durable.
pub(super) fn fill(
    database: &Database,
    state: &State,
    rows: impl FnOnce(Insert<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut write = database.begin_write().map_err(failed)?;
    write.set_durability(Durability::None).map_err(failed)?;
    {
        let mut table = write.open_table(STATE).map_err(failed)?;
        for (name, value) in state {
            table.insert(name.as_str(), value).map_err(failed)?;
        }
        let mut log = write.open_table(LOG).map_err(failed)?;
        let mut values = write.open_table(VALUES).map_err(failed)?;
        let mut record = Vec::new();
        rows(&mut |row| {
            row.record.encode(row.revision, &mut record);
            log.insert(row.revision, &*record).map_err(failed)?;
            if !row.record.delete {
                let (value, sum) = row.summed();
                let mut room = values.insert_reserve(row.revision, value.len() + SUM).map_err(failed)?;
                encode_value(row.revision, value, sum, room.as_mut());
            }
            Ok(())
        })?;
    }
    write.commit().map_err(failed)
}
