//! Emulates a JSON round trip through a Go type: drops unknown fields, rejects wrong types, drops the null and empty
//! fields that Go omits, adds the fields that Go always writes, and canonicalizes special values.

mod empty;
mod place;
mod source;
mod time;

use std::{cell::OnceCell, collections::HashMap, sync::Arc};

pub(crate) use self::place::go_type;
use self::place::{Place, Step};
pub use self::{
    empty::{is_zero_time, normalize_empty, normalize_read, omit_empty},
    source::{Origin, check_text},
};
use super::{
    Field, IntFormat, Object, Schema, Shape, ShortForm, StringFormat, builtin, default, known::remember,
    stored::is_normalized, types::position,
};
use crate::{
    Map, Str, Value,
    json::{scan, spelling},
    meta::{Quantity, TimeForm, Timestamp},
    value::{Property::Defaulted, Size, TooLarge},
};

/// The maximum number of unknown members that upstream records.
const MAX_UNKNOWN: usize = 100;

/// The maximum depth of typed objects. Only recursive types reach it, and the cost of CRD schemas grows with its square.
const MAX_DEPTH: usize = 512;

/// An error decoding a document as its type, with Go's message: `json: cannot unmarshal …`, `illegal base64 data …`,
/// `parsing time …`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub String);

impl DecodeError {
    /// Returns whether the document was refused for its size ([`TooLarge`]).
    pub fn is_too_large(&self) -> bool {
        *self == TooLarge.into()
    }
}

impl From<TooLarge> for DecodeError {
    fn from(error: TooLarge) -> Self {
        DecodeError(error.to_string())
    }
}

/// Decodes a document against a schema. Also returns the paths of unknown fields (`spec.containers[0].port`) in tree
/// order, at most 100 like upstream.
///
/// Keeps empty lists and maps, nil bytes and zero times where Go serializes them, or tells them from absent ones;
/// [`normalize_empty`] gives their stored form.
pub fn decode(schema: &Schema, value: Value) -> Result<(Value, Vec<String>), DecodeError> {
    decode_text(schema, value, None)
}

/// Like [`decode`], given the source JSON. Numeric quantities keep their original notation (`1e3`), and errors show
/// numbers as written.
pub fn decode_text(schema: &Schema, value: Value, text: Option<&[u8]>) -> Result<(Value, Vec<String>), DecodeError> {
    decode_from(schema, value, text.map_or(Origin::Unknown, Origin::Text))
}

/// Like [`decode_text`], for a document of any origin.
pub(crate) fn decode_from(
    schema: &Schema,
    value: Value,
    origin: Origin<'_>,
) -> Result<(Value, Vec<String>), DecodeError> {
    Decoder::new(origin).document(schema, value)
}

/// Like `decode_from` followed by [`try_apply_defaults`](super::try_apply_defaults). A built-in type takes one pass.
pub fn decode_defaulted(
    schema: &Schema,
    value: Value,
    origin: Origin<'_>,
) -> Result<(Value, Vec<String>), DecodeError> {
    let adds_defaults = schema.as_object().is_some_and(|object| object.definition.is_some());
    let (mut value, unknown) = Decoder { adds_defaults, ..Decoder::new(origin) }.document(schema, value)?;
    if !adds_defaults {
        default::try_apply_defaults(schema, &mut value)?;
    }
    Ok((value, unknown))
}

struct Decoder<'t> {
    unknown: Vec<String>,
    /// The first type mismatch. Go keeps decoding, and a parse error takes precedence over it.
    wrong: Option<DecodeError>,
    depth: usize,
    adds_defaults: bool,
    /// The size of the lists and structs so far, which zero values multiply.
    size: Size,
    origin: Origin<'t>,
    /// The numbers of a patch, once one is needed.
    notations: OnceCell<HashMap<u64, &'t [u8]>>,
    /// The text of the number that is being decoded, if the caller has it at hand.
    literal: Option<&'t [u8]>,
}

