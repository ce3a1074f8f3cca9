//! A Secret's `stringData`, in which Go programs also send bytes that are not text, such as keys.

use super::wire::{BYTES, Reader, VARINT, key, put_bytes, put_varint};

/// The numbers of two fields of a Secret. Their entries have the same layout.
const DATA: u32 = 2;
const STRING_DATA: u32 = 4;

/// Moves the entries of `stringData` that are not UTF-8 to `data`, where they are bound anyway. Returns `None` if there
/// are none, or the message is malformed.
pub(super) fn with_binary_data(secret: &[u8]) -> Option<Vec<u8>> {
    let mut moved = Vec::new();
    each_field(secret, |number, entry| {
        if number == STRING_DATA && is_binary(entry) {
            put_bytes(&mut moved, key(DATA, BYTES), entry);
        }
    })?;
    if moved.is_empty() {
        return None;
    }
    let (mut out, mut reader) = (Vec::with_capacity(secret.len()), Reader::new(secret, ""));
    while let Some((number, wire)) = reader.key().ok()? {
        match wire {
            BYTES => match reader.bytes().ok()? {
                entry if number == STRING_DATA && is_binary(entry) => {}
                bytes => put_bytes(&mut out, key(number, BYTES), bytes),
            },
            VARINT => {
                put_varint(&mut out, key(number, VARINT).into());
                put_varint(&mut out, reader.varint().ok()?);
            }
            _ => reader.skip(wire).ok()?, // a Secret has no such fields
        }
    }
    out.extend(moved); // later entries win, as `stringData` does
    Some(out)
}

fn is_binary(entry: &[u8]) -> bool {
    let mut is_binary = false;
    each_field(entry, |number, value| is_binary |= number == 2 && std::str::from_utf8(value).is_err());
    is_binary
}

/// Visits the length-delimited fields of a message.
fn each_field(message: &[u8], mut visit: impl FnMut(u32, &[u8])) -> Option<()> {
    let mut reader = Reader::new(message, "");
    while let Some((number, wire)) = reader.key().ok()? {
        match wire {
            BYTES => visit(number, reader.bytes().ok()?),
            _ => reader.skip(wire).ok()?,
        }
    }
    Some(())
}
