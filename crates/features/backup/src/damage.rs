//! Finds damage to the files that a stopped server's flags name.
//!
//! Operators edit these files, so a change alone is no damage. A changed file is damaged if it is blank, or if a start
//! would fail on it.

use std::{cell::LazyCell, path::PathBuf};

use super::{files::Files, inventory::Inventory};

/// Returns the errors of a start with the server's flags. It is called only if a file has changed.
pub type StartErrors<'a> = &'a dyn Fn() -> Vec<String>;

/// A file that is not as the server last read it.
pub(super) struct Difference {
    pub(super) flag: String,
    pub(super) path: PathBuf,
    /// Why it is of no use, unless it is.
    pub(super) damage: Option<String>,
}

/// Returns the files that could be read, and have changed or are damaged.
pub(super) fn differences(files: &Files, inventory: &Inventory, start_errors: StartErrors<'_>) -> Vec<Difference> {
    let (errors, mut found) = (LazyCell::new(start_errors), Vec::new());
    // A start replaces the files in --cert-dir if they are of no use.
    for (file, content) in files.listing.contents(&files.contents).filter(|(file, _)| file.flag != "cert-dir") {
        let known = inventory.files.get(&file.flag);
        if known.is_some_and(|hashes| hashes.contains(&reload::hash(content))) {
            continue;
        }
        let damage = if is_blank(content) && (known.is_some() || !content.is_empty()) {
            Some("it is empty or has been overwritten with zeros".to_owned())
        } else {
            let (path, flag) = (file.path.to_string_lossy(), format!("--{}: ", file.flag));
            let is_only_file = files.listing.all().filter(|other| other.flag == file.flag).count() == 1;
            errors.iter().find(|error| error.contains(&*path) || is_only_file && error.starts_with(&flag)).cloned()
        };
        if damage.is_some() || known.is_some() {
            found.push(Difference { flag: file.flag.clone(), path: file.path.clone(), damage });
        }
    }
    found
}

/// Returns the files that cannot be read. Those that the server could not save either, such as pipes, do not count.
pub(super) fn missing(files: &Files, inventory: &Inventory) -> Vec<Difference> {
    let was_there = |flag: &str| flag != "cert-dir" && (!inventory.is_recorded || inventory.files.contains_key(flag));
    let damage = Some("it is missing or cannot be read".to_owned());
    let missing = files.unread.iter().filter(|(flag, _)| was_there(flag));
    missing.map(|(flag, path)| Difference { flag: flag.clone(), path: path.clone(), damage: damage.clone() }).collect()
}

pub(super) fn is_zeroed(content: &[u8]) -> bool {
    content.iter().all(|byte| *byte == 0)
}

/// Returns whether a text file is empty, or has more zeros in a row than any encoding explains.
fn is_blank(content: &[u8]) -> bool {
    is_zeroed(content) || content.windows(8).any(|bytes| bytes == [0; 8])
}
