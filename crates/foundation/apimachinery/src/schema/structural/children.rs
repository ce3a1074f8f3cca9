//! The nodes below a schema node, including those that its type has no use for.

use std::borrow::Cow;

use super::invariants;
use crate::{
    Value,
    schema::{Schema, Shape},
    value::Path,
};

/// Where a node is written in its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyword<'a> {
    /// Under `additionalProperties`.
    Values,
    /// Under `properties`, with this name.
    Property(&'a str),
    /// Under `items`.
    Items,
}

impl Keyword<'_> {
    /// Calls `visit` with the node's path, given its parent's.
    pub fn below(self, parent: &Path<'_>, visit: impl FnOnce(&Path<'_>)) {
        match self {
            Keyword::Values => visit(&parent.field("additionalProperties")),
            Keyword::Property(name) => visit(&parent.field("properties").key(name)),
            Keyword::Items => visit(&parent.field("items")),
        }
    }
}

/// A node directly below another.
#[derive(Debug)]
pub struct Child<'a> {
    /// Where it is written.
    pub keyword: Keyword<'a>,
    /// The node, parsed.
    pub schema: Cow<'a, Schema>,
    /// The node as written, or null if that is unknown.
    pub props: &'a Value,
}

/// Returns the nodes below `schema`, which is written as `props`. Upstream validates even those that describe no value,
/// such as the `items` of a string. They are not part of `schema`, so `parse` reads them.
pub fn children<'a>(schema: &'a Schema, props: &'a Value, parse: fn(&Value) -> Schema) -> Vec<Child<'a>> {
    let child = |keyword: Keyword<'a>, parsed: Option<&'a Schema>, written: Option<&'a Value>| {
        let schema = parsed.map(Cow::Borrowed).or_else(|| written.map(|props| Cow::Owned(parse(props))))?;
        Some(Child { keyword, schema, props: written.unwrap_or(&Value::Null) })
    };
    let (fields, values, items) = match &schema.shape {
        Shape::Object(object) => (&object.fields[..], object.additional.as_deref(), None),
        Shape::Map(values) => (&[][..], Some(&**values), None),
        Shape::List(items) => (&[][..], None, Some(&**items)),
        _ => (&[][..], None, None),
    };
    let mut all = Vec::new();
    all.extend(child(Keyword::Values, values, invariants::schema(props, "additionalProperties")));
    for field in fields {
        let name = field.name.as_str();
        all.extend(child(Keyword::Property(name), Some(&field.schema), props.at(&["properties", name])));
    }
    for (name, written) in invariants::properties(props).filter(|_| fields.is_empty()) {
        all.extend(child(Keyword::Property(name), None, Some(written)));
    }
    all.extend(child(Keyword::Items, items, invariants::schema(props, "items")));
    all
}
