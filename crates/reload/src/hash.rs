//! The hashes that stand for a file's content, a key or a server in metrics.

use aws_lc_rs::digest::{SHA256, digest};

/// Hashes a value that metrics must not expose. Returns `sha256:` and the hash, or an empty string for empty input.
pub fn hash(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let hex: String = digest(&SHA256, data).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}
