//! kube-apiserver's command line: the table of flags, and the validated [`config::Config`] that they yield.
//!
//! This crate is a part of the binary, and not a supported interface.

pub mod config;
pub mod data_dir;
pub mod files;
pub mod flags;
pub mod owner;
pub mod pem_files;
pub mod record;
mod version;

pub use version::VERSION;
