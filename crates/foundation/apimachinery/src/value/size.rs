//! The size of a tree, and the limit on it. A body's length does not bound its tree: zero values, defaults, aliases and
//! copies multiply it.

use super::{Memo, Str, Value};

/// The size of a tree, with shared parts counted each time they occur.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of list items and object members.
    pub values: usize,
    /// The length as compact JSON, without escapes and with one byte for a scalar other than a string. An
    /// unmodified part of a stored object counts as its text.
    pub bytes: usize,
}

/// A tree over [`Size::LIMIT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the decoded object, with its defaults, exceeds the limit of {} values or {} bytes of JSON",
    Size::LIMIT.values,
    Size::LIMIT.bytes
)]
pub struct TooLarge;

impl Size {
    /// The largest object that a request may produce. Upstream can store nothing larger: it sends etcd at most 2 MiB,
    /// a value takes at least two bytes of that, and JSON is at most six times as long as protobuf.
    pub const LIMIT: Size = Size { values: 1 << 20, bytes: 12 << 20 };

    /// Measures a tree.
    ///
    /// # Errors
    /// It is over the limit. The rest of it is not visited.
    pub fn of(value: &Value) -> Result<Size, TooLarge> {
        let mut size = Size::default();
        size.add(value).map(|()| size)
    }

    /// Adds a tree.
    ///
    /// # Errors
    /// The sum is over the limit. The rest of the tree is not visited.
    pub fn add(&mut self, value: &Value) -> Result<(), TooLarge> {
        let mut bytes = 0;
        match value {
            Value::Array(items) => {
                for item in items.iter() {
                    bytes += 1 + self.add_unless_scalar(item)?;
                }
                self.grow(items.len(), bytes.max(1) + 1)
            }
            Value::Object(members) if let Some(source) = members.source() => {
                self.grow(source.values(), source.text().len())
            }
            Value::Object(members) if let Some((values, bytes)) = members.memo().and_then(Memo::size) => {
                self.grow(values, bytes)
            }
            Value::Object(members) => {
                let before = *self;
                for (name, value) in members {
                    bytes += name.len() + 4 + self.add_unless_scalar(value)?;
                }
                self.grow(members.len(), bytes.max(1) + 1)?;
                if let Some(memo) = members.memo() {
                    memo.set_size(self.values - before.values, self.bytes - before.bytes);
                }
                Ok(())
            }
            scalar => self.add_unless_scalar(scalar).and_then(|bytes| self.grow(0, bytes)),
        }
    }

    /// Adds a container. For a scalar it returns the length instead, so that the limit is checked once for many.
    #[inline(always)]
    fn add_unless_scalar(&mut self, value: &Value) -> Result<usize, TooLarge> {
        match value {
            Value::String(text) => Ok(text.len() + 2),
            Value::Array(_) | Value::Object(_) => self.add(value).map(|()| 0),
            _ => Ok(1),
        }
    }

    /// Adds a list, without the contents of its items.
    pub(crate) fn add_items(&mut self, count: usize) -> Result<(), TooLarge> {
        self.grow(count, count.max(1) + 1)
    }

    /// Adds an object, without the contents of its members.
    pub(crate) fn add_members(&mut self, members: &[(Str, Value)]) -> Result<(), TooLarge> {
        let names: usize = members.iter().map(|(name, _)| name.len() + 4).sum();
        self.grow(members.len(), names.max(1) + 1)
    }

    fn grow(&mut self, values: usize, bytes: usize) -> Result<(), TooLarge> {
        self.values += values;
        self.bytes += bytes;
        if self.values > Self::LIMIT.values || self.bytes > Self::LIMIT.bytes { Err(TooLarge) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{array, object};

    #[test]
    fn bytes_match_compact_json() {
        let value = object! { "a" => array![1, "two", array![]], "b" => object! {} };
        assert_eq!(Size::of(&value), Ok(Size { values: 5, bytes: r#"{"a":[1,"two",[]],"b":{}}"#.len() }));
    }

    #[test]
    fn shared_parts_count_each_time() {
        let doubled = (0..100).fold(Value::Null, |half, _| array![half.clone(), half]);
        assert_eq!(Size::of(&doubled), Err(TooLarge));
        assert_eq!(Size::of(&vec![Value::from("x".repeat(1 << 20)); 12].into()), Err(TooLarge));
        assert!(Size::of(&vec![Value::Null; Size::LIMIT.values].into()).is_ok());
        assert_eq!(Size::of(&vec![Value::Null; Size::LIMIT.values + 1].into()), Err(TooLarge));
    }
}
