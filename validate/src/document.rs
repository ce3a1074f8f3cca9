//! One object of the input.

use bytes::Bytes;

/// Where a document was read. Only the reader that gave out the number knows what it stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin(pub usize);

/// One object of the input. Each item of a `List` is a document of its own.
#[derive(Clone, Debug)]
pub struct Document {
    /// The object as JSON, with its members in the written order and duplicate keys kept.
    pub json: Bytes,
    /// Where it was read.
    pub origin: Origin,
}
