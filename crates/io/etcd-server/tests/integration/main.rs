//! The crate's integration tests, in one executable.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod api;
mod conformance;
#[path = "../../../../../integration-tests/src/isolation.rs"]
pub mod isolation;
mod linear;
mod process;
mod same_as_etcd;
mod support;
mod turns;
