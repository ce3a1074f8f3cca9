//! The members of a map, with what has been computed from them.

use super::{Memo, Str, Value, name};

#[derive(Default)]
pub(super) struct Entries {
    /// Sorted by name.
    pub(super) list: Vec<(Str, Value)>,
    pub(super) memo: Memo,
}

impl Entries {
    #[inline]
    pub(super) fn new(list: Vec<(Str, Value)>) -> Self {
        Entries { list, memo: Memo::default() }
    }

    /// Adds a member that is absent.
    pub(super) fn add(&mut self, key: Str, value: Value) -> &mut Value {
        let at = self.list.partition_point(|(own, _)| name::order(own, &key).is_lt());
        crate::stacks::make_room(&mut self.list);
        self.list.insert(at, (key, value));
        &mut self.list[at].1
    }

    /// Returns the index of a member.
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        name::search(&self.list, name, |(own, _)| own)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.position(name).map(|at| &self.list[at].1)
    }
}

impl Clone for Entries {
    fn clone(&self) -> Self {
        Entries::new(self.list.clone())
    }
}
