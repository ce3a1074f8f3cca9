//! The fields of a value that a write adds or removes as a whole, as every create does.
//!
//! Such a set is mostly just stored. So it is written as JSON at once, and parsed only if something looks into it.

use super::{
    field_set::leaf,
    items::item_keys,
    types::{Atom, ListAtom, MapAtom, Type},
};
use crate::{
    Map, Str, Value,
    json::{self, canonical::Encoded, write_quoted},
    schema::ListType,
    value::MAX_DEFERRED_DEPTH,
};

/// Returns the node that holds a value's own field and all fields below it.
///
/// # Errors
/// A list's items cannot be keyed.
pub(super) fn whole_node(value: &Value, ty: Type<'_>) -> Result<Value, String> {
    if !is_container(value) {
        return Ok(leaf());
    }
    let mut writer = Writer { out: Vec::with_capacity(1024), values: 0, depth: 0 };
    writer.node(value, ty, 1)?;
    let text = String::from_utf8(writer.out).expect("JSON is UTF-8");
    Ok(match writer.values {
        0 => leaf(),
        _ if writer.depth >= MAX_DEFERRED_DEPTH => json::decode_own(&text),
        // Copied, because shrinking the buffer costs more.
        values => Encoded::value(&text, values),
    })
}

fn is_container(value: &Value) -> bool {
    matches!(value, Value::Object(_) | Value::Array(_))
}

struct Writer {
    out: Vec<u8>,
    /// The number of members at all levels.
    values: usize,
    /// The greatest depth of a container's node.
    depth: usize,
}

impl Writer {
    fn node(&mut self, value: &Value, ty: Type<'_>, depth: usize) -> Result<(), String> {
        let (start, values) = (self.out.len(), self.values);
        self.depth = self.depth.max(depth);
        self.out.extend_from_slice(br#"{".":{}"#);
        match (value, ty.atom(Some(value))) {
            (Value::Object(members), Atom::Map(map)) if !map.atomic => self.members(members, &map, depth)?,
            (Value::Array(items), Atom::List(list)) if *list.list_type != ListType::Atomic => {
                self.items(items, &list, depth)?;
            }
            _ => {}
        }
        // Only a node with children has the membership marker.
        if self.values == values {
            self.out.truncate(start + 1)
        } else {
            self.values += 1
        }
        self.out.push(b'}');
        Ok(())
    }

    fn members(&mut self, members: &Map, map: &MapAtom<'_>, depth: usize) -> Result<(), String> {
        let mut types = map.in_order();
        for (name, value) in members {
            let Some((ty, _)) = types.member(name) else { continue };
            write_quoted(&mut self.out, *b",\"f:", name);
            self.child(value, ty, depth)?;
        }
        Ok(())
    }

    fn items(&mut self, items: &[Value], list: &ListAtom<'_>, depth: usize) -> Result<(), String> {
        let mut keyed: Vec<(Str, &Value)> = item_keys(list, items)?.into_iter().zip(items).collect();
        keyed.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for same in keyed.chunk_by(|a, b| a.0 == b.0) {
            self.out.push(b',');
            json::write_string(&mut self.out, &same[0].0);
            // Items with the same key are owned as a whole.
            self.child(if let [(_, only)] = same { only } else { &Value::Null }, list.items, depth)?;
        }
        Ok(())
    }

    /// Writes what follows a child's key.
    #[inline]
    fn child(&mut self, value: &Value, ty: Type<'_>, depth: usize) -> Result<(), String> {
        self.values += 1;
        if is_container(value) {
            self.out.push(b':');
            return self.node(value, ty, depth + 1);
        }
        self.out.extend_from_slice(b":{}");
        Ok(())
    }
}
