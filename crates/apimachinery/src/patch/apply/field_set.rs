//! Field sets in their `managedFields` form: an object keyed by path elements. `{}` is a field in the set; `{".":{},…}`
//! is one that also has descendants in the set; without `.`, only the descendants are in the set.
//!
//! All operations preserve that form and share unchanged subtrees, so managers unaffected by an update cost nothing.

use super::element::Element;
use crate::{Map, Str, Value, json::JsonError, value::order};

const SELF: &str = ".";

/// An error parsing `fieldsV1`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldSetError {
    /// A value that is not an object.
    #[error("fieldsV1 is not an object")]
    NotAnObject,
    /// A key without a kind prefix.
    #[error("key must be 2 characters long:")]
    TooShort,
    /// A key without a colon after its kind.
    #[error("missing colon: {0}")]
    NoColon(String),
    /// A key containing invalid JSON.
    #[error("{0}")]
    Json(JsonError),
    /// An associative list key that is not an object.
    #[error("expected an object: {0}")]
    NoObject(String),
    /// An index key that is not a number.
    #[error("not an index: {0}")]
    NoIndex(String),
}

/// A set of fields of an object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FieldSet(pub(super) Map);

impl FieldSet {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a set from paths of member names: `&[&["metadata"], &["spec", "replicas"]]`.
    pub fn of_fields(paths: &[&[&str]]) -> Self {
        let mut set = FieldSet::new();
        for path in paths {
            let mut node = leaf();
            for name in path.iter().rev() {
                node = Value::Object(Map::from_entries(vec![(super::element::field_key(name), node)]));
            }
            if let Value::Object(one) = node {
                set = set.union(&FieldSet(one));
            }
        }
        set
    }

    /// Wraps `fieldsV1` unchecked, for data this server has written or validated.
    pub(super) fn trusted(fields: &Value) -> Self {
        FieldSet(fields.as_object().cloned().unwrap_or_default())
    }

    /// Reads `fieldsV1`. Elements of unknown kinds are dropped.
    ///
    /// # Errors
    /// An element is malformed.
    pub fn from_value(fields: &Value) -> Result<Self, FieldSetError> {
        match fields {
            Value::Null => Ok(FieldSet::new()),
            Value::Object(members) => {
                // The root object is not a field.
                let as_is = members.get(SELF).is_none() && is_canonical(members);
                Ok(FieldSet(if as_is { members.clone() } else { canonical(members)? }))
            }
            _ => Err(FieldSetError::NotAnObject),
        }
    }

