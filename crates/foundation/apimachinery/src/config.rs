//! Decodes server configuration files (such as `kind: AuthenticationConfiguration`) as strictly as upstream. Decoding
//! stops at the first error; a decoded file conforms to the schema of its version. What upstream ignores in a file is
//! reported as a [`Warning`]. Neither errors nor warnings quote the file's values.
//!
//! The functions that build a file's schema also describe the responses of webhooks and other programs.

mod document;
mod fold;
mod near_miss;
mod redact;
mod untyped;

use std::sync::Arc;

pub use document::{DocumentError, Unregistered, declared_type, read_document};
pub use fold::unmarshal;
pub use near_miss::{MisspelledKey, misspelled_key, nearest, suggestion};
pub use redact::redact_urls;
pub use untyped::Untyped;

pub use crate::codec::text::Warning;
use crate::{
    Str, Value,
    schema::{DecodeError, Field, IntFormat, Object, Schema, Shape, StringFormat, Validation, builtin},
};

/// A kind of configuration file.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKind {
    /// The API group.
    pub group: &'static str,
    /// The kind.
    pub kind: &'static str,
    /// The supported versions.
    pub versions: &'static [&'static str],
    /// The group's other kinds and their versions, so that errors can identify files of those kinds.
    pub siblings: &'static [(&'static str, &'static [&'static str])],
    /// The source location of upstream's scheme, as shown in its errors.
    pub registry: &'static str,
    /// The schema of each version.
    pub schema: fn(version: &str) -> Schema,
}

/// The kinds of `apiserver.config.k8s.io` that upstream registers together.
pub const APISERVER_CONFIG_SIBLINGS: &[(&str, &[&str])] = &[
    ("AdmissionConfiguration", &["v1", "v1alpha1"]),
    ("AuthenticationConfiguration", &["v1", "v1beta1", "v1alpha1"]),
    ("AuthorizationConfiguration", &["v1", "v1beta1", "v1alpha1"]),
    ("EncryptionConfiguration", &["v1"]),
    ("EgressSelectorConfiguration", &["v1beta1", "v1alpha1"]),
    ("TracingConfiguration", &["v1", "v1beta1", "v1alpha1"]),
];

/// A decoded configuration file and its version.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The version in which it is written.
    pub version: &'static str,
    /// The document.
    pub document: Value,
}

/// An error decoding a configuration file as the expected kind. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// Empty input.
    #[error("empty config data")]
    Empty,
    /// A malformed document.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// A document that does not declare its type.
    #[error("Object '{field}' is missing in '{content}'")]
    TypeMissing {
        /// `apiVersion` or `Kind`.
        field: &'static str,
        /// What the document does declare of its type. Differs: upstream prints the whole file, with any keys in it.
        content: String,
    },
    /// An unregistered type.
    #[error(transparent)]
    Unregistered(#[from] Unregistered),
    /// An unexpected kind.
    #[error("expected {expected}, got *apiserver.{found}")]
    OtherKind {
        /// The expected kind.
        expected: &'static str,
        /// The actual kind.
        found: String,
    },
    /// A value of the wrong type.
    #[error(transparent)]
    Shape(DecodeError),
    /// Unknown or duplicate fields.
    #[error("strict decoding error: {}", .0.join(", "))]
    Strict(Vec<String>),
}

impl ConfigKind {
    /// Reads a file's content, JSON or YAML.
    ///
    /// # Errors
    /// The content is invalid.
    pub fn read(&self, content: &[u8]) -> Result<Config, ConfigError> {
        if content.is_empty() {
            return Err(ConfigError::Empty);
        }
        self.decode(Untyped::read(content)?)
    }

    /// Decodes a parsed file.
    ///
    /// # Errors
    /// It is of another type, or invalid.
    pub fn decode(&self, untyped: Untyped) -> Result<Config, ConfigError> {
        match self.version(&untyped)? {
            Some(version) => Ok(Config { version, document: untyped.shaped(&(self.schema)(version))? }),
            None => Err(untyped.unregistered(self.registry).into()),
        }
    }

