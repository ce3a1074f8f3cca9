//! An object that is held as text, such as a part of a stored document, and parsed when it is first read.

use std::sync::OnceLock;

use super::{Str, Value, entries::Entries};

/// The greatest nesting depth of a deferred object. Deeper documents are parsed at once.
pub(crate) const MAX_DEFERRED_DEPTH: usize = 64;

/// The text of a non-empty object.
pub(crate) trait Source: Send + Sync {
    /// Returns the object as the JSON encoder writes it.
    fn text(&self) -> &[u8];

    /// Returns the text that a client sent, if this is a raw extension and not a part of a stored document.
    fn sent(&self) -> Option<&str> {
        None
    }

    /// Returns the number of its own members, if that is known without parsing them.
    fn members(&self) -> Option<usize> {
        None
    }

    /// Returns the number of members and list items at all levels.
    fn values(&self) -> usize;

    /// Returns the address of the schema that the object was normalized by; 0 if it is untyped.
    fn schema(&self) -> usize;

    /// Returns a member if that takes no parsing of the others.
    fn peek(&self, _name: &str) -> Option<&Value> {
        None
    }

    /// Parses the members, sorted by name. Objects among them may be deferred in turn.
    fn parse(&self) -> Vec<(Str, Value)>;
}

/// A source, and its members once they have been read.
pub(crate) struct Deferred<S: ?Sized = dyn Source> {
    members: OnceLock<Entries>,
    pub(super) source: S,
}

impl<S: Source> Deferred<S> {
    pub(super) fn new(source: S) -> Self {
        Deferred { members: OnceLock::new(), source }
    }
}

impl Deferred {
    #[inline(never)]
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        match self.members.get() {
            Some(members) => members.get(name),
            None => self.source.peek(name).or_else(|| self.members().get(name)),
        }
    }

    #[inline(never)] // keeps the many inlined reads of ordinary maps small
    pub(super) fn members(&self) -> &Entries {
        self.members.get_or_init(|| Entries::new(self.source.parse()))
    }
}