    /// Returns the set as `fieldsV1`.
    pub fn to_value(&self) -> Value {
        Value::Object(self.0.clone())
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the set contains a path of serialized elements.
    pub fn has(&self, path: &[Str]) -> bool {
        let mut at = &self.0;
        for (i, key) in path.iter().enumerate() {
            match at.get(key) {
                Some(Value::Object(next)) if i + 1 == path.len() => return is_member(next),
                Some(Value::Object(next)) => at = next,
                _ => return false,
            }
        }
        false
    }

    /// Returns the fields in either set.
    pub fn union(&self, other: &FieldSet) -> FieldSet {
        if self.is_empty() && !other.0.contains_key(SELF) {
            return other.clone();
        }
        self.changed(union(&self.0, &other.0))
    }

    /// Returns the union of all sets. They are merged pairwise, since merging in sequence would cost the size of the
    /// result for each small set.
    pub(super) fn union_of(mut sets: Vec<FieldSet>) -> FieldSet {
        while sets.len() > 1 {
            let mut pairs = sets.into_iter();
            let mut joined = Vec::with_capacity(pairs.len().div_ceil(2));
            while let Some(one) = pairs.next() {
                joined.push(match pairs.next() {
                    Some(other) => one.union(&other),
                    None => one,
                });
            }
            sets = joined;
        }
        sets.pop().unwrap_or_default()
    }

    /// Returns the fields in both sets.
    pub fn intersection(&self, other: &FieldSet) -> FieldSet {
        self.changed(intersection(&self.0, &other.0))
    }

    /// Returns the fields not in the other set, keeping descendants of its fields.
    pub fn difference(&self, other: &FieldSet) -> FieldSet {
        self.changed(difference(&self.0, &other.0))
    }

    /// Returns the fields that are neither in the other set nor descendants of its fields.
    pub fn recursive_difference(&self, other: &FieldSet) -> FieldSet {
        self.changed(recursive_difference(&self.0, &other.0))
    }

    fn changed(&self, to: Option<Map>) -> FieldSet {
        to.map_or_else(|| self.clone(), FieldSet)
    }

    /// Returns all field paths as serialized elements, in upstream's order: at each level the fields first, then their
    /// descendants. Their memory is taken from `room`, in bytes; a last path, `...`, stands for those that do not fit.
    pub(super) fn paths(&self, room: &mut usize) -> Vec<Vec<Str>> {
        let mut out = Vec::new();
        if collect_paths(&self.0, &mut Vec::new(), &mut out, room).is_none() {
            out.push(vec![Str::new_static("...")]);
        }
        out
    }

    /// Keeps the fields along, at or below one of these paths of member names and `*` (any element).
    pub(super) fn include(&self, patterns: &[Vec<Str>]) -> FieldSet {
        let patterns: Vec<&[Str]> = patterns.iter().map(Vec::as_slice).collect();
        FieldSet(include(&self.0, &patterns))
    }
}

/// Returns a node without children.
pub(super) fn leaf() -> Value {
    Value::object()
}

/// Returns whether a node's own field is in the set.
pub(super) fn is_member(node: &Map) -> bool {
    node.is_empty() || node.contains_key(SELF)
}

/// Returns whether a node has children.
pub(super) fn has_children(node: &Map) -> bool {
    match node.len() {
        0 => false,
        1 => !node.contains_key(SELF),
        _ => true,
    }
}

/// Returns a node's children.
pub(super) fn children(node: &Map) -> impl Iterator<Item = (&Str, &Map)> {
    node.iter().filter_map(|(k, v)| if k == SELF { None } else { Some((k, v.as_object()?)) })
}

/// Builds a node, unless it would be empty. `below` may be in any order.
pub(super) fn node(member: bool, mut below: Vec<(Str, Value)>) -> Option<Value> {
    match (member, below.is_empty()) {
        (false, true) => None,
        (true, true) => Some(leaf()),
        (true, false) => {
            below.insert(0, (Str::new_static(SELF), leaf()));
            Some(Value::Object(Map::from_entries(below)))
        }
        (false, false) => Some(Value::Object(Map::from_entries(below))),
    }
}

fn with_member(below: Map, member: bool) -> Option<Value> {
    node(member, below.into_entries())
}

/// Rebuilds node `a` with the given membership and children (`None` keeps the existing ones).
fn rebuilt(a: &Map, below: Option<Map>, member: bool) -> Option<Value> {
    match below {
        None if member == is_member(a) => Some(Value::Object(a.clone())),
        None => {
            let mut below = a.clone();
            below.remove(SELF);
            with_member(below, member)
        }
        Some(below) => with_member(below, member),
    }
}

/// A function that combines both sides' nodes at one key; returning none drops it.
type Combine<'f> = &'f dyn Fn(Option<&Map>, Option<&Map>) -> Option<Value>;

/// The size ratio above which the larger set is searched instead of traversed.
const FAR_LARGER: usize = 16;

/// Runs [`zip`] for the keys of `a`, so that a small set stays cheap however large the other is.
fn zip_into(a: &Map, b: &Map, combine: Combine<'_>) -> Option<Map> {
    if b.len() / FAR_LARGER <= a.len() {
        return zip(a, b, combine);
    }
    let found = a.iter().filter_map(|(key, _)| Some((key.clone(), b.get(key)?.clone())));
    zip(a, &Map::from_sorted(found.collect()), combine)
}

/// Traverses two sets in lockstep, skipping membership markers. Returns `None` if `a` is unchanged.
fn zip(a: &Map, b: &Map, combine: Combine<'_>) -> Option<Map> {
    let mut out: Vec<(Str, Value)> = Vec::new();
    let mut changed = false;
    let (mut left, mut right) = (a.iter().peekable(), b.iter().peekable());
    let mut seen = 0; // unchanged nodes of `a`, copied on the first change
    while let Some((key, va, vb)) = next_pair(&mut left, &mut right) {
        if key == SELF {
            seen += usize::from(va.is_some());
            continue;
        }
        let combined = combine(va.and_then(Value::as_object), vb.and_then(Value::as_object));
        let same = match (&combined, va) {
            (Some(Value::Object(new)), Some(Value::Object(old))) => new.shares(old),
            (None, None) => true,
            _ => false,
        };
        if !same && !changed {
            changed = true;
            // Most intersections are empty, and need no room.
            if seen > 0 || combined.is_some() {
                out.reserve(a.len() + 1);
            }
            out.extend(a.iter().take(seen).filter(|(k, _)| k != SELF).cloned());
        }
        seen += usize::from(va.is_some());
        if changed && let Some(value) = combined {
            out.push((key.clone(), value));
        }
    }
    changed.then(|| Map::from_sorted(out))
}

type Entries<'m> = std::iter::Peekable<std::slice::Iter<'m, (Str, Value)>>;

/// Returns the next key of two sorted lists, and its value in each.
pub(super) fn next_pair<'m>(
    a: &mut Entries<'m>,
    b: &mut Entries<'m>,
) -> Option<(&'m Str, Option<&'m Value>, Option<&'m Value>)> {
    match (a.peek(), b.peek()) {
        (None, None) => None,
        (Some((ka, _)), Some((kb, _))) => match order(ka, kb) {
            std::cmp::Ordering::Less => a.next().map(|(k, v)| (k, Some(v), None)),
            std::cmp::Ordering::Greater => b.next().map(|(k, v)| (k, None, Some(v))),
            std::cmp::Ordering::Equal => {
                let right = b.next().map(|(_, v)| v);
                a.next().map(|(k, v)| (k, Some(v), right))
            }
        },
        (Some(_), None) => a.next().map(|(k, v)| (k, Some(v), None)),
        (None, Some(_)) => b.next().map(|(k, v)| (k, None, Some(v))),
    }
}

