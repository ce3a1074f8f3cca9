//! Field sets in their `managedFields` form: an object keyed by path elements. `{}` is a field in the set; `{".":{},…}`
//! is one that also has descendants in the set; without `.`, only the descendants are in the set.
//!
//! All operations preserve that form and share unchanged subtrees, so managers unaffected by an update cost nothing.

use std::cmp::Ordering;

use super::element::Element;
use crate::{
    Map, Str, Value,
    json::JsonError,
    stacks::make_room,
    value::name::{is_same, order},
};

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
        fn below(sorted: &[&[&str]], depth: usize) -> Vec<(Str, Value)> {
            let nodes = sorted.chunk_by(|a, b| a.get(depth) == b.get(depth)).filter_map(|paths| {
                let key = super::element::field_key(paths[0].get(depth)?);
                Some((key, node(paths[0].len() == depth + 1, below(paths, depth + 1))?))
            });
            nodes.collect()
        }
        let mut paths = paths.to_vec();
        paths.sort_unstable();
        FieldSet(Map::from_sorted(below(&paths, 0)))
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
        self.combined(Operation::Union, other)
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
        self.combined(Operation::Intersection, other)
    }

    /// Returns the fields not in the other set, keeping descendants of its fields.
    pub fn difference(&self, other: &FieldSet) -> FieldSet {
        self.combined(Operation::Difference, other)
    }

    /// Returns the fields that are neither in the other set nor descendants of its fields.
    pub fn recursive_difference(&self, other: &FieldSet) -> FieldSet {
        self.combined(Operation::RecursiveDifference, other)
    }

    fn combined(&self, operation: Operation, other: &FieldSet) -> FieldSet {
        operation.children(&self.0, &other.0).map_or_else(|| self.clone(), |below| FieldSet(Map::from_sorted(below)))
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
    // The marker sorts before every element.
    node.keys().next().is_none_or(|first| first == SELF || (!first.starts_with(['f', 'k']) && node.contains_key(SELF)))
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
#[inline]
pub(super) fn node(member: bool, below: Vec<(Str, Value)>) -> Option<Value> {
    if below.is_empty() { member.then(leaf) } else { Some(branch(member, below)) }
}

fn branch(member: bool, mut below: Vec<(Str, Value)>) -> Value {
    if member {
        make_room(&mut below);
        below.insert(0, (Str::new_inline(SELF), leaf()));
    }
    Value::Object(Map::from_entries(below))
}

fn with_member(below: Map, member: bool) -> Option<Value> {
    node(member, below.into_entries())
}

/// The size ratio above which the larger set is searched instead of traversed.
const FAR_LARGER: usize = 16;

/// An operation on two sets, `a` and `b`.
#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Union,
    Intersection,
    Difference,
    RecursiveDifference,
}

/// What becomes of the node that `a` has, or lacks, at one key.
enum Edit {
    Keep,
    Replace(Option<Value>),
}

impl Operation {
    /// Returns the children of the result, in order; `None` if they are those of `a`.
    fn children(self, a: &Map, b: &Map) -> Option<Vec<(Str, Value)>> {
        match self {
            Operation::Union | Operation::Intersection if a.shares(b) => None,
            Operation::Intersection if b.is_empty() => Some(Vec::new()),
            _ if b.is_empty() => None,
            Operation::Union => self.zip(a, b),
            _ if a.is_empty() => None,
            _ if b.len() / FAR_LARGER <= a.len() => self.zip(a, b),
            // A small set stays cheap however large the other is.
            _ => self.zip(a, &a.keys().filter_map(|key| Some((key.clone(), b.get(key)?.clone()))).collect()),
        }
    }

    /// Traverses two nodes in lockstep, skipping membership markers.
    fn zip(self, a: &Map, b: &Map) -> Option<Vec<(Str, Value)>> {
        let (mut out, mut changed) = (Vec::new(), false);
        let room = a.len() + 1 + if self == Operation::Union { b.len() } else { 0 };
        let mut push = |key: &Str, node: Value| {
            out.reserve_exact(room - out.len()); // not before, because most intersections are empty
            out.push((key.clone(), node));
        };
        let (mut left, mut right) = (a.iter(), b.iter());
        while let Some((key, va, vb)) = next_pair(&mut left, &mut right) {
            let edit = match (va, vb) {
                _ if key == SELF => continue,
                (Some(Value::Object(a)), Some(Value::Object(b))) => self.edit(a, b),
                (Some(Value::Object(_)), _) if self != Operation::Intersection => Edit::Keep,
                (_, Some(Value::Object(_))) if self == Operation::Union => Edit::Replace(vb.cloned()),
                (Some(_), _) => Edit::Replace(None),
                (None, _) => continue,
            };
            let node = match edit {
                Edit::Keep if !changed => continue,
                Edit::Keep => va.cloned(),
                Edit::Replace(node) => node,
            };
            if !std::mem::replace(&mut changed, true) {
                let kept = a.iter().take(a.len() - left.len() - usize::from(va.is_some()));
                kept.filter(|(key, _)| key != SELF).for_each(|(key, node)| push(key, node.clone()));
            }
            if let Some(node) = node {
                push(key, node);
            }
        }
        changed.then_some(out)
    }

    /// Combines the nodes that both sets have at one key.
    fn edit(self, a: &Map, b: &Map) -> Edit {
        let (in_a, in_b) = (is_member(a), is_member(b));
        let member = match self {
            Operation::Union => in_a || in_b,
            Operation::Intersection => in_a && in_b,
            Operation::RecursiveDifference if in_b => return Edit::Replace(None),
            Operation::Difference | Operation::RecursiveDifference => in_a && !in_b,
        };
        match self.children(a, b) {
            Some(below) => Edit::Replace(node(member, below)),
            None if member == in_a => Edit::Keep,
            None if a.is_empty() => Edit::Replace(None),
            None => Edit::Replace(node(member, a.iter().filter(|(key, _)| key != SELF).cloned().collect())),
        }
    }
}

type Entries<'m> = std::slice::Iter<'m, (Str, Value)>;

/// Returns the next key of two sorted lists, and its value in each.
#[inline(always)]
pub(super) fn next_pair<'m>(
    a: &mut Entries<'m>,
    b: &mut Entries<'m>,
) -> Option<(&'m Str, Option<&'m Value>, Option<&'m Value>)> {
    match (a.as_slice().first(), b.as_slice().first()) {
        (None, None) => None,
        (Some((ka, _)), Some((kb, _))) => match if is_same(ka, kb) { Ordering::Equal } else { order(ka, kb) } {
            Ordering::Less => a.next().map(|(k, v)| (k, Some(v), None)),
            Ordering::Greater => b.next().map(|(k, v)| (k, None, Some(v))),
            Ordering::Equal => {
                let right = b.next().map(|(_, v)| v);
                a.next().map(|(k, v)| (k, Some(v), right))
            }
        },
        (Some(_), None) => a.next().map(|(k, v)| (k, Some(v), None)),
        (None, Some(_)) => b.next().map(|(k, v)| (k, None, Some(v))),
    }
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
