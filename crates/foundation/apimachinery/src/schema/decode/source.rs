//! What only a document's text can tell: the notation of its numbers, the order of its errors, and the values that a
//! repeated key has replaced.

use super::{
    DecodeError, Decoder, MAX_DEPTH, json_schema,
    place::{Place, Step},
};
use crate::{
    Value,
    json::{self, JsonError, scan},
    schema::{Schema, Shape},
};

/// Where a document comes from.
#[derive(Clone, Copy, Debug)]
pub enum Origin<'t> {
    /// No text is known.
    Unknown,
    /// It was parsed from this JSON.
    Text(&'t [u8]),
    /// It is the result of this merge patch or JSON Patch, whose numbers keep their notation.
    Patch(&'t [u8]),
    /// It is the result of a strategic merge patch. The paths of its unknown fields lack the keys of maps.
    StrategicPatch,
}

/// Checks every value of a JSON text against its type, in the order of the text. This is slow, so it is for documents
/// that are known to have an error or a repeated key. It stops silently at a syntax error.
///
/// # Errors
/// The one that Go's decoder reports.
pub fn check_text(schema: &Schema, text: &[u8]) -> Result<(), DecodeError> {
    let mut checker = Checker { decoder: Decoder::new(Origin::Unknown), rest: text, failure: None };
    checker.value(schema, &Place::ROOT, 0);
    checker.failure.or(checker.decoder.wrong).map_or(Ok(()), Err)
}

/// One pass over a text. Its methods return `None` to end the pass.
struct Checker<'t> {
    decoder: Decoder<'t>,
    rest: &'t [u8],
    /// The error after which Go decodes no further.
    failure: Option<DecodeError>,
}

impl<'t> Checker<'t> {
    fn value(&mut self, schema: &Schema, place: &Place<'_>, depth: usize) -> Option<()> {
        match (&schema.resolve().shape, self.rest.trim_ascii_start().first()?) {
            _ if depth > MAX_DEPTH => None,
            (Shape::Any, _) | (_, b'n') => self.take().map(drop),
            (Shape::SchemaOr(_), b'{') => {
                let earlier = self.decoder.wrong.take();
                self.value(json_schema(), place, depth)?;
                self.failure = std::mem::replace(&mut self.decoder.wrong, earlier);
                self.failure.is_none().then_some(())
            }
            (Shape::Object(object), b'{') => self.each(|checker| match object.field(checker.key()?.as_str()?) {
                Some(field) => checker.value(&field.schema, &place.child(Step::Field(&field.name, object)), depth + 1),
                None => checker.take().map(drop),
            }),
            // Go's messages name neither keys nor indexes.
            (Shape::Map(values), b'{') => self.each(|checker| {
                checker.key()?;
                checker.value(values, &place.child(Step::Key("")), depth + 1)
            }),
            (Shape::List(items), b'[') => {
                self.each(|checker| checker.value(items, &place.child(Step::Index(0)), depth + 1))
            }
            _ => self.leaf(schema, place),
        }
    }

    fn leaf(&mut self, schema: &Schema, place: &Place<'_>) -> Option<()> {
        let text = self.take()?;
        let value = match json::decode(text) {
            Err(JsonError::NumberRange(number)) if number.as_bytes() == text => Value::Float(f64::MAX),
            decoded => decoded.ok()?,
        };
        self.decoder.literal = matches!(value, Value::Float(_)).then_some(text);
        self.failure = self.decoder.value(schema, value, place).err();
        self.failure.is_none().then_some(())
    }

    /// Calls `read` at each member or item of the container that comes next.
    fn each(&mut self, mut read: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        while !matches!(self.punctuation()?, b'}' | b']') {
            if !matches!(self.rest.trim_ascii_start().first()?, b'}' | b']') {
                read(self)?;
            }
        }
        Some(())
    }

    fn key(&mut self) -> Option<Value> {
        let key = json::decode(self.take()?).ok()?;
        self.punctuation().map(|_| key)
    }

    fn punctuation(&mut self) -> Option<u8> {
        let (byte, rest) = self.rest.trim_ascii_start().split_first()?;
        self.rest = rest;
        Some(*byte)
    }

    /// Consumes a value, and returns its text.
    fn take(&mut self) -> Option<&'t [u8]> {
        let text = self.rest.trim_ascii_start();
        let (value, rest) = text.split_at_checked(scan::skip_value(text, 0)?)?;
        self.rest = rest;
        Some(value)
    }
}
