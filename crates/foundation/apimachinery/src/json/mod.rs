//! JSON as Kubernetes reads and writes it: the grammar and error messages of sigs.k8s.io/json, and Go's escapes and
//! number formats.

pub(crate) mod canonical;
mod decode;
mod depth;
mod encode;
mod error;
mod lexer;
mod order;
pub mod scan;
mod serde_impl;
pub(crate) mod simd;
pub(crate) mod spelling;
mod strict;
pub(crate) mod verbatim;

pub use decode::{decode, decode_shallow, decode_shallow_as, decode_strict, strict_findings};
pub(crate) use decode::{decode_own, unquote};
pub(crate) use depth::MAX_DEPTH;
pub use depth::{DEEP_STACK, allow_upstream_depth, depth, is_deeper_than, max_depth};
pub(crate) use encode::write_quoted;
pub use encode::{encode, encode_into, encode_pretty, encode_text, is_longer_than, write_string};
pub use error::JsonError;
pub(crate) use lexer::{mend_utf8, mended_strings};
pub use order::{Part, encode_document, encode_document_pretty, encode_part_into};
pub use strict::{Container, Fields, Finding, Typed};
