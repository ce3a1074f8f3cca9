//! Checks that the work of a write is linear in the size of its lists. Every list and map in every kind, in custom
//! resources, in patches and in managed fields is filled with as many items as the largest body holds, and the work is
//! compared with that for an eighth of the input.
//!
//! Work is measured in control flow edges ([`steps`]) rather than time, so it is the same on every machine and under
//! any load. `.ci/linear` builds the crates with instrumentation and runs the program.

pub mod cases;
pub mod documents;
pub mod places;
pub mod steps;
pub mod work;
