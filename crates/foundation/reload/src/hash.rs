//! The hashes that stand for a file's content, a key or a server in metrics.

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;

/// Hashes a value that metrics must not expose. Returns `sha256:` and the hash, or an empty string for empty input.
pub fn hash(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    format!("sha256:{}", HEXLOWER.encode(digest(&SHA256, data).as_ref()))
}
