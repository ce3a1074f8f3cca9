//! CBOR (RFC 8949) as Kubernetes reads and writes it (KEP-4222).
//!
//! Documents are wrapped in the self-described CBOR tag, strings and member names are byte strings, and members are in
//! deterministic order: by length, then bytewise. Go's `[]byte` is a byte string tagged for later base64 encoding;
//! without the tag it already holds base64. Decoders accept any well-formed item: other tags are ignored, text and byte
//! strings are equivalent, and lengths may be indefinite.
//!
//! Input is checked for well-formedness before decoding, so the size of the result is bounded by the data actually
//! sent.

mod any;
mod encode;
mod error;
mod head;
mod notation;
mod scalar;
#[cfg(test)]
mod tests;
mod time;
mod typed;
mod wellformed;

pub use any::decode;
pub use encode::{begin_array, begin_map, encode, encode_plain, put, put_text};
pub use error::CborError;
pub use notation::notation;
pub use typed::{decode_as, type_meta};
pub use wellformed::check_size;

use crate::{
    Value,
    meta::GvkRef,
    schema::{Schema, builtin},
};

/// The self-described CBOR tag, which prefixes documents.
pub const SELF_DESCRIBED: &[u8] = &[0xd9, 0xd9, 0xf7];

/// Wraps an encoded object in a watch event.
pub fn watch_frame(kind: &str, object: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(object.len() + kind.len() + 24);
    frame.extend_from_slice(SELF_DESCRIBED);
    begin_map(&mut frame, 2);
    put_text(&mut frame, "type");
    put_text(&mut frame, kind);
    put_text(&mut frame, "object");
    frame.extend_from_slice(object);
    frame
}

/// Returns the schema of the built-in kind that a document declares.
fn schema_of(document: &Value) -> Option<&'static Schema> {
    let kind = document.str_at(&["kind"])?;
    let api_version = document.str_at(&["apiVersion"])?;
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    builtin::schema_of(GvkRef::new(group, version, kind))
}
