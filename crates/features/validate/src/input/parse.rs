//! Turns the text of a document into objects, with the findings that only the text shows.

use std::{collections::HashMap, ops::Range};

use apimachinery::{
    Value,
    codec::yaml::{self, Decoded, SyntaxCause, YamlError},
    config::Untyped,
    json::{self, JsonError},
    value::Size,
};

use super::{
    file::SourceFile,
    outline::{self, Outline},
    secret,
    split::Piece,
};
use crate::outcome::{Finding, Rule, Severity};

/// How deeply lists of objects may be nested in each other.
const MAX_LIST_DEPTH: usize = 16;

/// A document, or an item of a `List`.
pub(super) struct Object {
    /// The whole document in the file's text.
    pub(super) range: Range<usize>,
    /// The item's path, or nothing.
    pub(super) item: String,
    /// `None` after a syntax error.
    pub(super) value: Option<Value>,
    pub(super) findings: Vec<Finding>,
    /// Whether it cannot be sent to a server.
    pub(super) is_refused: bool,
    /// Whether the parser has ignored text after the document.
    pub(super) has_rest: bool,
    /// Whether `value` has been cut down to the object's kind and name.
    pub(super) is_shed: bool,
}

impl Object {
    pub(super) fn unparsed(range: Range<usize>, offset: Option<usize>, message: String) -> Object {
        let findings = vec![Finding { offset, ..error("", message) }];
        Object { range, item: String::new(), value: None, findings, is_refused: true, has_rest: false, is_shed: false }
    }
}

fn error(field: &str, message: impl Into<String>) -> Finding {
    let (field, message) = (field.to_owned(), message.into());
    Finding { severity: Severity::Error, rule: Rule::Syntax, field, message, related: None, offset: None }
}

/// Appends the objects of a document, until there are more than `max`. Returns the number of bytes that its aliases
/// add.
pub(super) fn objects(file: &SourceFile, piece: &Piece, objects: &mut Vec<Object>, max: usize) -> usize {
    let (range, text) = (&piece.range, &file.text[piece.range.clone()]);
    let decoded = match piece.bad_separator {
        Some(offset) => Err((offset, "invalid document separator: only a comment may follow ---".to_owned())),
        None => yaml::decode_first(text.as_bytes()).map_err(|error| syntax_error(file, range, &error)),
    };
    let decoded = match decoded {
        Ok(decoded) => decoded,
        Err((offset, message)) => {
            objects.push(Object::unparsed(range.clone(), Some(offset), message));
            return 0;
        }
    };
    let rest = decoded.ignored_rest().map(|rest| (file.offset_of_line(range, rest.line), rest.cause));
    let Decoded { value, duplicates, warnings, .. } = decoded;
    if let Some((offset, _)) = rest
        && let Some(first) = overindented_start(file, range, offset)
    {
        let line = file.position(offset).line;
        let message = format!("invalid YAML: this line is indented further than line {line}, which ends the document");
        objects.push(Object { has_rest: true, ..Object::unparsed(range.clone(), Some(first), message) });
        return 0;
    }
    let expanded = if text.contains('*') { Size::of(&value).unwrap_or(Size::LIMIT).bytes } else { 0 };
    let first = objects.len();
    if !value.is_null() || !warnings.is_empty() || rest.is_some() {
        flatten(value, String::new(), range, objects, max);
    }
    let mut findings = Vec::new();
    if let Some((offset, cause)) = rest {
        // An empty list has no object that could carry the finding.
        if objects.len() == first {
            objects.push(Object::unparsed(range.clone(), Some(offset), cause));
        } else {
            findings.push(Finding { severity: Severity::Unchecked, offset: Some(offset), ..error("", cause) });
        }
        let last = objects.len() - 1;
        objects[last].has_rest = true;
    }
    for warning in warnings {
        let offset = Some(file.offset_of_line(range, warning.line));
        findings.push(Finding { severity: Severity::Warning, offset, ..error("", warning.cause) });
    }
    if let Some((offset, obstacle)) = piece.obstacle {
        findings.push(Finding { severity: Severity::Warning, offset: Some(offset), ..error("", obstacle.message()) });
    }
    if let Some(cause) = &file.malformed
        && let Some(at) = text.find(char::REPLACEMENT_CHARACTER)
    {
        findings.push(Finding { severity: Severity::Warning, offset: Some(range.start + at), ..error("", cause) });
    }
    if duplicates.is_some() || !findings.is_empty() {
        let outline = Outline::parse(&file.text, range);
        findings.extend(duplicate_keys(file, range, &outline, duplicates.as_deref()));
        distribute(findings, &outline, &mut objects[first..]);
    }
    expanded.saturating_sub(text.len())
}

