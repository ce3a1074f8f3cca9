//! Finds the objects that a server could not read with a backup's encryption configuration.

use std::collections::{BTreeSet, HashMap};

use apimachinery::Str;
use storage::{
    KeyValue,
    encrypt::{self, Keyring, Readability},
};

/// The number of unreadable objects that are named.
const MAX_NAMED: usize = 100;

/// What a pass over the values has found.
#[derive(Default)]
pub struct Findings {
    /// The number of objects that cannot be read.
    pub unreadable: u64,
    /// Their keys.
    pub(crate) unreadable_keys: BTreeSet<String>,
    /// How many of them are intact, but have no key that fits.
    pub(crate) undecryptable: u64,
    /// The first of them, each as its key and the reason.
    pub named: Vec<String>,
    /// The number of objects that only a KMS plugin can decrypt.
    pub(crate) by_kms: u64,
    /// Why a server cannot start with the backup's keys.
    pub(crate) damaged_file: Option<String>,
    /// The fingerprints of the backup's root keys.
    pub(crate) root_keys: BTreeSet<String>,
    /// The fingerprint of the key of the CA for Services, if it is intact.
    pub(crate) service_ca: Option<String>,
}

/// Tests values as a server with these keys would read them.
pub(super) struct Reader {
    keyring: Option<Keyring>,
    resources: Resources,
    pub(super) findings: Findings,
}

impl Reader {
    pub(super) fn new(keyring: Option<Keyring>, prefix: String) -> Self {
        Reader { keyring, resources: Resources::new(prefix), findings: Findings::default() }
    }

    pub(super) fn test(&mut self, KeyValue { key, value, .. }: &KeyValue) {
        if let Some(why) = encrypt::broken(value) {
            return self.unreadable(key, why);
        }
        let readability = match &self.keyring {
            Some(keyring) => keyring.test(self.resources.of(key), key, value),
            None => encrypt::unconfigured(value).map_or(Readability::Readable, Readability::Unreadable),
        };
        match readability {
            Readability::Readable => {}
            Readability::NeedsKms => self.findings.by_kms += 1,
            Readability::Unreadable(why) => {
                self.findings.undecryptable += 1;
                self.unreadable(key, &why);
            }
        }
    }

    pub(super) fn unreadable(&mut self, key: &str, why: &str) {
        self.findings.unreadable += 1;
        self.findings.unreadable_keys.insert(key.to_owned());
        if self.findings.named.len() < MAX_NAMED {
            self.findings.named.push(format!("{key}: {why}"));
        }
    }
}

/// Maps keys to resources.
pub struct Resources {
    /// `--etcd-prefix`, with a trailing slash.
    prefix: String,
    /// The groups and resources of the built-in kinds, by their paths below the prefix.
    built_in: HashMap<Str, (Str, Str)>,
}

impl Resources {
    /// Creates the map for `--etcd-prefix`, with a trailing slash.
    pub fn new(prefix: String) -> Self {
        let rows =
            kube_core::resources_of(apimachinery::compatibility::NEWEST).into_iter().filter(|row| row.is_stored());
        let built_in = rows.map(|row| (row.storage_path, (row.storage_version.group, row.plural))).collect();
        Resources { prefix, built_in }
    }

    /// Returns the group and resource of a key, if it is an object's.
    pub(super) fn of<'a>(&'a self, key: &'a str) -> Option<(&'a str, &'a str)> {
        self.split(key).map(|(resource, _)| resource)
    }

    /// Like `of`, and also returns the rest of the key: `NAMESPACE/NAME` or `NAME`.
    pub fn split<'a>(&'a self, key: &'a str) -> Option<((&'a str, &'a str), &'a str)> {
        let path = key.strip_prefix(&self.prefix)?;
        let mut starts = path.match_indices('/').map(|(end, _)| &path[..end]);
        let (first, second) = (starts.next()?, starts.next());
        let (resource, start) =
            match second.into_iter().chain([first]).find_map(|start| self.built_in.get_key_value(start)) {
                Some((start, (group, resource))) => ((group.as_str(), resource.as_str()), start.as_str()),
                None => (second?.split_once('/').filter(|(group, _)| group.contains('.'))?, second?),
            };
        Some((resource, &path[start.len() + 1..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_name_their_resources() {
        let resources = Resources::new("/p/".to_owned());
        for row in kube_core::resources().iter().filter(|row| row.is_stored() && row.is_storage_version()) {
            let key = format!("/p/{}/namespace/name", row.storage_path);
            assert_eq!(resources.of(&key), Some((row.group.as_str(), row.plural.as_str())));
        }
        assert_eq!(resources.of("/p/example.com/widgets/a"), Some(("example.com", "widgets")));
        for key in ["/p/masterleases/10.0.0.1", "/p/ranges/serviceips", "/other/secrets/a/b"] {
            assert_eq!(resources.of(key), None);
        }
    }
}
