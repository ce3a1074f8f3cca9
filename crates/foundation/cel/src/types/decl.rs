//! Type declarations for data: the shape that a schema guarantees, and the maximum size of its values.

use std::{borrow::Cow, sync::Arc};

use apimachinery::{
    Str, Value,
    schema::{ListType, Schema, Shape},
};

use super::Type;
use crate::syntax::is_reserved;

/// The maximum request size in bytes, which bounds whatever a schema leaves unbounded.
const MAX_REQUEST: u64 = 3 * 1024 * 1024;
/// The maximum length of an object's name.
const MAX_NAME: u64 = 253;
/// The minimum serialized sizes, in bytes.
const MIN_STRING: u64 = 2;
const MIN_CONTAINER: u64 = 2;
const MIN_BOOL: u64 = 4;
const MIN_NUMBER: u64 = 1;
const MIN_DURATION: u64 = 3;
const DATE: u64 = 12;
const MIN_DATE_TIME: u64 = 21;
/// The maximum serialized sizes of formats, in bytes.
const MAX_DURATION: u64 = 32;
const MAX_DATE_TIME: u64 = 32;

/// The shape of a value.
#[derive(Clone, Debug)]
pub struct Decl {
    name: Str,
    /// The kind of value.
    pub kind: DeclKind,
    /// The maximum number of elements, characters or bytes.
    pub max_elements: u64,
    min_size: u64,
    /// Whether `null` is allowed.
    pub nullable: bool,
    /// For a list, how its items are identified.
    pub list_type: ListType,
    /// For a map, whether keys can also be written as escaped field names.
    pub(crate) escaped_keys: bool,
    /// Whether it is compared with the faults that `value/faulty.rs` describes.
    pub(crate) is_faulty: bool,
    /// For an object, the sorted names of the declared members that expressions cannot select.
    pub(crate) hidden: Vec<Str>,
    /// For an object, inherited fields, which its own fields shadow.
    base: Option<Arc<Decl>>,
}

/// The kind of a declared value.
#[derive(Clone, Debug)]
pub enum DeclKind {
    /// Any value, typed by its JSON.
    Dyn,
    /// An integer or a string.
    IntOrString,
    /// A boolean.
    Bool,
    /// An integer.
    Int,
    /// A number.
    Double,
    /// A string.
    String,
    /// Base64-encoded bytes.
    Bytes,
    /// A duration.
    Duration,
    /// A date.
    Date,
    /// A timestamp.
    DateTime,
    /// A list.
    List(Arc<Decl>),
    /// An object with arbitrary keys.
    Map(Arc<Decl>),
    /// An object whose fields are known, sorted by name.
    Object(Vec<FieldDecl>),
    /// The result of an expression of this type, rather than document data.
    Made(Type),
}

/// A field of an object.
#[derive(Clone, Debug)]
pub struct FieldDecl {
    /// The field name in expressions.
    pub name: Str,
    /// The field name in JSON.
    pub json: Str,
    /// The field's declaration.
    pub decl: Arc<Decl>,
}

impl Decl {
    fn new(kind: DeclKind, min_size: u64, max_elements: u64) -> Decl {
        Decl {
            name: Str::default(),
            kind,
            max_elements,
            min_size,
            nullable: false,
            list_type: ListType::Atomic,
            escaped_keys: false,
            is_faulty: false,
            hidden: Vec::new(),
            base: None,
        }
    }

    /// Declares a value of any type and size.
    pub fn dynamic() -> Decl {
        Decl { max_elements: u64::MAX, nullable: true, ..Decl::new(DeclKind::Dyn, MIN_NUMBER, 0) }
    }

    /// Declares a string.
    pub fn string() -> Decl {
        Decl::new(DeclKind::String, MIN_STRING, MAX_REQUEST - 2)
    }

    /// Declares the result of an expression of this type, for use in other expressions.
    pub fn of_type(of: &Type) -> Decl {
        match of {
            Type::Bool => Decl::new(DeclKind::Bool, MIN_BOOL, 0),
            Type::Int => Decl::new(DeclKind::Int, MIN_NUMBER, 0),
            Type::Double => Decl::new(DeclKind::Double, MIN_NUMBER, 0),
            Type::String => Decl::string(),
            Type::Bytes => Decl::new(DeclKind::Bytes, MIN_STRING, MAX_REQUEST - 2),
            Type::Duration => Decl::new(DeclKind::Duration, MIN_DURATION, MAX_DURATION),
            Type::Timestamp => Decl::timestamp(),
            Type::Null | Type::Uint => Decl::new(DeclKind::Made(of.clone()), MIN_NUMBER, 0),
            Type::List(item) => Decl::list_of(Decl::of_type(item)),
            Type::Map(entry) => {
                let made =
                    Type::map(Arc::new(Decl::of_type(&entry.0)).to_type(), Arc::new(Decl::of_type(&entry.1)).to_type());
                Decl::new(DeclKind::Made(made), MIN_CONTAINER, MAX_REQUEST)
            }
            _ => Decl::dynamic(),
        }
    }

