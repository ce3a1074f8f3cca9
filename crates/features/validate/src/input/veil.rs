//! Decides which parts of a document's text may be shown.
//!
//! In a document with a Secret, only what is known to be harmless is shown. A value is as secret under a misspelled
//! key, in a comment, or where a missing quote has made it a tag.

use std::ops::Range;

use apimachinery::{Value, config::nearest, go_text, json};

use super::{
    outline::{Member, NodeId, Outline, Shape},
    secret::{MASK, Words},
};

/// The parts of a document that may be shown.
#[derive(Default)]
pub(super) struct Veil {
    /// In order, and apart from each other.
    shown: Vec<Range<usize>>,
    /// The objects that are or may be Secrets, in order.
    secrets: Vec<NodeId>,
    /// The hidden values, for messages.
    pub(super) words: Words,
}

impl Veil {
    /// Judges a document that could not be parsed, or not to its end: all of it is shown, or nothing.
    pub(super) fn of_text(file: &str, document: &Range<usize>) -> Veil {
        let text = &file[document.clone()];
        let words = || text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let kinds = || words().zip(words().skip(1)).filter(|(key, _)| *key == "kind").map(|(_, kind)| kind);
        let is_key = |(at, _): (usize, &str)| {
            !text[..at].ends_with("meta") && text[at + 4..].trim_start_matches('"').starts_with(':')
        };
        let is_harmless = (!text.match_indices("data").any(is_key) || kinds().all(|kind| kind == "ConfigMap"))
            && kinds().any(|kind| kind.starts_with(char::is_uppercase))
            && !kinds().any(|kind| kind.eq_ignore_ascii_case("secret"))
            && !words().any(|word| matches!(word, "Secret" | "SecretList") || word.ends_with("stringData"));
        Veil { shown: Vec::from_iter(is_harmless.then(|| document.clone())), ..Veil::default() }
    }

    pub(super) fn of(file: &str, document: &Range<usize>, outline: &Outline) -> Veil {
        let secrets: Vec<NodeId> = (0..outline.nodes.len()).filter(|id| may_be_secret(outline, *id)).collect();
        if secrets.is_empty() {
            return Veil::of_all(file, document, outline);
        }
        let mut marks = Marks { file, outline, hidden: vec![false; outline.nodes.len()] };
        for secret in &secrets {
            marks.secret(*secret);
        }
        let (mut veil, mut words, mut at) = (Veil { secrets, ..Veil::default() }, Vec::new(), document.start);
        for (id, node) in outline.nodes.iter().enumerate() {
            let Shape::Scalar { text, .. } = &node.shape else { continue };
            if marks.hidden[id] && !node.span.is_empty() {
                words.push(text.to_string());
                // The server prints numbers its own way.
                match outline.value(id) {
                    Value::Float(number) => {
                        words.extend([go_text::float(number), json::encode_text(&Value::Float(number))])
                    }
                    Value::Int(number) => words.extend([number.to_string(), go_text::float(number as f64)]),
                    _ => {}
                }
            }
            if node.span.start >= at && !node.span.is_empty() {
                veil.show_punctuation(file, at..node.span.start);
                if !marks.hidden[id] {
                    veil.show(node.span.clone());
                }
                at = node.span.end;
            }
        }
        veil.show_punctuation(file, at..document.end);
        Veil { words: Words::new(words), ..veil }
    }

    /// Judges a document in whose outline there is no Secret. One may be in the text that the outline lacks.
    fn of_all(file: &str, document: &Range<usize>, outline: &Outline) -> Veil {
        let end = outline.nodes.iter().map(|node| node.span.end).max().unwrap_or(document.start);
        let has_more = |line: &str| line.trim_start().starts_with(char::is_alphanumeric);
        if !outline.is_whole || file[end..document.end].lines().any(has_more) {
            return Veil::of_text(file, document);
        }
        Veil { shown: Vec::from([document.clone()]), ..Veil::default() }
    }

    pub(super) fn hides_all(&self) -> bool {
        self.shown.is_empty()
    }

    /// Returns whether there is a Secret in or at a node.
    pub(super) fn has_secret(&self, outline: &Outline, node: NodeId) -> bool {
        let node = outline.target(node);
        self.secrets.get(self.secrets.partition_point(|id| *id < node)).is_some_and(|id| *id < outline[node].end)
    }

