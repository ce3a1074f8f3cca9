//! Without `--emulated-version`, the store decides which Kubernetes version is served. The flags that lead to the store
//! are the same in every version, so a start reads its configuration for a guessed version, asks the store, and then
//! reads it again.

use apimachinery::compatibility::{NEWEST, OLDEST_EXACT};
use flags::Parsed;
use registry::features::Minor;

use super::Config;

/// What a store says about the version to serve. The numbers are minor versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreVersion {
    /// The store records this version.
    Recorded(u32),
    /// The store is empty, so the cluster is new.
    Empty,
    /// The store has keys and no record. An earlier release or a Go server has used it.
    Unrecorded,
    /// The store has not been read, and this version stands in.
    Unread(u32),
}

impl StoreVersion {
    /// Returns the version to serve.
    pub fn minor(self) -> u32 {
        match self {
            StoreVersion::Recorded(minor) | StoreVersion::Unread(minor) => minor,
            StoreVersion::Empty => NEWEST,
            StoreVersion::Unrecorded => OLDEST_EXACT,
        }
    }
}

impl Config {
    /// Reads the flags without opening the store. Unless the version is known already, it takes the newest of those with
    /// the fewest errors, so it returns errors only if no store could make the flags valid.
    pub fn before_store(flags: &Parsed) -> (Self, Vec<String>) {
        let (mut config, mut errors) = Self::for_store(flags, StoreVersion::Unread(NEWEST));
        if config.awaits_store() && config.creates_empty_store() {
            config.store_version = Some(StoreVersion::Empty);
        }

        for minor in (OLDEST_EXACT..NEWEST).rev() {
            if errors.is_empty() || !config.awaits_store() {
                break;
            }
            let (older, older_errors) = Self::for_store(flags, StoreVersion::Unread(minor));
            if older_errors.len() < errors.len() {
                config = older;
                errors = older_errors;
            }
        }
        (config, errors)
    }

    /// Returns whether the version is a guess, because it depends on a store that has not been read.
    pub fn awaits_store(&self) -> bool {
        matches!(self.store_version, Some(StoreVersion::Unread(_)))
    }

    /// Says where the version came from, in words that follow its number.
    pub fn version_origin(&self) -> &'static str {
        match self.store_version {
            None => "from --emulated-version",
            Some(StoreVersion::Recorded(_)) => "from the store's record",
            Some(StoreVersion::Empty) => "as the cluster is new",
            Some(StoreVersion::Unrecorded) => "as the store had no record",
            Some(StoreVersion::Unread(_)) => "assumed as the store's record was not read",
        }
    }

    /// Names the served version, where it came from, and the newest version.
    pub fn describe_version(&self) -> String {
        format!(
            "Kubernetes {}, {}; the newest is {}",
            Minor(self.versions.emulated),
            self.version_origin(),
            Minor(NEWEST)
        )
    }

    fn creates_empty_store(&self) -> bool {
        self.storage.etcd.is_none()
            && self.storage.from_snapshot.is_none()
            && !storage::embedded::holds_store(&self.data_dir.join("store"))
    }
}

#[cfg(test)]
mod tests {
    use super::{StoreVersion::*, *};

    #[test]
    fn only_flags_that_suit_no_store_are_refused_early() {
        const ETCD: &str = "--etcd-servers=http://127.0.0.1:1";
        let cases: [(&[&str], Option<StoreVersion>, usize); 7] = [
            (&[], Some(Empty), 0),
            (&["--emulated-version=1.34"], None, 0),
            (&["--version=v1.36.5"], Some(Empty), 1),
            (&[ETCD], Some(Unread(NEWEST)), 0),
            (&[ETCD, "--version=v1.36.5"], Some(Unread(36)), 0),
            (&[ETCD, "--version=v1.36.5", "--event-ttl=-1s"], Some(Unread(36)), 1),
            (&[ETCD, "--version=v1.34.3"], Some(Unread(NEWEST)), 1),
        ];
        for (arguments, version, error_count) in cases {
            let all = arguments.iter().chain(&["--data-dir=/dev/null/data"]).map(Into::into);
            let (config, errors) = Config::before_store(&crate::flags::parse(all).expect("valid flags"));
            assert_eq!((config.store_version, errors.len()), (version, error_count), "{arguments:?}: {errors:?}");
        }
    }
}
