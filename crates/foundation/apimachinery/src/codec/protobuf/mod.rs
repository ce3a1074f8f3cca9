//! Kubernetes protobuf: the `k8s\0` envelope and, driven by the schemas' field numbers, the messages in it.
//!
//! The output matches upstream's generated code: fields are in numeric order, values that are not pointers in Go are
//! always written, and maps are sorted by key. Unknown fields are skipped, as upstream does.
//!
//! [`encode()`] takes a parsed object. [`transcode()`] writes the same bytes straight from stored JSON.

mod decode;
mod edit;
mod encode;
mod envelope;
mod frame;
mod layout;
mod list;
mod lossless;
mod names;
mod plan;
mod scalar;
mod secret;
mod special;
#[cfg(test)]
mod tests;
mod transcode;
mod unknown;
pub mod wire;

pub use decode::{decode, decode_as, decode_raw, decode_sent};
pub use edit::{with_resource_version, without_member};
pub use encode::{encode, encode_as, encode_raw, message_of};
pub use envelope::{Envelope, MAGIC, envelope, wrap};
pub use frame::{watch_event, watch_frame};
pub use list::{item_len, list_frame, put_item};
pub use plan::has_message;
pub use transcode::{transcode, transcode_lossless, transcode_message, transcode_raw};
pub use unknown::unknown_fields;

/// A protobuf decoding or encoding error, with upstream's message where one exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtoError {
    /// Empty input.
    #[error("empty data")]
    Empty,
    /// No data after the four-byte envelope prefix.
    #[error("empty body")]
    EmptyBody,
    /// A missing four-byte envelope prefix.
    #[error("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")]
    Prefix,
    /// Input that ends inside a field.
    #[error("unexpected EOF")]
    UnexpectedEof,
    /// A number of more than 64 bits.
    #[error("proto: integer overflow")]
    Overflow,
    /// An out-of-range length.
    #[error("proto: negative length found during unmarshaling")]
    Length,
    /// A field whose wire type does not match the message definition.
    #[error("proto: wrong wireType = {wire} for field {field}")]
    WireType {
        /// The wire type in the key.
        wire: u8,
        /// The field.
        field: String,
    },
    /// A non-positive field number.
    #[error("proto: {message}: illegal tag {tag} (wire type {key})")]
    Tag {
        /// The message.
        message: &'static str,
        /// The field number.
        tag: i32,
        /// The whole key, which upstream calls the wire type here.
        key: u64,
    },
    /// An end-group marker without a matching start.
    #[error("proto: {0}: wiretype end group for non-group")]
    EndGroup(&'static str),
    /// An unmatched end-group marker in a map entry.
    #[error("proto: unexpected end of group")]
    UnexpectedEndGroup,
    /// An unknown wire type.
    #[error("proto: illegal wireType {0}")]
    IllegalWireType(u8),
    /// Messages nested too deeply.
    #[error("proto: exceeded max depth")]
    Depth,
    /// More messages than a legitimate body of the maximum size can contain.
    #[error("proto: too many messages")]
    TooMany,
    /// Invalid JSON embedded in a message.
    #[error("{0}")]
    Json(#[from] super::json::JsonError),
    /// An invalid quantity.
    #[error("{0}")]
    Quantity(#[from] crate::meta::QuantityError),
    /// A time or other value that protobuf or JSON cannot represent.
    #[error("{0}")]
    Value(String),
    /// A kind that has no message, or is not known.
    #[error(
        "object {kind} of {api_version} does not implement the protobuf marshalling interface and cannot be encoded to a protobuf message"
    )]
    NoMessage {
        /// The kind.
        kind: String,
        /// Its group and version.
        api_version: String,
    },
}

/// An error, boxed so that successful results are cheap to move.
type Fault = Box<ProtoError>;

impl From<Fault> for ProtoError {
    fn from(fault: Fault) -> Self {
        *fault
    }
}