    /// Declares a timestamp.
    pub fn timestamp() -> Decl {
        Decl::new(DeclKind::DateTime, MIN_DATE_TIME, MAX_DATE_TIME)
    }

    /// Declares an integer.
    pub fn int() -> Decl {
        Decl::of_type(&Type::Int)
    }

    /// Declares a boolean.
    pub fn bool() -> Decl {
        Decl::of_type(&Type::Bool)
    }

    /// Declares a list of any length.
    pub fn list_of(items: Decl) -> Decl {
        let most = (MAX_REQUEST - 2) / (items.min_size + 1);
        Decl::new(DeclKind::List(Arc::new(items)), MIN_CONTAINER, most)
    }

    /// Declares a map of any size.
    pub fn map_of(values: Decl) -> Decl {
        let most = (MAX_REQUEST - 2) / (values.min_size + 6);
        Decl::new(DeclKind::Map(Arc::new(values)), MIN_CONTAINER, most)
    }

    /// Allows keys, including nested ones, to be written as escaped field names: `claims.a__dot__b`.
    #[must_use]
    pub fn with_escaped_keys(mut self) -> Decl {
        self.escaped_keys = true;
        if let DeclKind::Map(values) = &mut self.kind {
            *values = Arc::new(Arc::unwrap_or_clone(values.clone()).with_escaped_keys());
        }
        self
    }

    /// Declares an object with these fields.
    pub fn object(name: &str, fields: Vec<(&str, Arc<Decl>)>) -> Decl {
        let mut fields: Vec<_> = fields
            .into_iter()
            .map(|(name, decl)| FieldDecl {
                name: escape(name).expect("a field's name").into_owned().into(),
                json: name.into(),
                decl,
            })
            .collect();
        fields.sort_by(|a, b| a.name.cmp(&b.name));
        Decl { name: name.into(), ..Decl::new(DeclKind::Object(fields), MIN_CONTAINER, 0) }
    }

    /// Returns the object with an added field, which shadows any of the same name. Repeated calls are cheap: existing
    /// layers no larger than the new one are merged into it, and larger ones remain as its base.
    ///
    /// A name that expressions cannot spell is ignored.
    pub fn with_field(self: &Arc<Decl>, name: &str, decl: Arc<Decl>) -> Arc<Decl> {
        let Some(escaped) = escape(name) else { return self.clone() };
        let mut own = vec![FieldDecl { name: escaped.into_owned().into(), json: name.into(), decl }];
        let mut base = Some(self.clone());
        while let Some(below) = base.as_ref()
            && let DeclKind::Object(fields) = &below.kind
            && fields.len() <= own.len()
        {
            own = joined(fields, own);
            base = below.base.clone();
        }
        Arc::new(Decl { name: self.name.clone(), base, ..Decl::new(DeclKind::Object(own), MIN_CONTAINER, 0) })
    }

    /// Converts a schema, or returns `None` if expressions cannot access it. `root` marks a whole object, which has a
    /// kind and a name.
    pub fn of_schema(schema: &Schema, root: bool, name: &str) -> Option<Decl> {
        let schema = schema.resolve();
        let limits = schema.validation.as_deref();
        let mut decl = match &schema.shape {
            Shape::IntOrString => Decl::new(DeclKind::IntOrString, MIN_NUMBER, max_text(schema, MAX_REQUEST - 2)),
            Shape::List(items) => list(schema, items, name)?,
            Shape::Map(values) if !matches!(values.shape, Shape::Any) || values.preserve_unknown_fields => {
                let values = Decl::of_schema(values, values.embedded_resource, &format!("{name}.@elem"))?;
                let most = limits
                    .and_then(|v| v.max_properties)
                    .map_or((MAX_REQUEST - 2) / (values.min_size + 6), not_negative);
                Decl::new(DeclKind::Map(Arc::new(values)), MIN_CONTAINER, most)
            }
            Shape::Map(_) => object(schema, root, name),
            Shape::Object(o) if o.fields.is_empty() && o.additional.is_some() && !root => {
                let values = o.additional.as_ref().expect("it has").clone();
                return Decl::of_schema(&Schema { shape: Shape::Map(values), ..schema.clone() }, root, name);
            }
            Shape::Object(_) => object(schema, root, name),
            Shape::String(_) | Shape::Quantity => text(schema),
            Shape::Boolean => Decl::new(DeclKind::Bool, MIN_BOOL, 0),
            Shape::Number => Decl::new(DeclKind::Double, MIN_NUMBER, 0),
            Shape::Integer(_) => Decl::new(DeclKind::Int, MIN_NUMBER, 0),
            Shape::Any if root => object(schema, root, name),
            Shape::Any | Shape::SchemaOr(_) | Shape::Ref(_) => return None,
        };
        decl.nullable = schema.nullable;
        decl.list_type = schema.list_type.clone();
        decl.name = name.into();
        Some(decl)
    }

