//! Decodes the first document of a YAML stream into a [`Value`].

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
    sync::Arc,
};

use granit_parser::{Event, Parser, ScalarStyle, Span, StructureStyle, Tag};

use super::{
    YamlError,
    go_syntax::go_syntax,
    input::{Lenient, parser},
    json,
    reread::reread,
    resolve::{Scalar, resolve},
    source::Source,
};
use crate::{
    Map, Str, Value,
    codec::text::{Warning, replaced_in_json},
    go_text::quote,
    json::max_depth,
};

/// The maximum total length of the text that aliases repeat: twice what upstream can store. Differs: upstream counts only
/// nodes, so one long string can be repeated without bound.
const MAX_ALIAS_BYTES: usize = 4 << 20;

/// The maximum number of duplicate keys reported.
const MAX_DUPLICATES: usize = 1000;

/// The maximum number of warnings about changed keys and values.
const MAX_WARNINGS: usize = 10;

/// A stream's first document, and what was lost in reading it.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The document.
    pub value: Value,
    /// Duplicate mapping keys, as a single strict decoding error in go-yaml's format
    /// (`yaml: unmarshal errors:\n  line 6: key "a" already set in map`).
    pub duplicates: Option<String>,
    /// What go-yaml changes silently: keys such as `on`, and binary data that is not text.
    pub warnings: Vec<Warning>,
    /// The line on which the stream goes on with more than empty documents. go-yaml drops that silently.
    pub rest: Option<usize>,
}

impl Decoded {
    /// Returns the warning that the [`rest`](Self::rest) is ignored, if there is one.
    pub fn ignored_rest(&self) -> Option<Warning> {
        let cause = || "only the first YAML document is read, and the rest is ignored".to_owned();
        self.rest.map(|line| Warning { line, cause: cause() })
    }
}

/// Decodes the first document and ignores the rest of the stream. Empty input is `null`, the last duplicate key wins,
/// and non-string keys become strings. A JSON object is read as JSON.
pub fn decode(bytes: &[u8]) -> Result<Value, YamlError> {
    if let Some((value, _)) = json::decode(bytes) {
        return Ok(value);
    }
    read(bytes, |source| Decoder::new(source, false).document().map(|d| d.value))
}

/// Like [`decode`], and also returns [`Decoded::duplicates`].
pub fn decode_strict(bytes: &[u8]) -> Result<(Value, Option<String>), YamlError> {
    decode_first(bytes).map(|decoded| (decoded.value, decoded.duplicates))
}

/// Like [`decode_first`], for a request's body, in which only empty documents may follow the first. Differs: upstream
/// ignores the rest, and reports success.
pub fn decode_fully(bytes: &[u8]) -> Result<Decoded, YamlError> {
    let decoded = decode_first(bytes)?;
    let Some(line) = decoded.rest else { return Ok(decoded) };
    Err(YamlError::new(format!(
        "line {line}: text follows the first document; send each object in a request of its own, and check the indentation"
    )))
}

/// Like [`decode`], and also reports what is lost.
pub fn decode_first(bytes: &[u8]) -> Result<Decoded, YamlError> {
    let report =
        |lines: Vec<String>| (!lines.is_empty()).then(|| format!("yaml: unmarshal errors:\n  {}", lines.join("\n  ")));
    if let Some((value, has_duplicates)) = json::decode(bytes) {
        let lines = if has_duplicates { json::duplicates(bytes, MAX_DUPLICATES) } else { Vec::new() };
        let warnings = Vec::from_iter(replaced_in_json(bytes));
        return Ok(Decoded { value, duplicates: report(lines), warnings, rest: None });
    }
    read(bytes, |source| {
        let Decoder { value, warnings, has_duplicates, rest, .. } = Decoder::new(source, false).document()?;
        let lines = if has_duplicates { Decoder::new(source, true).document()?.duplicates } else { Vec::new() };
        Ok(Decoded { value, duplicates: report(lines), warnings, rest })
    })
}

