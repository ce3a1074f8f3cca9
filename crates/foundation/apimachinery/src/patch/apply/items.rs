//! Computes the keys that identify list items.

use super::{
    element::{key_of, single_key, value_key},
    types::{Atom, ListAtom, key_default},
};
use crate::{Str, Value, go_text::quote, schema::ListType, value::Seen};

/// Returns the keys that occur more than once.
pub(super) fn repeated_keys<'k>(keys: impl Iterator<Item = &'k Str>) -> Seen<&'k Str> {
    let mut seen = Seen::default();
    keys.filter(|key| !seen.insert(*key)).collect()
}

/// Returns the keys of all items, or upstream's error message.
pub(super) fn item_keys(list: &ListAtom<'_>, items: &[Value]) -> Result<Vec<Str>, String> {
    let mut keys = Vec::with_capacity(items.len());
    for (i, item) in items.iter().enumerate() {
        keys.push(item_key(list, i, item).map_err(|e| format!("element {i}: {e}"))?);
    }
    Ok(keys)
}

/// Returns an item's serialized path element, or upstream's error message.
pub(super) fn item_key(list: &ListAtom<'_>, index: usize, item: &Value) -> Result<Str, String> {
    match list.list_type {
        ListType::Atomic => Ok(format!("i:{index}").into()),
        ListType::Set => match item {
            Value::Object(_) => Err("associative list without keys has an element that's a map type".into()),
            Value::Array(_) => Err("not supported: associative list with lists as elements".into()),
            Value::Null => Err("associative list without keys has an element that's an explicit null".into()),
            scalar => Ok(value_key(scalar)),
        },
        ListType::Map(names) => match item {
            Value::Object(members) => {
                let Atom::Map(map) = list.items.atom(Some(item)) else {
                    return Err("associative list with keys may not have non-map elements".into());
                };
                if let [name] = &names[..]
                    && let Some(value) = members.get(name)
                {
                    return Ok(single_key(name, value));
                }
                let mut key: Vec<(&str, Value)> = Vec::with_capacity(names.len());
                // Missing members without a default are omitted from the key, unless that leaves it empty.
                for name in names {
                    let value = members.get(name).cloned().or_else(|| key_default(&map, name));
                    key.extend(value.map(|value| (name.as_str(), value)));
                }
                if key.is_empty() {
                    let quoted: Vec<String> = names.iter().map(|name| quote(name)).collect();
                    return Err(format!(
                        "associative list with keys has an element that omits all key fields [{}] (and doesn't have default \
                         values for any key fields)",
                        quoted.join(" ")
                    ));
                }
                key.sort_unstable_by(|a, b| a.0.cmp(b.0));
                Ok(key_of(key.iter().map(|(k, v)| (*k, v))))
            }
            Value::Null => Err("associative list with keys may not have a null element".into()),
            _ => Err("associative list with keys may not have non-map elements".into()),
        },
    }
}
