//! Stands in for the crate `basic-toml`, which is unmaintained (RUSTSEC-2026-0374). Only `i18n-config` uses that crate, to
//! read age's own settings at compile time. Remove this stand-in once `i18n-config` no longer depends on it.

pub use toml::{de::Error, from_str};