fn union(a: &Map, b: &Map) -> Option<Map> {
    if b.is_empty() || a.shares(b) {
        return None;
    }
    zip(a, b, &|a, b| match (a, b) {
        (Some(a), Some(b)) => rebuilt(a, union(a, b), is_member(a) || is_member(b)),
        (Some(one), None) | (None, Some(one)) => Some(Value::Object(one.clone())),
        (None, None) => None,
    })
}

fn intersection(a: &Map, b: &Map) -> Option<Map> {
    if a.is_empty() || a.shares(b) {
        return None;
    }
    if b.is_empty() {
        return Some(Map::new());
    }
    zip_into(a, b, &|a, b| {
        let (a, b) = (a?, b?);
        rebuilt(a, intersection(a, b), is_member(a) && is_member(b))
    })
}

fn difference(a: &Map, b: &Map) -> Option<Map> {
    if a.is_empty() || b.is_empty() {
        return None;
    }
    zip_into(a, b, &|a, b| {
        let a = a?;
        match b {
            None => Some(Value::Object(a.clone())),
            Some(b) => rebuilt(a, difference(a, b), is_member(a) && !is_member(b)),
        }
    })
}

fn recursive_difference(a: &Map, b: &Map) -> Option<Map> {
    if b.is_empty() {
        return None;
    }
    zip_into(a, b, &|a, b| {
        let a = a?;
        match b {
            None => Some(Value::Object(a.clone())),
            Some(b) if is_member(b) => None,
            Some(b) => rebuilt(a, recursive_difference(a, b), is_member(a)),
        }
    })
}

