//! Looks values up in the `enum` lists of a schema.

use std::{collections::HashMap, hash::BuildHasher};

use crate::{Value, value::Content};

/// The number of entries that one validation searches in order, before an index is worth its cost.
const SCANNED_BEFORE_INDEX: usize = 10_000;

/// The indexes of one validation, without which it would compare each of many values with each of many entries.
#[derive(Default)]
pub(super) struct Enumerations {
    scanned: usize,
    /// For the address of a list in the schema, the sorted hashes of its entries, with their positions.
    indexes: HashMap<*const Value, Vec<(u64, usize)>>,
}

impl Enumerations {
    /// Returns whether a list has a value.
    pub(super) fn contains(&mut self, listed: &[Value], value: &Value) -> bool {
        if self.scanned < SCANNED_BEFORE_INDEX {
            self.scanned += listed.len();
            return listed.iter().any(|entry| same_enum(value, entry));
        }
        let hasher = self.indexes.hasher().clone();
        let hash = |value: &Value| match value.as_f64() {
            Some(number) => hasher.hash_one(Content(&Value::Float(number))),
            None => hasher.hash_one(Content(value)),
        };
        let index = self.indexes.entry(listed.as_ptr()).or_insert_with(|| {
            let mut index: Vec<(u64, usize)> = listed.iter().map(hash).zip(0..).collect();
            index.sort_unstable();
            index
        });
        let is_at = |wanted: u64| {
            let rest = &index[index.partition_point(|(own, _)| *own < wanted)..];
            rest.iter().take_while(|(own, _)| *own == wanted).any(|(_, i)| same_enum(value, &listed[*i]))
        };
        is_at(hash(value)) || matches!(value, Value::Float(number) if is_at(hash(&Value::Float(number.trunc()))))
    }
}

/// Returns whether a value equals an enum entry. Go converts numbers to the entry's type.
fn same_enum(value: &Value, listed: &Value) -> bool {
    match (value, listed) {
        (Value::Null, _) => false,
        (Value::Int(v), Value::Float(l)) => *v as f64 == *l,
        (Value::Float(v), Value::Int(l)) => v.trunc() == *l as f64,
        _ => value == listed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_agrees_with_a_scan() {
        let all =
            br#"[null,true,0,-0.0,-0.5,1,1.0,1.5,2.5,9007199254740992,9007199254740993,"1","",[1],[1.5],{"a":1}]"#;
        let all = crate::json::decode(all).expect("JSON");
        let all = all.as_array().expect("a list");
        for listed in all.windows(1).chain(all.windows(3)) {
            let mut indexed = Enumerations { scanned: SCANNED_BEFORE_INDEX, ..Enumerations::default() };
            for value in all {
                let expected = Enumerations::default().contains(listed, value);
                assert_eq!(indexed.contains(listed, value), expected, "{value:?} in {listed:?}");
            }
        }
    }
}
