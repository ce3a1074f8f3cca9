//! The type model of server-side apply: scalars, lists and maps, and whether each is atomic or granular.

use crate::{
    Str, Value,
    schema::{Field, FieldsInOrder, ListType, Object, Schema, Shape, StringFormat, builtin},
};

/// The type at a path.
#[derive(Clone, Copy)]
pub(super) struct Type<'s> {
    kind: Kind<'s>,
    /// Whether unknown members below are preserved, with types deduced from their values.
    preserve: bool,
}

#[derive(Clone, Copy)]
enum Kind<'s> {
    Schema(&'s Schema),
    /// A whole custom resource: its schema plus the members common to all objects.
    Whole(&'s Schema),
    Text,
    /// Any value, treated as atomic.
    Untyped,
    /// A type deduced from the value: maps are granular, lists atomic.
    Deduced,
}

/// The kind a value is handled as.
#[derive(Clone, Copy)]
pub(super) enum Atom<'s> {
    Scalar(Scalar),
    List(ListAtom<'s>),
    Map(MapAtom<'s>),
}

/// The scalar types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    String,
    Numeric,
    Boolean,
    Any,
}

#[derive(Clone, Copy)]
pub(super) struct ListAtom<'s> {
    pub(super) items: Type<'s>,
    /// How items are identified; an atomic list is a single value.
    pub(super) list_type: &'s ListType,
}

#[derive(Clone, Copy)]
pub(super) struct MapAtom<'s> {
    object: Option<&'s Object>,
    whole: bool,
    preserve: bool,
    /// The type of undeclared members; none if they are not allowed.
    others: Option<Type<'s>>,
    /// Whether the map is a single value.
    pub(super) atomic: bool,
}

impl<'s> Type<'s> {
    /// Returns an object's type, from a built-in definition or a custom resource schema.
    pub(super) fn root(schema: &'s Schema) -> Self {
        let builtin = schema.as_object().is_some_and(|o| o.definition.is_some());
        let kind = if builtin { Kind::Schema(schema) } else { Kind::Whole(schema) };
        Type { kind, preserve: schema.preserve_unknown_fields }
    }

    /// Returns the type that also allows undeclared members.
    pub(super) fn preserving(self) -> Self {
        Type { preserve: true, ..self }
    }

    fn of(schema: &'s Schema, preserve: bool) -> Self {
        let kind = if schema.embedded_resource { Kind::Whole(schema) } else { Kind::Schema(schema) };
        Type { kind, preserve: preserve || schema.preserve_unknown_fields }
    }

    const fn plain(kind: Kind<'s>) -> Self {
        Type { kind, preserve: false }
    }

    /// Returns whether [`Type::atom`] depends on the value.
    pub(super) fn is_open(self) -> bool {
        match self.kind {
            Kind::Text => false,
            Kind::Untyped | Kind::Deduced => true,
            Kind::Schema(schema) | Kind::Whole(schema) => {
                matches!(schema.resolve().shape, Shape::Any | Shape::SchemaOr(_) | Shape::Ref(_)) || has_no_type(schema)
            }
        }
    }

