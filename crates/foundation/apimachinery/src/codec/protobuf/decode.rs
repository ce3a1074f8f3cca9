//! Decodes messages into a [`Value`] that matches upstream's JSON for the same object.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    Fault, ProtoError,
    envelope::{Envelope, envelope},
    names::wrong_wire,
    plan::{Fields, Holds, Kind, MAX_MEMBERS, Many, Member, Plan, Target, plan_of},
    scalar::{double, text},
    secret,
    wire::{BYTES, Reader},
};
use crate::{
    Map, Str, Value, json,
    meta::{TimeForm, Timestamp},
    schema::TypeId,
    stacks::{self, Lent},
    value::Size,
};

/// Returns the maximum message nesting depth: on a server's stacks, that of the deepest CRD that is accepted as JSON,
/// in a list. Otherwise it is protobuf's usual limit.
fn max_depth() -> usize {
    if json::max_depth() > json::MAX_DEPTH { json::MAX_DEPTH + 16 } else { 100 }
}

/// The maximum number of messages and their members, enough for the largest object. An empty message takes two bytes in
/// a list, but its zero values take far more memory.
const MAX_PARTS: usize = 2 * Size::LIMIT.values;

/// Decodes the object in an envelope, including its apiVersion and kind.
pub fn decode(bytes: &[u8]) -> Result<Value, ProtoError> {
    Ok(Decoder::new().enveloped(bytes, 0)?)
}

/// Decodes the object in an envelope as the given type, regardless of the envelope's version. Used for objects stored
/// in another version. The apiVersion and kind come from the envelope.
pub fn decode_as(id: TypeId, bytes: &[u8]) -> Result<Value, ProtoError> {
    Ok(Decoder::new().object(plan_of(id)?, &envelope(bytes)?, 0)?)
}

/// Decodes a bare message of the given type. Messages carry no apiVersion or kind.
pub fn decode_raw(id: TypeId, raw: &[u8]) -> Result<Value, ProtoError> {
    bare(Decoder::new(), id, raw)
}

/// Like [`decode_raw`], for a request's object. An optional time that is present but zero, and an empty list in a map,
/// stay apart from absent ones, as they do in a JSON body.
pub fn decode_sent(id: TypeId, raw: &[u8]) -> Result<Value, ProtoError> {
    bare(Decoder { is_request: true, ..Decoder::new() }, id, raw)
}

/// Decodes a bare message.
pub(super) fn decode_message(plan: &'static Plan, bytes: &[u8]) -> Result<Value, Fault> {
    Decoder::new().message(plan, bytes, 0)
}

/// Decodes a field that holds one value of a member.
pub(super) fn decode_field(member: &'static Member, field: &[u8]) -> Result<Value, Fault> {
    let (mut decoder, mut reader) = (Decoder::new(), Reader::new(field, ""));
    let (_, wire) = reader.key()?.ok_or_else(|| Box::new(ProtoError::UnexpectedEof))?;
    decoder.value(member, wire, &mut reader, 0)?;
    Ok(decoder.stacks.values.pop().unwrap_or_default())
}

fn bare(mut decoder: Decoder, id: TypeId, raw: &[u8]) -> Result<Value, ProtoError> {
    let plan = plan_of(id)?;
    let rewritten = (plan.message == "Secret").then(|| secret::with_binary_data(raw)).flatten();
    Ok(decoder.message(plan, rewritten.as_deref().unwrap_or(raw), 0)?)
}

pub(super) struct Decoder {
    parts: usize,
    max_depth: usize,
    pub(super) is_request: bool,
    /// The values and entries of all unfinished messages, lists and maps, innermost last.
    stacks: Lent,
    /// Map entries not contiguous with the map's first ones, with the map's index on the value stack.
    scattered: Vec<(usize, Vec<(Str, Value)>)>,
}

/// The members of a message decoded so far.
struct Found {
    /// The stack index of its first value.
    first: usize,
    /// A bit for each member that has a value, by its index in the plan.
    present: u64,
    /// The offset of each member's value from the first.
    places: [u8; MAX_MEMBERS],
}

impl Found {
    #[inline]
    fn place(&self, index: usize) -> Option<usize> {
        (self.present & 1 << index != 0).then(|| self.first + usize::from(self.places[index]))
    }

    /// Records the stack index of a member's value.
    #[inline]
    fn note(&mut self, index: usize, place: usize) {
        self.places[index] = (place - self.first) as u8; // bounded by the number of members
        self.present |= 1 << index;
    }
}