    /// Returns an object's type name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the minimum serialized size, in bytes.
    pub fn min_size(&self) -> u64 {
        self.min_size
    }

    /// Returns the corresponding CEL type.
    pub fn to_type(self: &Arc<Decl>) -> Type {
        match &self.kind {
            DeclKind::Dyn | DeclKind::IntOrString => Type::Dyn,
            DeclKind::Bool => Type::Bool,
            DeclKind::Int => Type::Int,
            DeclKind::Double => Type::Double,
            DeclKind::String => Type::String,
            DeclKind::Bytes => Type::Bytes,
            DeclKind::Duration => Type::Duration,
            DeclKind::Date | DeclKind::DateTime => Type::Timestamp,
            DeclKind::List(items) => Type::list(items.to_type()),
            DeclKind::Map(values) => Type::map(Type::String, values.to_type()),
            DeclKind::Object(_) => Type::Object(self.clone()),
            DeclKind::Made(of) => of.clone(),
        }
    }

    /// Looks up a field by its name in expressions. Reserved words that parse as field names also match unescaped.
    pub(crate) fn field(&self, name: &str) -> Option<&FieldDecl> {
        self.find(name).or_else(|| if is_reserved(name) { self.find(&format!("__{name}__")) } else { None })
    }

    fn find(&self, name: &str) -> Option<&FieldDecl> {
        let mut at = self;
        loop {
            let DeclKind::Object(fields) = &at.kind else { return None };
            match fields.binary_search_by(|f| f.name.as_str().cmp(name)) {
                Ok(i) => return Some(&fields[i]),
                Err(_) => at = at.base.as_ref()?,
            }
        }
    }

    /// Looks up a field by its JSON name.
    pub(crate) fn field_of(&self, json: &str) -> Option<&FieldDecl> {
        self.find(&escape(json)?)
    }

    /// Returns the declaration at a path of fields, `@items`, `@keys` and `@values`.
    pub fn at(&self, path: &[Str]) -> Option<&Decl> {
        self.at_with(path, true)
    }

    /// Like [`Decl::at`]. Without `attributes`, no entry of a map is found by its name.
    pub(crate) fn at_with(&self, path: &[Str], attributes: bool) -> Option<&Decl> {
        let mut here = self;
        for step in path {
            here = match (step.as_str(), &here.kind) {
                ("@items", DeclKind::List(items)) => items,
                ("@values", DeclKind::Map(values)) => values,
                ("@keys", DeclKind::Map(_)) => key_decl(),
                // Device attributes have their size when they are selected by name, unlike other maps' values.
                (_, DeclKind::Map(values))
                    if attributes && matches!(values.kind, DeclKind::IntOrString | DeclKind::Made(Type::Any)) =>
                {
                    values
                }
                (name, _) => &here.field(name)?.decl,
            };
        }
        Some(here)
    }
}

/// Merges two field lists sorted by name. The new field wins on a conflict.
fn joined(old: &[FieldDecl], new: Vec<FieldDecl>) -> Vec<FieldDecl> {
    let mut all = Vec::with_capacity(old.len() + new.len());
    let mut old = old.iter().peekable();
    for field in new {
        while let Some(before) = old.next_if(|before| before.name < field.name) {
            all.push(before.clone());
        }
        old.next_if(|before| before.name == field.name);
        all.push(field);
    }
    all.extend(old.cloned());
    all
}

/// Returns the declaration of map keys: strings of any length.
fn key_decl() -> &'static Decl {
    static KEY: std::sync::LazyLock<Decl> = std::sync::LazyLock::new(|| Decl::new(DeclKind::String, MIN_STRING, 0));
    &KEY
}

