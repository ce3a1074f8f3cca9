//! How a server was started: its flags, and the files that they name.
//!
//! Each start records this in the data directory, so a backup is complete even if its command line repeats no flag.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use generic_server::transport::SniCertificate;
use serde::{Deserialize, Serialize};

use super::{MIGRATED, PKI, cannot};
use crate::config::Config;

/// The record's name in the data directory.
pub(super) const RECORD: &str = "flags.json";
/// The directory for the files that flags name, in a backup and in a restored data directory.
pub(super) const FLAG_FILES: &str = "flag-files";
pub(super) const ENCRYPTION: &str = "encryption-provider-config";
/// The limits on everything but the snapshot, which is held in memory: its bytes, and its number of files.
const MAX_BYTES: usize = 64 << 20;
pub(super) const MAX_FILES: usize = 1000;

/// The flags that name one file, beside those that end in `-file`.
const OTHER_FILE_FLAGS: [&str; 7] = [
    ENCRYPTION,
    "allow-metric-labels-manifest",
    "authentication-config",
    "authorization-config",
    "kubelet-certificate-authority",
    "kubelet-client-certificate",
    "kubelet-client-key",
];
/// The flags whose files can name further files.
const REFERRING_FLAGS: [&str; 6] = [
    "admission-control-config-file",
    "audit-webhook-config-file",
    "authentication-token-webhook-config-file",
    "authorization-config",
    "authorization-webhook-config-file",
    "egress-selector-config-file",
];

/// A server's command line, as far as a restore needs it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Setup {
    /// The flags that differ from their defaults, as `/flagz` shows them.
    pub(super) flags: BTreeMap<String, String>,
    /// The absolute paths of the files that each flag names.
    pub(super) files: BTreeMap<String, Vec<PathBuf>>,
}

/// A file in a backup that a flag named.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct FlagFile {
    pub(crate) flag: String,
    /// Where it was.
    pub(crate) path: PathBuf,
    /// Its name in the archive, and in a restored data directory.
    pub(crate) name: String,
}

/// Everything that a backup holds beside the snapshot.
#[derive(Default)]
pub(super) struct Files {
    pub(super) flags: BTreeMap<String, String>,
    /// Contents by name in the archive.
    pub(super) contents: BTreeMap<String, Vec<u8>>,
    pub(super) named: Vec<FlagFile>,
    /// What a restored server may need and the backup lacks.
    pub(super) left_out: Vec<String>,
}

impl Setup {
    pub(super) fn of(config: &Config) -> Self {
        let defaults = crate::flags::parse(std::iter::empty()).map(|flags| flags.all()).unwrap_or_default();
        let mut setup = Setup::default();
        for (&flag, value) in config.flags.iter().filter(|(flag, value)| defaults.get(*flag) != Some(*value)) {
            if ["data-dir", "from-snapshot"].contains(&flag) {
                continue;
            }
            setup.flags.insert(flag.to_owned(), value.clone());
            let paths = named_files(config, flag, value).into_iter();
            let paths: Vec<_> = paths.map(|path| std::path::absolute(&path).unwrap_or(path)).collect();
            if !paths.is_empty() {
                setup.files.insert(flag.to_owned(), paths);
            }
        }
        if let Some(shown) = setup.flags.get_mut("tls-sni-cert-key") {
            // `/flagz` omits the server names.
            let pairs = config.serving.sni.iter().map(|SniCertificate { files, names }| {
                format!("{},{}:{}", files.certificate.display(), files.key.display(), names.join(","))
            });
            *shown = pairs.collect::<Vec<_>>().join(";");
        }
        setup
    }

    /// Reads the record of a data directory. Earlier releases wrote none.
    pub(super) fn load(data_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(data_dir.join(RECORD)).ok()?).ok()
    }

    /// Writes the record. It is not synced, because that would delay every start.
    pub(super) fn save(&self, data_dir: &Path) -> io::Result<()> {
        let (path, content) = (data_dir.join(RECORD), serde_json::to_vec_pretty(self)?);
        if fs::read(&path).is_ok_and(|old| old == content) {
            return Ok(());
        }
        let new = path.with_extension("new");
        fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?.write_all(&content)?;
        fs::rename(new, path)
    }

    /// Reads the generated keys and the files that flags name. Blocks.
    pub(super) fn read_files(&self, data_dir: &Path) -> Result<Files> {
        let mut files = Files { flags: self.flags.clone(), ..Files::default() };
        let pki = data_dir.join(PKI);
        if pki.exists() {
            // Renewals hold this lock while they replace a key and its certificate.
            let lock = fs::File::open(&pki).map_err(cannot("read", &pki))?;
            lock.lock_shared().map_err(cannot("lock", &pki))?;
            files.add_dir(&pki, PKI)?;
        } else {
            files.left_out.push(format!("generated certificates and keys: {} does not exist", pki.display()));
        }
        for (flag, paths) in &self.files {
            paths.iter().for_each(|path| files.add_named(flag, path));
            if REFERRING_FLAGS.contains(&flag.as_str()) {
                files.left_out.push(format!("any other files that the file of --{flag} refers to"));
            }
        }
        if self.flags.contains_key("service-account-signing-endpoint") {
            files.left_out.push("the keys of the signer at --service-account-signing-endpoint".to_owned());
        }
        if data_dir.join(MIGRATED).exists() {
            files.left_out.push("all changes since this store was migrated to etcd; back up etcd instead".to_owned());
        }
        Ok(files)
    }
}

