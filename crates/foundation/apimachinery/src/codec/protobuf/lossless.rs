//! Tells whether a message decodes to the very JSON that it was transcoded from.
//!
//! Protobuf does not tell an empty list from none, has no unknown members, and keeps only the value of a time or a
//! quantity. The decoder defines the result, so these checks ask it wherever that is cheap.

use super::{
    decode::{decode_field, decode_message},
    encode::put_empty,
    layout::Layout,
    plan::{Kind, Many, Member, Plan},
};
use crate::{Value, json};

/// The members that the decoder gives a message in which none was set, as bitsets of a layout's slots.
pub(super) struct Implied {
    /// All of them. JSON that lacks one changes.
    pub(super) present: u64,
    /// Those that are `null`. Any other `null` changes.
    pub(super) null: u64,
}

impl Implied {
    pub(super) fn of(plan: &'static Plan, layout: &Layout) -> Option<Implied> {
        let mut message = Vec::new();
        put_empty(&mut message, plan).ok()?;
        let decoded = decode_message(plan, &message).ok()?;
        let mut implied = Implied { present: 0, null: 0 };
        for entry in &layout.entries {
            let value = decoded.get(&entry.member.name);
            implied.present |= u64::from(value.is_some()) << entry.slot;
            implied.null |= u64::from(value.is_some_and(Value::is_null)) << entry.slot;
        }
        Some(implied)
    }
}

/// Returns whether the decoder omits a member that has this JSON, or gives it `null`.
#[inline]
pub(super) fn is_dropped(member: &Member, text: &[u8]) -> bool {
    match member.many {
        Many::One => !member.keep && !member.pointer && matches!(text, b"\"\"" | b"0" | b"false" | b"{}"),
        Many::List | Many::Map => text.len() == 2,
    }
}

/// Returns whether a field with one value of a member decodes to this JSON.
pub(super) fn decodes_to(member: &'static Member, field: &[u8], text: &[u8]) -> bool {
    // The text of embedded JSON, and the sign of a zero, depend on more than the value.
    !matches!(member.kind, Kind::Raw | Kind::Extension | Kind::Double | Kind::SchemaOr(_))
        && decode_field(member, field).is_ok_and(|value| !value.is_null() && json::encode(&value) == text)
}
