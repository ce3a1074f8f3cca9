//! The members of a map, with a one-byte hash of each name. As in a Swiss table, a lookup compares all hashes at once.

use std::sync::atomic::{
    AtomicU64,
    Ordering::{Acquire, Relaxed, Release},
};

use wide::u8x16;

use super::{Memo, Str, Value, name};

/// The number of leading members that have a tag.
const TAGGED: usize = 16;

/// Members that are sorted by name.
#[derive(Default)]
pub(super) struct Entries {
    list: Vec<(Str, Value)>,
    /// The [`tag`] of each name, in little-endian order, and then zeros. All are zero until the first lookup.
    tags: [AtomicU64; 2],
    pub(super) memo: Memo,
}

impl Entries {
    #[inline]
    pub(super) fn new(list: Vec<(Str, Value)>) -> Self {
        Entries { list, ..Entries::default() }
    }

    #[inline]
    pub(super) fn list(&self) -> &[(Str, Value)] {
        &self.list
    }

    /// Returns the members, for a change of their values only.
    #[inline]
    pub(super) fn values_mut(&mut self) -> &mut [(Str, Value)] {
        &mut self.list
    }

    /// Returns the list for any change that keeps it sorted.
    pub(super) fn list_mut(&mut self) -> &mut Vec<(Str, Value)> {
        self.set_tags(0);
        &mut self.list
    }

    pub(super) fn into_list(self) -> Vec<(Str, Value)> {
        self.list
    }

    /// Adds a member that is absent.
    pub(super) fn add(&mut self, key: Str, value: Value) -> &mut Value {
        let at = self.list.partition_point(|(own, _)| name::order(own, &key).is_lt());
        if let Some(tags) = self.tags().filter(|_| at < TAGGED) {
            let later = u128::MAX << (8 * at);
            self.set_tags(tags & !later | u128::from(tag(&key)) << (8 * at) | (tags & later) << 8);
        }
        crate::stacks::make_room(&mut self.list);
        self.list.insert(at, (key, value));
        &mut self.list[at].1
    }

    pub(super) fn remove(&mut self, at: usize) -> Value {
        if let Some(tags) = self.tags().filter(|_| at < TAGGED) {
            let (later, last) = (u128::MAX << (8 * at), self.list.get(TAGGED).map_or(0, |(own, _)| tag(own)));
            self.set_tags(tags & !later | tags >> 8 & later | u128::from(last) << (8 * (TAGGED - 1)));
        }
        self.list.remove(at).1
    }

    /// Returns the index of a member.
    #[inline]
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        let offset = std::ptr::from_ref(self.get(name)?).addr() - self.list.as_ptr().addr();
        Some(offset / size_of::<(Str, Value)>())
    }

    /// Returns a member. All rare cases are tail calls, so that the usual ones save no registers.
    #[inline(never)]
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        let Some(tags) = self.tags() else { return self.tag_and_get(name) };
        let matches = u8x16::new(tags.to_le_bytes()).cmp_eq(u8x16::new([tag(name); 16])).move_mask();
        if matches == 0 {
            return if self.list.len() > TAGGED { self.search(name, TAGGED) } else { None };
        }
        let first = matches.trailing_zeros() as usize;
        match self.list.get(first) {
            Some((own, value)) if name::is_same_short(own, name) => Some(value),
            _ => self.search(name, first),
        }
    }

    #[inline(never)]
    fn search(&self, name: &str, start: usize) -> Option<&Value> {
        let rest = self.list.get(start..)?;
        name::search(rest, name, |(own, _)| own).map(|at| &rest[at].1)
    }

    #[inline(never)]
    fn tag_and_get(&self, name: &str) -> Option<&Value> {
        self.list.first()?;
        let tagged = &self.list[..self.list.len().min(TAGGED)];
        self.set_tags(tagged.iter().rfold(0, |tags, (own, _)| tags << 8 | u128::from(tag(own))));
        self.get(name)
    }

    #[inline]
    fn tags(&self) -> Option<u128> {
        let low = self.tags[0].load(Acquire);
        (low != 0).then(|| u128::from(low) | u128::from(self.tags[1].load(Relaxed)) << 64)
    }

    /// Threads that share the members may do this at once, since they write the same.
    #[inline]
    fn set_tags(&self, tags: u128) {
        self.tags[1].store((tags >> 64) as u64, Relaxed);
        self.tags[0].store(tags as u64, Release);
    }
}

impl Clone for Entries {
    fn clone(&self) -> Self {
        let copy = Entries::new(self.list.clone());
        copy.set_tags(self.tags().unwrap_or_default());
        copy
    }
}

/// Returns a hash of a name that is not zero.
#[inline]
fn tag(name: &str) -> u8 {
    let middle = name.as_bytes().get(name.len() / 2).copied().unwrap_or_default();
    (name.len() as u8).wrapping_mul(27).wrapping_add(middle) | 0x80
}
