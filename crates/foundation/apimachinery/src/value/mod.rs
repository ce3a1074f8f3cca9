//! The JSON tree that represents every decoded object: cheap to clone, and copied only where modified.

mod deferred;
mod entries;
mod map;
mod memo;
pub(crate) mod name;
mod number;
mod path;
mod seen;
mod size;
mod tree;

pub(crate) use deferred::{MAX_DEFERRED_DEPTH, Source};
pub use map::Map;
pub(crate) use memo::{Memo, Property};
pub use number::write_float;
pub(crate) use path::clipped;
pub use path::{Path, Segment};
pub use seen::{Content, Seen, repeated};
pub use size::{Size, TooLarge};
pub use tree::Value;

/// A string that is cheap to clone: short ones (up to 23 bytes, most keys) live inline, longer ones are shared.
pub type Str = smol_str::SmolStr;
