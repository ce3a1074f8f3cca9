//! Hashes the files that a command line names, so that `check` can tell which have changed since a start.

use std::{collections::BTreeMap, fs};

use configuration::record::Record;

use super::references::{self, Reference};

/// Returns the [`reload::hash`] of each file that a flag names, or that such a file refers to, by its absolute path and
/// the flag. It is `None` for a file that cannot be read, and for a pipe, which a read would drain.
pub fn file_hashes(record: &Record) -> BTreeMap<(String, &'static str), Option<String>> {
    let (mut hashes, mut pending) = (BTreeMap::new(), record.files());
    while let Some((flag, path)) = pending.pop() {
        let key = (path.to_string_lossy().into_owned(), flag);
        if hashes.contains_key(&key) {
            continue;
        }
        let content = if path.is_file() { fs::read(&path).ok() } else { None };
        for reference in content.iter().flat_map(|content| references::find(record, flag, &path, content)) {
            if let Reference::File(referred) = reference {
                pending.push((flag, referred));
            }
        }
        hashes.insert(key, content.as_deref().map(reload::hash));
    }
    hashes
}
