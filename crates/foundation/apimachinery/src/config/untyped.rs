//! A parsed configuration file, and the ways in which upstream's decoders match it to a type.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use super::{ConfigError, DocumentError, Unregistered, Warning, declared_type, document, fold, nearest, suggestion};
use crate::{
    Value,
    codec::{
        json::{self, Finding, JsonError},
        scan, text,
        yaml::{self, YamlError},
    },
    go_text::quote,
    schema::{self, DecodeError, Object, Schema, Shape},
};

/// A parsed JSON or YAML document whose type has not been resolved yet.
#[derive(Clone, Debug)]
pub struct Untyped {
    /// The document.
    pub document: Value,
    /// The declared API version.
    pub api_version: String,
    /// The declared kind.
    pub kind: String,
    /// The document as JSON, possibly with duplicate members.
    text: Vec<u8>,
    /// The duplicate keys found in YAML.
    repeated: Option<String>,
    warnings: Vec<Warning>,
    source: Arc<Source>,
    /// The document's path in the source, with a final dot; empty for the whole.
    prefix: String,
    /// The number of lines in the file before the source.
    offset: usize,
    confidential: bool,
}

/// The text that a document was parsed from.
#[derive(Debug)]
struct Source {
    text: String,
    lines: OnceLock<HashMap<String, usize>>,
}

impl Untyped {
    /// Parses a document that declares its type.
    ///
    /// # Errors
    /// The content is not a document, or does not declare its type.
    pub fn read(content: &[u8]) -> Result<Self, ConfigError> {
        Self::parse(content)?.typed()
    }

    /// Parses a document in any encoding of [`text::decode`]. It is JSON if it begins with `{`, and YAML otherwise.
    ///
    /// # Errors
    /// The content is neither an object nor empty.
    pub fn parse(content: &[u8]) -> Result<Self, DocumentError> {
        Self::parse_as(content, !document::is_json(content))
    }

    /// Like [`parse`](Self::parse), for files that may be YAML even if they begin with `{`.
    ///
    /// # Errors
    /// The content is neither an object nor empty.
    pub fn parse_yaml(content: &[u8]) -> Result<Self, DocumentError> {
        Self::parse_as(content, true)
    }

    fn parse_as(content: &[u8], may_be_yaml: bool) -> Result<Self, DocumentError> {
        let (source, malformed) = text::decode(content);
        let bytes = source.as_bytes();
        let (text, repeated, warnings) = match (json::decode(bytes), malformed) {
            (Ok(Value::Object(_)), malformed) => {
                (bytes.to_vec(), None, Vec::from_iter(malformed.or_else(|| text::replaced_in_json(bytes))))
            }
            (Err(error), _) if !may_be_yaml => return Err(syntax_error(error, &source)),
            (_, Some(malformed)) => return Err(DocumentError::Yaml(YamlError::encoding(malformed.line))),
            (_, None) => {
                let mut decoded = yaml::decode_first(bytes).map_err(|error| {
                    let error = error.without_input();
                    DocumentError::Yaml(if has_several_lines(&source) { error.with_first_line() } else { error })
                })?;
                decoded.warnings.extend(decoded.ignored_rest());
                (json::encode(&decoded.value), decoded.duplicates, decoded.warnings)
            }
        };
        let source = Arc::new(Source { text: source, lines: OnceLock::new() });
        Ok(Untyped { repeated, warnings, ..Self::of_json(text, source)? })
    }

    fn of_json(text: Vec<u8>, source: Arc<Source>) -> Result<Self, DocumentError> {
        let document = json::decode(&text).map_err(DocumentError::Json)?;
        if document.as_object().is_none() && !document.is_null() {
            return Err(document::not_an_object(&document));
        }
        let (api_version, kind) = declared_type(&document)?;
        Ok(Untyped {
            api_version,
            kind,
            document,
            text,
            repeated: None,
            warnings: Vec::new(),
            source,
            prefix: String::new(),
            offset: 0,
            confidential: false,
        })
    }

