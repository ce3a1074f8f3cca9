//! Running totals of a store's current keys, in groups that the caller defines.

use std::collections::HashMap;

use parking_lot::RwLock;

/// Returns the group of a key, if it is in one.
pub type GroupOf = Box<dyn Fn(&str) -> Option<&str> + Send + Sync>;

/// A number of current keys, with the bytes of their records and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of keys.
    pub keys: u64,
    /// What they take in the store, without their history.
    pub bytes: u64,
}

impl Size {
    pub(crate) fn add(&mut self, other: Size) {
        self.keys += other.keys;
        self.bytes += other.bytes;
    }

    pub(crate) fn remove(&mut self, other: Size) {
        self.keys -= other.keys;
        self.bytes -= other.bytes;
    }
}

/// The size of each group. The store counts a write before it acknowledges it.
pub struct KeyGroups {
    group_of: GroupOf,
    sizes: RwLock<HashMap<Box<str>, Size>>,
}

impl KeyGroups {
    pub(crate) fn new(group_of: GroupOf) -> Self {
        KeyGroups { group_of, sizes: RwLock::default() }
    }

    /// Returns the size of one group.
    pub fn size(&self, group: &str) -> Size {
        self.sizes.read().get(group).copied().unwrap_or_default()
    }

    /// Returns the groups that have keys, in no order.
    pub fn all(&self) -> Vec<(String, Size)> {
        self.sizes.read().iter().map(|(group, size)| (group.to_string(), *size)).collect()
    }

    /// Counts a change of one key.
    pub(crate) fn replace(&self, key: &str, before: Size, after: Size) {
        let Some(group) = (self.group_of)(key) else { return };
        let mut sizes = self.sizes.write();
        match sizes.get_mut(group) {
            Some(size) => {
                size.add(after);
                size.remove(before);
                if size.keys == 0 {
                    sizes.remove(group);
                }
            }
            None if after.keys > 0 => drop(sizes.insert(group.into(), after)),
            None => {}
        }
    }
}
