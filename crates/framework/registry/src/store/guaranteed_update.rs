//! Guaranteed update: computes a write from the object's state and commits it by compare-and-swap. If that state is
//! stale, retries with the latest one until the write succeeds, is rejected against the actual stored state, or the
//! request times out.
//!
//! The first attempt uses the cached state, which is free. The cache of a remote store may lag, so a rejection based on
//! it stands only if the store has the same state.

use apimachinery::{
    Value,
    meta::status::{Status, reason},
};
use bytes::Bytes;
use storage::{
    KeyValue,
    cache::{CacheEntry, ReadAt},
};

use super::{Registry, backend::Subject};

/// The outcome of one write attempt.
#[derive(Debug)]
pub(super) enum Attempt<T> {
    /// The write completed.
    Done(T),
    /// Another write intervened. Holds the resulting value, if any.
    Conflict(Option<KeyValue>),
    /// The store did not confirm the write.
    Failed(Failure, Box<Status>),
}

/// The failures of the store that a write handles in a way of their own.
#[derive(Clone, Copy, Debug)]
pub(super) enum Failure {
    /// The write may have been applied, or may be applied later. It must be neither repeated nor undone.
    Unconfirmed,
    /// The value is too large, and nothing was written.
    TooLarge,
}

/// Returns whether an object was rejected as too large. It may fit without managedFields, which for objects with very
/// many fields are as large as the fields themselves, and which only apply needs.
pub(super) fn is_too_large<T>(attempt: &Result<Attempt<T>, Status>) -> bool {
    matches!(attempt, Ok(Attempt::Failed(Failure::TooLarge, _)) | Err(Status { code: 413, .. }))
}

impl<T> Attempt<T> {
    pub(super) fn try_map<U>(self, done: impl FnOnce(T) -> Result<U, Status>) -> Result<Attempt<U>, Status> {
        match self {
            Attempt::Done(result) => done(result).map(Attempt::Done),
            Attempt::Conflict(found) => Ok(Attempt::Conflict(found)),
            Attempt::Failed(why, status) => Ok(Attempt::Failed(why, status)),
        }
    }
}

/// The state of an object that an attempt starts from.
pub(super) struct State {
    /// The entry, or `None` if the object does not exist.
    pub(super) entry: Option<CacheEntry>,
    /// Whether it matched the store when read, rather than coming from a cache that may lag.
    pub(super) is_latest: bool,
}

/// An existing object, as an attempt sees it.
pub(super) struct Current {
    /// The object in the storage version, including resourceVersion.
    pub(super) value: Value,
    /// The same as JSON.
    pub(super) bytes: Bytes,
    /// The revision that a write expects.
    pub(super) revision: u64,
    /// See [`State::is_latest`].
    pub(super) is_latest: bool,
}

/// An in-progress write to one key.
pub(super) struct GuaranteedUpdate<'a> {
    registry: &'a Registry,
    subject: Subject<'a>,
    state: State,
}

impl<'a> GuaranteedUpdate<'a> {
    /// Starts from the cached state, falling back to the store on a miss.
    pub(super) async fn begin(
        registry: &'a Registry,
        (key, name): (&'a str, &'a str),
        verb: &'static str,
    ) -> Result<Self, Status> {
        #[allow(clippy::disallowed_methods, reason = "the store is read before a stale entry causes a refusal")]
        let (entry, is_latest) = registry.cache().peek(key);
        let state = State { is_latest, entry };
        let mut update = GuaranteedUpdate { registry, subject: Subject { key, name, verb }, state };
        if update.state.entry.is_none() && !is_latest {
            update.state = update.stored().await?;
        }
        Ok(update)
    }

    /// Starts from the store's state, for requests that complete without a write.
    pub(super) async fn begin_latest(
        registry: &'a Registry,
        (key, name): (&'a str, &'a str),
        verb: &'static str,
    ) -> Result<Self, Status> {
        let entry = if registry.is_in_store() {
            registry.cache().get_unshared(key).await.map_err(|error| crate::read_error(&error))?
        } else {
            registry.entry(key, ReadAt::Latest).await?
        };
        Ok(GuaranteedUpdate { registry, subject: Subject { key, name, verb }, state: State { entry, is_latest: true } })
    }

    /// Returns the state for the next attempt.
    pub(super) fn state(&self) -> &State {
        &self.state
    }

    /// Handles an attempt's outcome. Returns the result, or none if a retry is needed.
    pub(super) async fn finish_or_refresh<T>(
        &mut self,
        attempt: Result<Attempt<T>, Status>,
    ) -> Result<Option<T>, Status> {
        let refusal = match attempt {
            Ok(Attempt::Done(done)) => return Ok(Some(done)),
            Ok(Attempt::Conflict(found)) => {
                self.state = self.latest(found);
                return Ok(None);
            }
            Ok(Attempt::Failed(Failure::Unconfirmed, status)) => return Err(*status),
            Ok(Attempt::Failed(Failure::TooLarge, status)) => *status,
            Err(status) => status,
        };
        // A timeout does not come from a stale state, and another read would wait as long.
        if self.state.is_latest || refusal.is(reason::TIMEOUT) {
            return Err(refusal);
        }
        let stored = self.stored().await?;
        if stored.entry == self.state.entry {
            return Err(refusal);
        }
        self.state = stored;
        Ok(None)
    }

    #[boxed::future]
    async fn stored(&self) -> Result<State, Status> {
        Ok(self.latest(self.registry.backend.get(self.registry, self.subject).await?))
    }

    fn latest(&self, found: Option<KeyValue>) -> State {
        State { entry: found.map(|kv| self.registry.cache().entry_of(kv)), is_latest: true }
    }
}

impl Registry {
    /// Decodes a state's object; `None` if there is none. Parsing is deferred unless the write `reads_all` of it.
    ///
    /// # Errors
    /// The stored object cannot be decoded.
    pub(super) fn current(&self, state: &State, reads_all: bool) -> Result<Option<Current>, Status> {
        let Some(entry) = &state.entry else { return Ok(None) };
        let object = entry.object().ok_or_else(|| self.unreadable_state(entry))?;
        let bytes = object.json();
        let lazy = if reads_all { None } else { self.form.decode_lazily(&bytes).ok() };
        let value = lazy.map_or_else(|| self.decode(&bytes), Ok)?;
        Ok(Some(Current { value, bytes, revision: object.revision(), is_latest: state.is_latest }))
    }
}
