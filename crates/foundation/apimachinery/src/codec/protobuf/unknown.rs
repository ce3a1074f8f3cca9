//! Finds the fields of a message that decoding skips.

use std::collections::BTreeSet;

use super::{
    Fault, ProtoError,
    envelope::envelope,
    plan::{Fields, Holds, Kind, Many, Plan, Target},
    wire::{BYTES, Reader, VARINT},
};

/// The most fields that are reported, and the deepest level that is searched.
const LIMIT: usize = 100;

/// Returns the fields of an enveloped object that its type does not define, each as the path of its message and its
/// number, such as `spec.containers.#31`. Zero values are left out, since Go writes those for unset fields. An object
/// of an unknown type has none.
pub fn unknown_fields(bytes: &[u8]) -> Result<Vec<String>, ProtoError> {
    let envelope = envelope(bytes)?;
    let mut found = BTreeSet::new();
    if let Some(plan) = Target::of_api_version(envelope.api_version, envelope.kind).and_then(Target::plan) {
        search((plan, &plan.fields), envelope.raw, &mut Vec::new(), &mut found)?;
    }
    Ok(found.into_iter().collect())
}

fn search(
    (plan, fields): (&'static Plan, &'static Fields),
    bytes: &[u8],
    path: &mut Vec<&'static str>,
    found: &mut BTreeSet<String>,
) -> Result<(), Fault> {
    let mut reader = Reader::new(bytes, plan.message);
    while path.len() < LIMIT
        && found.len() < LIMIT
        && let Some((number, wire)) = reader.key()?
    {
        match fields.find(number).map(|field| &field.holds) {
            None if matches!(wire, BYTES | VARINT) && reader.zero_follows() => {}
            None => {
                reader.skip(wire)?;
                found.insert(path.iter().map(|name| format!("{name}.")).chain([format!("#{number}")]).collect());
            }
            Some(_) if wire != BYTES => reader.skip(wire)?,
            Some(Holds::Embedded(_, inner)) => search((plan, inner), reader.bytes()?, path, found)?,
            Some(Holds::Member(index)) => {
                let (member, bytes) = (&plan.members[*index], reader.bytes()?);
                let Kind::Message(target) = member.kind else { continue };
                let Some(inner) = target.plan() else { continue };
                let bytes = if member.many == Many::Map { entry_value(bytes)? } else { bytes };
                path.push(member.name.as_str());
                search((inner, &inner.fields), bytes, path, found)?;
                path.pop();
            }
        }
    }
    Ok(())
}

/// Returns the message that is the value of a map entry.
fn entry_value(entry: &[u8]) -> Result<&[u8], Fault> {
    let mut reader = Reader::new(entry, "");
    while let Some((number, wire)) = reader.key()? {
        if (number, wire) == (2, BYTES) {
            return reader.bytes();
        }
        reader.skip(wire)?;
    }
    Ok(&[])
}
