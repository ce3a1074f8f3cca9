//! The server's flags: their table, and the help that is generated from it.

mod help;
mod table;
#[cfg(test)]
mod tests;
mod variable;

use std::ffi::OsString;

use flags::{Flag, FlagError, Parsed, Parser};
pub use help::{entry, help, sections, value_lines};
pub use table::FLAGS;
pub use variable::{AddedFlags, VARIABLE};

/// Parses the server's arguments, excluding the program name.
///
/// # Errors
/// Returns the first mistake.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Parsed, FlagError> {
    parse_all(arguments, &[], 0).valid()
}

/// Parses a subcommand's arguments: the server's flags, its `own`, and up to `most` positional arguments. Mistaken
/// arguments are skipped, and listed in [`Parsed::errors`].
pub fn parse_all(arguments: impl IntoIterator<Item = OsString>, own: &'static [Flag], most: usize) -> Parsed {
    let mut parsed = Parser::new("kube-apiserver", FLAGS).with(own).operands(most).parse(arguments);
    let value = parsed.text("version");
    if value.starts_with('v')
        && let Err(reason) = crate::version::check(&value)
    {
        parsed.errors.push(FlagError::Invalid { flag: "version", value, reason });
    }
    parsed
}