fn named_files(config: &Config, flag: &str, value: &str) -> Vec<PathBuf> {
    match flag {
        "service-account-key-file" => config.authentication.service_accounts.keys.clone(),
        "tls-sni-cert-key" => {
            config.serving.sni.iter().flat_map(|sni| [sni.files.certificate.clone(), sni.files.key.clone()]).collect()
        }
        "cert-dir" if config.serving.certificate.is_none() => {
            ["apiserver.crt", "apiserver.key"].map(|name| Path::new(value).join(name)).into()
        }
        _ if flag.ends_with("-file") || OTHER_FILE_FLAGS.contains(&flag) => vec![value.into()],
        _ => Vec::new(),
    }
}

impl Files {
    /// Adds a directory, following links. Fails unless all of it can be read.
    fn add_dir(&mut self, dir: &Path, name: &str) -> Result<()> {
        for entry in fs::read_dir(dir).map_err(cannot("read", dir))? {
            let entry = entry.map_err(cannot("read", dir))?;
            let (path, name) = (entry.path(), format!("{name}/{}", entry.file_name().to_string_lossy()));
            if name.ends_with(".new") {
                continue;
            }
            if !is_safe_name(&name) {
                self.left_out.push(format!("{}: its name is too long or has unusual characters", path.display()));
            } else if path.is_dir() {
                self.add_dir(&path, &name)?;
            } else if path.is_file() {
                self.add(name, &path)?;
            } else {
                self.left_out.push(format!("{}: it is not a regular file", path.display()));
            }
        }
        Ok(())
    }

    fn add_named(&mut self, flag: &str, path: &Path) {
        let base = path.file_name().unwrap_or_default().to_string_lossy();
        let plain = |c: char| if c.is_ascii_alphanumeric() || ".-_".contains(c) { c } else { '_' };
        let base: String = base.chars().map(plain).take(64).collect();
        let mut name = format!("{FLAG_FILES}/{flag}/{base}");
        if self.contents.contains_key(&name) {
            name = format!("{FLAG_FILES}/{flag}/{}-{base}", self.named.len());
        }
        match self.add(name.clone(), path) {
            Ok(()) => self.named.push(FlagFile { flag: flag.to_owned(), path: path.to_owned(), name }),
            Err(error) => self.left_out.push(format!("the file of --{flag}: {error}")),
        }
    }

    fn add(&mut self, name: String, path: &Path) -> Result<()> {
        // Opening a pipe would block.
        let is_regular = fs::metadata(path).map_err(cannot("read", path))?.is_file();
        ensure!(is_regular, "{} is not a regular file", path.display());
        let (mut content, room) = (Vec::new(), MAX_BYTES - self.contents.values().map(Vec::len).sum::<usize>());
        let read = fs::File::open(path).and_then(|file| file.take(room as u64 + 1).read_to_end(&mut content));
        ensure!(
            read.map_err(cannot("read", path))? <= room && self.contents.len() < MAX_FILES,
            "{} exceeds the limit of {MAX_FILES} files and {} MiB for keys and configuration",
            path.display(),
            MAX_BYTES >> 20
        );
        self.contents.insert(name, content);
        Ok(())
    }
}

/// Returns whether a name stays below the directory of keys or of flag files, and fits a tar header and a line of sums.
pub(super) fn is_safe_name(name: &str) -> bool {
    let is_plain = |part: &str| {
        !["", ".", ".."].contains(&part) && part.len() <= 99 && !part.chars().any(|c| c.is_control() || c == '\\')
    };
    let Some((top, rest)) = name.split_once('/') else { return false };
    [PKI, FLAG_FILES].contains(&top) && name.len() <= 150 && rest.split('/').all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_escape() {
        assert!(["pki/ca.key", "pki/etcd/ca.key", "flag-files/a/b"].into_iter().all(is_safe_name));
        for name in ["pki", "pki/", "/pki/a", "pki/../a", "pki//a", "../pki/a", "store/LOCK", "pki/a\nb"] {
            assert!(!is_safe_name(name), "{name}");
        }
    }

    #[test]
    fn unreadable_files_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["a/key", "b/key", "gone"].map(|name| dir.path().join(name));
        for path in &paths[..2] {
            fs::create_dir(path.parent().unwrap()).unwrap();
            fs::write(path, path.to_str().unwrap()).unwrap();
        }
        let setup = Setup { files: [("key-file".to_owned(), paths.to_vec())].into(), ..Setup::default() };
        let files = setup.read_files(dir.path()).unwrap();
        assert_eq!(files.named.len(), 2);
        assert!(files.named.iter().all(|file| files.contents[&file.name] == file.path.to_str().unwrap().as_bytes()));
        assert!(files.left_out.iter().any(|line| line.contains("--key-file") && line.contains("gone")));
    }
}
