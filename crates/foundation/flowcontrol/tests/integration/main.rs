//! The crate's integration tests, in one executable.

mod fairness;
mod flood;
mod levels;