    /// Returns a document's version; `None` if its type is unknown.
    fn version(&self, untyped: &Untyped) -> Result<Option<&'static str>, ConfigError> {
        let Untyped { api_version, kind, .. } = untyped;
        let version = api_version.strip_prefix(self.group).and_then(|rest| rest.strip_prefix('/')).unwrap_or_default();
        let of_group = |versions: &'static [&'static str]| versions.iter().copied().find(|known| *known == version);
        if kind == self.kind
            && let Some(version) = of_group(self.versions)
        {
            return Ok(Some(version));
        }
        if self.siblings.iter().any(|(sibling, versions)| sibling == kind && of_group(versions).is_some()) {
            return Err(ConfigError::OtherKind { expected: self.kind, found: kind.clone() });
        }
        Ok(None)
    }
}

/// Builds the schema of a configuration struct from its fields and its Go name (`v1.Issuer`), which appears in errors.
pub fn object(go_type: impl Into<Str>, fields: impl IntoIterator<Item = Field>) -> Schema {
    sorted_object(go_type.into(), fields.into_iter().collect())
}

/// Has no type parameters, so that the sort is compiled once instead of for each caller.
fn sorted_object(go_type: Str, mut fields: Vec<Field>) -> Schema {
    fields.sort_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
    Schema::of(Shape::Object(Arc::new(Object { fields, go_type: Some(go_type), ..Object::default() })))
}

/// Builds the schema of a file's top-level struct, adding `apiVersion` and `kind`.
pub fn root(go_type: impl Into<Str>, fields: impl IntoIterator<Item = Field>) -> Schema {
    object(go_type, fields.into_iter().chain([text("apiVersion"), text("kind")]))
}

/// Declares a field.
pub fn field(name: &'static str, schema: Schema) -> Field {
    Field { name: Str::new_static(name), schema, ..Field::default() }
}

/// Declares a field that distinguishes absent from empty (a pointer in Go).
pub fn pointer(name: &'static str, schema: Schema) -> Field {
    Field { pointer: true, ..field(name, schema) }
}

/// Returns the schema of a string.
pub fn string() -> Schema {
    Schema::of(Shape::String(StringFormat::Plain))
}

/// Gives a schema the name of its Go type (`types.UID`), which appears in errors.
pub fn named(go_type: impl Into<Str>, schema: Schema) -> Schema {
    Schema { validation: Some(Box::new(Validation { type_name: go_type.into(), ..Validation::default() })), ..schema }
}

/// Refers to a built-in type by its OpenAPI name.
///
/// # Panics
/// There is no such type.
pub fn built_in(name: &'static str) -> Schema {
    Schema::of(Shape::Ref(builtin::by_name(name).expect("the name is that of a built-in type")))
}

/// Declares a string field.
pub fn text(name: &'static str) -> Field {
    field(name, string())
}

/// Declares a field of bytes, which are base64 once decoded.
pub fn bytes(name: &'static str) -> Field {
    field(name, Schema::of(Shape::String(StringFormat::Byte)))
}

/// Declares a map field.
pub fn map(name: &'static str, values: Schema) -> Field {
    field(name, Schema::of(Shape::Map(Arc::new(values))))
}

/// Declares a string map field.
pub fn text_map(name: &'static str) -> Field {
    map(name, string())
}

/// Declares a boolean field.
pub fn flag(name: &'static str) -> Field {
    field(name, Schema::of(Shape::Boolean))
}

/// Declares a 32-bit integer field.
pub fn int32(name: &'static str) -> Field {
    field(name, Schema::of(Shape::Integer(IntFormat::Int32)))
}

/// Declares a list field.
pub fn list(name: &'static str, items: Schema) -> Field {
    field(name, Schema::of(Shape::List(Arc::new(items))))
}

