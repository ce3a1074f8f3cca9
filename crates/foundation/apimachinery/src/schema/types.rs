//! The schema types shared by decoding, defaulting, pruning, validation, patching, apply, protobuf and OpenAPI.

use std::sync::Arc;

use super::Pattern;
use crate::{
    Map, Str, Value,
    value::name::{is_same, search},
};

/// The values of `type` that a structural schema allows.
pub(super) const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];

/// The ID of a definition in the built-in facts table, resolved by [`super::builtin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TypeId(pub u16);

/// A schema node: a shape and the attributes that apply where it is used.
#[derive(Clone, Debug, Default)]
pub struct Schema {
    /// The shape of values.
    pub shape: Shape,
    /// Whether `null` is kept as a value (`nullable` in CRDs).
    pub nullable: bool,
    /// The static default of an absent value.
    pub default: Option<Value>,
    /// The allowed values, if enumerated.
    pub enumeration: Vec<Value>,
    /// How a list merges in server-side apply.
    pub list_type: ListType,
    /// Whether server-side apply treats an object or map as one value. For a list, whether it is explicitly atomic.
    pub atomic: bool,
    /// Whether server-side apply tracks members individually here, although the definition is atomic.
    pub granular: bool,
    /// How strategic merge patch treats a list or object.
    pub patch: Option<Box<PatchStrategy>>,
    /// Whether unknown members below are kept (`x-kubernetes-preserve-unknown-fields`).
    pub preserve_unknown_fields: bool,
    /// A whole object with apiVersion, kind and metadata (`x-kubernetes-embedded-resource`).
    pub embedded_resource: bool,
    /// The CRD-only parts: value validation, CEL rules and documentation.
    pub validation: Option<Box<Validation>>,
    /// For CRD schemas, whether there is no embedded resource, set or map list at or below this node, and no default
    /// below it. Traversals that look for those can stop here.
    pub plain: bool,
}

/// The structure of a node's values.
#[derive(Clone, Debug, Default)]
pub enum Shape {
    /// Any value (`JSON`, `RawExtension`, an untyped schema).
    #[default]
    Any,
    /// An object with known members, and perhaps others.
    Object(Arc<Object>),
    /// An object with arbitrary keys.
    Map(Arc<Schema>),
    /// A list.
    List(Arc<Schema>),
    /// A string.
    String(StringFormat),
    /// An integer.
    Integer(IntFormat),
    /// Any number.
    Number,
    /// A boolean.
    Boolean,
    /// An integer or a string (`IntOrString`, `x-kubernetes-int-or-string`).
    IntOrString,
    /// A resource quantity: a string, or a number that is read as one.
    Quantity,
    /// A JSON Schema, or one of its short forms (the members `items`, `additionalProperties`, `dependencies` of CRDs' schemas).
    SchemaOr(ShortForm),
    /// A reference to a definition in the facts table.
    Ref(TypeId),
}

/// An alternative form accepted in place of a JSON Schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShortForm {
    /// A list of schemas (`JSONSchemaPropsOrArray`).
    List,
    /// A boolean (`JSONSchemaPropsOrBool`).
    Bool,
    /// A list of strings (`JSONSchemaPropsOrStringArray`).
    Strings,
}

/// The format of a built-in string field whose Go type parses it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StringFormat {
    /// Any string.
    #[default]
    Plain,
    /// Base64 (Go's `[]byte`).
    Byte,
    /// `metav1.Time`: RFC 3339, whole seconds.
    Time,
    /// `metav1.MicroTime`: RFC 3339, microseconds.
    MicroTime,
    /// `metav1.Duration`: a Go duration string.
    Duration,
}

/// The width of an integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IntFormat {
    /// 64 bits.
    #[default]
    Int64,
    /// 32 bits.
    Int32,
    /// Unsigned 32 bits (`uint32`), in protobuf only.
    Uint32,
    /// Unsigned 8 bits.
    Uint8,
}

/// The fields of an object type.
#[derive(Clone, Debug, Default)]
pub struct Object {
    /// The known members, sorted by name.
    pub fields: Vec<Field>,
    /// The schema of all other members (CRDs may have both).
    pub additional: Option<Arc<Schema>>,
    /// The full protobuf message name, if the type has one.
    pub message: Option<Str>,
    /// Protobuf fields that hold an embedded message whose fields are members of this object in JSON.
    pub embedded: Vec<Embedded>,
    /// The object's definition in the facts table; absent in CRD schemas.
    pub definition: Option<TypeId>,
    /// The Go type name shown in errors for types outside the table, such as the configuration struct `v1.Issuer`.
    pub go_type: Option<Str>,
    /// `x-kubernetes-unions`, as published.
    pub unions: Option<Value>,
}

/// A declared field.
#[derive(Clone, Debug, Default)]
pub struct Field {
    /// The JSON name.
    pub name: Str,
    /// The member's schema.
    pub schema: Schema,
    /// OpenAPI's `required`.
    pub required: bool,
    /// For built-ins, whether zero differs from absent (a Go pointer). Protobuf always encodes non-pointer scalars.
    pub pointer: bool,
    /// For built-ins, whether JSON includes the field even if zero, or as `null` if unset (no `omitempty`).
    pub keep: bool,
    /// For built-ins, whether defaulting distinguishes an empty list from an absent one.
    pub tells_empty: bool,
    /// The member's own protobuf field, if any.
    pub proto: Option<ProtoField>,
}

/// A protobuf field that embeds another message's fields in this object's JSON (Go's inlined structs).
#[derive(Clone, Debug)]
pub struct Embedded {
    /// The field number.
    pub number: u32,
    /// The Go field's name in the .proto (`volumeSource`, `handler`, …).
    pub name: Str,
    /// The full name of the embedded message, in [`super::builtin`]'s message table.
    pub message: Str,
}

