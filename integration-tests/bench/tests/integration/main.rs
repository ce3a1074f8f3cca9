//! The crate's integration tests, in one executable.

mod allocations;
mod commands;