/// Declares a string list field.
pub fn texts(name: &'static str) -> Field {
    list(name, string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(version: &str) -> Schema {
        let path = object(format!("{version}.Condition"), [text("path")]);
        let anonymous = object(format!("{version}.Anonymous"), [flag("enabled"), list("conditions", path)]);
        let prefix = Schema::of(Shape::String(Default::default()));
        root(
            format!("{version}.AuthenticationConfiguration"),
            [field("anonymous", anonymous), texts("names"), pointer("prefix", prefix)],
        )
    }

    const KIND: ConfigKind = ConfigKind {
        group: "apiserver.config.k8s.io",
        kind: "AuthenticationConfiguration",
        versions: &["v1", "v1beta1"],
        siblings: APISERVER_CONFIG_SIBLINGS,
        registry: "pkg/a.go:1",
        schema: shape,
    };

    const HEAD: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n";

    #[test]
    fn a_file_is_read_strictly() {
        let check = |content: &str, expect: &str| {
            assert_eq!(KIND.read(content.as_bytes()).expect_err(content).to_string(), expect, "{content}");
        };
        let go_struct = "Go value of type struct { APIVersion string \"json:\\\"apiVersion,omitempty\\\"\"; Kind string \
                         \"json:\\\"kind,omitempty\\\"\" }";
        check("", "empty config data");
        check("foo: bar", "Object 'Kind' is missing in '...'");
        check(
            "kind: AuthenticationConfiguration\n",
            "Object 'apiVersion' is missing in 'kind: AuthenticationConfiguration'",
        );
        check(
            "[1]",
            &format!("couldn't get version/kind; json parse error: json: cannot unmarshal array into {go_struct}"),
        );
        check(
            "text",
            &format!("couldn't get version/kind; json parse error: json: cannot unmarshal string into {go_struct}"),
        );
        check(r#"{"kind":"#, "couldn't get version/kind; json parse error: unexpected end of JSON input");
        check(
            "apiVersion: apiserver.config.k8s.io/v7\nkind: AuthenticationConfiguration",
            "no kind \"AuthenticationConfiguration\" is registered for version \"apiserver.config.k8s.io/v7\" in scheme \
             \"pkg/a.go:1\"",
        );
        check(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthorizationConfiguration",
            "expected AuthenticationConfiguration, got *apiserver.AuthorizationConfiguration",
        );
        check(
            &format!("{HEAD}b: 1\na: 2\nanonymous: {{conditions: [{{path: /a, foo: 1}}]}}\n"),
            "strict decoding error: unknown field \"a\" (line 4), \
             unknown field \"anonymous.conditions[0].foo\" (line 5), unknown field \"b\" (line 3)",
        );
        check(
            &format!("{HEAD}names: [a]\nnames: [b]\n"),
            "strict decoding error: yaml: unmarshal errors:\n  line 4: key \"names\" already set in map",
        );
        check(
            r#"{"kind":"AuthenticationConfiguration","apiVersion":"apiserver.config.k8s.io/v1","names":[],"names":[]}"#,
            "strict decoding error: duplicate field \"names\" (line 1)",
        );
    }

    #[test]
    fn values_of_a_wrong_type_are_told_as_go_does() {
        let check = |content: &str, expect: &str| {
            let why = KIND.read(format!("{HEAD}{content}").as_bytes()).expect_err(content);
            assert_eq!(why.to_string(), format!("json: cannot unmarshal {expect} (line 3)"), "{content}");
        };
        check("names: a", "string into Go struct field AuthenticationConfiguration.names of type []string");
        check("names: [3]", "number into Go struct field AuthenticationConfiguration.names of type string");
        check("anonymous: {enabled: 'yes'}", "string into Go struct field Anonymous.anonymous.enabled of type bool");
        check(
            "anonymous: {conditions: 3}",
            "number into Go struct field Anonymous.anonymous.conditions of type []v1.Condition",
        );
    }

    #[test]
    fn errors_name_their_line() {
        let check = |content: &str, end: &str| {
            let why = KIND.read(content.as_bytes()).expect_err(content).to_string();
            assert!(why.ends_with(end), "{why}");
        };
        check(&format!("{HEAD}anonymous:\n  conditions:\n  - path: /a\n  - path: [b]\nnames: []"), "string (line 6)");
        check("{\r\n\"kind\": \"A\",\r\n}\r\n", "'}' looking for beginning of object key string (line 3)");
        check("```yaml\nkind: A\n", "yaml: line 1: found character that cannot start any token");
        let head = r#"{"kind": "AuthenticationConfiguration", "apiVersion": "apiserver.config.k8s.io/v1","#;
        check(&format!("{head}\n\t\"names\": [\n\t\t\"a\",\n\t\t1]}}"), "of type string (line 4)");
        check(&format!("{head} \"names\": [1]}}\n"), "of type string");
    }

    #[test]
    fn absent_and_empty_are_told_apart_where_go_does() {
        let read = |content: &str| KIND.read(format!("{HEAD}{content}").as_bytes()).expect("a file").document;
        assert_eq!(read("").get("prefix"), None);
        assert_eq!(read("prefix: ''").str_at(&["prefix"]), Some(""));
        let read = KIND.read(HEAD.replace("/v1", "/v1beta1").as_bytes()).expect("a file");
        assert_eq!(read.version, "v1beta1");
    }
}
