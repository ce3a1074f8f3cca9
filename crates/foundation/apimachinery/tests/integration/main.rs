//! The crate's integration tests, in one executable.

mod codec;
mod meta;
mod passes;
mod patch;
mod schema;
mod semantic_equality;
mod shortcuts;
mod transcode;
mod typed;