impl<'t> Decoder<'t> {
    fn new(origin: Origin<'t>) -> Self {
        let (size, notations) = (Size::default(), OnceCell::new());
        Decoder {
            unknown: Vec::new(),
            wrong: None,
            depth: 0,
            adds_defaults: false,
            size,
            origin,
            notations,
            literal: None,
        }
    }

    fn document(mut self, schema: &Schema, value: Value) -> Result<(Value, Vec<String>), DecodeError> {
        let value = self.value(schema, value, &Place::ROOT)?;
        self.wrong.map_or(Ok((value, self.unknown)), Err)
    }

    /// Decodes `value` as a list item, a map value or the root; `null` becomes the type's zero value.
    fn value(&mut self, declared: &Schema, value: Value, place: &Place<'_>) -> Result<Value, DecodeError> {
        let schema = declared.resolve();
        if is_normalized(schema, &value) {
            self.size.add(&value)?;
            return Ok(value);
        }
        match (&schema.shape, value) {
            (Shape::Any, value) => Ok(value),
            (Shape::Object(object), Value::Object(members)) => {
                let value = self.object(object, members, place)?;
                if self.adds_defaults {
                    remember(Defaulted, declared, &value);
                }
                Ok(value)
            }
            (Shape::Object(object), Value::Null) => self.object(object, Map::new(), place),
            (Shape::Map(values), Value::Object(members)) => self.map(values, members, place),
            (Shape::List(items), Value::Array(array)) => self.list(items, array, place),
            (Shape::Map(_) | Shape::List(_), Value::Null) => Ok(Value::Null),
            (Shape::String(StringFormat::Plain), value @ Value::String(_)) => Ok(value),
            (Shape::String(StringFormat::Plain | StringFormat::Byte), Value::Null) => Ok("".into()),
            (Shape::String(StringFormat::Byte), Value::String(text)) => self.bytes(text),
            (Shape::String(StringFormat::Byte), Value::Array(array)) => self.byte_list(&array, place),
            (Shape::String(StringFormat::Time), value) => self.time(schema, value, TimeForm::Seconds, place),
            (Shape::String(StringFormat::MicroTime), value) => self.time(schema, value, TimeForm::Micros, place),
            (Shape::String(StringFormat::Duration), value @ Value::String(_)) => Ok(value),
            (Shape::Integer(format), Value::Int(i)) if fits(*format, i) => Ok(Value::Int(i)),
            (Shape::Integer(_), Value::Null) => Ok(Value::Int(0)),
            (Shape::Number, Value::Int(i)) => Ok(double(i)),
            (Shape::Number, value @ Value::Float(_)) => Ok(value),
            (Shape::Number, Value::Null) => Ok(Value::Int(0)),
            (Shape::Boolean, value @ Value::Bool(_)) => Ok(value),
            (Shape::Boolean, Value::Null) => Ok(Value::Bool(false)),
            (Shape::IntOrString, value @ Value::String(_)) => Ok(value),
            (Shape::IntOrString, Value::Int(i)) if fits(IntFormat::Int32, i) => Ok(Value::Int(i)),
            (Shape::IntOrString, Value::Null) => Ok(Value::Int(0)),
            (Shape::IntOrString, value) => Err(DecodeError(self.type_error(schema, &value, place))),
            (Shape::Quantity, Value::Float(f)) => quantity(self.as_written(f, place).unwrap_or(Value::Float(f))),
            (Shape::Quantity, value) => quantity(value),
            (Shape::SchemaOr(form), value) => self.schema_or(*form, value, place),
            (_, value) => {
                self.wrong(schema, &value, place);
                Ok(Value::Null)
            }
        }
    }

    /// Returns a number as written in the source.
    fn as_written(&self, number: f64, place: &Place<'_>) -> Option<Value> {
        let written = match self.origin {
            Origin::Text(text) => scan::at(text, &place.steps())?,
            Origin::Patch(text) => {
                *self.notations.get_or_init(|| spelling::float_notations(text)).get(&number.to_bits())?
            }
            Origin::Unknown | Origin::StrategicPatch => self.literal?,
        };
        Some(Value::from(std::str::from_utf8(written).ok()?))
    }