    /// Checks that the document declares its type.
    ///
    /// # Errors
    /// `apiVersion` or `kind` is missing.
    pub fn typed(self) -> Result<Self, ConfigError> {
        let (field, content) = match (self.api_version.as_str(), self.kind.as_str()) {
            ("", "") => ("Kind", "...".to_owned()),
            (version, "") => ("Kind", format!("apiVersion: {version}")),
            ("", kind) => ("apiVersion", format!("kind: {kind}")),
            _ => return Ok(self),
        };
        Err(ConfigError::TypeMissing { field, content })
    }

    /// Marks a file that holds credentials. A slip of the hand turns a value into a key (`{token:abc}`), so unknown
    /// keys are named only if they cannot be that.
    #[must_use]
    pub fn confidential(self) -> Self {
        Untyped { confidential: true, ..self }
    }

    /// Marks a document that begins after so many lines of its file.
    #[must_use]
    pub fn after_lines(self, offset: usize) -> Self {
        Untyped { offset, ..self }
    }

    /// Returns the document that is embedded in this one at `list[index]`, or at a member of that.
    ///
    /// # Errors
    /// The value there is neither an object nor absent.
    pub fn embedded(&self, list: &str, index: usize, member: Option<&str>) -> Result<Self, DocumentError> {
        let mut steps = vec![scan::Step::Member(list), scan::Step::Item(index)];
        steps.extend(member.map(scan::Step::Member));
        let text = scan::at(self.text.trim_ascii(), &steps).unwrap_or(b"null").to_vec();
        let prefix =
            format!("{}{list}[{index}].{}", self.prefix, member.map(|name| format!("{name}.")).unwrap_or_default());
        Ok(Untyped { prefix, offset: self.offset, ..Self::of_json(text, self.source.clone())? })
    }

    /// Prepares the document for a type that Go reads with encoding/json after sigs.k8s.io/yaml: keys match without
    /// regard to case, and numbers and booleans are accepted for strings.
    #[must_use]
    pub fn folded(self, shape: &Schema) -> Self {
        let document = fold::fold(shape, &self.document, fold::scalar_as_text);
        if document == self.document { self } else { Untyped { text: json::encode(&document), document, ..self } }
    }

    /// Decodes the document strictly against a schema.
    ///
    /// # Errors
    /// The document does not match the schema.
    pub fn shaped(self, shape: &Schema) -> Result<Value, ConfigError> {
        let document = self.decoded(shape).map_err(ConfigError::Shape)?;
        let findings = self.findings(shape).into_iter().map(|(line, what, hint)| format!("{what} (line {line}{hint})"));
        let problems: Vec<String> = self.repeated.iter().cloned().chain(findings).collect();
        if problems.is_empty() { Ok(document) } else { Err(ConfigError::Strict(problems)) }
    }

    /// Decodes the document against a schema. Unknown fields are dropped, and the last of duplicate fields counts;
    /// [`ignored`](Self::ignored) reports both.
    ///
    /// # Errors
    /// A value has the wrong type. If the file has several lines, the error names the value's.
    pub fn decoded(&self, shape: &Schema) -> Result<Value, DecodeError> {
        let (document, _) = schema::decode_text(shape, self.document.clone(), Some(&self.text)).map_err(|error| {
            if self.offset == 0 && !has_several_lines(&self.source.text) {
                return error;
            }
            let path = undecodable(shape, &self.document);
            DecodeError(format!("{error} (line {})", self.line(path.trim_start_matches('.'))))
        })?;
        Ok(document)
    }

    /// Returns what is lost in parsing the file, whatever its type.
    pub fn warnings(&self) -> Vec<Warning> {
        self.warnings.iter().map(|warning| Warning { line: self.offset + warning.line, ..warning.clone() }).collect()
    }

    /// Returns the [`warnings`](Self::warnings), and then the [`dropped`](Self::dropped) fields.
    pub fn ignored(&self, shape: &Schema) -> Vec<Warning> {
        [self.warnings(), self.dropped(shape)].concat()
    }

