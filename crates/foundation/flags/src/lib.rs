//! Command-line flags with the syntax and the messages of Go programs. A program lists its [`Flag`]s in a table, from
//! which both the parser and the help work.
//!
//! ```
//! use flags::{Flag, Parser, ValueKind};
//!
//! static FLAGS: &[Flag] = &[Flag::new("secure-port", ValueKind::Int, "443", "Port to serve on.")];
//!
//! let parse = |argument: &str| Parser::new("server", FLAGS).parse([argument.into()]).valid();
//! assert_eq!(parse("--secure-port=8443").unwrap().int("secure-port"), 8443);
//! assert_eq!(parse("--port").unwrap_err().to_string(), "unknown flag: --port; did you mean --secure-port?");
//! ```

mod flag;
mod go;
mod parse;
mod value;
mod wrap;

pub use flag::{Effect, Flag};
pub use parse::{FlagError, Parsed, Parser};
pub use value::{PortRange, SniPair, ValueKind};
pub use wrap::{width, wrap};