    /// Returns how to handle `value`. If the type allows several kinds the value decides, with null or absent counting
    /// as a map.
    pub(super) fn atom(self, value: Option<&Value>) -> Atom<'s> {
        let (schema, whole) = match self.kind {
            Kind::Text => return Atom::Scalar(Scalar::String),
            Kind::Untyped => return by_value(value, Kind::Untyped, true),
            Kind::Deduced => return by_value(value, Kind::Deduced, false),
            Kind::Schema(schema) => (schema, false),
            Kind::Whole(schema) => (schema, true),
        };
        let resolved = schema.resolve();
        let map = |object, others| {
            let atomic = schema.atomic || (resolved.atomic && !schema.granular);
            Atom::Map(MapAtom { object, whole, preserve: self.preserve, others, atomic })
        };
        match &resolved.shape {
            shape if has_no_type(schema) && !has_shape(value, shape) => by_value(value, Kind::Deduced, false),
            Shape::Object(object) => {
                let others = match &object.additional {
                    Some(additional) => Some(self.element(additional)),
                    None if self.preserve || object.fields.is_empty() => Some(Type::plain(Kind::Deduced)),
                    None => None,
                };
                map(Some(&**object), others)
            }
            Shape::Map(values) => map(None, Some(self.element(values))),
            Shape::List(items) => {
                Atom::List(ListAtom { items: Type::of(items, self.preserve), list_type: &schema.list_type })
            }
            Shape::String(StringFormat::Plain | StringFormat::Byte | StringFormat::Duration) => {
                let format = resolved.validation.as_ref().and_then(|v| v.format.as_deref());
                Atom::Scalar(if matches!(format, None | Some("byte")) { Scalar::String } else { Scalar::Any })
            }
            Shape::Integer(_) | Shape::Number => Atom::Scalar(Scalar::Numeric),
            Shape::Boolean => Atom::Scalar(Scalar::Boolean),
            Shape::String(_) | Shape::IntOrString | Shape::Quantity => Atom::Scalar(Scalar::Any),
            _ if whole || matches!(schema.shape, Shape::Ref(id) if builtin::type_name(id) == "FieldsV1") => {
                map(None, Some(Type::plain(Kind::Deduced)))
            }
            Shape::Any | Shape::SchemaOr(_) | Shape::Ref(_) => {
                if self.preserve || is_open_object(schema) {
                    by_value(value, Kind::Deduced, false)
                } else {
                    by_value(value, Kind::Untyped, true)
                }
            }
        }
    }

    /// Returns the type of a map's values, which is deduced if they are untyped.
    fn element(self, values: &'s Schema) -> Type<'s> {
        match values.shape {
            Shape::Any => Type::plain(Kind::Deduced),
            _ => Type::of(values, self.preserve),
        }
    }
}

/// Returns whether a definition without members is published as a granular object, as `FieldsV1` is. A `RawExtension`
/// is atomic in Go.
fn is_open_object(schema: &Schema) -> bool {
    matches!(schema.shape, Shape::Ref(id) if !matches!(builtin::type_name(id), "JSON" | "RawExtension"))
}

/// Returns whether a custom resource's node has a shape but no `type`. Only validation refuses other values there.
fn has_no_type(schema: &Schema) -> bool {
    !matches!(schema.shape, Shape::Any) && schema.validation.as_ref().is_some_and(|v| v.type_name.is_empty())
}

/// Returns whether a value is of the kind that a shape describes. Null or absent is anything but a list.
fn has_shape(value: Option<&Value>, shape: &Shape) -> bool {
    match shape {
        Shape::IntOrString => !matches!(value, Some(Value::Array(_) | Value::Object(_))),
        Shape::List(_) => matches!(value, Some(Value::Array(_))),
        _ => matches!(value, None | Some(Value::Object(_) | Value::Null)),
    }
}

fn by_value<'s>(value: Option<&Value>, kind: Kind<'s>, atomic: bool) -> Atom<'s> {
    match value {
        Some(Value::Array(_)) => {
            Atom::List(ListAtom { items: Type::plain(Kind::Untyped), list_type: &ListType::Atomic })
        }
        None | Some(Value::Object(_) | Value::Null) => {
            Atom::Map(MapAtom { object: None, whole: false, preserve: false, others: Some(Type::plain(kind)), atomic })
        }
        Some(_) => Atom::Scalar(Scalar::Any),
    }
}