    /// Returns the fields that [`decoded`](Self::decoded) drops, by line.
    pub fn dropped(&self, shape: &Schema) -> Vec<Warning> {
        let mut all = Vec::new();
        for text in self.repeated.iter().flat_map(|text| text.lines().skip(1)) {
            let (line, what) = text.trim().trim_start_matches("line ").split_once(": ").unwrap_or_default();
            let line = self.offset + line.parse().unwrap_or(1);
            all.push(Warning { line, cause: format!("{what}, and only the last value counts") });
        }
        for (line, what, hint) in self.findings(shape) {
            let effect = if what.starts_with("duplicate") { ", and only the last value counts" } else { " is ignored" };
            all.push(Warning { line, cause: format!("{what}{effect}{hint}") });
        }
        all.sort();
        all
    }

    /// Returns upstream's error for the unknown and duplicate fields, without lines or suggestions.
    pub fn strict_error(&self, shape: &Schema) -> Option<ConfigError> {
        let findings = self.findings(shape).into_iter().map(|(_, what, _)| what);
        let problems: Vec<String> = self.repeated.iter().cloned().chain(findings).collect();
        (!problems.is_empty()).then_some(ConfigError::Strict(problems))
    }

    /// Builds a warning about the value at a path, such as `rules[0].level`.
    pub fn warning(&self, path: &str, cause: impl Into<String>) -> Warning {
        Warning { line: self.line(path), cause: cause.into() }
    }

    /// Builds the error for an unregistered type. `registry` is the source location of upstream's scheme.
    pub fn unregistered(self, registry: &'static str) -> Unregistered {
        Unregistered { api_version: self.api_version, kind: self.kind, registry }
    }

    /// Returns the line of a path, or else of its nearest ancestor: an alias hides what is below it.
    fn line(&self, path: &str) -> usize {
        let lines = self.source.lines.get_or_init(|| yaml::lines(&self.source.text));
        let whole = format!("{}{path}", self.prefix);
        let ancestors = whole.rmatch_indices(['.', '[']).map(|(at, _)| &whole[..at]);
        self.offset + [whole.as_str()].into_iter().chain(ancestors).find_map(|path| lines.get(path)).unwrap_or(&1)
    }

    /// Returns each unknown or duplicate field's line, upstream's message for it, and a suggestion.
    fn findings(&self, shape: &Schema) -> Vec<(usize, String, String)> {
        let describe = |finding: Finding| {
            let (Finding::Duplicate(path) | Finding::Unknown(path)) = &finding;
            let place = unknown_key(shape, &self.document, path).filter(|_| matches!(finding, Finding::Unknown(_)));
            let Some((object, key, value)) = place else {
                return (self.line(path), finding.to_string(), String::new());
            };
            let known = || object.fields.iter().map(|field| field.name.as_str());
            let is_word = key.len() < 24 && key.chars().all(|c| c.is_ascii_alphabetic() || "-_".contains(c));
            if self.confidential && !(is_word && (!value.is_null() || nearest(key, known()).is_some())) {
                let hidden = format!("{}REDACTED", &path[..path.len() - key.len()]);
                return (self.line(path), format!("unknown field {}", quote(&hidden)), String::new());
            }
            (self.line(path), finding.to_string(), suggestion(key, known()))
        };
        json::strict_findings(&self.text, shape).unwrap_or_default().into_iter().map(describe).collect()
    }
}

fn has_several_lines(text: &str) -> bool {
    text.trim_end().contains('\n')
}

/// Returns the error for invalid JSON, with its line if the file has several.
fn syntax_error(error: JsonError, source: &str) -> DocumentError {
    match error {
        JsonError::Invalid { offset, .. } if has_several_lines(source) => {
            let line = 1 + source.bytes().take(offset).filter(|byte| *byte == b'\n').count();
            DocumentError::Yaml(YamlError::of_json(&DocumentError::Json(error).to_string(), line))
        }
        _ => DocumentError::Json(error),
    }
}