fn include(set: &Map, patterns: &[&[Str]]) -> Map {
    let mut out = Vec::new();
    for (key, below_key) in children(set) {
        let name = key.strip_prefix("f:");
        let matching: Vec<&[Str]> = patterns
            .iter()
            .filter(|p| p.first().is_some_and(|step| step == "*" || name == Some(step.as_str())))
            .map(|p| &p[1..])
            .collect();
        if matching.iter().any(|rest| rest.is_empty()) {
            out.push((key.clone(), Value::Object(below_key.clone())));
        } else if !matching.is_empty()
            && let Some(kept) = with_member(include(below_key, &matching), is_member(below_key))
        {
            out.push((key.clone(), kept));
        }
    }
    Map::from_entries(out)
}

fn collect_paths(set: &Map, prefix: &mut Vec<Str>, out: &mut Vec<Vec<Str>>, room: &mut usize) -> Option<()> {
    const PER_PATH: usize = 256;
    let mut sorted: Vec<(Option<Element>, &Str, &Map)> =
        children(set).map(|(k, v)| (Element::parse(k).ok().flatten(), k, v)).collect();
    sorted.sort_by(|a, b| a.0.cmp(&b.0));
    for (_, key, node) in &sorted {
        if is_member(node) {
            let path = prefix.iter().chain([*key]);
            *room = room.checked_sub(PER_PATH + path.clone().map(|key| size_of::<Str>() + key.len()).sum::<usize>())?;
            out.push(path.cloned().collect());
        }
    }
    for (_, key, node) in sorted {
        prefix.push(key.clone());
        collect_paths(node, prefix, out, room)?;
        prefix.pop();
    }
    Some(())
}

/// Returns whether all elements are in [`Element::serialized`] form and no node is redundant.
fn is_canonical(set: &Map) -> bool {
    set.iter().all(|(key, value)| {
        let Value::Object(node) = value else { return false };
        if key == SELF {
            return node.is_empty() && set.len() > 1;
        }
        let well_formed =
            key.starts_with("f:") || matches!(Element::parse(key), Ok(Some(element)) if element.serialized() == *key);
        well_formed && is_canonical(node)
    })
}

