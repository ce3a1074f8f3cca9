//! The generated files that the configuration names, and that are missing, as after the replacement of a key.
//!
//! A start reads its configuration before it generates anything, so it has to make these files ahead of that.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use configuration::{
    config::{Config, data_dir},
    record::Record,
};
use flags::Parsed;
use pki::RootKey;

use super::{
    files::read_root_keys,
    inventory::Inventory,
    keys::{KeyPair, was_served},
    references::{self, Reference},
};

/// The files that a start has to generate before it can read its configuration.
pub struct PendingFiles {
    /// The configuration as far as it can be read without them.
    config: Config,
    /// The absolute paths by which the configuration names them.
    named: BTreeSet<PathBuf>,
    /// The keys among them.
    keys: Vec<&'static RootKey>,
}

impl PendingFiles {
    /// Returns `None` if there are none. In a directory that no server has used, a missing file is always an error,
    /// since it may be the operator's own, or lie on a disk that is not mounted.
    pub fn find(flags: &Parsed) -> Option<Self> {
        let data_dir = data_dir(flags);
        if flags.bool("read-only") || !was_served(&data_dir) {
            return None;
        }
        let missing = missing_files(&Record::of(flags));
        if missing.is_empty() || may_be_unmounted(&data_dir.join("pki")) {
            return None;
        }
        let (config, _) = Config::with_errors(&without_pipes(flags));
        let names_of = |generated: &Path| {
            let generated = destination(generated);
            Vec::from_iter(missing.iter().filter(|path| destination(path) == generated).cloned())
        };
        let (mut named, mut keys) = (BTreeSet::new(), Vec::new());
        for key in own_keys(&config).filter(|key| !data_dir.join(key.public).exists()) {
            let names = [key.private, key.public].map(|name| names_of(&data_dir.join(name))).concat();
            if !names.is_empty() {
                keys.push(key);
                named.extend(names);
            }
        }
        let options = config.pki();
        for files in RootKey::all().flat_map(|key| key.issued_files(&options)) {
            named.extend([files.certificate, files.key].iter().flat_map(|path| names_of(path)));
        }
        (!named.is_empty()).then_some(PendingFiles { config, named, keys })
    }

    /// Returns the configuration, whose invalid parts have defaults.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the absolute paths by which the configuration names the files.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.named.iter().map(PathBuf::as_path)
    }

    /// Generates the keys among the files. Call it after the [`KeyReview`](crate::KeyReview), which would otherwise
    /// take a lost key for a replaced one. The other files are issued with the server's certificates.
    pub fn generate_keys(&self) -> Result<()> {
        let data_dir = &self.config.data_dir;
        for key in &self.keys {
            key.generate(data_dir)?;
        }
        // The review skips a key whose files are given by flags.
        let mut inventory = Inventory::load(data_dir);
        for key in self.keys.iter().filter(|key| !is_needed(key, &self.config)) {
            let pair = KeyPair::of(key, &read_root_keys(data_dir));
            if let Some(fingerprint) = pair.private.fingerprint() {
                inventory.forget(key);
                inventory.keys.insert(key.private.to_owned(), fingerprint.to_owned());
                inventory.save_or_warn(data_dir);
            }
        }
        Ok(())
    }
}

/// Returns whether files may be out of reach rather than deleted: the directory is empty, or has a link to nothing.
fn may_be_unmounted(directory: &Path) -> bool {
    let paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.is_empty() || paths.iter().any(|path| path.is_symlink() && !path.exists())
}

/// Returns the keys that a start may generate: those that it does anyway, and those that the store knows as its own.
/// Any other file at such a path may be the operator's.
fn own_keys(config: &Config) -> impl Iterator<Item = &'static RootKey> {
    let known = if config.storage.etcd.is_none() { Inventory::load(&config.data_dir) } else { Inventory::default() };
    RootKey::all()
        .filter(move |key| known.keys.contains_key(key.private) || !key.is_optional() && is_needed(key, config))
}

fn is_needed(key: &RootKey, config: &Config) -> bool {
    key.is_needed(&|flag| config.record.arguments().any(|(name, value)| name == flag && !value.is_empty()))
}

/// Returns the files that the flags name, directly or through configuration files, and that do not exist.
fn missing_files(record: &Record) -> Vec<PathBuf> {
    let (mut missing, mut seen) = (Vec::new(), BTreeSet::new());
    let mut pending = record.files();
    // That flag names a place for files, and reads none before they are generated.
    pending.retain(|(flag, _)| *flag != "cert-dir");
    while let Some((flag, path)) = pending.pop() {
        let Ok(real) = path.canonicalize() else {
            missing.push(path);
            continue;
        };
        if references::may_refer(flag) && real.is_file() && seen.insert((flag, real)) {
            for reference in references::find(record, flag, &path, &fs::read(&path).unwrap_or_default()) {
                if let Reference::File(path) = reference {
                    pending.push((flag, path));
                }
            }
        }
    }
    missing
}

/// Replaces each pipe with an empty file, because a pipe can be read only once.
fn without_pipes(flags: &Parsed) -> Parsed {
    let readable = |value| if reload::is_rereadable(Path::new(value)) { value } else { "/dev/null" };
    flags.with_arguments(flags.arguments().map(|(flag, value)| (flag, readable(value))))
}

/// Returns the canonical path that a missing file would have, also behind links.
fn destination(path: &Path) -> PathBuf {
    /// As many as Linux follows, which ends a cycle.
    const LINKS: usize = 40;
    let mut path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for _ in 0..LINKS {
        let Ok(target) = path.read_link() else { break };
        path = path.with_file_name(target);
    }
    let found = path.ancestors().find_map(|dir| Some(dir.canonicalize().ok()?.join(path.strip_prefix(dir).ok()?)));
    found.unwrap_or(path)
}
