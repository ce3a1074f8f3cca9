//! The options of the crates `pki` and `controllers`. The crate `configuration` fills them in from the flags, and they
//! are here so that neither side needs the other.
//!
//! This crate is a part of the binary, and not a supported interface.

pub mod authorities;
pub mod controllers;
pub mod pki;
pub mod selection;