/// Calls `decode` with the input's text, and again if it may have failed on tabs that go-yaml allows.
fn read<T>(bytes: &[u8], decode: impl Fn(&Source<'_>) -> Result<T, YamlError>) -> Result<T, YamlError> {
    let source = Source::read(bytes)?;
    decode(&source).or_else(|error| decode(&source.untabbed().ok_or(error)?))
}

/// Returns the line of the first content after a document. Empty documents are none.
fn further_content<'a>(parser: &mut Parser<'a, Lenient<'a>>) -> Option<usize> {
    loop {
        match parser.next_event()? {
            Ok((Event::StreamEnd { .. }, _)) => return None,
            Ok((Event::DocumentStart { .. } | Event::DocumentEnd { .. }, _)) => {}
            Ok((Event::Scalar { value: text, style: ScalarStyle::Plain { .. }, .. }, _))
                if resolve(&text) == Scalar::Null => {}
            Ok((_, span)) => return Some(span.start.line()),
            Err(error) => return Some(error.marker().line()),
        }
    }
}

/// An open collection.
enum Open {
    List { items: Vec<Value>, anchor: usize, size: Size, line: usize },
    Mapping { entries: Vec<(Str, Value)>, key: Option<Key>, anchor: usize, size: Size, seen: HashSet<Key>, line: usize },
}

/// A mapping's key. `1`, `"1"` and `1.0` are different keys, though JSON has one name for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Text(Str),
    Int(i64),
    Float(u64),
    Bool(bool),
    Merge,
    /// A key that JSON has no name for, as the error describes it.
    Unsupported(Str),
    /// A rejected key; parsing continues only to find syntax errors.
    Refused,
}

/// The counts that go-yaml uses to reject documents consisting mostly of aliases.
#[derive(Clone, Copy, Default)]
struct Size {
    nodes: u64,
    depth: usize,
    /// The total length of the scalars.
    bytes: usize,
}

struct Decoder<'a> {
    source: &'a Source<'a>,
    open: Vec<Open>,
    /// Finished anchored nodes; `None` while one is open.
    anchors: HashMap<usize, Option<(Value, Size)>>,
    /// For each open collection, `[` or `{` if it uses flow style.
    flow: Vec<Option<char>>,
    nodes: u64,
    alias_nodes: u64,
    alias_bytes: usize,
    strict: bool,
    has_duplicates: bool,
    duplicates: Vec<String>,
    warnings: Vec<Warning>,
    rest: Option<usize>,
    /// The line of the current event.
    line: usize,
    /// The first non-syntax error, deferred because go-yaml parses the whole document first.
    failure: Option<YamlError>,
    value: Value,
}

impl<'a> Decoder<'a> {
    fn new(source: &'a Source<'a>, strict: bool) -> Self {
        Decoder {
            source,
            open: Vec::new(),
            anchors: HashMap::new(),
            flow: Vec::new(),
            nodes: 1, // the document is a node too
            alias_nodes: 0,
            alias_bytes: 0,
            strict,
            has_duplicates: false,
            duplicates: Vec::new(),
            warnings: Vec::new(),
            rest: None,
            line: 1,
            failure: None,
            value: Value::Null,
        }
    }

    fn document(mut self) -> Result<Self, YamlError> {
        let mut parser = parser(&self.source.text);
        while let Some(event) = parser.next_event() {
            let (event, span) =
                event.map_err(|e| YamlError::from_scan(&e, &self.source.text, self.flow.last().copied().flatten()))?;
            if matches!(event, Event::DocumentEnd { .. } | Event::StreamEnd { .. }) {
                break;
            }
            self.event(event, span);
        }
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        self.rest = further_content(&mut parser);
        Ok(self)
    }

