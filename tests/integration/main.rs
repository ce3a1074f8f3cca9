//! The crate's integration tests, in one executable.

mod command_line;
#[path = "../../integration-tests/src/isolation.rs"]
pub mod isolation;
mod library_log;
mod one_table;
