//! The crate's integration tests, in one executable.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod conformance;
mod crash;
mod damage;
mod delivery;
mod disk_faults;
mod encrypt;
mod etcd;
mod every_call;
mod faulty;
mod full;
#[path = "../../../../../integration-tests/src/isolation.rs"]
pub mod isolation;
mod memory_bound;
mod model;
mod restores;
mod scratch;
mod snapshots;
mod times;
mod together;
mod upkeep;
