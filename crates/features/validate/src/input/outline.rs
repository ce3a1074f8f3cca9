//! The tree of a document's keys and values, with their places in the text. JSON is read as YAML.

use std::{
    borrow::Cow,
    collections::HashMap,
    ops::{Index, Range},
};

use apimachinery::{Str, Value, codec::yaml, json};
use granit_parser::{Event, Options, Parser, ScalarStyle, Span};

/// The most duplicate keys reported for one document.
const MAX_DUPLICATES: usize = 1000;

/// The most steps in the path of a duplicate key.
const MAX_PATH_STEPS: usize = 32;

/// The length beyond which a plain scalar is taken for a string without a look.
const MAX_LITERAL: usize = 40;

/// The index of a node. Nodes are in the written order, so the root is 0 and a node's descendants follow it.
pub(super) type NodeId = usize;

#[derive(Default)]
pub(super) struct Outline {
    pub(super) nodes: Vec<Node>,
    /// The keys that repeat an earlier one of their mapping.
    pub(super) duplicates: Vec<NodeId>,
    /// Whether the parser reached the end. The server's reader accepts a few more spellings.
    pub(super) is_whole: bool,
}

pub(super) struct Node {
    /// A scalar's text or a collection's beginning, as offsets in the file. It is empty for an omitted value.
    pub(super) span: Range<usize>,
    pub(super) shape: Shape,
    pub(super) parent: Option<NodeId>,
    /// The first node after its descendants.
    pub(super) end: NodeId,
}

pub(super) enum Shape {
    Scalar {
        text: Str,
        is_plain: bool,
    },
    Alias(NodeId),
    List(Vec<NodeId>),
    /// Sorted by name, with merged members. Of several with one name, the last counts.
    Mapping(Vec<Member>),
}

#[derive(Clone)]
pub(super) struct Member {
    pub(super) name: Str,
    pub(super) key: NodeId,
    pub(super) value: NodeId,
}

impl Index<NodeId> for Outline {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id]
    }
}

fn options() -> Options {
    granit_parser::options! {
        emit_comments: false,
        emit_unresolved_aliases: true,
        bom_inside_document_as_content: true,
        flow_nesting_limit: json::max_depth(),
        block_nesting_limit: json::max_depth(),
    }
}

/// Returns the offset at which the parser fails, if it does.
pub(super) fn syntax_error(text: &str) -> Option<usize> {
    let mut events = Parser::new_from_str_with_options(text, options());
    events.find_map(Result::err)?.marker().byte_offset().map(|at| text.floor_char_boundary(at))
}

/// Returns the number of items in a `List`, or 0 for another document, without building its values.
pub(super) fn count_items(text: &str) -> usize {
    let (mut depth, mut members, mut key) = (0, 0, Cow::Borrowed(""));
    let (mut items, mut is_list) = (0, false);
    for (event, _) in Parser::new_from_str_with_options(text, options()).map_while(Result::ok) {
        let opens = matches!(event, Event::SequenceStart { .. } | Event::MappingStart { .. });
        match event {
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => depth -= 1,
            Event::DocumentEnd { .. } => break,
            _ if depth == 2 && key == "items" => items += 1,
            Event::Scalar { value: name, .. } if depth == 1 && members % 2 == 0 => {
                members += 1;
                key = name;
            }
            value if depth == 1 => {
                members += 1;
                is_list |=
                    key == "kind" && matches!(value, Event::Scalar { value: kind, .. } if kind.ends_with("List"));
            }
            _ => {}
        }
        depth += usize::from(opens);
    }
    if is_list { items } else { 0 }
}

/// Rewrites what go-yaml accepts and YAML 1.2 does not, so that every offset stays.
pub(super) fn mended(text: &str) -> String {
    text.replace('\t', " ").replace("\\'", "''")
}

impl Outline {
    /// Parses a document that the server's reader has accepted, which bounds what its aliases expand to.
    pub(super) fn parse(file: &str, document: &Range<usize>) -> Outline {
        let text = &file[document.clone()];
        let outline = Builder::run(text, document.start);
        if outline.is_whole {
            return outline;
        }
        let second = Builder::run(&mended(text), document.start);
        if second.nodes.len() >= outline.nodes.len() { second } else { outline }
    }

    /// Returns the node that an alias stands for, and any other node itself.
    pub(super) fn target(&self, id: NodeId) -> NodeId {
        if let Shape::Alias(target) = self[id].shape { target } else { id }
    }

    pub(super) fn members(&self, id: NodeId) -> &[Member] {
        if let Shape::Mapping(members) = &self[self.target(id)].shape { members } else { &[] }
    }

    pub(super) fn items(&self, id: NodeId) -> &[NodeId] {
        if let Shape::List(items) = &self[self.target(id)].shape { items } else { &[] }
    }

    pub(super) fn member(&self, id: NodeId, name: &str) -> Option<&Member> {
        let members = self.members(id);
        members[..members.partition_point(|member| *member.name <= *name)].last().filter(|last| last.name == name)
    }

    pub(super) fn text(&self, id: NodeId) -> Option<&str> {
        if let Shape::Scalar { text, .. } = &self[self.target(id)].shape { Some(text) } else { None }
    }

    /// Returns a scalar's value as the server reads it, and an empty collection for a collection.
    pub(super) fn value(&self, id: NodeId) -> Value {
        match &self[self.target(id)].shape {
            Shape::Scalar { text, is_plain } => {
                let is_literal =
                    |value: &Value| !matches!(value, Value::Array(_) | Value::Object(_) | Value::String(_));
                let literal = (*is_plain && may_be_literal(text)).then(|| yaml::decode(text.as_bytes()).ok());
                literal.flatten().filter(is_literal).unwrap_or_else(|| Value::String(text.clone()))
            }
            Shape::List(_) => Value::Array(Default::default()),
            Shape::Mapping(_) | Shape::Alias(_) => Value::object(),
        }
    }

