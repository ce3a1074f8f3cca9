//! Finds the key or value that a field path and a message of the server are about.
//!
//! A path's text is ambiguous, because keys may hold dots and brackets, so the document's own keys guide the reading.

use apimachinery::{Value, json};

use super::outline::{NodeId, Outline};
use crate::outcome::{Finding, Rule};

/// The most nodes that are tried for one finding. The best place so far then serves.
const MAX_STEPS: usize = 20_000;

/// The most bytes of a path that are followed.
const MAX_PATH: usize = 1024;

/// Paths of the server's internal types, and where manifests have those fields.
const INTERNAL_PATHS: &[(&str, &str)] = &[
    ("data", "stringData"),
    ("spec.additionalPrinterColumns", "spec.versions[0].additionalPrinterColumns"),
    ("spec.resources[", "spec.resources.requests["),
    ("spec.selectableFields", "spec.versions[0].selectableFields"),
    ("spec.subresources", "spec.versions[0].subresources"),
    ("spec.validation", "spec.versions[0].schema"),
    ("spec.version", "spec.versions[0].name"),
    ("template.annotations", "template.metadata.annotations"),
    ("template.labels", "template.metadata.labels"),
];

/// A value, and its key if it is in a mapping.
#[derive(Clone, Copy)]
struct Place {
    key: Option<NodeId>,
    value: NodeId,
}

/// A place, and the length of the path that is left there.
type Reached = (Place, usize);

impl Outline {
    /// Returns the node of the item of a `List` with this path, or the root for an empty path.
    pub(super) fn item(&self, path: &str) -> Option<NodeId> {
        let mut search = Search { outline: self, steps: MAX_STEPS };
        (!self.nodes.is_empty()).then(|| search.descend(Place { key: None, value: 0 }, path).0.value)
    }

    /// Returns the node to point at for a finding about the object at `root`. A field that is not written gives its
    /// nearest ancestor.
    pub(super) fn find(&self, root: NodeId, finding: &Finding) -> NodeId {
        let (field, message) = (&finding.field[..finding.field.floor_char_boundary(MAX_PATH)], &*finding.message);
        let mut search = Search { outline: self, steps: MAX_STEPS };
        let root = Place { key: None, value: root };
        let mut best = search.descend(root, field);
        for (internal, written) in INTERNAL_PATHS {
            if best.1 > 0 && field.contains(internal) {
                let other = search.descend(root, &field.replacen(internal, written, 1));
                best = if other.1 < best.1 { other } else { best };
            }
        }
        let (place, left) = best;
        let key = place.key.unwrap_or(place.value);
        if left > 0 || matches!(finding.rule, Rule::UnknownField | Rule::DuplicateField) {
            return key;
        }
        let quoted = quoted_value(message);
        if let Some(part) = search.part(place.value, message, quoted.as_deref()) {
            return part;
        }
        let is_about_key = quoted.is_some() && self.text(key) == quoted.as_deref();
        let value = self.target(place.value);
        if self.text(value).is_some() && !self[value].span.is_empty() && !is_about_key { value } else { key }
    }
}

struct Search<'a> {
    outline: &'a Outline,
    steps: usize,
}