/// Rewrites a set in canonical form.
fn canonical(set: &Map) -> Result<Map, FieldSetError> {
    let mut nodes: Vec<(Str, Value)> = Vec::with_capacity(set.len());
    for (key, value) in set {
        if key == SELF {
            continue;
        }
        let Some(element) = Element::parse(key)? else { continue };
        let node_of = match value {
            Value::Null => Map::new(),
            Value::Object(node) => node.clone(),
            _ => return Err(FieldSetError::NotAnObject),
        };
        let inner = canonical(&node_of)?;
        let member = is_member(&node_of) || inner.is_empty();
        if let Some(value) = with_member(inner, member) {
            nodes.push((element.serialized(), value));
        }
    }
    // Different spellings may denote the same element.
    nodes.sort_by(|a, b| a.0.cmp(&b.0));
    let mut out: Vec<(Str, Value)> = Vec::with_capacity(nodes.len());
    let mut nodes = nodes.into_iter().peekable();
    while let Some((key, value)) = nodes.next() {
        let mut same = vec![value];
        while let Some((_, other)) = nodes.next_if(|(next, _)| *next == key) {
            same.push(other);
        }
        let joined = match same.pop() {
            Some(only) if same.is_empty() => only,
            last => {
                let sets =
                    same.into_iter().chain(last).map(|node| FieldSet(Map::from_sorted(vec![(key.clone(), node)])));
                FieldSet::union_of(sets.collect()).0.get(&key).cloned().unwrap_or_default()
            }
        };
        out.push((key, joined));
    }
    Ok(Map::from_sorted(out))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::patch::testing::json;

    fn set(text: &str) -> FieldSet {
        FieldSet::from_value(&json(text)).expect(text)
    }

    #[test]
    fn sets_are_read_into_one_form() {
        let check = |text: &str, want: &str| assert_eq!(set(text).to_value(), json(want), "{text}");
        check(r#"{"f:a":{".":{}}}"#, r#"{"f:a":{}}"#);
        check(r#"{".":{},"f:a":{"x:y":{}}}"#, r#"{"f:a":{}}"#);
        check(r#"{".":{},"f:a":{}}"#, r#"{"f:a":{}}"#);
        check(r#"{"k:{\"b\":1, \"a\":2}":{"f:x":{}}}"#, r#"{"k:{\"a\":2,\"b\":1}":{"f:x":{}}}"#);
        check(r#"{"f:a":null,"x:y":1,"f:b":{".":1}}"#, r#"{"f:a":{},"f:b":{}}"#);
        assert!(FieldSet::from_value(&json(r#"{"bad":{}}"#)).is_err());
        assert_eq!(FieldSet::from_value(&json(r#"{"f:a":{"f:b":"c"}}"#)), Err(FieldSetError::NotAnObject));
    }

    #[test]
    fn algebra() {
        let a = set(r#"{"f:a":{".":{},"f:x":{},"f:y":{}},"f:b":{}}"#);
        let b = set(r#"{"f:a":{"f:x":{},"f:z":{}},"f:c":{}}"#);
        assert_eq!(a.union(&b), set(r#"{"f:a":{".":{},"f:x":{},"f:y":{},"f:z":{}},"f:b":{},"f:c":{}}"#));
        assert_eq!(a.intersection(&b), set(r#"{"f:a":{"f:x":{}}}"#));
        assert_eq!(a.difference(&b), set(r#"{"f:a":{".":{},"f:y":{}},"f:b":{}}"#));
        assert_eq!(a.difference(&set(r#"{"f:a":{}}"#)), set(r#"{"f:a":{"f:x":{},"f:y":{}},"f:b":{}}"#));
        assert_eq!(a.recursive_difference(&set(r#"{"f:a":{}}"#)), set(r#"{"f:b":{}}"#));
        assert_eq!(a.recursive_difference(&b), set(r#"{"f:a":{".":{},"f:y":{}},"f:b":{}}"#));
        assert_eq!(a.difference(&a), FieldSet::new());
        assert_eq!(set(r#"{"f:a":{}}"#).union(&set(r#"{"f:a":{"f:x":{}}}"#)), set(r#"{"f:a":{".":{},"f:x":{}}}"#));
    }

    #[test]
    fn what_does_not_change_is_shared() {
        let a = set(r#"{"f:a":{".":{},"f:x":{}},"f:b":{}}"#);
        assert!(a.difference(&set(r#"{"f:c":{},"f:a":{"f:q":{}}}"#)).0.shares(&a.0));
        assert!(a.union(&set(r#"{"f:b":{}}"#)).0.shares(&a.0));
    }

    #[test]
    fn paths_list_fields_before_what_is_below() {
        let s = set(r#"{"f:a":{".":{},"f:x":{}},"f:b":{},"f:l":{"k:{\"n\":10}":{},"k:{\"n\":9}":{"f:n":{}}}}"#);
        let shown: Vec<String> =
            s.paths(&mut 4096).iter().map(|p| p.iter().map(|k| super::super::element::display(k)).collect()).collect();
        assert_eq!(shown, [".a", ".b", ".a.x", ".l[n=10]", ".l[n=9].n"]);
        assert_eq!(s.paths(&mut 300), [["f:a"], ["..."]]);
    }

    #[test]
    fn include_keeps_what_leads_to_the_pattern() {
        let s = set(r#"{"f:spec":{"f:c":{"k:{\"n\":1}":{".":{},"f:r":{"f:cpu":{}},"f:i":{}}},"f:x":{}},"f:m":{}}"#);
        let pattern = vec!["spec".into(), "c".into(), "*".into(), "r".into()];
        assert_eq!(s.include(&[pattern]), set(r#"{"f:spec":{"f:c":{"k:{\"n\":1}":{".":{},"f:r":{"f:cpu":{}}}}}}"#));
    }
}
