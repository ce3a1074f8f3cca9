//! Messages whose JSON form is not an object of their fields.
//!
//! Each is merged into any earlier occurrence of its field, so absent fields keep their values.

use std::sync::Arc;

use super::{
    Fault, ProtoError,
    decode::Decoder,
    envelope::MAGIC,
    names::wrong_wire,
    plan::{Kind, json_schema_props},
    scalar::{duration, int_or_string, quantity, strings, text, time},
    wire::{BYTES, Reader, VARINT},
};
use crate::{
    Value,
    json::{self, canonical},
    meta::TimeForm,
    schema::ShortForm,
};

impl Decoder {
    /// Decodes a special message; `old` is null on the first occurrence. Times are replaced rather than merged, as in
    /// upstream.
    pub(super) fn special(&mut self, kind: Kind, old: Value, bytes: &[u8], depth: usize) -> Result<Value, Fault> {
        match kind {
            Kind::Time => time(bytes, TimeForm::Seconds),
            Kind::MicroTime => time(bytes, TimeForm::Micros),
            Kind::Duration => duration(old, bytes),
            Kind::Quantity => quantity(old, bytes),
            Kind::IntOrString => int_or_string(old, bytes),
            Kind::Raw | Kind::Extension => self.raw(kind, old, bytes, depth),
            Kind::Strings => strings(old, bytes),
            Kind::SchemaOr(form) => self.schema_or(form, old, bytes, depth),
            _ => Ok(Value::object()),
        }
    }

    fn raw(&mut self, kind: Kind, old: Value, bytes: &[u8], depth: usize) -> Result<Value, Fault> {
        let mut raw: Option<&[u8]> = None;
        let mut reader = Reader::new(bytes, "RawExtension");
        while let Some((number, wire)) = reader.key()? {
            match (number, wire) {
                (1, BYTES) => raw = Some(reader.bytes()?),
                (1, wire) => return Err(wrong_wire(wire, "raw")),
                (_, wire) => reader.skip(wire)?,
            }
        }
        match raw {
            None => Ok(old),
            Some([]) => Ok(Value::Null),
            Some(inner) if inner.starts_with(MAGIC) => self.enveloped(inner, depth),
            // A reader of the store only copies field sets, which are half of a pod.
            Some(text)
                if kind == Kind::Raw
                    && !self.is_request
                    && let Some(set) = canonical::decode_field_set(text) =>
            {
                Ok(set)
            }
            Some(text) => Ok(match json::decode(text).map_err(ProtoError::from)? {
                Value::Object(members) if kind == Kind::Extension => json::verbatim::keep(members, text).into(),
                value => value,
            }),
        }
    }

    /// Decodes a schema or one of two short forms: a flag (field 1, with the schema as 2) or a list (field 2, with the
    /// schema as 1).
    fn schema_or(&mut self, form: ShortForm, old: Value, bytes: &[u8], depth: usize) -> Result<Value, Fault> {
        let (message, schema_number, other) = match form {
            ShortForm::Bool => ("JSONSchemaPropsOrBool", 2, "allows"),
            ShortForm::List => ("JSONSchemaPropsOrArray", 1, "JSONSchemas"),
            ShortForm::Strings => ("JSONSchemaPropsOrStringArray", 1, "property"),
        };
        let (mut schema, mut allows, mut items) = (Value::Null, false, Vec::new());
        match old {
            Value::Bool(old) => allows = old,
            Value::Array(old) => items = Arc::unwrap_or_clone(old),
            old => schema = old,
        }
        let mut reader = Reader::new(bytes, message);
        while let Some((number, wire)) = reader.key()? {
            match (number, wire, form) {
                (n, BYTES, _) if n == schema_number => {
                    schema = self.merged(json_schema_props(), schema, reader.bytes()?, depth)?;
                }
                (1, VARINT, ShortForm::Bool) => allows = reader.varint()? != 0,
                (2, BYTES, ShortForm::List) => {
                    items.push(self.merged(json_schema_props(), Value::Null, reader.bytes()?, depth)?);
                }
                (2, BYTES, ShortForm::Strings) => items.push(Value::String(text(reader.bytes()?))),
                (1 | 2, wire, _) => {
                    return Err(wrong_wire(wire, if number == schema_number { "schema" } else { other }));
                }
                (_, wire, _) => reader.skip(wire)?,
            }
        }
        Ok(match form {
            ShortForm::Bool if schema.is_null() => Value::Bool(allows),
            _ if !items.is_empty() => Value::from(items),
            _ => schema,
        })
    }
}