/// Returns the path (`.rules[0].level`) of the first innermost value that does not fit its schema.
fn undecodable(shape: &Schema, value: &Value) -> String {
    let below = |step: String, shape: &Schema, value: &Value| {
        schema::decode(shape, value.clone()).is_err().then(|| step + &undecodable(shape, value))
    };
    let found = match (&shape.resolve().shape, value) {
        (Shape::List(items), Value::Array(given)) => {
            given.iter().enumerate().find_map(|(index, item)| below(format!("[{index}]"), items, item))
        }
        (Shape::Map(values), Value::Object(given)) => {
            given.iter().find_map(|(key, value)| below(format!(".{key}"), values, value))
        }
        (Shape::Object(object), Value::Object(given)) => given.iter().find_map(|(key, value)| {
            below(format!(".{key}"), &object.fields.iter().find(|field| field.name == *key)?.schema, value)
        }),
        _ => None,
    };
    found.unwrap_or_default()
}

/// Follows the path of an unknown field to the struct that lacks it. Returns that, the key and its value.
fn unknown_key<'a>(shape: &'a Schema, value: &'a Value, path: &'a str) -> Option<(&'a Object, &'a str, &'a Value)> {
    let below = |rest: &'a str| rest.strip_prefix('.').or_else(|| rest.starts_with('[').then_some(rest));
    match &shape.resolve().shape {
        Shape::List(items) => {
            let (index, rest) = path.strip_prefix('[')?.split_once(']')?;
            let item = value.as_array().and_then(|items| items.get(index.parse::<usize>().ok()?));
            unknown_key(items, item.unwrap_or(&Value::Null), below(rest)?)
        }
        Shape::Object(object) => {
            let inner = object.fields.iter().find_map(|field| {
                let rest = below(path.strip_prefix(field.name.as_str())?)?;
                unknown_key(&field.schema, value.get(&field.name).unwrap_or(&Value::Null), rest)
            });
            inner.or_else(|| Some((&**object, path, value.get(path).unwrap_or(&Value::Null))))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{flag, list, object, root, text};

    fn shape() -> Schema {
        root("v1.File", [flag("readonly"), list("keys", object("v1.Key", [text("name"), text("secret")]))])
    }

    fn parse(text: &str) -> Untyped {
        Untyped::parse(text.as_bytes()).expect(text)
    }

    fn ignored(file: &Untyped) -> Vec<String> {
        file.ignored(&shape()).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn ignored_parts_are_reported_by_line() {
        assert_eq!(
            ignored(&parse("readOnly: true\rkeys:\r- name: a\r  name: b\r- nmae: c\r---\rmore: 1\r")),
            [
                "line 7: only the first YAML document is read, and the rest is ignored",
                "line 1: unknown field \"readOnly\" is ignored; did you mean \"readonly\"?",
                "line 4: key \"name\" already set in map, and only the last value counts",
                "line 5: unknown field \"keys[1].nmae\" is ignored; did you mean \"name\"?",
            ]
        );
        let outer = parse("\n{\"all\": [{},\n\t{\"file\": {\"keys\": [],\n\t\"keys\": []}}]}");
        let inner = outer.embedded("all", 1, Some("file")).expect("an object");
        assert_eq!(ignored(&inner), ["line 4: duplicate field \"keys\", and only the last value counts"]);
    }

    #[test]
    fn case_is_ignored_where_go_does() {
        let file = parse("Kind: File\nREADONLY: true\nkeys: [{Name: 7}]");
        assert_eq!(file.kind, "File");
        let decoded = file.folded(&shape()).shaped(&shape()).expect("a file");
        assert_eq!(json::encode_text(&decoded), r#"{"keys":[{"name":"7"}],"kind":"File","readonly":true}"#);
    }

    #[test]
    fn secrets_are_not_quoted() {
        for key in [
            "{secret:hunter}",
            "{secret hunter}",
            "{name: a, hunter}",
            "{secret: *hunter}",
            "{secret: !!int hunter}",
            "{secret: {{hunter}}}",
            "{secret: &hunter [*hunter]}",
            "hunter",
        ] {
            let file = Untyped::read(format!("apiVersion: v1\nkind: File\nkeys: [{key}]").as_bytes());
            let why = file.and_then(|file| file.confidential().shaped(&shape())).expect_err(key).to_string();
            assert!(!why.contains("hunter") && (why.contains("line 3") || key == "hunter"), "{why}");
        }
        assert!(!Untyped::read(b"secret: hunter").expect_err("no type").to_string().contains("hunter"));
    }
}
