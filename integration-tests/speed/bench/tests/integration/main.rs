//! The crate's integration tests, in one executable.

mod allocations;
mod commands;
mod cost;
mod counting_server;
