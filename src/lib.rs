//! The parts of the kube-apiserver binary: flags, the configuration made from them, certificates, logging, and the run
//! from start to shutdown.

mod admission_chain;
mod auditing;
mod authorization;
mod backup;
pub mod chain;
mod commands;
pub mod config;
mod controllers;
mod encryption;
mod files;
mod flags;
mod health;
mod host;
mod identity;
mod logging;
mod pages;
mod pem_files;
pub mod pki;
mod remotes;
mod run;
mod stores;
mod tracer;
mod uncached;
mod version;

pub use commands::main;
pub use version::VERSION;

/// Returns the OS error message without its code.
fn plain_io_error(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split_once(" (os error").map_or(text.clone(), |(plain, _)| plain.to_owned())
}