impl Decoder {
    fn new() -> Self {
        Decoder { parts: 0, max_depth: max_depth(), is_request: false, stacks: stacks::borrow(), scattered: Vec::new() }
    }

    pub(super) fn enveloped(&mut self, bytes: &[u8], depth: usize) -> Result<Value, Fault> {
        let envelope = envelope(bytes)?;
        let target = Target::of_api_version(envelope.api_version, envelope.kind);
        let plan = target.and_then(Target::plan).ok_or_else(|| ProtoError::NoMessage {
            kind: envelope.kind.into(),
            api_version: envelope.api_version.into(),
        })?;
        self.object(plan, &envelope, depth)
    }

    fn object(&mut self, plan: &'static Plan, envelope: &Envelope<'_>, depth: usize) -> Result<Value, Fault> {
        let mut members = self.members(plan, None, envelope.raw, 2, depth)?;
        for (name, text) in [("apiVersion", envelope.api_version), ("kind", envelope.kind)] {
            if !text.is_empty() {
                let place = members.partition_point(|(other, _)| other.as_str() < name);
                members.insert(place, (Str::new_static(name), Value::from(text)));
            }
        }
        Ok(Value::Object(Map::from_sorted(members)))
    }

    fn message(&mut self, plan: &'static Plan, bytes: &[u8], depth: usize) -> Result<Value, Fault> {
        Ok(Value::Object(Map::from_sorted(self.members(plan, None, bytes, 0, depth)?)))
    }

    /// Decodes a message, merging it into any earlier occurrence of the same field.
    pub(super) fn merged(
        &mut self,
        plan: &'static Plan,
        old: Value,
        bytes: &[u8],
        depth: usize,
    ) -> Result<Value, Fault> {
        let old = if let Value::Object(old) = old { Some(old) } else { None };
        Ok(Value::Object(Map::from_sorted(self.members(plan, old, bytes, 0, depth)?)))
    }

    /// Decodes the JSON object's members on top of those of `old`, sorted by name and with spare capacity.
    fn members(
        &mut self,
        plan: &'static Plan,
        old: Option<Map>,
        bytes: &[u8],
        room: usize,
        depth: usize,
    ) -> Result<Vec<(Str, Value)>, Fault> {
        self.parts += 1;
        if self.parts > MAX_PARTS {
            return Err(Box::new(ProtoError::TooMany));
        }
        if depth >= self.max_depth {
            return Err(Box::new(ProtoError::Depth));
        }
        let scattered = self.scattered.len();
        let mut found = Found { first: self.stacks.values.len(), present: 0, places: [0; MAX_MEMBERS] };
        if let Some(old) = old {
            self.resume(plan, old, &mut found);
        }
        self.fields(plan, &plan.fields, bytes, &mut found, depth + 1)?;
        for (place, more) in self.scattered.drain(scattered..) {
            let map = self.stacks.values[place].make_object();
            self.parts += map.len() / 6; // also bounds repeated merges into a map
            map.extend(more);
        }
        let mut rest = found.present | plan.kept;
        let mut members = Vec::with_capacity(rest.count_ones() as usize + room);
        while rest != 0 {
            let index = rest.trailing_zeros() as usize;
            rest &= rest - 1;
            let member = &plan.members[index];
            let value = match found.place(index) {
                Some(place) => self.stacks.values[place].take(),
                None if member.pointer || member.many != Many::One => Value::Null,
                None => self.zero(member.kind, depth + 1)?,
            };
            if member.keep || !value.is_null() {
                members.push((member.name.clone(), value));
            }
        }
        self.stacks.values.truncate(found.first);
        self.parts += members.len();
        Ok(members)
    }

    /// Resumes from an earlier occurrence of the message by marking its members as found.
    #[cold]
    fn resume(&mut self, plan: &'static Plan, old: Map, found: &mut Found) {
        for (name, value) in old.into_entries() {
            if value.is_null() {
                continue;
            }
            if let Ok(index) = plan.members.binary_search_by(|member| member.name.cmp(&name)) {
                found.note(index, self.stacks.values.len());
                self.stacks.values.push(value);
            }
        }
    }

