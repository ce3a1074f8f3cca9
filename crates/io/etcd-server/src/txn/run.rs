//! Applies requests to a staged state, which becomes current once the writes are on disk.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Request,
    answer::{Outcome, Reading},
    compare::holds,
    select::select,
};
use crate::{
    error::Refusal,
    key::{KeyRange, store_key},
    proto::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, request_op},
    record::{Version, value_of},
    state::State,
};

/// A change to one key.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) key: Bytes,
    pub(crate) version: Version,
    /// The client's value; empty for a delete.
    pub(crate) value: Bytes,
    /// The previous version.
    pub(crate) previous: Option<Version>,
}

/// A staging area for requests applied in sequence.
pub(crate) struct Staging<'a> {
    /// The resulting state.
    pub(crate) state: State,
    /// The pending store writes, at the positions after `before`.
    pub(crate) writes: Vec<(Arc<str>, Option<Bytes>)>,
    before: u64,
    /// The changes to send to watches.
    pub(crate) changes: Vec<Change>,
    /// Bytes of keys and values in `writes`.
    pub(crate) bytes: usize,
    /// Keys that the current request has deleted.
    deleted: Vec<Bytes>,
    read: &'a Reading<'a>,
    has_lease: &'a dyn Fn(i64) -> bool,
}