    /// Returns the name that a key has in JSON: `on` is `true`.
    fn name(&self, key: NodeId) -> Str {
        match self.value(key) {
            Value::String(text) => text,
            other => json::encode_text(&other).into(),
        }
    }

    /// Returns the last steps of a key's path, such as `spec.containers[0].name`.
    pub(super) fn path(&self, key: NodeId) -> String {
        let (mut steps, mut id) = (Vec::new(), key);
        while let Some(parent) = self[id].parent.filter(|_| steps.len() < MAX_PATH_STEPS) {
            steps.push(match &self[parent].shape {
                Shape::List(items) => format!("[{}]", items.partition_point(|item| *item < id)),
                // The key of a value is the node before it.
                _ => format!(".{:.253}", self.name(if id == key { id } else { id - 1 }).as_str()),
            });
            id = parent;
        }
        let path: String = steps.into_iter().rev().collect();
        path.strip_prefix('.').unwrap_or(&path).to_owned()
    }
}

/// Returns whether a plain scalar could be a number, a boolean or null.
fn may_be_literal(text: &str) -> bool {
    let is_word = text.len() <= 5 && text.starts_with(['y', 'Y', 'n', 'N', 'o', 'O', 't', 'T', 'f', 'F', '~']);
    text.is_empty()
        || is_word
        || text.len() <= MAX_LITERAL && text.starts_with(|c| matches!(c, '0'..='9' | '+' | '-' | '.'))
}

#[derive(Default)]
struct Builder {
    outline: Outline,
    /// The unfinished collections, with their children so far.
    open: Vec<(NodeId, Vec<NodeId>)>,
    anchors: HashMap<usize, NodeId>,
}

impl Builder {
    fn run(text: &str, base: usize) -> Outline {
        let mut builder = Builder::default();
        for (event, span) in Parser::new_from_str_with_options(text, options()).map_while(Result::ok) {
            let mut range = byte_range(&span, text);
            let (shape, anchor) = match event {
                Event::Scalar { value: content, style, anchor_id: anchor, .. } => {
                    let is_plain = matches!(style, ScalarStyle::Plain { .. });
                    // An omitted value has the span of another token.
                    if is_plain && (content.is_empty() || content == "~" && &text[range.clone()] != "~") {
                        range.end = range.start;
                    }
                    (Shape::Scalar { text: Str::from(&*content), is_plain }, anchor)
                }
                Event::Alias { anchor_id: anchor, .. } => match builder.anchors.get(&anchor) {
                    Some(target) => (Shape::Alias(*target), 0),
                    None => break,
                },
                Event::UnresolvedAlias { .. } => break,
                Event::SequenceStart { anchor_id: anchor, .. } => (Shape::List(Vec::new()), anchor),
                Event::MappingStart { anchor_id: anchor, .. } => (Shape::Mapping(Vec::new()), anchor),
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    builder.close();
                    continue;
                }
                Event::DocumentEnd { .. } => {
                    builder.outline.is_whole = true;
                    break;
                }
                _ => continue,
            };
            builder.add(shape, base + range.start..base + range.end, anchor);
        }
        while !builder.open.is_empty() {
            builder.close();
        }
        builder.outline.duplicates.sort_unstable();
        builder.outline
    }

    fn add(&mut self, shape: Shape, span: Range<usize>, anchor: usize) {
        let id = self.outline.nodes.len();
        let parent = self.open.last_mut().map(|(parent, children)| {
            children.push(id);
            *parent
        });
        if anchor != 0 {
            self.anchors.insert(anchor, id);
        }
        if matches!(shape, Shape::List(_) | Shape::Mapping(_)) {
            self.open.push((id, Vec::new()));
        }
        self.outline.nodes.push(Node { span, shape, parent, end: id + 1 });
    }

    fn close(&mut self) {
        let Some((id, children)) = self.open.pop() else { return };
        let is_list = matches!(self.outline[id].shape, Shape::List(_));
        let shape = if is_list { Shape::List(children) } else { Shape::Mapping(self.members(&children)) };
        let end = self.outline.nodes.len();
        let node = &mut self.outline.nodes[id];
        (node.shape, node.end) = (shape, end);
    }

    /// Pairs keys with values, and notes the duplicates.
    fn members(&mut self, children: &[NodeId]) -> Vec<Member> {
        let (outline, mut members, mut written) = (&self.outline, Vec::new(), Vec::new());
        for &[key, value] in children.as_chunks().0 {
            if matches!(&outline[key].shape, Shape::Scalar { text, is_plain: true } if text == "<<") {
                let merged = outline.items(value).iter().rev().chain([&value]);
                members.extend(merged.flat_map(|mapping| outline.members(*mapping)).cloned());
            } else {
                let name = outline.name(key);
                written.push((name.clone(), key));
                members.push(Member { name, key, value });
            }
        }
        members.sort_by(|a, b| a.name.cmp(&b.name));
        written.sort_unstable();
        let repeated = written.windows(2).filter(|pair| pair[0].0 == pair[1].0).map(|pair| pair[1].1);
        let room = MAX_DUPLICATES - self.outline.duplicates.len();
        self.outline.duplicates.extend(repeated.take(room));
        members
    }
}

fn byte_range(span: &Span, text: &str) -> Range<usize> {
    let offset = |at: Option<usize>| text.floor_char_boundary(at.unwrap_or_default());
    let start = offset(span.start.byte_offset());
    start..offset(span.end.byte_offset()).max(start)
}
