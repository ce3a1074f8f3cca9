//! Produces the bytes of a snapshot from a frozen database, piece by piece. The same database gives the same bytes.

use std::{collections::BTreeSet, sync::Arc};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;

use super::{
    PIECE,
    saved::Part,
    stream::Encoder,
    tables::{self, Row, Tables, Unmodified},
    trailer::{Form, Trailer},
};
use crate::{
    Error, Revision,
    embedded::{
        data_dir::{DATABASE, read_state},
        frozen::Frozen,
    },
};

/// The number of bytes that are compressed before the output is collected.
const STEP: u64 = 1 << 20;

/// One pass over a frozen database.
pub(super) struct Export {
    frozen: Arc<Frozen>,
    pub(super) revision: Revision,
    stage: Stage,
    /// Output that has not been returned yet.
    pending: Bytes,
    /// The number and the checksum of the bytes returned so far.
    pub(super) size: u64,
    sum: Context,
    /// The keys whose newest value so far is damaged.
    pub(super) damaged: BTreeSet<Arc<str>>,
}

enum Stage {
    Start,
    Rows(Box<Rows>),
    /// The zeros before the trailer, and then the trailer.
    End(Trailer),
    Done,
}

struct Rows {
    encoder: Encoder,
    /// The last revision examined.
    after: Revision,
    /// The revisions to leave out, in order.
    compacted: Vec<Revision>,
    tables: Tables,
    _database: Unmodified,
}

impl Export {
    pub(super) fn new(frozen: Arc<Frozen>, revision: Revision) -> Export {
        let (pending, sum, damaged) = (Bytes::new(), Context::new(&SHA256), BTreeSet::new());
        Export { frozen, revision, stage: Stage::Start, pending, size: 0, sum, damaged }
    }

    /// Returns another pass, from the start.
    pub(super) fn again(&self) -> Export {
        Export::new(self.frozen.clone(), self.revision)
    }

    /// Returns whether there are no more pieces.
    pub(super) fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done) && self.pending.is_empty()
    }

    /// Returns the next piece, or `None` at the end and after an error.
    pub(super) fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        while self.pending.is_empty() {
            let output;
            (output, self.stage) = match std::mem::replace(&mut self.stage, Stage::Done) {
                Stage::Start => (Vec::new(), Stage::Rows(self.open()?)),
                Stage::Rows(rows) => self.compress(rows)?,
                Stage::End(trailer) if self.size < trailer.body => {
                    (vec![0; (trailer.body - self.size).min(PIECE as u64) as usize], Stage::End(trailer))
                }
                Stage::End(trailer) => {
                    let (block, mut sum) = (trailer.encode(), self.sum.clone());
                    sum.update(&block);
                    ([&block, sum.finish().as_ref()].concat(), Stage::Done)
                }
                Stage::Done => return Ok(None),
            };
            self.pending = output.into();
        }
        let piece = self.pending.split_to(self.pending.len().min(PIECE));
        self.size += piece.len() as u64;
        self.sum.update(&piece);
        Ok(Some(piece))
    }

    fn open(&self) -> Result<Box<Rows>, Error> {
        let size = self.frozen.size();
        let database = Unmodified::open(Box::new(Part::new(self.frozen.clone(), 0..size)), size, DATABASE)?;
        let read = database.begin_read()?;
        let (encoder, oldest) = (Encoder::new(&tables::state(&read)?)?, read_state(&read)?.oldest);
        let tables = Tables::open(read)?;
        let compacted = tables.compacted(oldest)?;
        Ok(Box::new(Rows { encoder, after: 0, compacted, tables, _database: database }))
    }

    fn compress(&mut self, mut rows: Box<Rows>) -> Result<(Vec<u8>, Stage), Error> {
        let Rows { encoder, after, compacted, tables, .. } = &mut *rows;
        let enough = encoder.uncompressed + STEP;
        let is_complete = tables.records(*after, |revision, record| {
            if revision > self.revision {
                return Err(Error::Corrupt(format!("table log: the record after revision {after} is damaged")));
            }
            *after = revision;
            if compacted.binary_search(&revision).is_ok() {
                return Ok(true);
            }
            let value = if record.delete { None } else { tables.value(revision)? };
            match value.is_none() && !record.delete {
                true => self.damaged.insert(record.key.into()),
                false => self.damaged.remove(record.key),
            };
            encoder.add(&Row { revision, record, value: value.as_deref() })?;
            Ok(encoder.uncompressed < enough)
        })?;
        if !is_complete {
            return Ok((encoder.take(), Stage::Rows(rows)));
        }
        let (rest, body) = encoder.finish()?;
        let form = Form::Stream { uncompressed: encoder.uncompressed };
        Ok((rest, Stage::End(Trailer { form, body, revision: self.revision })))
    }
}
