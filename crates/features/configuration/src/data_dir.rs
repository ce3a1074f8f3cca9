//! Finds the data directory.

use std::path::PathBuf;

use ::flags::Parsed;

use crate::flags;

/// Returns the data directory of a server without flags.
pub fn default() -> PathBuf {
    of(&flags::parse_all([], &[], 0))
}

/// Returns `--data-dir`. If it is unset and etcd stores the objects (as in test environments), the remaining files go
/// in `--cert-dir`.
pub fn of(flags: &Parsed) -> PathBuf {
    let beside_certificates =
        !flags.is_given("data-dir") && flags.is_given("cert-dir") && flags.is_given("etcd-servers");
    PathBuf::from(flags.text(if beside_certificates { "cert-dir" } else { "data-dir" }))
}
