//! Watch stream framing. Each event is a four-byte big-endian length and a bare WatchEvent message, which contains the
//! enveloped object.

use super::{
    ProtoError,
    wire::{BYTES, Reader, key, put_bytes, put_varint, varint_len},
};

/// Encodes a watch event as a frame. `object` must already be in its envelope.
pub fn watch_frame(event_type: &str, object: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(object.len() + event_type.len() + 24);
    out.extend_from_slice(&[0; 4]);
    put_bytes(&mut out, key(1, BYTES), event_type.as_bytes());
    put_varint(&mut out, key(2, BYTES).into());
    put_varint(&mut out, (1 + varint_len(object.len()) + object.len()) as u64);
    put_bytes(&mut out, key(1, BYTES), object);
    let len = u32::try_from(out.len() - 4).expect("objects are far below 4 GiB");
    out[..4].copy_from_slice(&len.to_be_bytes());
    out
}

/// Returns the event type and the enveloped object of the WatchEvent in a frame.
pub fn watch_event(content: &[u8]) -> Result<(&str, &[u8]), ProtoError> {
    let (mut event_type, mut object): (&str, &[u8]) = ("", &[]);
    let mut reader = Reader::new(content, "WatchEvent");
    while let Some((number, wire)) = reader.key()? {
        match (number, wire) {
            (1, BYTES) => {
                event_type = std::str::from_utf8(reader.bytes()?)
                    .map_err(|_| ProtoError::Value("proto: invalid UTF-8 in the type of an event".into()))?;
            }
            (2, BYTES) => {
                let mut raw = Reader::new(reader.bytes()?, "RawExtension");
                while let Some((number, wire)) = raw.key()? {
                    match (number, wire) {
                        (1, BYTES) => object = raw.bytes()?,
                        (_, wire) => raw.skip(wire)?,
                    }
                }
            }
            (_, wire) => reader.skip(wire)?,
        }
    }
    Ok((event_type, object))
}
