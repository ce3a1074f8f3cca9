//! The names that files may have in a backup. The fuzzer of archives includes this file.

use super::{FLAG_FILES, PKI};

/// Returns whether a name stays below the directory of keys or of flag files, and fits a tar header and a line of sums.
pub(crate) fn is_safe_name(name: &str) -> bool {
    let is_plain = |part: &str| {
        !["", ".", ".."].contains(&part) && part.len() <= 99 && !part.chars().any(|c| c.is_control() || c == '\\')
    };
    let Some((top, rest)) = name.split_once('/') else { return false };
    [PKI, FLAG_FILES].contains(&top) && name.len() <= 150 && rest.split('/').all(is_plain)
}
