//! Continuous backup: an encrypted copy of the data directory in S3 or another directory, a few seconds old.
//! README.md has the format and the reasons.
//!
//! This crate is a part of the binary, and not a supported interface.

mod branches;
mod catalog;
mod clock;
mod comparison;
mod destination;
mod encryption;
mod file;
mod names;
mod position;
mod prune;
mod restore;
mod retention;
mod segment;
#[cfg(test)]
mod tests;
mod time;
mod timeline;
mod upload;

pub use comparison::Finding;
pub use file::{decrypt, decrypt_named, encryptor, is_encrypted};
pub use names::FORMAT;
pub use prune::{Outdated, prune};
pub use restore::{BranchOrder, Fetched, OtherBranch, Remote};
pub use upload::Backup;
