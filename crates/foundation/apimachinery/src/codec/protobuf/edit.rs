//! Changes one field of an encoded object, and copies the others.

use std::ops::Range;

use super::{
    envelope::{Envelope, envelope, enveloped},
    plan::{Holds, Kind, Many, Plan, Target},
    transcode::with_lossless_message,
    wire::{BYTES, Reader, key, put_bytes, put_varint},
};

/// Returns an object that the encoder has written, with a resourceVersion. `None` if it has no place for one.
pub fn with_resource_version(object: &[u8], version: u64) -> Option<Vec<u8>> {
    let (envelope, plan) = open(object)?;
    let metadata = Place::of(plan, "metadata", envelope.raw)?;
    let old = Place::of(metadata.plan?, "resourceVersion", metadata.content)?;
    let mut new = Vec::new();
    put_bytes(&mut new, old.key, itoa::Buffer::new().format(version).as_bytes());
    let mut head = Vec::new();
    put_varint(&mut head, metadata.key.into());
    put_varint(&mut head, (metadata.content.len() - old.field.len() + new.len()) as u64);
    let (before, after) = old.around(metadata.content);
    let (first, last) = metadata.around(envelope.raw);
    Some(enveloped(envelope.api_version, envelope.kind, &[first, &head, before, &new, after, last]))
}

/// Returns an object without one of its own members, if that member decodes to exactly `json`, which the JSON encoder
/// must have written.
pub fn without_member(object: &[u8], name: &str, json: &[u8]) -> Option<Vec<u8>> {
    let (envelope, plan) = open(object)?;
    let member = Place::of(plan, name, envelope.raw)?;
    if !with_lossless_message(member.plan?, json, |message| message == member.content)? {
        return None;
    }
    let (before, after) = member.around(envelope.raw);
    Some(enveloped(envelope.api_version, envelope.kind, &[before, after]))
}

fn open(object: &[u8]) -> Option<(Envelope<'_>, &'static Plan)> {
    let envelope = envelope(object).ok()?;
    Some((envelope, Target::of_api_version(envelope.api_version, envelope.kind)?.plan()?))
}

/// Where a message holds a string or another message.
struct Place<'a> {
    key: u32,
    /// The field, with its key and length.
    field: Range<usize>,
    content: &'a [u8],
    /// The type of the content, if that is a message.
    plan: Option<&'static Plan>,
}

impl<'a> Place<'a> {
    /// Finds a member. Returns `None` unless the message has it exactly once.
    fn of(plan: &'static Plan, name: &str, message: &'a [u8]) -> Option<Self> {
        let (number, member) = plan.fields.list.iter().find_map(|field| match field.holds {
            Holds::Member(index) if plan.members[index].name == name => Some((field.number, &plan.members[index])),
            _ => None,
        })?;
        let inner = match (member.many, member.kind) {
            (Many::One, Kind::Message(target)) => target.plan(),
            _ => None,
        };
        let (mut reader, mut found) = (Reader::new(message, ""), None);
        loop {
            let start = message.len() - reader.len();
            match reader.key().ok()? {
                None => return found,
                Some((other, wire)) if other != number => reader.skip(wire).ok()?,
                Some((_, BYTES)) if found.is_none() => {
                    let content = reader.bytes().ok()?;
                    let field = start..message.len() - reader.len();
                    found = Some(Place { key: key(number, BYTES), field, content, plan: inner });
                }
                Some(_) => return None,
            }
        }
    }

    /// Returns what the message has before and after the field.
    fn around(&self, message: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        (&message[..self.field.start], &message[self.field.end..])
    }
}
