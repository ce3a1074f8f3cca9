//! Reads logs that another process is still writing.

use std::{fs, io, path::Path};

/// Returns a file's text up to its last newline. A reader can see a part of a write, even a part of a character.
pub fn complete_lines(path: &Path) -> io::Result<String> {
    let bytes = fs::read(path)?;
    let end = bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |last| last + 1);
    Ok(String::from_utf8_lossy(&bytes[..end]).into_owned())
}