    /// Returns a part of the text, with a mask for each hidden stretch.
    pub(super) fn apply(&self, file: &str, part: Range<usize>) -> String {
        let (mut out, mut at) = (String::new(), part.start);
        let first = self.shown.partition_point(|shown| shown.end <= part.start);
        for shown in self.shown[first..].iter().take_while(|shown| shown.start < part.end) {
            if shown.start > at {
                out.push_str(MASK);
            }
            let start = shown.start.max(at);
            at = shown.end.min(part.end);
            out.push_str(&file[start..at]);
        }
        if at < part.end {
            out.push_str(MASK);
        }
        out
    }

    fn show(&mut self, part: Range<usize>) {
        match self.shown.last_mut() {
            Some(last) if last.end == part.start => last.end = part.end,
            _ if part.is_empty() => {}
            _ => self.shown.push(part),
        }
    }

    /// Shows each line between two scalars up to its first comment, tag, anchor or alias.
    fn show_punctuation(&mut self, file: &str, gap: Range<usize>) {
        let mut at = gap.start;
        for line in file[gap].split_inclusive('\n') {
            self.show(at..at + line.find(|c| !" \t\n:-,{}[]?|>".contains(c)).unwrap_or(line.len()));
            at += line.len();
        }
    }
}

/// An object without a kind may be a Secret, and so may one with two, where a separator is missing. A Secret can also
/// be a field of another object, but a reference to one has no data.
fn may_be_secret(outline: &Outline, id: NodeId) -> bool {
    let Shape::Mapping(members) = &outline[id].shape else { return id == 0 };
    let named = |name: &'static str| members.iter().filter(move |member| member.name.eq_ignore_ascii_case(name));
    let kinds = || named("kind").filter_map(|member| outline.text(member.value));
    let has_data = named("data").next().is_some();
    let list = outline[id].parent.filter(|list| matches!(outline[*list].shape, Shape::List(_)));
    let is_item = list.is_some_and(|list| list > 0 && outline.text(list - 1) == Some("items"));
    let list_kind = || outline.text(outline.member(outline[list?].parent?, "kind")?.value);
    if kinds().any(|kind| !kind.is_empty()) {
        named("stringData").next().is_some()
            || kinds().any(|kind| kind.eq_ignore_ascii_case("secret")) && (id == 0 || is_item || has_data)
            || has_data && kinds().any(|kind| nearest(kind, ["Secret"]).is_some())
    } else {
        id == 0
            || is_item
                && (matches!(list_kind(), Some("SecretList" | "List"))
                    || has_data && list_kind() != Some("ConfigMapList"))
    }
}

/// The nodes to hide.
struct Marks<'a> {
    file: &'a str,
    outline: &'a Outline,
    hidden: Vec<bool>,
}

impl Marks<'_> {
    fn secret(&mut self, id: NodeId) {
        let outline = self.outline;
        if outline.members(id).is_empty() {
            self.hide(id);
        }
        for Member { name, value, .. } in outline.members(id) {
            match name.as_str() {
                "apiVersion" | "kind" | "type" | "immutable" if outline.text(*value).is_some() => {}
                "metadata" if outline.text(*value).is_none() && outline.items(*value).is_empty() => {
                    self.metadata(*value)
                }
                _ => self.hide_values(*value),
            }
        }
    }

    fn metadata(&mut self, id: NodeId) {
        let outline = self.outline;
        let is_scalar = |member: &Member| outline.text(member.value).is_some();
        for member in outline.members(id) {
            match member.name.as_str() {
                "name" | "namespace" | "generateName" if is_scalar(member) => {}
                "labels"
                    if outline.items(member.value).is_empty()
                        && outline.members(member.value).iter().all(is_scalar) => {}
                _ => self.hide_values(member.value),
            }
        }
    }

    /// Hides a node, except for the keys of a mapping.
    fn hide_values(&mut self, id: NodeId) {
        let outline = self.outline;
        if outline.members(id).is_empty() {
            self.hide(id);
        }
        for member in outline.members(id) {
            self.hide(member.value);
            // `{password:x}` is one key without a value.
            let has_colon = self.file[outline[member.key].span.end..].trim_start().starts_with(':');
            if !has_colon || member.name.contains(':') && outline.text(member.value).is_none() {
                self.hide(member.key);
            }
        }
    }

    /// Hides a node with its descendants, and what their aliases stand for.
    fn hide(&mut self, id: NodeId) {
        let mut due = vec![id];
        while let Some(mut id) = due.pop() {
            let end = self.outline[id].end;
            while id < end {
                if std::mem::replace(&mut self.hidden[id], true) {
                    id = self.outline[id].end;
                    continue;
                }
                if let Shape::Alias(target) = self.outline[id].shape {
                    due.push(target);
                }
                id += 1;
            }
        }
    }
}
