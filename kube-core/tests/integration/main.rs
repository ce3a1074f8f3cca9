//! The crate's integration tests, in one executable.

mod conversions;
mod features;
mod granted;
mod lagging;
mod late;
mod lists;
mod pods;
mod protobuf_storage;
mod rbac;
mod rows;
mod served;
mod summaries;
mod tables;
#[path = "../../../crates/foundation/apimachinery/tests/integration/typed/mod.rs"]
mod typed;
mod writes;