    fn wrong(&mut self, schema: &Schema, value: &Value, place: &Place<'_>) {
        if self.wrong.is_none() {
            self.wrong = Some(DecodeError(self.type_error(schema, value, place)));
        }
    }

    /// Returns Go's message for a type mismatch. A number that does not fit an integer appears as written.
    fn type_error(&self, schema: &Schema, value: &Value, place: &Place<'_>) -> String {
        let of_integer = matches!(schema.shape, Shape::Integer(_) | Shape::IntOrString);
        let written = match value {
            Value::Float(f) if of_integer => self.as_written(*f, place),
            _ => None,
        };
        match written.as_ref().and_then(Value::as_str) {
            Some(number) => place.type_error(&format!("number {number}"), schema),
            None => place.type_error(&found(schema, value), schema),
        }
    }

    fn object(&mut self, object: &Object, members: Map, place: &Place<'_>) -> Result<Value, DecodeError> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(DecodeError("exceeded max depth".into()));
        }
        let mut entries = members.into_entries();
        let mut kept = 0;
        let mut fields = object.fields.as_slice();
        let mut added: Vec<(Str, Value)> = Vec::new();
        for i in 0..entries.len() {
            // Both are sorted by name, so one pass matches them.
            let name = entries[i].0.as_str();
            let Some(at) = position(fields, name) else {
                self.unknown_member(name, object, place);
                continue;
            };
            for absent in fields[..at].iter().filter(|field| may_be_added(field)) {
                added.extend(self.absent(absent, object, place)?);
            }
            let field = &fields[at];
            fields = &fields[at + 1..];
            if !stays_as_it_is(&field.schema, &entries[i].1) {
                let place = place.child(Step::Field(&field.name, object));
                let value = self.member(field, entries[i].1.take(), &place)?;
                let Some(value) = self.or_default(object, field, value) else { continue };
                entries[i].1 = value;
            }
            if kept < i {
                entries.swap(kept, i); // preserves order: the members in between are dropped
            }
            kept += 1;
        }
        entries.truncate(kept);
        for field in fields.iter().filter(|field| may_be_added(field)) {
            added.extend(self.absent(field, object, place)?);
        }
        if !added.is_empty() {
            entries.reserve_exact(added.len());
            entries.append(&mut added);
            entries = Map::sorted(entries);
        }
        self.size.add_members(&entries)?;
        self.depth -= 1;
        Ok(Value::Object(Map::from_sorted(entries)))
    }

    fn unknown_member(&mut self, name: &str, object: &Object, place: &Place<'_>) {
        // Each further path could repeat the same huge key.
        if self.unknown.len() < MAX_UNKNOWN && self.unknown.last().is_none_or(|path| path.len() <= 4 << 10) {
            let has_keys = !matches!(self.origin, Origin::StrategicPatch);
            self.unknown.push(place.child(Step::Field(name, object)).path(has_keys));
        }
    }

    fn absent(
        &mut self,
        field: &Field,
        object: &Object,
        place: &Place<'_>,
    ) -> Result<Option<(Str, Value)>, DecodeError> {
        let place = place.child(Step::Field(&field.name, object));
        let value = if field.keep { self.member(field, Value::Null, &place)? } else { None };
        Ok(self.or_default(object, field, value).map(|v| (field.name.clone(), v)))
    }

    #[inline]
    fn or_default(&self, object: &Object, field: &Field, decoded: Option<Value>) -> Option<Value> {
        match self.adds_defaults && decoded.as_ref().is_none_or(Value::is_null) {
            true => default::of_unset(object, field, decoded.is_some()).or(decoded),
            false => decoded,
        }
    }

    /// Decodes a member's value. Returns `None` if Go would omit it.
    fn member(&mut self, field: &Field, value: Value, place: &Place<'_>) -> Result<Option<Value>, DecodeError> {
        let nothing = || if field.keep { Some(Value::Null) } else { None };
        let schema = field.schema.resolve();
        if value.is_null() {
            match schema.shape {
                _ if field.pointer => return Ok(nothing()),
                Shape::Any | Shape::List(_) | Shape::Map(_) | Shape::String(StringFormat::Byte) => return Ok(nothing()),
                _ => {}
            }
        }
        let value = self.value(&field.schema, value, place)?;
        let empty = match (&schema.shape, &value) {
            // A short form that decodes to nothing is dropped when stored.
            (Shape::SchemaOr(_), value) => value.is_null(),
            _ if field.keep => false,
            (Shape::List(_) | Shape::Map(_), Value::Array(items)) => items.is_empty(),
            (Shape::List(_) | Shape::Map(_), Value::Object(members)) => members.is_empty(),
            (Shape::String(StringFormat::Byte), Value::String(text)) => text.is_empty(),
            (Shape::String(StringFormat::Time | StringFormat::MicroTime), Value::Null) => true,
            _ if field.pointer => false,
            (_, Value::String(text)) => text.is_empty(),
            (_, Value::Int(0) | Value::Bool(false)) => true,
            (_, Value::Float(f)) => *f == 0.0,
            _ => false,
        };
        Ok(if empty && (value.is_null() || !place.tells_empty()) { None } else { Some(value) })
    }

    fn map(&mut self, values: &Schema, members: Map, place: &Place<'_>) -> Result<Value, DecodeError> {
        if let Shape::String(StringFormat::Plain) = values.shape
            && members.values().all(|v| matches!(v, Value::String(_)))
        {
            return Ok(Value::Object(members)); // labels, annotations, data: most maps need no second pass
        }
        let mut entries = members.into_entries();
        for (key, value) in entries.iter_mut().filter(|(_, value)| !empty::is_nil_bytes(values, value)) {
            *value = self.value(values, value.take(), &place.child(Step::Key(key)))?;
        }
        Ok(Value::Object(Map::from_sorted(entries)))
    }

    fn list(&mut self, items: &Schema, mut array: Arc<Vec<Value>>, place: &Place<'_>) -> Result<Value, DecodeError> {
        self.size.add_items(array.len())?;
        if let Shape::String(StringFormat::Plain) = items.shape
            && array.iter().all(|v| matches!(v, Value::String(_)))
        {
            return Ok(Value::Array(array));
        }
        let resolved = items.resolve();
        if array.iter().all(|item| is_normalized(resolved, item)) {
            array.iter().try_for_each(|item| self.size.add(item))?;
            return Ok(Value::Array(array));
        }
        for (i, value) in Arc::make_mut(&mut array).iter_mut().enumerate() {
            *value = self.value(items, value.take(), &place.child(Step::Index(i)))?;
        }
        Ok(Value::Array(array))
    }

    fn bytes(&mut self, text: Str) -> Result<Value, DecodeError> {
        Ok(match crate::base64::normalize(&text) {
            Ok(packed) => Value::String(packed),
            Err(error) => {
                self.wrong.get_or_insert_with(|| DecodeError(error.to_string()));
                Value::Null
            }
        })
    }

    /// Decodes bytes from a list of small integers, which Go also accepts.
    fn byte_list(&mut self, array: &[Value], place: &Place<'_>) -> Result<Value, DecodeError> {
        use base64::Engine as _;
        let item = Schema::of(Shape::Integer(IntFormat::Uint8));
        let mut bytes = Vec::with_capacity(array.len());
        for (i, value) in array.iter().enumerate() {
            match value {
                Value::Int(b @ 0..=255) => bytes.push(*b as u8),
                Value::Null => bytes.push(0),
                other => self.wrong(&item, other, &place.child(Step::Index(i))),
            }
        }
        Ok(base64::engine::general_purpose::STANDARD.encode(bytes).into())
    }

    fn time(&mut self, schema: &Schema, value: Value, form: TimeForm, place: &Place<'_>) -> Result<Value, DecodeError> {
        match value {
            Value::Null => Ok(Value::Null),
            Value::String(text) if time::is_normal(&text, form) => Ok(Value::String(text)),
            Value::String(text) => {
                let time = time::normalise(&text, form).map_err(DecodeError)?;
                Ok(time.or_else(|| place.tells_empty().then(|| Timestamp::ZERO.text(form))).into())
            }
            other => Err(DecodeError(self.type_error(schema, &other, place))),
        }
    }

    /// Decodes a short form leniently, silently dropping unknown members of its schemas.
    fn schema_or(&mut self, form: ShortForm, value: Value, place: &Place<'_>) -> Result<Value, DecodeError> {
        let props = json_schema();
        let (noted, earlier) = (self.unknown.len(), self.wrong.take());
        let value = match (form, value) {
            (_, value @ Value::Object(_)) => self.value(props, value, place),
            (ShortForm::List, Value::Array(array)) if !array.is_empty() => self.list(props, array, place),
            (ShortForm::Strings, Value::Array(array)) if !array.is_empty() => {
                self.list(&Schema::of(Shape::String(StringFormat::Plain)), array, place)
            }
            (ShortForm::Bool, value @ Value::Bool(_)) => Ok(value),
            (ShortForm::Bool, _) => Err(DecodeError("boolean or JSON schema expected".into())),
            _ => Ok(Value::Null),
        };
        self.unknown.truncate(noted);
        // Any error of a type's own decoder ends the decoding, and takes the place of earlier ones.
        let wrong = std::mem::replace(&mut self.wrong, earlier);
        value.and_then(|value| wrong.map_or(Ok(value), Err))
    }
}

