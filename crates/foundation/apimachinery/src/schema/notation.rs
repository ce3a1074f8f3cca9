//! What decoding drops from a document of a built-in type, but Go's structs hold until they are stored: empty lists, maps
//! and byte strings, and the spelling of quantities.
//!
//! Few rules can tell these from the stored form, so they are kept beside the object, and put back only for those:
//! upstream's uses of `reflect.DeepEqual`, and errors that print a struct.

use super::{Field, ListType, Object, Schema, Shape, StringFormat, builtin, stored::is_normalized};
use crate::{Map, Str, Value, meta::Quantity};

/// The places where a document is written otherwise than it is stored. Most have none, and then this holds no memory.
#[derive(Clone, Debug, Default)]
pub struct Notation(Vec<(Step, Note)>);

#[derive(Clone, Debug)]
enum Step {
    Member(Str),
    Item(usize),
}

#[derive(Clone, Debug)]
enum Note {
    Empty(Value, Scope),
    /// A quantity in an atomic list.
    Quantity,
    Below(Notation),
    /// A member of a custom resource's metadata, as upstream holds it. It is never put back.
    Metadata(Value),
}

/// What encloses a value.
#[derive(Clone, Copy, Debug, Default)]
struct Scope {
    in_atomic_list: bool,
    /// In a type that omits empty members even as part of an internal one.
    in_meta_type: bool,
}

/// The rule for which a [`Notation`] is put back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotationReader {
    /// A comparison of whole structs, which sees every empty list and map.
    DeepEqual,
    /// Field management, which compares only atomic lists in that way. Quantities that it takes for changed become null.
    FieldManager,
    /// An error that prints an internal struct.
    Message,
}

impl Notation {
    /// Finds the places in a whole object that is not yet decoded.
    pub fn of(schema: &Schema, document: &Value) -> Self {
        match (&schema.resolve().shape, document) {
            (Shape::Object(object), Value::Object(members)) => of_struct(object, members, Scope::default(), "metadata"),
            _ => Notation::default(),
        }
    }

    /// Notes members of a custom resource's metadata.
    pub fn of_metadata(members: impl IntoIterator<Item = (&'static str, Value)>) -> Self {
        let noted = |(key, value)| (Step::Member(Str::new_static(key)), Note::Metadata(value));
        Notation(members.into_iter().map(noted).collect())
    }

    /// Returns a member that [`Notation::of_metadata`] has noted.
    pub fn metadata(&self, key: &str) -> Option<&Value> {
        self.0.iter().find_map(|noted| match noted {
            (Step::Member(name), Note::Metadata(value)) if name.as_str() == key => Some(value),
            _ => None,
        })
    }

    /// Returns whether there are no such places.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Puts back into the decoded object what the reader can see. Returns whether there was anything.
    pub fn restore(&self, value: &mut Value, reader: NotationReader) -> bool {
        let mut any = false;
        for (step, note) in self.0.iter().filter(|(_, note)| note.is_seen_by(reader)) {
            let place = match (step, note) {
                (Step::Member(name), Note::Empty(..)) => value.as_object_mut().map(|members| members.entry(name)),
                (Step::Member(name), _) => value.get_mut(name),
                (Step::Item(index), _) => value.as_array_mut().and_then(|items| items.get_mut(*index)),
            };
            any |= place.is_some_and(|place| note.restore(place, reader));
        }
        any
    }
}

impl Note {
    fn is_seen_by(&self, reader: NotationReader) -> bool {
        match (self, reader) {
            (Note::Empty(_, scope), NotationReader::FieldManager) => scope.in_atomic_list,
            (Note::Empty(_, scope), NotationReader::Message) => !scope.in_meta_type,
            // Differs: upstream stores empty bytes, and so counts them once. Here each repetition would count.
            (Note::Empty(Value::String(_), _), NotationReader::DeepEqual) => false,
            (Note::Quantity, _) => reader == NotationReader::FieldManager,
            _ => true,
        }
    }

    fn restore(&self, place: &mut Value, reader: NotationReader) -> bool {
        match self {
            Note::Below(below) => return below.restore(place, reader),
            Note::Metadata(_) => return false,
            Note::Quantity => *place = Value::Null,
            Note::Empty(empty, _) if place.is_null() => *place = empty.clone(),
            Note::Empty(empty, _) => return place == empty, // or else a default has replaced it
        }
        true
    }
}

fn of_struct(object: &Object, members: &Map, scope: Scope, skipped: &str) -> Notation {
    let mut notes = Vec::new();
    for (name, value) in members {
        let may_differ =
            scope.in_atomic_list || matches!(value, Value::Object(_) | Value::Array(_)) || value.as_str() == Some("");
        // A CRD's schemas keep their empty values, and are the only recursive type.
        if may_differ
            && name != skipped
            && name != "openAPIV3Schema"
            && let Some(note) = object.field(name).and_then(|field| of_member(field, value, scope))
        {
            notes.push((Step::Member(name.clone()), note));
        }
    }
    // An omitted quantity that Go always writes is stored as "0".
    let written =
        object.fields.iter().take_while(|_| scope.in_atomic_list).filter(|field| field.keep && !field.pointer);
    for field in written.filter(|field| matches!(field.schema.resolve().shape, Shape::Quantity)) {
        if members.get(&field.name).is_none_or(Value::is_null) {
            notes.push((Step::Member(field.name.clone()), Note::Quantity));
        }
    }
    Notation(notes)
}

fn of_member(field: &Field, value: &Value, scope: Scope) -> Option<Note> {
    let is_empty = match (&field.schema.resolve().shape, value) {
        (Shape::List(_), Value::Array(items)) => items.is_empty(),
        (Shape::Map(_), Value::Object(members)) => members.is_empty(),
        (Shape::String(StringFormat::Byte), Value::String(text)) => text.is_empty(),
        _ => false,
    };
    if !is_empty {
        return of_value(&field.schema, value, scope);
    }
    // Errors print a template's labels by themselves.
    Some(Note::Empty(value.clone(), Scope { in_meta_type: scope.in_meta_type && field.name != "labels", ..scope }))
}

fn of_value(schema: &Schema, value: &Value, mut scope: Scope) -> Option<Note> {
    let schema = schema.resolve();
    let below = match (&schema.shape, value) {
        _ if is_normalized(schema, value) => return None,
        (Shape::Quantity, _) if scope.in_atomic_list && !value.is_null() => {
            return (!Quantity::from_value(value).ok()?.is_as_stored()).then_some(Note::Quantity);
        }
        (Shape::Object(object), Value::Object(members)) => {
            scope.in_meta_type |=
                matches!(object.definition.map(builtin::type_name), Some("ObjectMeta" | "LabelSelector"));
            of_struct(object, members, scope, "")
        }
        (Shape::Map(values), Value::Object(members)) => {
            let noted =
                |(key, value): &(Str, Value)| of_value(values, value, scope).map(|it| (Step::Member(key.clone()), it));
            Notation(members.iter().filter_map(noted).collect())
        }
        (Shape::List(item), Value::Array(items)) => {
            scope.in_atomic_list |= schema.list_type == ListType::Atomic;
            let noted = |(index, value)| Some((Step::Item(index), of_value(item, value, scope)?));
            Notation(items.iter().enumerate().filter_map(noted).collect())
        }
        _ => return None,
    };
    (!below.is_empty()).then_some(Note::Below(below))
}