    fn fields(
        &mut self,
        plan: &'static Plan,
        fields: &'static Fields,
        bytes: &[u8],
        found: &mut Found,
        depth: usize,
    ) -> Result<(), Fault> {
        let mut reader = Reader::new(bytes, plan.message);
        while let Some((number, wire)) = reader.key()? {
            let Some(field) = fields.find(number) else {
                reader.skip(wire)?;
                continue;
            };
            let index = match &field.holds {
                Holds::Embedded(name, _) if wire != BYTES => return Err(wrong_wire(wire, name)),
                Holds::Embedded(_, inner) => {
                    self.fields(plan, inner, reader.bytes()?, found, depth)?;
                    continue;
                }
                Holds::Member(index) => *index,
            };
            let member = &plan.members[index];
            if wire != BYTES && member.many == Many::Map {
                return Err(wrong_wire(wire, member.go_name()));
            }
            match member.many {
                Many::One => self.single(member, wire, &mut reader, (index, found), depth)?,
                Many::List => self.list(member, (field.key, wire), &mut reader, (index, found), depth)?,
                Many::Map => self.map(member, field.key, &mut reader, (index, found), depth)?,
            }
        }
        Ok(())
    }

    /// Decodes a singular member. The last occurrence wins, except that messages merge; values that Go omits are
    /// dropped.
    #[inline]
    fn single(
        &mut self,
        member: &'static Member,
        wire: u8,
        reader: &mut Reader<'_>,
        (index, found): (usize, &mut Found),
        depth: usize,
    ) -> Result<(), Fault> {
        if member.omits_zero() && wire == member.kind.wire() && reader.zero_follows() {
            if let Some(place) = found.place(index) {
                self.stacks.values[place] = Value::Null;
            }
            return Ok(());
        }
        let last = self.stacks.values.len();
        match found.place(index).map(|place| self.stacks.values[place].take()) {
            Some(old) if !old.is_null() && wire == BYTES && member.kind.merges() => {
                let value = self.again(member.kind, old, reader.bytes()?, depth)?;
                self.stacks.values.push(value);
            }
            _ => self.value(member, wire, reader, depth)?,
        }
        if !member.keep && is_omitted(&self.stacks.values[last], member.pointer) {
            self.stacks.values[last] = Value::Null;
        }
        match found.place(index) {
            Some(place) => {
                self.stacks.values.swap_remove(place); // the last takes its place
            }
            None => found.note(index, last),
        }
        Ok(())
    }

    /// Decodes a contiguous run of list items.
    fn list(
        &mut self,
        member: &'static Member,
        (key, wire): (u32, u8),
        reader: &mut Reader<'_>,
        (index, found): (usize, &mut Found),
        depth: usize,
    ) -> Result<(), Fault> {
        let first = self.stacks.values.len();
        if wire == BYTES && member.kind.wire() != BYTES {
            let mut packed = Reader::new(reader.bytes()?, "");
            while !packed.is_empty() {
                self.value(member, member.kind.wire(), &mut packed, depth)?;
            }
        } else {
            self.value(member, wire, reader, depth)?;
            while reader.key_follows(key) {
                self.value(member, wire, reader, depth)?;
            }
        }
        let items = stacks::pop_from(&mut self.stacks.values, first);
        match found.place(index) {
            Some(place) => {
                if let Some(list) = self.stacks.values[place].as_array_mut() {
                    list.extend(items);
                }
            }
            None if items.is_empty() => {}
            None => {
                self.stacks.values.push(Value::Array(Arc::new(items)));
                found.note(index, first);
            }
        }
        Ok(())
    }

    /// Decodes a contiguous run of map entries.
    fn map(
        &mut self,
        member: &'static Member,
        key: u32,
        reader: &mut Reader<'_>,
        (index, found): (usize, &mut Found),
        depth: usize,
    ) -> Result<(), Fault> {
        let first = self.stacks.members.len();
        self.entry(member, reader.bytes()?, depth)?;
        while reader.key_follows(key) {
            self.entry(member, reader.bytes()?, depth)?;
        }
        let entries = self.stacks.members.split_off(first);
        let Some(place) = found.place(index) else {
            found.note(index, self.stacks.values.len());
            self.stacks.values.push(Value::Object(Map::from_entries(entries)));
            return Ok(());
        };
        // Merge once at the end; merging each run would be quadratic on hostile input.
        match self.scattered.iter_mut().rev().take_while(|(p, _)| *p >= found.first).find(|(p, _)| *p == place) {
            Some((_, more)) => more.extend(entries),
            None => self.scattered.push((place, entries)),
        }
        Ok(())
    }