fn may_be_added(field: &Field) -> bool {
    field.keep || field.schema.default.is_some()
}

/// Returns whether a member is of the commonest kind, which needs no decoding: a plain string that is not empty.
fn stays_as_it_is(schema: &Schema, value: &Value) -> bool {
    matches!((&schema.shape, value), (Shape::String(StringFormat::Plain), Value::String(text)) if !text.is_empty())
}

/// Returns the type of the schemas in CRDs.
pub(super) fn json_schema() -> &'static Schema {
    builtin::by_name("io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps")
        .map(builtin::schema)
        .expect("the table has JSONSchemaProps")
}

fn fits(format: IntFormat, i: i64) -> bool {
    match format {
        IntFormat::Int64 => true,
        IntFormat::Int32 => i32::try_from(i).is_ok(),
        IntFormat::Uint32 => u32::try_from(i).is_ok(),
        IntFormat::Uint8 => u8::try_from(i).is_ok(),
    }
}

/// Returns Go's term for a mismatched JSON value, including the number if it does not fit an integer.
fn found(schema: &Schema, value: &Value) -> String {
    match value {
        Value::Null => "null".into(),
        Value::Bool(_) => "bool".into(),
        Value::String(_) => "string".into(),
        Value::Array(_) => "array".into(),
        Value::Object(_) => "object".into(),
        Value::Int(_) | Value::Float(_) if !matches!(schema.shape, Shape::Integer(_) | Shape::IntOrString) => {
            "number".into()
        }
        Value::Int(i) => format!("number {i}"),
        Value::Float(f) => {
            let mut text = b"number ".to_vec();
            crate::value::write_float(&mut text, *f);
            String::from_utf8(text).expect("numbers are ASCII")
        }
    }
}

/// Rounds an integer to the nearest double where it is not exactly representable, as Go's float64 does.
fn double(integer: i64) -> Value {
    const EXACT: u64 = 1 << 53;
    if integer.unsigned_abs() <= EXACT { Value::Int(integer) } else { Value::Float(integer as f64) }
}

fn quantity(value: Value) -> Result<Value, DecodeError> {
    let quantity = Quantity::from_value(&value).map_err(|e| DecodeError(e.to_string()))?;
    if let Some(limit) = quantity.exceeded_limit() {
        return Err(DecodeError(format!("quantity is out of range: beyond {limit}")));
    }
    let text = quantity.text();
    Ok(if value.as_str() == Some(&text) { value } else { text.into() })
}

/// Normalizes base64 like a Go round trip, which accepts and drops line breaks and spare trailing bits. On error,
/// returns the offset of the invalid byte.
pub(crate) fn packed_base64(text: &Str) -> Result<Str, usize> {
    crate::base64::normalize(text).map_err(|error| error.offset)
}

#[cfg(test)]
mod tests;