fn not_negative(n: i64) -> u64 {
    u64::try_from(n).unwrap_or(0)
}

/// Returns the maximum string size. `maxLength` counts code points of up to four bytes. It overflows as upstream.
fn max_text(schema: &Schema, otherwise: u64) -> u64 {
    let max = schema.validation.as_deref().and_then(|v| v.max_length);
    max.map_or(otherwise, |n| not_negative(n).wrapping_mul(4))
}

fn list(schema: &Schema, items: &Schema, name: &str) -> Option<Decl> {
    let items = Decl::of_schema(items, items.embedded_resource, &format!("{name}.@idx"))?;
    let max = schema.validation.as_deref().and_then(|v| v.max_items);
    let most = max.map_or((MAX_REQUEST - 2) / (items.min_size + 1), not_negative);
    Some(Decl::new(DeclKind::List(Arc::new(items)), MIN_CONTAINER, most))
}

fn text(schema: &Schema) -> Decl {
    let validation = schema.validation.as_deref();
    let format = validation.and_then(|v| v.format.as_deref()).unwrap_or_default();
    match format {
        "byte" => {
            let most = validation.and_then(|v| v.max_length).map_or(MAX_REQUEST - 2, not_negative);
            Decl::new(DeclKind::Bytes, MIN_STRING, most)
        }
        "duration" => Decl::new(DeclKind::Duration, MIN_DURATION, MAX_DURATION),
        "date" => Decl::new(DeclKind::Date, DATE, DATE),
        "date-time" => Decl::new(DeclKind::DateTime, MIN_DATE_TIME, MAX_DATE_TIME),
        _ => {
            let longest = schema.enumeration.iter().filter_map(Value::as_str).map(str::len).max();
            let otherwise = if schema.enumeration.is_empty() { MAX_REQUEST - 2 } else { longest.unwrap_or(0) as u64 };
            Decl::new(DeclKind::String, MIN_STRING, max_text(schema, otherwise))
        }
    }
}

fn member<'a>(of: &'a Schema, name: &str) -> Option<&'a Schema> {
    of.as_object()?.field(name).map(|field| &field.schema)
}

/// Returns whether a schema declares the kind, apiVersion and names itself, so that its own metadata is visible.
fn declares_identity(schema: &Schema) -> bool {
    let has_texts = |of: &Schema, names: [&str; 2]| {
        names.iter().all(|name| member(of, name).is_some_and(|field| matches!(field.shape, Shape::String(_))))
    };
    matches!(schema.shape, Shape::Object(ref object) if object.definition.is_none())
        && has_texts(schema, ["kind", "apiVersion"])
        && member(schema, "metadata").is_some_and(|metadata| has_texts(metadata, ["name", "generateName"]))
}

fn object(schema: &Schema, root: bool, name: &str) -> Decl {
    let root = root && !declares_identity(schema);
    let mut fields = Vec::new();
    let mut size = MIN_CONTAINER;
    for field in schema.as_object().map_or(&[][..], |o| &o.fields) {
        if root && matches!(field.name.as_str(), "kind" | "apiVersion" | "metadata") {
            continue;
        }
        let decl = Decl::of_schema(&field.schema, field.schema.embedded_resource, &format!("{name}.{}", field.name));
        let Some(decl) = decl else { continue };
        if field.required && field.schema.default.is_none() {
            size += field.name.len() as u64 + decl.min_size + 4;
        }
        if let Some(escaped) = escape(&field.name) {
            fields.push(FieldDecl {
                name: escaped.into_owned().into(),
                json: field.name.clone(),
                decl: Arc::new(decl),
            });
        }
    }
    if root {
        let text = Arc::new(Decl::string());
        // A generated name has a suffix of at least one character.
        let names = [("name", MAX_NAME), ("generateName", MAX_NAME - 1)];
        let names = names.map(|(field, max)| (field, Arc::new(object_name(schema, field, max))));
        let metadata = Decl::object(&format!("{name}.metadata"), names.into());
        for (name, decl) in [("kind", text.clone()), ("apiVersion", text), ("metadata", Arc::new(metadata))] {
            fields.push(FieldDecl { name: name.into(), json: name.into(), decl });
        }
    }
    fields.sort_by(|a, b| a.name.cmp(&b.name));
    let decl = Decl::new(DeclKind::Object(fields), size, 0);
    let declared = schema.as_object().into_iter().flat_map(|object| &object.fields).map(|field| &field.name);
    let hidden = declared.filter(|name| decl.field_of(name).is_none()).cloned().collect();
    Decl { hidden, ..decl }
}

