//! Reads the retained writes of a running store and those in a snapshot in the same way.

use std::{path::Path, sync::Arc};

use bytes::Bytes;

use super::{
    saved::Saved,
    tables::{self, Row, Tables, Unmodified},
};
use crate::{
    Error, Revision,
    embedded::{
        Embedded, Shared,
        clock::written_micros,
        data_dir::FIRST,
        format::{Record, STATE_OLDEST},
        read::Values,
        times::Records,
    },
};

/// The last write of every key, and all writes since [`History::oldest`]. Its methods block.
pub struct History(Source);

enum Source {
    Store(Arc<Shared>),
    Database(Unmodified),
    Stream(Saved),
}

/// A write, without its value.
#[derive(Clone, Copy, Debug)]
pub struct PastWrite<'a> {
    /// Its revision.
    pub revision: Revision,
    /// Microseconds since 1970, or 0 if that is unknown.
    pub time: u64,
    /// Its key.
    pub key: &'a str,
    /// Whether it deleted the key.
    pub is_deletion: bool,
}

impl History {
    /// Returns the history of a running store, which its compactions shorten.
    pub fn of_store(store: &Embedded) -> History {
        History(Source::Store(store.shared.clone()))
    }

    /// Verifies a snapshot, a fork or a backup, and returns its history.
    pub fn of_snapshot(path: &Path) -> Result<History, Error> {
        let saved = Saved::verified(path)?;
        if saved.stream()?.is_some() {
            return Ok(History(Source::Stream(saved)));
        }
        let database = Unmodified::open(Box::new(saved.part.clone()), saved.body(), "the snapshot")?;
        Ok(History(Source::Database(database)))
    }

    /// Returns the oldest revision whose state is whole. What was read of a state holds if this is still no later.
    pub fn oldest(&self) -> Result<Revision, Error> {
        let state = match &self.0 {
            Source::Store(shared) => return Ok(shared.index().oldest),
            Source::Database(database) => tables::state(&database.begin_read()?)?,
            Source::Stream(saved) => saved.stream()?.map(|(_, state)| state).unwrap_or_default(),
        };
        Ok(state.into_iter().find(|(name, _)| name == STATE_OLDEST).map_or(FIRST, |(_, oldest)| oldest))
    }

    /// Visits the writes in the order of their revisions.
    pub fn writes(&self, visit: &mut dyn FnMut(PastWrite<'_>)) -> Result<(), Error> {
        let mut visit = |revision, time, record: &Record<'_>| {
            visit(PastWrite { revision, time, key: record.key, is_deletion: record.delete });
            true
        };
        match &self.0 {
            Source::Store(shared) => {
                shared.open()?;
                let mut next = FIRST;
                shared.reading(|| {
                    Records::open(&shared.view()?)?.each(next, |revision, record| {
                        next = revision + 1;
                        visit(revision, shared.time(revision, record.written), record)
                    })
                })
            }
            Source::Database(database) => Tables::open(database.begin_read()?)?
                .records(0, |revision, record| Ok(visit(revision, written_micros(record.written), &record)))
                .map(drop),
            Source::Stream(saved) => {
                rows(saved, |row| visit(row.revision, written_micros(row.record.written), &row.record))
            }
        }
    }

    /// Visits the values that these revisions wrote, with their positions. The revisions must ascend. A value is `None`
    /// if it is damaged or has been compacted.
    pub fn values(&self, revisions: &[Revision], visit: &mut dyn FnMut(usize, Option<Bytes>)) -> Result<(), Error> {
        let mut wanted = revisions.iter().copied().enumerate().peekable();
        match &self.0 {
            // The visitor may be slow, so it runs outside the read. It counts memory, so nothing is read ahead.
            Source::Store(shared) => wanted.try_for_each(|(at, revision)| {
                let read = || match Values::open(&shared.view()?)?.value(revision) {
                    Err(Error::Corrupt(_)) => Ok(None),
                    read => read,
                };
                shared.reading(read).map(|value| visit(at, value))
            }),
            Source::Database(database) => {
                let tables = Tables::open(database.begin_read()?)?;
                wanted.try_for_each(|(at, revision)| tables.value(revision).map(|value| visit(at, value)))
            }
            Source::Stream(saved) => rows(saved, |row| {
                if let Some((at, _)) = wanted.next_if(|(_, revision)| *revision == row.revision) {
                    visit(at, row.value.map(Bytes::copy_from_slice));
                }
                wanted.peek().is_some()
            }),
        }
    }
}

/// Passes each row to `visit` while that returns `true`.
fn rows(saved: &Saved, mut visit: impl FnMut(Row<'_>) -> bool) -> Result<(), Error> {
    saved.stream()?.map_or(Ok(()), |(rows, _)| rows.each(|row| Ok(visit(row))))
}
