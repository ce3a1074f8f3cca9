//! The crate's integration tests, in one executable.

mod cost;
mod language;
