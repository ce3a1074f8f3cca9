//! Makes the snapshot of another moment from a snapshot: of a later one with a log, or of one in its own history.

use std::{
    collections::{BTreeMap, HashMap},
    io::Write,
    path::Path,
};

use aws_lc_rs::digest::{Context, SHA256};

use super::{
    PIECE,
    saved::Saved,
    stream::{Encoder, State},
    tables::{Insert, Row},
    trailer::{Form, Trailer},
};
use crate::{
    Error, Revision,
    embedded::{
        LogEntry,
        clock::{IN_MICROS, written_micros},
        disk::io_failed,
        format::{Lifetime, Record, STATE_APPLIED, STATE_OLDEST},
    },
};

/// Takes an entry of a log.
pub type LogVisitor<'a> = &'a mut dyn FnMut(LogEntry<'_>) -> Result<(), Error>;
/// Passes the entries of a log to a visitor, in order. Each call passes the same.
pub type Log<'a> = &'a dyn Fn(LogVisitor<'_>) -> Result<(), Error>;

/// Writes a snapshot, without history, of the state that `log` leads to from a snapshot or a backup. Returns its
/// revision. Blocks, and holds the keys and one value in memory.
pub fn roll_forward(snapshot: &Path, log: Log<'_>, out: &mut dyn Write) -> Result<Revision, Error> {
    write_after(snapshot, log, Kept::Current, out)
}

/// Like [`roll_forward`], but keeps the snapshot's history and every entry of the log. The entries are not linked to the
/// versions that they replace, so the result serves only as a [`History`](super::History).
pub fn append_log(snapshot: &Path, log: Log<'_>, out: &mut dyn Write) -> Result<Revision, Error> {
    write_after(snapshot, log, Kept::All, out)
}

/// The rows that are written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kept {
    /// What a compaction to the last of them would leave.
    Current,
    All,
}

fn write_after(snapshot: &Path, log: Log<'_>, kept: Kept, out: &mut dyn Write) -> Result<Revision, Error> {
    let saved = Saved::verified(snapshot)?;
    let newest = saved.end.map_or(0, |(trailer, _)| trailer.revision);
    let all = |visit: Insert<'_>| {
        rows(&saved, visit)?;
        let mut previous = newest;
        log(&mut |entry| match std::mem::replace(&mut previous, entry.revision) < entry.revision {
            true => visit(row(entry)),
            false => Err(Error::Corrupt(format!("revision {} of the log is out of order", entry.revision))),
        })
    };
    write_rows(state(&saved)?, newest, &all, kept, out)
}

/// Returns the revisions in a snapshot's history, in order, with what the clock showed at each: microseconds since
/// 1970, or 0 if that is unknown. The times are out of order if the clock was set back.
pub fn write_times(snapshot: &Path) -> Result<Vec<(Revision, u64)>, Error> {
    let saved = Saved::verified(snapshot)?;
    let (oldest, mut times) = (state(&saved)?.get(STATE_OLDEST).copied().unwrap_or(1), Vec::new());
    rows(&saved, &mut |row| {
        if row.revision >= oldest {
            times.push((row.revision, written_micros(row.record.written)));
        }
        Ok(())
    })?;
    Ok(times)
}

/// Like [`roll_forward`], for one of the revisions that [`write_times`] returns. Fails with [`Error::Compacted`] if the
/// history begins later.
pub fn roll_back(snapshot: &Path, last: Revision, out: &mut dyn Write) -> Result<Revision, Error> {
    let saved = Saved::verified(snapshot)?;
    let state = state(&saved)?;
    let oldest = state.get(STATE_OLDEST).copied().unwrap_or(1);
    if last < oldest {
        return Err(Error::Compacted { oldest });
    }
    let earlier = |visit: Insert<'_>| rows(&saved, &mut |row| if row.revision <= last { visit(row) } else { Ok(()) });
    write_rows(state, last, &earlier, Kept::Current, out)
}

fn state(saved: &Saved) -> Result<BTreeMap<String, u64>, Error> {
    let (_, state) = saved.stream()?.ok_or_else(|| Error::Corrupt("the snapshot is not a stream of records".into()))?;
    Ok(state.into_iter().collect())
}

fn rows(saved: &Saved, visit: Insert<'_>) -> Result<(), Error> {
    saved.stream()?.map_or(Ok(()), |(rows, _)| rows.each(|row| visit(row).map(|()| true)))
}

fn row(LogEntry { revision, time, create_revision, ttl, key, value }: LogEntry<'_>) -> Row<'_> {
    let record = Record {
        key,
        delete: value.is_none(),
        create_revision,
        previous: 0,
        value_len: value.map_or(0, |value| value.len() as u32),
        written: time | IN_MICROS,
        lifetime: (ttl > 0).then_some(Lifetime { written: time / 1000, ttl }),
    };
    Row { revision, record, value }
}

/// Writes a snapshot that ends with the last of the rows, or at `revision` if that is later.
fn write_rows(
    mut state: BTreeMap<String, u64>,
    mut revision: Revision,
    rows: &dyn Fn(Insert<'_>) -> Result<(), Error>,
    kept: Kept,
    out: &mut dyn Write,
) -> Result<Revision, Error> {
    let mut current = HashMap::<Box<str>, Revision>::new();
    rows(&mut |row| {
        revision = revision.max(row.revision);
        match row.record.delete {
            true => current.remove(row.record.key),
            false => current.insert(row.record.key.into(), row.revision),
        };
        Ok(())
    })?;
    state.insert(STATE_APPLIED.to_owned(), revision);
    if kept == Kept::Current {
        state.insert(STATE_OLDEST.to_owned(), revision);
    }
    let mut encoder = Encoder::new(&State::from_iter(state))?;
    let mut out = Summed { out, sum: Context::new(&SHA256), size: 0 };
    rows(&mut |row| {
        if kept == Kept::All || row.revision == revision || current.get(row.record.key) == Some(&row.revision) {
            encoder.add(&row)?;
        }
        out.write(&encoder.take())
    })?;
    let (rest, body) = encoder.finish()?;
    out.write(&rest)?;
    while out.size < body {
        out.write(&vec![0; (body - out.size).min(PIECE as u64) as usize])?;
    }
    out.write(&Trailer { form: Form::Stream { uncompressed: encoder.uncompressed }, body, revision }.encode())?;
    let sum = out.sum.clone().finish();
    out.write(sum.as_ref()).map(|()| revision)
}

struct Summed<'a> {
    out: &'a mut dyn Write,
    sum: Context,
    size: u64,
}

impl Summed<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.sum.update(bytes);
        self.size += bytes.len() as u64;
        self.out.write_all(bytes).map_err(|error| io_failed(&error, "cannot write the snapshot"))
    }
}