impl Search<'_> {
    fn descend(&mut self, at: Place, path: &str) -> Reached {
        if path.is_empty() {
            return (at, 0);
        }
        let mut best = (at, path.len());
        for (child, rest) in self.children(at.value, path) {
            if best.1 == 0 || !self.step() {
                break;
            }
            let reached = self.descend(child, rest);
            best = if reached.1 < best.1 { reached } else { best };
        }
        best
    }

    fn step(&mut self) -> bool {
        self.steps = self.steps.saturating_sub(1);
        self.steps > 0
    }

    /// Returns the children that the beginning of a path may name, each with the rest of the path.
    fn children<'p>(&mut self, node: NodeId, path: &'p str) -> Vec<(Place, &'p str)> {
        let (outline, mut children) = (self.outline, Vec::new());
        let item = |value: &NodeId| Place { key: None, value: *value };
        let member = |name: &str| outline.member(node, name).map(|m| Place { key: Some(m.key), value: m.value });
        if let Some(inner) = path.strip_prefix('[') {
            for (end, _) in inner.rmatch_indices(']') {
                let (name, rest) = (&inner[..end], &inner[end + 1..]);
                let place = match name.parse::<usize>() {
                    _ if outline.items(node).is_empty() => member(name),
                    Ok(index) => outline.items(node).get(index).map(item),
                    Err(_) => self.keyed_item(node, name, 0).as_ref().map(item),
                };
                children.extend(place.map(|place| (place, rest)));
            }
        } else {
            let names = path.strip_prefix('.').unwrap_or(path);
            for end in [names.len()].into_iter().chain(names.rmatch_indices(['.', '[']).map(|(at, _)| at)) {
                children.extend(member(&names[..end]).map(|place| (place, &names[end..])));
            }
        }
        children
    }

    /// Returns the item with a key of server-side apply, such as `port=80,protocol="TCP"` or `="value"`, after `skip`
    /// others. A field that the item leaves to its default matches.
    fn keyed_item(&mut self, list: NodeId, key: &str, skip: usize) -> Option<NodeId> {
        let (outline, fields) = (self.outline, key_fields(key)?);
        let matches = |item: &NodeId| {
            let node =
                |name: &str| if name.is_empty() { Some(*item) } else { Some(outline.member(*item, name)?.value) };
            let is_equal = |node: NodeId, wanted: &Value| match wanted {
                Value::String(text) => outline.text(node) == Some(text.as_str()),
                _ => outline.value(node) == *wanted,
            };
            let mut written = fields.iter().filter_map(|(name, wanted)| Some(is_equal(node(name)?, wanted))).peekable();
            written.peek().is_some() && written.all(|is_equal| is_equal)
        };
        outline.items(list).iter().copied().take_while(|_| self.step()).filter(matches).nth(skip)
    }

    /// Returns the part of a collection that a message is about: a bad label, say, whose error is for all labels.
    fn part(&mut self, node: NodeId, message: &str, quoted: Option<&str>) -> Option<NodeId> {
        let outline = self.outline;
        if let Some((_, key)) = message.split_once("duplicate entries for key [") {
            return self.keyed_item(node, key.rsplit_once(']')?.0, 1);
        }
        let quoted = quoted?;
        if let Some(member) = outline.member(node, quoted) {
            return Some(member.key);
        }
        let values = outline.members(node).iter().map(|member| member.value).chain(outline.items(node).iter().copied());
        let first = values.take(self.steps).filter(|value| outline.text(*value) == Some(quoted)).min();
        first.map(|value| outline.target(value))
    }
}

/// Parses `port=80,protocol="TCP"`.
fn key_fields(mut key: &str) -> Option<Vec<(&str, Value)>> {
    let mut fields = Vec::new();
    while !key.is_empty() {
        let (name, rest) = key.split_once('=')?;
        let end = string_length(rest).or_else(|| rest.find(',')).unwrap_or(rest.len());
        fields.push((name, json::decode(&rest.as_bytes()[..end]).ok()?));
        key = if end == rest.len() { "" } else { rest[end..].strip_prefix(',')? };
    }
    Some(fields)
}

/// Returns the `x` of `Invalid value: "x": …`.
fn quoted_value(message: &str) -> Option<String> {
    let rest = message.split_once(" value: ")?.1;
    json::decode(&rest.as_bytes()[..string_length(rest)?]).ok()?.as_str().map(str::to_owned)
}

/// Returns the length of the quoted string that a text begins with.
fn string_length(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    let is_end = |byte: u8| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    };
    text.strip_prefix('"')?.bytes().position(is_end).map(|at| at + 2)
}