    fn event(&mut self, event: Event<'_>, span: Span) {
        let line = span.start.line();
        self.line = line;
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                self.nodes += 1;
                let text = reread(self.source, &text, style, span).map_or(text, Cow::Owned);
                if matches!(style, ScalarStyle::Plain { .. }) {
                    self.check_indicator(&text, anchor != 0 || tag.is_some());
                }
                let scalar = self.scalar(&text, style, tag.as_deref());
                let merge = matches!(style, ScalarStyle::Plain { .. }) && tag.is_none() && text == "<<";
                self.add_scalar((scalar, &text), merge, anchor, line);
            }
            Event::SequenceStart { style, anchor_id: anchor, .. } => {
                self.flow.push((style == StructureStyle::Flow).then_some('['));
                self.begin(anchor, Open::List { items: Vec::new(), anchor, size: Size::default(), line });
            }
            Event::MappingStart { style, anchor_id: anchor, .. } => {
                self.flow.push((style == StructureStyle::Flow).then_some('{'));
                let (entries, seen) = (Vec::new(), HashSet::new());
                self.begin(anchor, Open::Mapping { entries, key: None, anchor, size: Size::default(), seen, line });
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                self.flow.pop();
                self.end();
            }
            Event::Alias { anchor_id: id, .. } => self.alias(id, span, line),
            Event::UnresolvedAlias { name, .. } => {
                self.fail(|| format!("unknown anchor '{name}' referenced"));
                self.add(Value::Null, Size { nodes: 1, ..Size::default() }, line);
            }
            _ => {}
        }
    }

    fn fail(&mut self, text: impl FnOnce() -> String) {
        self.failure.get_or_insert_with(|| YamlError::new(text()).at(self.line));
    }

    fn warn(&mut self, cause: impl FnOnce() -> String) {
        if self.warnings.len() < MAX_WARNINGS {
            self.warnings.push(Warning { line: self.line, cause: cause() });
        }
    }

    /// Warns of a plain scalar whose first character go-yaml takes for the start of a key (`[?a]`) or, after an anchor
    /// or tag, of a value. Differs: here it is part of the scalar, as in YAML 1.2.
    fn check_indicator(&mut self, text: &str, has_properties: bool) {
        let is_indicator = text.starts_with('?') || has_properties && text.starts_with(':');
        if is_indicator && matches!(self.flow.last(), Some(Some(_))) {
            self.warn(|| {
                format!("a leading {} inside [] or {{}} is read as text, but not by kubectl: quote it", &text[..1])
            });
        }
    }

    /// Resolves a scalar from its style, tag and content.
    fn scalar(&mut self, text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Scalar {
        let tag: Cow<'_, str> = match tag {
            None if matches!(style, ScalarStyle::Plain { .. }) => return resolve(text),
            None => return Scalar::Text(text.into()),
            Some(tag) => format!("{}{}", tag.handle(), tag.suffix()).into(),
        };
        let Some(kind) = tag.strip_prefix("tag:yaml.org,2002:") else {
            return Scalar::Text(text.into());
        };
        let resolved = match kind {
            "str" => return Scalar::Text(text.into()),
            "binary" => return self.binary(text),
            "bool" | "int" | "float" | "null" | "timestamp" => resolve(text),
            _ => return Scalar::Text(text.into()),
        };
        match (kind, resolved) {
            ("float", Scalar::Int(i)) => Scalar::Float(i as f64),
            (kind, resolved) if resolved.tag().strip_prefix("!!") == Some(kind) => resolved,
            (kind, resolved) => {
                self.fail(|| format!("cannot decode {} `{text}` as a !!{kind}", resolved.tag()));
                Scalar::Null
            }
        }
    }

    fn binary(&mut self, text: &str) -> Scalar {
        match crate::codec::base64::decode(text) {
            Ok(bytes) => {
                if std::str::from_utf8(&bytes).is_err() {
                    self.warn(|| "!!binary data that is not valid UTF-8 is replaced with U+FFFD".into());
                }
                Scalar::Text(String::from_utf8_lossy(&bytes).into())
            }
            Err(_) => {
                self.fail(|| "!!binary value contains invalid base64 data".into());
                Scalar::Null
            }
        }
    }

    /// Adds a scalar as a key if one is expected, and as a value otherwise.
    fn add_scalar(&mut self, (scalar, text): (Scalar, &str), merge: bool, anchor: usize, line: usize) {
        let size = Size { nodes: 1, depth: 0, bytes: text.len() };
        let key_is_due = matches!(self.open.last(), Some(Open::Mapping { key: None, .. }));
        if key_is_due {
            let key = match &scalar {
                _ if merge => Key::Merge,
                Scalar::Text(s) | Scalar::Timestamp(s) => Key::Text(s.clone()),
                Scalar::Int(i) => Key::Int(*i),
                Scalar::Float(f) => Key::Float(f.to_bits()),
                Scalar::Bool(b) => Key::Bool(*b),
                Scalar::Null => Key::Unsupported("%!s(<nil>), key: <nil>".into()),
                Scalar::Uint(number) => Key::Unsupported(format!("uint64, key: {number:#x}").into()),
            };
            if matches!(key, Key::Int(_) | Key::Float(_) | Key::Bool(_)) && key.clone().name() != text {
                self.warn(|| format!("the unquoted key {text:.32} is read as {}", quote(&key.clone().name())));
            }
            self.count_in_open(size);
            self.set_key(key);
            if anchor != 0 {
                let value = scalar.into_value().unwrap_or_default();
                self.anchors.insert(anchor, Some((value, size)));
            }
            return;
        }
        let value = match scalar {
            Scalar::Float(f) if !f.is_finite() => {
                let name = if f.is_nan() {
                    "NaN"
                } else if f > 0.0 {
                    "+Inf"
                } else {
                    "-Inf"
                };
                self.fail(|| format!("json: unsupported value: {name}"));
                Value::Null
            }
            scalar => scalar.into_value().unwrap_or_default(),
        };
        if anchor != 0 {
            self.anchors.insert(anchor, Some((value.clone(), size)));
        }
        self.add(value, size, line);
    }

    fn begin(&mut self, anchor: usize, collection: Open) {
        self.nodes += 1;
        if self.open.len() >= max_depth() {
            self.fail(|| "exceeded max depth of 10000".into());
        }
        if anchor != 0 {
            self.anchors.insert(anchor, None);
        }
        self.open.push(collection);
    }

    fn end(&mut self) {
        let (value, anchor, mut size, line) = match self.open.pop() {
            Some(Open::List { mut items, anchor, size, line }) => {
                items.shrink_to_fit();
                (Value::Array(Arc::new(items)), anchor, size, line)
            }
            Some(Open::Mapping { mut entries, anchor, size, line, .. }) => {
                entries.shrink_to_fit();
                let written = entries.len();
                let map = Map::from_entries(entries);
                self.has_duplicates |= map.len() < written;
                (Value::Object(map), anchor, size, line)
            }
            None => return,
        };
        size.nodes += 1;
        size.depth += 1;
        if anchor != 0 {
            self.anchors.insert(anchor, Some((value.clone(), size)));
        }
        self.add(value, size, line);
    }

    fn alias(&mut self, id: usize, span: Span, line: usize) {
        let (value, size) = match self.anchors.get(&id) {
            Some(Some((value, size))) => (value.clone(), *size),
            _ => {
                let name = span.slice(&self.source.text).unwrap_or_default().trim_start_matches('*').to_owned();
                self.fail(|| format!("anchor '{name}' value contains itself"));
                (Value::Null, Size { nodes: 1, ..Size::default() })
            }
        };
        self.nodes = self.nodes.saturating_add(size.nodes).saturating_add(1);
        self.alias_nodes = self.alias_nodes.saturating_add(size.nodes);
        if self.alias_nodes > 100
            && self.nodes > 1000
            && self.alias_nodes as f64 / self.nodes as f64 > ratio(self.nodes)
        {
            self.fail(|| "document contains excessive aliasing".into());
        }
        self.alias_bytes = self.alias_bytes.saturating_add(size.bytes);
        if self.alias_bytes > MAX_ALIAS_BYTES {
            self.fail(|| format!("document contains excessive aliasing: the limit is {MAX_ALIAS_BYTES} bytes"));
        }
        if self.open.len() + size.depth > max_depth() {
            self.fail(|| "exceeded max depth of 10000".into());
        }
        if matches!(self.open.last(), Some(Open::Mapping { key: None, .. }))
            && let Some(key) = scalar_key(&value)
        {
            self.count_in_open(Size { nodes: size.nodes + 1, ..size });
            self.set_key(key);
            return;
        }
        self.add(value, Size { nodes: size.nodes + 1, ..size }, line);
    }

    fn count_in_open(&mut self, added: Size) {
        if let Some(Open::List { size, .. } | Open::Mapping { size, .. }) = self.open.last_mut() {
            size.nodes = size.nodes.saturating_add(added.nodes);
            size.bytes = size.bytes.saturating_add(added.bytes);
        }
    }

    fn set_key(&mut self, new: Key) {
        if let Some(Open::Mapping { key, .. }) = self.open.last_mut() {
            *key = Some(new);
        }
    }

    /// Adds a finished value to the innermost open collection, or makes it the root.
    fn add(&mut self, value: Value, added: Size, line: usize) {
        if self.failure.is_some() {
            // After a failure, the rest is parsed only to check its syntax.
            if let Some(Open::Mapping { key, .. }) = self.open.last_mut() {
                *key = if key.is_none() { Some(Key::Refused) } else { None };
            }
            return;
        }
        self.count_in_open(added);
        match self.open.last_mut() {
            None => self.value = value,
            Some(Open::List { items, size, .. }) => {
                size.depth = size.depth.max(added.depth);
                items.push(value);
            }
            Some(Open::Mapping { key: due @ None, .. }) => {
                *due = Some(Key::Refused);
                self.fail(|| format!("invalid map key: {}", go_syntax(&value)));
            }
            Some(Open::Mapping { key, size, .. }) => {
                size.depth = size.depth.max(added.depth);
                match key.take() {
                    Some(Key::Merge) => self.merge(value, line),
                    Some(Key::Unsupported(key)) => {
                        let value = if value.is_null() { "<nil>".to_owned() } else { go_syntax(&value) };
                        let error = YamlError::new(format!("unsupported map key of type: {key}, value: {value}"));
                        self.failure = Some(error.without_prefix().at(line));
                    }
                    Some(key) => self.set_member(key, value, line),
                    None => {}
                }
            }
        }
    }

    fn set_member(&mut self, key: Key, value: Value, line: usize) {
        let Some(Open::Mapping { entries, seen, .. }) = self.open.last_mut() else { return };
        if self.strict && self.duplicates.len() < MAX_DUPLICATES && !seen.insert(key.clone()) {
            self.duplicates.push(format!("line {line}: key {} already set in map", key.go_syntax()));
        }
        entries.push((key.name(), value));
    }

    /// Handles `<<: *base` and `<<: [*a, *b]`; members of earlier mappings win.
    fn merge(&mut self, value: Value, line: usize) {
        match value {
            Value::Object(members) => {
                for (name, value) in members.into_entries() {
                    self.set_member(Key::Text(name), value, line);
                }
            }
            Value::Array(items) if items.iter().all(|v| v.as_object().is_some()) => {
                for item in items.iter().rev() {
                    self.merge(item.clone(), line);
                }
            }
            _ => self.fail(|| "map merge requires map or sequence of maps as the value".into()),
        }
    }
}

