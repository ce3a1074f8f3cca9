//! The crate's integration tests, in one executable.

mod command_line;
mod one_table;