/// Declares a name in an object's metadata, which has at most `max` characters unless the schema allows fewer. Differs:
/// v1.36 estimates costs as if it could fill a request.
fn object_name(root: &Schema, field: &str, max: u64) -> Decl {
    let max = max * 4; // bytes, as in `max_text`
    let declared = member(root, "metadata").and_then(|metadata| member(metadata, field));
    Decl::new(DeclKind::String, MIN_STRING, declared.map_or(max, |schema| max_text(schema, max).min(max)))
}

/// Escapes a field name for use in expressions. Returns `None` if the name cannot be represented.
pub(crate) fn escape(name: &str) -> Option<Cow<'_, str>> {
    let special = |c: char| matches!(c, '_' | '.' | '-' | '/');
    let first = name.chars().next()?;
    if !(first.is_ascii_alphabetic() || special(first))
        || !name.chars().all(|c| c.is_ascii_alphanumeric() || special(c))
    {
        return None;
    }
    if is_reserved(name) {
        return Some(Cow::Owned(format!("__{name}__")));
    }
    if !name.contains(['.', '-', '/']) && !name.contains("__") {
        return Some(Cow::Borrowed(name));
    }
    let escaped = name.replace("__", "__underscores__");
    Some(Cow::Owned(escaped.replace('.', "__dot__").replace('-', "__dash__").replace('/', "__slash__")))
}

/// Converts an escaped name to its key. Returns `None` if it is invalid.
pub(crate) fn unescape(name: &str) -> Option<String> {
    let (mut out, mut rest) = (String::new(), name);
    while let Some(start) = rest.find("__") {
        let inner = &rest[start + 2..];
        let length = inner.find('_').unwrap_or(inner.len());
        if length == 0 || !inner[length..].starts_with("__") {
            out.push_str(&rest[..=start]);
            rest = &rest[start + 1..];
            continue;
        }
        let word = &inner[..length];
        out.push_str(&rest[..start]);
        out.push_str(match word {
            "underscores" => "__",
            "dot" => ".",
            "dash" => "-",
            "slash" => "/",
            // A reserved word is escaped as a whole.
            word if is_reserved(word) && name.len() == length + 4 => word,
            _ => return None,
        });
        rest = &inner[length + 2..];
    }
    out.push_str(rest);
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_names_are_read_back() {
        let check = |name: &str, expect: Option<&str>| assert_eq!(unescape(name).as_deref(), expect, "{name}");
        for name in ["a.b", "a-b/c", "a__b", "namespace", "plain", "_a"] {
            check(&escape(name).expect("a name"), Some(name));
        }
        check("a__dot__b__dot__c", Some("a.b.c"));
        check("__namespace__", Some("namespace"));
        check("a__namespace__", None);
        check("a__other__b", None);
        check("a___b", Some("a___b"));
        check("a__b", Some("a__b"));
    }

    #[test]
    fn fields_that_come_one_by_one_are_found_and_hide_earlier_ones() {
        let mut object = Arc::new(Decl::object("o", Vec::new()));
        let decl = |i: usize| Arc::new(Decl { max_elements: i as u64, ..Decl::string() });
        for i in 0..1000 {
            object = object.with_field(&format!("v{}", i * 7919 % 1000), decl(i));
            object = object.with_field("same", decl(i)).with_field("no name", decl(i));
        }
        let found = |name: &str| object.field(name).map(|f| f.decl.max_elements);
        for i in 0..1000 {
            assert_eq!(found(&format!("v{}", i * 7919 % 1000)), Some(i as u64));
        }
        assert_eq!((found("same"), found("no name"), found("v1000")), (Some(999), None, None));
        let layers = std::iter::successors(Some(&object), |decl| decl.base.as_ref()).count();
        assert!(layers < 16, "{layers}");
    }

    #[test]
    fn names_are_escaped() {
        let check = |name: &str, expect: Option<&str>| assert_eq!(escape(name).as_deref(), expect, "{name}");
        check("plain", Some("plain"));
        check("with-dash", Some("with__dash__dash"));
        check("a.b/c", Some("a__dot__b__slash__c"));
        check("a__b", Some("a__underscores__b"));
        check("in", Some("__in__"));
        check("a_b", Some("a_b"));
        check("1a", None);
        check("a b", None);
        check("", None);
    }
}