/// Returns the share of nodes that may come from aliases: 99% for small documents, down to 10% for large ones.
fn ratio(nodes: u64) -> f64 {
    const LOW: f64 = 400_000.0;
    const HIGH: f64 = 4_000_000.0;
    let nodes = nodes as f64;
    if nodes <= LOW {
        0.99
    } else if nodes >= HIGH {
        0.10
    } else {
        0.99 - 0.89 * ((nodes - LOW) / (HIGH - LOW))
    }
}

fn scalar_key(value: &Value) -> Option<Key> {
    match value {
        Value::String(s) => Some(Key::Text(s.clone())),
        Value::Int(i) => Some(Key::Int(*i)),
        Value::Float(f) => Some(Key::Float(f.to_bits())),
        Value::Bool(b) => Some(Key::Bool(*b)),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

impl Key {
    /// Returns the JSON member name.
    fn name(self) -> Str {
        match self {
            Key::Text(s) => s,
            Key::Int(i) => Str::from(itoa::Buffer::new().format(i)),
            Key::Bool(b) => Str::new_static(if b { "true" } else { "false" }),
            Key::Float(bits) => match f64::from_bits(bits) as f32 {
                f if f.is_nan() => Str::new_static(".nan"),
                f if f.is_infinite() => Str::new_static(if f > 0.0 { ".inf" } else { "-.inf" }),
                f => super::encode::general_float_32(f).into(),
            },
            Key::Merge | Key::Unsupported(_) | Key::Refused => Str::default(),
        }
    }

    fn go_syntax(&self) -> String {
        match self {
            Key::Text(s) => quote(s),
            other => other.clone().name().into(),
        }
    }
}