    /// Decodes a map entry onto the entry stack.
    fn entry(&mut self, member: &'static Member, bytes: &[u8], depth: usize) -> Result<(), Fault> {
        let first = self.stacks.values.len();
        let mut key = Str::default();
        let mut reader = Reader::new(bytes, "");
        // Upstream checks only the field numbers here.
        while let Some((number, wire)) = reader.unchecked_key()? {
            match number {
                1 => key = text(reader.bytes()?),
                2 => {
                    self.stacks.values.truncate(first);
                    self.value(member, member.kind.wire(), &mut reader, depth)?;
                }
                _ => reader.skip(wire)?,
            }
        }
        let value = if self.stacks.values.len() > first { self.stacks.values.pop() } else { None };
        let value = match value {
            Some(value) => value,
            None if member.kind == Kind::Bytes => Value::from(""), // Go has empty bytes here, not nil
            None => self.zero(member.kind, depth)?,
        };
        self.stacks.members.push((key, value));
        Ok(())
    }

    /// Decodes a value in place on the value stack, since moving it costs more than decoding it.
    fn value(&mut self, member: &'static Member, wire: u8, reader: &mut Reader<'_>, depth: usize) -> Result<(), Fault> {
        let kind = member.kind;
        if wire != kind.wire() {
            return Err(wrong_wire(wire, member.go_name()));
        }
        match kind {
            Kind::Bool => self.stacks.values.push(Value::Bool(reader.varint()? != 0)),
            Kind::Int32 => self.stacks.values.push(Value::Int(i64::from(reader.varint()? as i32))), // truncates, like Go
            Kind::Int => self.stacks.values.push(Value::Int(reader.varint()? as i64)),
            Kind::Double => self.stacks.values.push(double(f64::from_bits(reader.fixed64()?))?),
            Kind::Text => self.stacks.values.push(Value::String(text(reader.bytes()?))),
            Kind::Bytes => self.stacks.values.push(Value::from(STANDARD.encode(reader.bytes()?))),
            Kind::Message(target) => {
                let bytes = reader.bytes()?;
                let members = match target.plan() {
                    Some(inner) => self.members(inner, None, bytes, 0, depth)?,
                    None => Vec::new(),
                };
                self.stacks.values.push(Value::Object(Map::from_sorted(members)));
            }
            special => {
                let value = self.special(special, Value::Null, reader.bytes()?, depth)?;
                self.stacks.values.push(if value.is_null() && self.is_request { sent_empty(member) } else { value });
            }
        }
        Ok(())
    }

    /// Merges another occurrence of a message into the earlier ones.
    #[cold]
    fn again(&mut self, kind: Kind, old: Value, bytes: &[u8], depth: usize) -> Result<Value, Fault> {
        match kind {
            Kind::Message(target) => match target.plan() {
                Some(inner) => self.merged(inner, old, bytes, depth),
                None => Ok(old),
            },
            special => self.special(special, old, bytes, depth),
        }
    }

    /// Returns the JSON form of Go's zero value.
    fn zero(&mut self, kind: Kind, depth: usize) -> Result<Value, Fault> {
        Ok(match kind {
            Kind::Text => Value::from(""),
            Kind::Bool => Value::Bool(false),
            Kind::Int32 | Kind::Int | Kind::Double | Kind::IntOrString => Value::Int(0),
            Kind::Quantity => Value::from("0"),
            Kind::Duration => Value::from("0s"),
            Kind::Bytes
            | Kind::Time
            | Kind::MicroTime
            | Kind::Raw
            | Kind::Extension
            | Kind::Strings
            | Kind::SchemaOr(_) => Value::Null,
            Kind::Empty => Value::object(),
            Kind::Message(target) => match target.plan() {
                Some(inner) => self.message(inner, &[], depth)?,
                None => Value::object(),
            },
        })
    }
}

/// Returns the value of a special message that a request has, but without content.
fn sent_empty(member: &Member) -> Value {
    match member.kind {
        Kind::Time if member.pointer => Timestamp::ZERO.text(TimeForm::Seconds).into(),
        Kind::MicroTime if member.pointer => Timestamp::ZERO.text(TimeForm::Micros).into(),
        Kind::Strings => Vec::<Value>::new().into(),
        _ => Value::Null,
    }
}

/// Returns whether Go omits this value from an omittable field.
#[inline]
fn is_omitted(value: &Value, pointer: bool) -> bool {
    match value {
        Value::Null => true,
        _ if pointer => false,
        Value::Bool(b) => !b,
        Value::Int(i) => *i == 0,
        Value::Float(f) => *f == 0.0,
        Value::String(s) => s.is_empty(),
        Value::Object(members) => members.is_empty(),
        Value::Array(_) => false,
    }
}
