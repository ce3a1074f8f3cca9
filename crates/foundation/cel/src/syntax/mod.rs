//! Parses source into a syntax tree: lexer, grammar and macros.

pub mod ast;
mod macros;
mod parse;
mod source;
mod token;

pub(crate) use macros::OPTIONAL as OPT_MAP_TARGET;
pub(crate) use parse::{Dialect, parse_with};
pub use parse::{Parsed, parse};
pub(crate) use source::SHOWN_ISSUES;
pub use source::{Issue, Issues, Offset};
pub use token::is_reserved;