/// Returns the offset of a document's first key if that is indented further than the ignored text at `rest`.
fn overindented_start(file: &SourceFile, range: &Range<usize>, rest: usize) -> Option<usize> {
    let before = &file.text[range.start..rest];
    let is_content = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with(['#', '%']);
    let skipped: usize = before.split_inclusive('\n').take_while(|line| !is_content(line)).map(str::len).sum();
    let content = before[skipped..].trim_start_matches(' ');
    let is_block = !content.starts_with(['{', '[']) && !content.contains("\n...");
    let first = rest - content.len();
    (is_block && file.position(first).column > file.position(rest).column).then_some(first)
}

/// Returns the values of a document that [`objects`] has accepted, by their items' paths.
pub(super) fn values(file: &SourceFile, range: &Range<usize>) -> HashMap<String, Value> {
    let mut objects = Vec::new();
    let value = yaml::decode(file.text[range.clone()].as_bytes()).expect("it has been decoded before");
    flatten(value, String::new(), range, &mut objects, usize::MAX);
    objects.into_iter().filter_map(|object| Some((object.item, object.value?))).collect()
}

/// Appends an object, or the items of a list of objects.
fn flatten(value: Value, item: String, range: &Range<usize>, objects: &mut Vec<Object>, max: usize) {
    let mut findings = type_errors(&value);
    let item_kind = value.str_at(&["kind"]).and_then(|kind| kind.strip_suffix("List")).filter(|_| findings.is_empty());
    match item_kind.zip(value.get("items")) {
        None => {}
        Some((_, Value::Null)) => return,
        Some(_) if item.matches('[').count() >= MAX_LIST_DEPTH => {
            findings.push(error("items", format!("lists are nested more than {MAX_LIST_DEPTH} deep")));
        }
        Some((kind, Value::Array(items))) => {
            let dot = if item.is_empty() { "" } else { "." };
            for (i, member) in items.iter().enumerate() {
                if objects.len() > max {
                    break;
                }
                let mut member = member.clone();
                // A server leaves the type out of the items of a typed list.
                let is_untyped = member.get("kind").is_none() && member.get("apiVersion").is_none();
                if is_untyped && !kind.is_empty() && member.as_object().is_some() {
                    member.set(&["kind"], kind);
                    member.set(&["apiVersion"], value.get("apiVersion").cloned().unwrap_or_default());
                }
                flatten(member, format!("{item}{dot}items[{i}]"), range, objects, max);
            }
            return;
        }
        Some(_) => findings.push(error("items", "Invalid value: must be a list")),
    }
    let is_refused = !findings.is_empty();
    objects.push(Object {
        range: range.clone(),
        item,
        value: Some(value),
        findings,
        is_refused,
        has_rest: false,
        is_shed: false,
    });
}

/// Returns why no server can be asked about a value.
fn type_errors(value: &Value) -> Vec<Finding> {
    if value.as_object().is_none() {
        let found = if value.as_array().is_some() { "a list; use kind: List for several" } else { "a single value" };
        return vec![error("", format!("a manifest is an object with apiVersion and kind, but this is {found}"))];
    }
    if value.get("apiVersion").is_none() && value.get("kind").is_none() {
        return vec![error("", "apiVersion and kind are not set")];
    }
    let check = |field: &str| match value.get(field) {
        Some(Value::String(text)) if !text.is_empty() => None,
        None | Some(Value::Null | Value::String(_)) => {
            Some(error(field, format!("Required value: {field} is not set")))
        }
        Some(_) => Some(error(field, "Invalid value: must be a string")),
    };
    ["apiVersion", "kind"].into_iter().filter_map(check).collect()
}