impl<'s> Atom<'s> {
    /// Returns whether two atoms of one type are of the same kind.
    pub(super) fn same_kind(&self, other: &Atom<'_>) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

impl<'s> MapAtom<'s> {
    /// Returns a member's type and whether it is declared; `None` if there is no such member.
    pub(super) fn member(&self, name: &str) -> Option<(Type<'s>, bool)> {
        self.member_of(name, |object| object.field(name))
    }

    fn member_of(&self, name: &str, find: impl FnOnce(&'s Object) -> Option<&'s Field>) -> Option<(Type<'s>, bool)> {
        let field = self.object.and_then(find);
        if self.whole {
            match name {
                "apiVersion" | "kind" => return Some((Type::plain(Kind::Text), true)),
                "metadata" => return Some((Type::plain(Kind::Schema(builtin::object_meta())), true)),
                _ => {}
            }
        }
        if let Some(field) = field {
            return Some((Type::of(&field.schema, self.preserve), true));
        }
        self.others.map(|t| (t, false))
    }

    /// Returns a cursor for looking up member types in name order.
    pub(super) fn in_order(&self) -> InOrder<'s> {
        InOrder { map: *self, fields: self.object.map(FieldsInOrder::of) }
    }

    /// Returns whether all member types are deduced from their values.
    pub(super) fn is_deduced(&self) -> bool {
        let deduced = matches!(self.others, Some(Type { kind: Kind::Deduced, .. }));
        deduced && !self.whole && self.object.is_none_or(|o| o.fields.is_empty())
    }

    /// Returns whether this is a map of scalars that have no single type, which upstream takes for a deduced one when it
    /// reconciles field sets.
    pub(super) fn has_untyped_scalars(&self) -> bool {
        !self.is_struct() && self.others.is_some_and(|values| matches!(values.atom(None), Atom::Scalar(Scalar::Any)))
    }

    /// Returns whether the type declares members, rather than being a map with arbitrary keys.
    pub(super) fn is_struct(&self) -> bool {
        self.object.is_some_and(|o| !o.fields.is_empty())
    }

    /// Returns the definition of a declared member.
    pub(super) fn field(&self, name: &str) -> Option<&'s Field> {
        self.object.and_then(|o| o.field(name))
    }
}

/// A cursor for looking up a map's member types in name order.
pub(super) struct InOrder<'s> {
    map: MapAtom<'s>,
    fields: Option<FieldsInOrder<'s>>,
}

impl<'s> InOrder<'s> {
    /// Like [`MapAtom::member`], but names must be passed in ascending order.
    pub(super) fn member(&mut self, name: &str) -> Option<(Type<'s>, bool)> {
        let fields = &mut self.fields;
        self.map.member_of(name, |_| fields.as_mut().and_then(|fields| fields.find(name)))
    }
}

/// Returns the value of a missing key member: its default or, for built-ins, the zero value that Go writes.
pub(super) fn key_default(item: &MapAtom<'_>, key: &Str) -> Option<Value> {
    let field = item.field(key)?;
    if let Some(default) = &field.schema.default {
        return Some(default.clone());
    }
    if !field.keep {
        return None;
    }
    zero_scalar(&field.schema)
}

fn zero_scalar(schema: &Schema) -> Option<Value> {
    Some(match schema.resolve().shape {
        Shape::String(StringFormat::Plain) => Value::from(""),
        Shape::Integer(_) | Shape::Number | Shape::IntOrString => Value::Int(0),
        Shape::Boolean => Value::Bool(false),
        Shape::Quantity => Value::from("0"),
        _ => return None,
    })
}

/// Returns Go's serialization of a built-in type's zero value. Custom resources start empty.
pub(super) fn zero(schema: &Schema) -> Value {
    let Some(object) = schema.as_object().filter(|o| o.definition.is_some()) else { return Value::object() };
    let members = object.fields.iter().filter(|f| f.keep).map(|f| {
        let value = match &f.schema.resolve().shape {
            _ if f.pointer => Value::Null,
            Shape::Object(_) => zero(&f.schema),
            _ => zero_scalar(&f.schema).unwrap_or_default(),
        };
        (f.name.clone(), value)
    });
    Value::Object(members.collect())
}