/// The protobuf encoding of a field.
#[derive(Clone, Debug, PartialEq)]
pub struct ProtoField {
    /// The field number.
    pub number: u32,
    /// The type as written in the .proto: `string`, `repeated Container`, `map<string,bytes>`, `.k8s.io.….Time`.
    pub type_name: Str,
}

/// `x-kubernetes-list-type` and its keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum ListType {
    /// A list treated as a single value.
    #[default]
    Atomic,
    /// Scalars, tracked individually.
    Set,
    /// Objects, keyed by these members.
    Map(Vec<Str>),
}

/// `x-kubernetes-patch-strategy` and `x-kubernetes-patch-merge-key`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PatchStrategy {
    /// Lists are merged, not replaced.
    pub merge: bool,
    /// An object is replaced, not merged.
    pub replace: bool,
    /// Only the members named in `$retainKeys` survive.
    pub retain_keys: bool,
    /// The member that identifies list items; absent for lists of scalars.
    pub merge_key: Option<Str>,
}

/// Value validation and annotations of a CRD's schema node. Absent means unrestricted.
#[derive(Clone, Debug, Default)]
pub struct Validation {
    /// The type as written (`object`, `array`, `string`, …), for messages and publication.
    pub type_name: Str,
    /// `format`
    pub format: Option<Str>,
    /// `title`
    pub title: Option<Str>,
    /// `description`
    pub description: Option<Str>,
    /// `maximum`
    pub maximum: Option<f64>,
    /// `exclusiveMaximum`
    pub exclusive_maximum: bool,
    /// `minimum`
    pub minimum: Option<f64>,
    /// `exclusiveMinimum`
    pub exclusive_minimum: bool,
    /// `maxLength`, in code points
    pub max_length: Option<i64>,
    /// `minLength`, in code points
    pub min_length: Option<i64>,
    /// `pattern`, in Go's RE2 syntax
    pub pattern: Option<Pattern>,
    /// `maxItems`
    pub max_items: Option<i64>,
    /// `minItems`
    pub min_items: Option<i64>,
    /// `uniqueItems`
    pub unique_items: bool,
    /// `multipleOf`
    pub multiple_of: Option<f64>,
    /// `maxProperties`
    pub max_properties: Option<i64>,
    /// `minProperties`
    pub min_properties: Option<i64>,
    /// `required`, in the order written
    pub required: Vec<Str>,
    /// `allOf`: value validation only, as structural schemas require
    pub all_of: Vec<Schema>,
    /// `oneOf`
    pub one_of: Vec<Schema>,
    /// `anyOf`
    pub any_of: Vec<Schema>,
    /// `not`
    pub not: Option<Box<Schema>>,
    /// `example`
    pub example: Option<Value>,
    /// `externalDocs`
    pub external_docs: Option<Value>,
    /// `x-kubernetes-validations`: the rules as written (rule, message, messageExpression, reason, fieldPath, optionalOldSelf)
    pub rules: Vec<Value>,
}

impl Schema {
    /// Creates a node with only a shape.
    pub fn of(shape: Shape) -> Self {
        Schema { shape, ..Schema::default() }
    }

    /// Returns the referenced definition, or the schema itself. Use-site properties (defaults, list types, patch
    /// strategies) are on the reference; object atomicity may be on either.
    pub fn resolve(&self) -> &Schema {
        match self.shape {
            Shape::Ref(id) => super::builtin::schema(id),
            _ => self,
        }
    }

    /// Returns whether the node describes members or items but has no `type`, so that it admits values of any shape.
    pub fn is_shape_implied(&self) -> bool {
        self.validation.as_ref().is_some_and(|validation| validation.type_name.is_empty())
            && matches!(self.shape, Shape::Object(_) | Shape::Map(_) | Shape::List(_))
    }

    /// Returns the object that this node resolves to, if it has known members.
    pub fn as_object(&self) -> Option<&Object> {
        match &self.resolve().shape {
            Shape::Object(object) => Some(object),
            _ => None,
        }
    }
}

impl Object {
    /// Pairs a value's members with their declarations. Both are sorted, so this takes one pass.
    pub fn join<'a>(&'a self, members: &'a Map) -> impl Iterator<Item = (&'a Str, &'a Value, Option<&'a Field>)> {
        let mut fields = FieldsInOrder::of(self);
        members.iter().map(move |(name, value)| (name, value, fields.find(name)))
    }

    /// Returns the member called `name`.
    pub fn field(&self, name: &str) -> Option<&Field> {
        position(&self.fields, name).map(|i| &self.fields[i])
    }
}

/// A cursor for looking up an object's members in name order.
#[derive(Clone, Copy)]
pub(crate) struct FieldsInOrder<'a>(&'a [Field]);

impl<'a> FieldsInOrder<'a> {
    pub(crate) fn of(object: &'a Object) -> Self {
        FieldsInOrder(&object.fields)
    }

    /// Returns the member called `name`, which must sort after the previous name looked up.
    pub(crate) fn find(&mut self, name: &str) -> Option<&'a Field> {
        let is_next = is_same(&self.0.first()?.name, name);
        let at = if is_next { 0 } else { position(self.0, name)? };
        let (field, rest) = self.0[at..].split_first()?;
        self.0 = rest;
        Some(field)
    }
}

/// Returns the index of the field called `name`.
pub(super) fn position(fields: &[Field], name: &str) -> Option<usize> {
    search(fields, name, |field| &field.name)
}