impl<'a> Staging<'a> {
    /// Creates an empty staging area.
    pub(crate) fn new(state: State, read: &'a Reading<'a>, has_lease: &'a dyn Fn(i64) -> bool) -> Staging<'a> {
        let before = state.position;
        Staging {
            state,
            writes: Vec::new(),
            before,
            changes: Vec::new(),
            bytes: 0,
            deleted: Vec::new(),
            read,
            has_lease,
        }
    }

    /// Applies a validated request. A rejected request changes nothing.
    pub(crate) fn apply(&mut self, request: &Request) -> Result<Outcome, Refusal> {
        let before = (self.state.clone(), self.writes.len(), self.changes.len(), self.bytes);
        let applied = self.apply_all(request);
        if applied.is_ok() {
            self.end_request();
        } else {
            self.writes.truncate(before.1);
            self.changes.truncate(before.2);
            self.deleted.clear();
            (self.state, self.bytes) = (before.0, before.3);
        }
        applied
    }

    /// Appends the store-level deletes that let compaction drop keys. They follow all of the request's writes, so
    /// compacting to just before them drops what it replaced and keeps what it wrote.
    pub(crate) fn end_request(&mut self) {
        for key in std::mem::take(&mut self.deleted) {
            // One request may delete a key and write it again.
            if self.state.latest(&key).is_none() {
                self.push(store_key(&key), None);
            }
        }
    }

    fn apply_all(&mut self, request: &Request) -> Result<Outcome, Refusal> {
        match request {
            Request::Put(request) => {
                // Match etcd's error precedence: the lease first for a standalone put, the key first in a transaction.
                self.check_lease(request)?;
                self.check_put(request)?;
                self.put(request, self.state.revision + 1)
            }
            Request::DeleteRange(request) => {
                let revision = self.state.revision + 1;
                Ok(self.delete(request, revision))
            }
            Request::Txn(request) => {
                let path = self.path(request)?;
                self.check_path(&path)?;
                let (succeeded, revision) = (path.succeeded, self.state.revision + 1);
                let outcomes = self.run(path, revision)?;
                Ok(Outcome::Txn { revision: self.state.revision, succeeded, outcomes })
            }
        }
    }

    /// Returns a version's value, which may still be staged.
    fn value(&self, position: u64) -> Result<Bytes, Refusal> {
        if position > self.before {
            let staged = self.writes.get((position - self.before - 1) as usize);
            return Ok(staged.and_then(|(_, stored)| stored.as_ref()).map(value_of).unwrap_or_default());
        }
        let stored = (self.read)(&[position])?.pop().flatten();
        stored.map(|stored| value_of(&stored)).ok_or(Refusal::Compacted)
    }

    /// Selects the branches to run. All comparisons, including nested ones, are evaluated before the first write.
    fn path<'r>(&self, request: &'r TxnRequest) -> Result<Path<'r>, Refusal> {
        let mut succeeded = true;
        for compare in &request.compare {
            if !holds(compare, &self.state, &mut |position| self.value(position))? {
                succeeded = false;
                break;
            }
        }
        let ops = if succeeded { &request.success } else { &request.failure };
        let nested = ops.iter().map(|op| match &op.request {
            Some(request_op::Request::Txn(request)) => self.path(request).map(Some),
            _ => Ok(None),
        });
        Ok(Path { succeeded, ops, nested: nested.collect::<Result<_, _>>()? })
    }

    /// Validates all puts, then all ranges, before anything is applied.
    fn check_path(&self, path: &Path<'_>) -> Result<(), Refusal> {
        self.check_each(path, &|op| match op {
            request_op::Request::Put(request) => self.check_put(request),
            _ => Ok(()),
        })?;
        self.check_each(path, &|op| match op {
            request_op::Request::Range(request) => self.state.readable(request.revision).map(drop),
            _ => Ok(()),
        })
    }

    fn check_each(
        &self,
        path: &Path<'_>,
        check: &dyn Fn(&request_op::Request) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        for (op, nested) in path.ops.iter().zip(&path.nested) {
            match (&op.request, nested) {
                (_, Some(nested)) => self.check_each(nested, check)?,
                (Some(op), None) => check(op)?,
                (None, None) => {}
            }
        }
        Ok(())
    }

    fn check_put(&self, request: &PutRequest) -> Result<(), Refusal> {
        if (request.ignore_value || request.ignore_lease) && self.state.latest(&request.key).is_none() {
            return Err(Refusal::KeyNotFound);
        }
        self.check_lease(request)
    }

    fn check_lease(&self, request: &PutRequest) -> Result<(), Refusal> {
        if request.lease != 0 && !(self.has_lease)(request.lease) { Err(Refusal::LeaseNotFound) } else { Ok(()) }
    }

    fn run(&mut self, path: Path<'_>, revision: i64) -> Result<Vec<Outcome>, Refusal> {
        let mut outcomes = Vec::with_capacity(path.ops.len());
        for (op, nested) in path.ops.iter().zip(path.nested) {
            outcomes.push(match (&op.request, nested) {
                (Some(request_op::Request::Range(request)), _) => Outcome::Range(select(&self.state, request)?),
                (Some(request_op::Request::Put(request)), _) => self.put(request, revision)?,
                (Some(request_op::Request::DeleteRange(request)), _) => self.delete(request, revision),
                (_, Some(nested)) => {
                    // etcd sets the revision only in the outermost header.
                    let succeeded = nested.succeeded;
                    Outcome::Txn { revision: 0, succeeded, outcomes: self.run(nested, revision)? }
                }
                (Some(request_op::Request::Txn(_)) | None, None) => continue,
            });
        }
        Ok(outcomes)
    }

    fn put(&mut self, request: &PutRequest, revision: i64) -> Result<Outcome, Refusal> {
        let previous = self.state.latest(&request.key);
        let value = match previous {
            Some(previous) if request.ignore_value => self.value(previous.position)?,
            _ => request.value.clone(),
        };
        let lease = match previous {
            Some(previous) if request.ignore_lease => previous.lease,
            _ => request.lease,
        };
        let version = Version {
            revision,
            create_revision: previous.map_or(revision, |previous| previous.create_revision),
            version: previous.map_or(0, |previous| previous.version) + 1,
            lease,
            position: self.next_position(),
        };
        self.push(store_key(&request.key), Some(version.encode(&value)));
        self.write(&request.key, version, value);
        let previous = previous.filter(|_| request.prev_kv).map(|previous| (request.key.clone(), previous));
        Ok(Outcome::Put { revision, previous })
    }

    fn delete(&mut self, request: &DeleteRangeRequest, revision: i64) -> Outcome {
        let range = KeyRange::of(&request.key, &request.range_end);
        let found: Vec<(Bytes, Version)> =
            self.state.range(&range, i64::MAX).map(|(key, version)| (key.clone(), *version)).collect();
        for (key, _) in &found {
            self.delete_key(key, revision);
        }
        let previous = if request.prev_kv { found.clone() } else { Vec::new() };
        Outcome::DeleteRange { revision: self.state.revision, deleted: found.len() as i64, previous }
    }

    /// Deletes an existing key. [`Staging::end_request`] must follow.
    pub(crate) fn delete_key(&mut self, key: &Bytes, revision: i64) {
        let version = Version { revision, position: self.next_position(), ..Version::default() };
        // Store a tombstone so that the deletion can be read later.
        self.push(store_key(key), Some(version.encode(&[])));
        self.write(key, version, Bytes::new());
        self.deleted.push(key.clone());
    }

    /// Stages a raw store write, such as an internal record.
    pub(crate) fn push(&mut self, name: Arc<str>, stored: Option<Bytes>) {
        self.bytes += name.len() + stored.as_ref().map_or(0, Bytes::len);
        self.writes.push((name, stored));
        self.state.position += 1;
    }

    fn next_position(&self) -> u64 {
        self.before + self.writes.len() as u64 + 1
    }

    fn write(&mut self, key: &Bytes, version: Version, value: Bytes) {
        let previous = self.state.write(key, version);
        self.changes.push(Change { key: key.clone(), version, value, previous });
    }
}

/// The selected operations of a transaction and of its nested transactions.
struct Path<'r> {
    succeeded: bool,
    ops: &'r [RequestOp],
    nested: Vec<Option<Path<'r>>>,
}
