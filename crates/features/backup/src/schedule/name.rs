//! The names of scheduled backups: `kube-apiserver-TIME-ID-NUMBER.tar`, and for an encrypted one
//! `kube-apiserver-TIME-ID-NUMBER-UNREADABLE-KEYS-HASH.tar.age`.

use std::{fmt, fs, path::Path};

use anyhow::Result;
use jiff::{Timestamp, civil::DateTime, tz::Offset};

use crate::{STAMP, cannot};

/// The name of a scheduled backup.
#[derive(Debug)]
pub(super) struct Name {
    pub(super) time: Timestamp,
    pub(super) id: String,
    pub(super) number: u64,
    pub(super) encrypted: Option<Summary>,
}

/// What retention needs to know about a file that the server cannot decrypt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Summary {
    pub(super) unreadable: u64,
    /// [`Verified::root_keys_id`](crate::Verified::root_keys_id).
    pub(super) keys: u32,
    /// The [`hash`](crate::encrypted::hash) of the encrypted file.
    pub(super) hash: u64,
}

impl Name {
    fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.strip_prefix("kube-apiserver-")?.split_once('.')?.0.split('-').collect();
        let ([time, id, number], rest) = parts.split_first_chunk()?;
        let encrypted = match rest {
            [unreadable, keys, hash] => Some(Summary {
                unreadable: unreadable.parse().ok()?,
                keys: u32::from_str_radix(keys, 16).ok()?,
                hash: u64::from_str_radix(hash, 16).ok()?,
            }),
            _ => None,
        };
        let time = Offset::UTC.to_timestamp(DateTime::strptime(STAMP, time).ok()?).ok()?;
        let name = Name { time, id: (*id).to_owned(), number: number.parse::<u32>().ok()?.into(), encrypted };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kube-apiserver-{}-{}-{:06}", self.time.strftime(STAMP), self.id, self.number)?;
        match self.encrypted {
            Some(Summary { unreadable, keys, hash }) => write!(f, "-{unreadable}-{keys:08x}-{hash:016x}.tar.age"),
            None => f.write_str(".tar"),
        }
    }
}

/// Lists the backups with this ID, oldest first.
pub(super) fn list(dir: &Path, id: &str) -> Result<Vec<Name>> {
    let entries = fs::read_dir(dir).map_err(cannot("read", dir))?.flatten();
    let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    let mut names: Vec<_> = files.filter_map(|entry| Name::parse(entry.file_name().to_str()?)).collect();
    names.retain(|name| name.id == id);
    names.sort_by_key(|name| name.number);
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_files_are_listed_by_number() {
        let dir = tempfile::tempdir().unwrap();
        let own = [
            "kube-apiserver-20300101T000000Z-0123abcd-000001.tar",
            "kube-apiserver-20200101T000000Z-0123abcd-000002-0-0000beef-00000000deadbeef.tar.age",
            "kube-apiserver-20100101T000000Z-0123abcd-000003.tar",
        ];
        let others = [("0123abcd", "ffffffff"), (".tar", "-keep.tar"), (".tar", ".tar.age"), ("kube-", "")];
        for name in own {
            fs::write(dir.path().join(name), "").unwrap();
            for (from, to) in others {
                fs::write(dir.path().join(name.replace(from, to)), "").unwrap();
            }
        }
        let listed: Vec<_> = list(dir.path(), "0123abcd").unwrap().iter().map(Name::to_string).collect();
        assert_eq!(listed, own);
    }
}
