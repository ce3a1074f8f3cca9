//! Substitutes `${VAR}` as Flux does after a build.

use std::collections::{BTreeSet, HashMap};

use apimachinery::{Map, Str, Value, codec::yaml};

use crate::document::UNKNOWN;

/// The most bytes that variables add to one document. No server stores as much.
const MAX_ADDED: usize = 4 << 20;
/// How deeply defaults may be nested.
const MAX_NESTING: usize = 16;

/// The values by name. `None` is set, but secret.
pub(crate) type Variables = HashMap<String, Option<String>>;

/// Substitutes in a document, and returns the names of the variables for which it now has stand-ins.
pub(crate) fn substitute(object: &mut Value, variables: &Variables) -> BTreeSet<String> {
    let mark =
        |map: &&str| object.str_at(&["metadata", map, "kustomize.toolkit.fluxcd.io/substitute"]) == Some("disabled");
    let mut pass = Pass { variables, unknown: BTreeSet::new(), added: 0 };
    if !["labels", "annotations"].iter().any(mark) {
        let kind = ["apiVersion", "kind"].map(|field| (field, object.get(field).cloned()));
        *object = pass.value(object);
        // A document always has these as strings.
        for (field, written) in kind {
            if object.str_at(&[field]).is_none_or(str::is_empty) {
                object.set(&[field], written);
            }
        }
    }
    pass.unknown
}

struct Pass<'a> {
    variables: &'a Variables,
    unknown: BTreeSet<String>,
    added: usize,
}

impl Pass<'_> {
    fn value(&mut self, value: &Value) -> Value {
        match value {
            Value::String(text) if text.contains("${") => retyped(text, self.text(text, 0)),
            Value::Array(items) => items.iter().map(|item| self.value(item)).collect(),
            Value::Object(members) => members
                .iter()
                .map(|(key, member)| (Str::from(self.text(key, 0)), self.value(member)))
                .collect::<Map>()
                .into(),
            _ => value.clone(),
        }
    }

    fn text(&mut self, mut rest: &str, depth: usize) -> String {
        let mut out = String::new();
        while let Some((before, after)) = rest.split_once("${").filter(|_| depth < MAX_NESTING) {
            if before.ends_with('$') {
                out.extend([before, "{"]);
                rest = after;
                continue;
            }
            let mut open = 1;
            let is_end = |byte: u8| {
                open += i64::from(byte == b'{') - i64::from(byte == b'}');
                open == 0
            };
            let Some(end) = after.bytes().position(is_end) else { break };
            out.extend([before, &self.expression(&after[..end], depth)]);
            rest = &after[end + 1..];
        }
        out + rest
    }

    fn expression(&mut self, text: &str, depth: usize) -> String {
        let (name, operation) =
            text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()));
        let default = operation.strip_prefix(':').unwrap_or(operation).strip_prefix(['=', '-']);
        let known = match (self.variables.get(name).map(Option::as_deref), default) {
            (None | Some(Some("")), Some(default)) => return self.text(default, depth + 1),
            _ if self.added > MAX_ADDED => None,
            (Some(Some(value)), Some(_)) => Some(value.to_owned()),
            (Some(Some(value)), None) => operate(value, operation),
            _ => None,
        };
        self.added += known.as_ref().map_or(0, String::len);
        known.unwrap_or_else(|| {
            self.unknown.insert(format!("${{{name}}}"));
            format!("{UNKNOWN}{}", name.to_lowercase().replace('_', ""))
        })
    }
}

/// Applies one of the shell's string operations. The result of those with patterns stays unknown.
fn operate(value: &str, operation: &str) -> Option<String> {
    match operation.split('/').collect::<Vec<_>>()[..] {
        _ if operation.contains(['$', '\\', '#', '%']) || value.len() * operation.len() > MAX_ADDED => None,
        [""] => Some(value.to_owned()),
        ["^^"] => Some(value.to_uppercase()),
        [",,"] => Some(value.to_lowercase()),
        ["", "", from, to] => Some(value.replace(from, to)),
        ["", from, to] if !from.is_empty() => Some(value.replacen(from, to, 1)),
        _ => {
            let mut numbers = operation.strip_prefix(':')?.split(':').map(|number| number.parse::<usize>().ok());
            Some(value.chars().skip(numbers.next()??).take(numbers.next().unwrap_or(Some(usize::MAX))?).collect())
        }
    }
}

/// Flux substitutes in YAML that has only the necessary quotes, so `"${PORT}"` becomes a number.
fn retyped(written: &str, text: String) -> Value {
    let is_plain = written.starts_with(|first: char| first == '$' || first.is_alphanumeric())
        && ![": ", " #", "\n"].iter().any(|mark| written.contains(mark))
        && !text.contains('&');
    let parsed = is_plain.then(|| yaml::decode_first(format!("value: {text}").as_bytes()).ok()).flatten();
    parsed.and_then(|parsed| parsed.value.get("value").cloned()).unwrap_or_else(|| text.into())
}
