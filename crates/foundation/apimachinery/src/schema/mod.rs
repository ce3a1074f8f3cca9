//! The schema engine. Built-in types and the structural schemas of CRDs use the same [`Schema`].

pub mod builtin;
mod clamp;
mod custom;
mod decode;
mod default;
mod embedded;
mod known;
mod lazy;
mod notation;
pub mod openapi;
pub mod pattern;
mod prune;
mod quantities;
pub mod raw;
mod served;
mod stored;
mod strict_json;
pub mod structural;
mod types;
mod validate;

pub(crate) use builtin::named_go_type;
pub use clamp::clamp;
pub use custom::{prune_converted, read_applied, read_applied_unpruned, read_custom, read_metadata, read_sent};
pub(crate) use decode::go_type;
pub(crate) use decode::packed_base64;
pub use decode::{
    DecodeError, Origin, check_text, decode, decode_defaulted, decode_text, is_zero_time, normalize_empty,
    normalize_read, omit_empty,
};
pub(crate) use default::drop_nulls;
pub use default::{apply_defaults, try_apply_defaults};
pub use embedded::validate_embedded;
pub use lazy::LazySchema;
pub use notation::{Notation, NotationReader};
pub use pattern::Pattern;
pub use prune::prune;
pub(crate) use prune::prune_part;
pub use quantities::align_quantities;
pub use served::decode_served;
pub use stored::decode_stored;
pub use types::*;
pub use validate::{Semantics, has_format, is_format_of, is_unchanged, validate, validate_lists, validate_update};
