//! Helpers for computed defaults. A field counts as unset if it has its Go zero value: strings when empty, numbers when
//! zero, and pointers only when absent.

use apimachinery::{Map, Str, Value, meta::Quantity, object, value::Size};

/// Defaults an absent or empty string.
pub(crate) fn text(object: &mut Value, key: &str, default: &'static str) {
    if object.get(key).is_none_or(|v| v.is_null() || v.as_str() == Some("")) {
        object.make_object().insert(key, default);
    }
}

/// Defaults an absent or zero number.
pub(crate) fn number(object: &mut Value, key: &str, default: i64) {
    if object.get(key).is_none_or(|v| v.is_null() || v.as_i64() == Some(0)) {
        object.make_object().insert(key, default);
    }
}

/// Defaults an absent member.
pub(crate) fn pointer(object: &mut Value, key: &str, default: impl Into<Value>) {
    if object.get(key).is_none_or(Value::is_null) {
        object.make_object().insert(key, default);
    }
}

/// Defaults an absent object to an empty one and returns it for further defaulting.
pub(crate) fn part<'a>(object: &'a mut Value, key: &str) -> &'a mut Value {
    pointer(object, key, object! {});
    object.get_mut(key).expect("set above")
}

/// Applies the rule to the object at `key`, if present.
pub(crate) fn within(object: &mut Value, key: &str, rule: impl FnOnce(&mut Value)) {
    if object.get(key).is_some_and(|v| matches!(v, Value::Object(_))) {
        rule(object.get_mut(key).expect("found above"));
    }
}

/// Applies the rule to every item of the list at `key`. Stops once the list alone exceeds [`Size::LIMIT`], for which the
/// object is refused.
pub(crate) fn each(object: &mut Value, key: &str, mut rule: impl FnMut(&mut Value)) {
    if object.get(key).and_then(Value::as_array).is_some_and(|items| !items.is_empty()) {
        let items = object.get_mut(key).and_then(Value::as_array_mut).expect("found above");
        let mut size = (items.len() > 16).then(Size::default); // short lists are not worth measuring
        for item in items {
            rule(item);
            if size.as_mut().is_some_and(|size| size.add(item).is_err()) {
                return;
            }
        }
    }
}

/// Like [`each`], for a rule that looks only at the item. Items that a write left alone have their defaults, and are not
/// even parsed.
pub(crate) fn each_written(object: &mut Value, key: &str, mut rule: impl FnMut(&mut Value)) {
    if object.get(key).and_then(Value::as_array).is_some_and(|items| items.iter().any(is_written)) {
        each(object, key, |item| {
            if is_written(item) {
                rule(item);
            }
        });
    }
}

/// Returns whether a value may lack defaults, because it is not an unmodified part of a stored object.
pub(crate) fn is_written(value: &Value) -> bool {
    !value.as_object().is_some_and(Map::is_stored)
}

/// Copies the members of `from` that are missing in `to`.
pub(crate) fn fill(object: &mut Value, from: &str, to: &str) {
    let Some(source) = object.get(from).and_then(Value::as_object).filter(|m| !m.is_empty()).cloned() else { return };
    let target = object.get(to).and_then(Value::as_object);
    let missing = source.iter().filter(|(key, _)| !target.is_some_and(|t| t.contains_key(key))).cloned().collect();
    set_all(object, &[to], missing);
}

/// Sets members of the map at a path, which is made only if there are any. One by one, each would shift the others.
pub(crate) fn set_all(object: &mut Value, path: &[&str], members: Vec<(Str, Value)>) {
    if !members.is_empty() {
        object.at_mut(path).make_object().extend(members);
    }
}

/// Rounds a resource list's quantities up to milli-units. Only finer quantities have one of the checked suffixes, or
/// a negative exponent, in canonical form.
pub(crate) fn round(object: &mut Value, key: &str) {
    let is_fine = |v: &Value| v.as_str().is_some_and(|text| text.ends_with(['n', 'u']) || text.contains("e-"));
    if !object.get(key).and_then(Value::as_object).is_some_and(|list| list.values().any(is_fine)) {
        return;
    }
    let list = object.get_mut(key).and_then(Value::as_object_mut).expect("found above");
    for (_, value) in list.iter_mut().filter(|(_, v)| is_fine(v)) {
        if let Ok(mut quantity) = Quantity::from_value(value) {
            quantity.round_up(-3);
            *value = Value::from(quantity.text());
        }
    }
}

/// Returns whether a list or object is empty or absent.
pub(crate) fn is_empty(value: Option<&Value>) -> bool {
    match value {
        None | Some(Value::Null) => true,
        Some(Value::Array(items)) => items.is_empty(),
        Some(Value::Object(map)) => map.is_empty(),
        Some(Value::String(text)) => text.is_empty(),
        Some(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_counts_as_unset_depends_on_the_type() {
        let mut v = object! { "empty" => "", "zero" => 0, "null" => Value::Null };
        text(&mut v, "empty", "a");
        number(&mut v, "zero", 1);
        pointer(&mut v, "zero", 2);
        pointer(&mut v, "null", 3);
        pointer(&mut v, "absent", 4);
        assert_eq!(v, object! { "empty" => "a", "zero" => 1, "null" => 3, "absent" => 4 });
    }

    #[test]
    fn nothing_is_unshared_when_nothing_is_missing() {
        let mut v =
            object! { "a" => "x", "limits" => object! { "cpu" => "1" }, "requests" => object! { "cpu" => "1" } };
        let before = v.as_object().expect("an object").clone();
        text(&mut v, "a", "y");
        fill(&mut v, "limits", "requests");
        each(&mut v, "none", |_| unreachable!("there is no list"));
        assert!(v.as_object().expect("an object").shares(&before));
    }
}