/// Returns the keys that are written twice. The decoder's `report` also has those that override a merged key, which
/// kubectl accepts, so it serves only where the outline is incomplete.
fn duplicate_keys(file: &SourceFile, range: &Range<usize>, outline: &Outline, report: Option<&str>) -> Vec<Finding> {
    let finding = |field: &str, offset: usize| Finding {
        rule: Rule::DuplicateField,
        offset: Some(offset),
        ..error(field, "duplicate field: only its last value is used")
    };
    if outline.is_whole || file.text[range.clone()].contains("<<") {
        return outline.duplicates.iter().map(|key| finding(&outline.path(*key), outline[*key].span.start)).collect();
    }
    let line = report.and_then(|report| line_and_rest(report.lines().nth(1)?.trim_start()));
    Vec::from_iter(line.map(|(line, _)| finding("", file.offset_of_line(range, line))))
}

/// Gives each finding of a document to the object in whose text it is.
fn distribute(findings: Vec<Finding>, outline: &Outline, objects: &mut [Object]) {
    let start = |object: &Object| outline.item(&object.item).map_or(0, |node| outline[node].span.start);
    let starts: Vec<usize> = objects.iter().map(start).collect();
    for mut finding in findings {
        let index = starts.partition_point(|start| Some(*start) <= finding.offset).saturating_sub(1);
        let Some(object) = objects.get_mut(index) else { return };
        if let Some(field) = finding.field.strip_prefix(&object.item).and_then(|field| field.strip_prefix('.')) {
            finding.field = field.to_owned();
        }
        object.findings.push(finding);
    }
}

/// Returns the offset and message of a decoder's error. The message quotes none of the text, which may be secret.
fn syntax_error(file: &SourceFile, range: &Range<usize>, error: &YamlError) -> (usize, String) {
    let text = &file.text[range.clone()];
    let last = range.start + text.trim_end().len();
    if let Some(at) = text.find('\0') {
        let message = "found a NUL byte: the file is binary, or UTF-16 without a byte order mark; save it as UTF-8";
        return (range.start + at, message.to_owned());
    }
    let start = text.trim_start();
    if (start.starts_with("//") || start.strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"')))
        && let Err(error) = json::decode(text.as_bytes())
    {
        let offset = if let JsonError::Invalid { offset, .. } = error { range.start + offset } else { last };
        let message = format!("invalid JSON: {}", secret::without_character(&error.to_string()));
        return (file.text.floor_char_boundary(offset.min(last)), message);
    }
    // The reader of configuration files puts the line in place of what an error quotes.
    let unquoted = Untyped::parse_yaml(text.as_bytes()).err().map(|error| error.to_string()).unwrap_or_default();
    let unquoted = unquoted.trim_start_matches("yaml: ");
    let (line, mut problem) = line_and_rest(unquoted).unwrap_or((1, unquoted));
    let whole = error.to_string();
    if problem == "json" {
        problem = whole.trim_start_matches("yaml: json: ");
    }
    // go-yaml's line for a syntax error is often the one before or after.
    let is_about_tabs = error.cause() == Some(SyntaxCause::Tab);
    let found = if is_about_tabs { outline::syntax_error(text) } else { outline::syntax_error(&outline::mended(text)) };
    let offset = found.map_or_else(|| file.offset_of_line(range, line), |at| (range.start + at).min(last));
    let hint = if is_about_tabs {
        " (indent with spaces, not tabs)"
    } else if error.cause() == Some(SyntaxCause::BlockIndentation) {
        " (the block's text is indented less than an empty line before it, or than its header says)"
    } else if [":\u{a0}", "-\u{a0}", "\n\u{a0}"].iter().any(|mark| text.contains(mark)) {
        " (the document has a no-break space, which is not a space to YAML)"
    } else if text.contains("{{") {
        " (if this is a template, validate its output instead)"
    } else {
        ""
    };
    (offset, format!("invalid YAML: {problem}{hint}"))
}

/// Splits `line 3: problem`.
fn line_and_rest(message: &str) -> Option<(usize, &str)> {
    let (line, rest) = message.strip_prefix("line ")?.split_once(": ")?;
    Some((line.parse().ok()?, rest))
}
