//! The keys and configuration files of a backup.
//!
//! A file may have changed since the server read it, and the store fits what the server read. So a running server keeps
//! [`Sources`] from its start, and they remember the contents in use. For a stopped server they are new, and read the
//! disk.

mod name;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use auth::reload::{Content as _, Directory};
use configuration::record::{ENCRYPTION, Record};
use serde::{Deserialize, Serialize};
use x509::pem::Pem;

pub(super) use self::name::is_safe_name;
use super::{
    PKI, cannot,
    inventory::Inventory,
    keys::{KeyFile, KeyPair, are_all_gone},
    parent,
    references::{self, Reference},
};

/// The directory for the files that flags name, in a backup and in a restored data directory.
pub(super) const FLAG_FILES: &str = "flag-files";
/// The limits on everything but the snapshot, which is held in memory: its bytes, and its number of files.
pub(super) const MAX_BYTES: usize = 64 << 20;
pub(super) const MAX_FILES: usize = 1000;

/// The flags whose files are read once, even if another flag names the same file and reloads it.
const READ_ONCE: [&str; 4] =
    ["kubelet-certificate-authority", "peer-ca-file", "service-account-key-file", "service-account-signing-key-file"];
/// How the flags begin whose files are read at each use.
const SIGNER: &str = "cluster-signing-";

/// A file or directory in a backup that belongs to a flag.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct FlagFile {
    pub flag: String,
    /// Where it was.
    pub path: PathBuf,
    /// Its name in the archive, and in a restored data directory.
    pub name: String,
}

/// What a manifest says of the files.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// The files that flags name.
    pub files: Vec<FlagFile>,
    /// The files and the directories that those refer to.
    #[serde(default)]
    pub(crate) referred: Vec<FlagFile>,
    #[serde(default)]
    pub directories: Vec<FlagFile>,
    /// The files whose content in use was not the one on disk.
    #[serde(default)]
    pub changed: Vec<PathBuf>,
    /// What a restored server may need and the backup lacks.
    pub left_out: Vec<String>,
    /// The files that the cluster has had and needs, and that were gone.
    #[serde(default)]
    pub(crate) lost: BTreeSet<String>,
}

impl Listing {
    /// Returns all files and directories.
    pub fn all(&self) -> impl Iterator<Item = &FlagFile> {
        self.files.iter().chain(&self.referred).chain(&self.directories)
    }

    /// Returns the flags' files with their contents, given all contents by name.
    pub(super) fn contents<'a>(
        &'a self,
        all: &'a BTreeMap<String, Vec<u8>>,
    ) -> impl Iterator<Item = (&'a FlagFile, &'a [u8])> {
        self.all().filter_map(move |file| Some((file, all.get(&file.name)?.as_slice())))
    }

    /// Returns the name in the archive of a flag's file or directory.
    pub(super) fn name_of(&self, flag: &str, path: &Path) -> Option<&str> {
        self.all().find(|file| file.flag == flag && file.path == path).map(|file| file.name.as_str())
    }
}

/// Everything that a backup holds beside the snapshot.
#[derive(Default)]
pub(super) struct Files {
    pub(super) record: Record,
    /// Contents by name in the archive.
    pub(super) contents: BTreeMap<String, Vec<u8>>,
    pub(super) listing: Listing,
    /// Where the contents come from.
    pub(super) origins: Vec<PathBuf>,
    /// The flags and paths of the files that could not be included.
    pub(super) unread: Vec<(String, PathBuf)>,
}

/// Where one server's files come from.
pub(super) struct Sources {
    record: Record,
    data_dir: PathBuf,
    /// The last usable content of `pki/`, by name in the archive.
    pki: BTreeMap<String, Vec<u8>>,
    /// The contents that no reload replaces, by flag and path.
    fixed: BTreeMap<(&'static str, PathBuf), Vec<u8>>,
    reloaded: reload::InUse,
}

impl Sources {
    pub(super) fn new(record: Record, data_dir: &Path) -> Self {
        let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
        Sources { record, data_dir, pki: BTreeMap::new(), fixed: BTreeMap::new(), reloaded: reload::InUse::default() }
    }

    /// Sets the encryption configuration that a running server uses, which is empty if it has none.
    pub(super) fn set_encryption(&mut self, content: Vec<u8>) {
        self.record.encryption_hash = Some(reload::hash(&content));
        self.fixed.extend(self.record.files().into_iter().find(|(flag, _)| *flag == ENCRYPTION).zip(Some(content)));
    }

    /// Returns the files in use, and remembers those that it reads for the first time. Blocks.
    pub(super) fn collect(&mut self) -> Result<Files> {
        let mut files = Files { record: self.record.clone(), ..Files::default() };
        self.add_pki(&mut files);
        self.note_lost_keys(&mut files);
        let (named, reloaded) = (self.record.files(), self.reloaded.current());
        self.refresh_signers(&named);
        for (flag, path) in &named {
            let added = self.add(&mut files, &reloaded, flag, path);
            files.listing.files.extend(added);
        }
        for (flag, path) in named {
            // Its issuer is published to pods.
            let beside = Some(path.with_file_name("ca.crt")).filter(|ca| flag == "tls-cert-file" && ca.is_file());
            let mut pending: Vec<_> = beside.into_iter().map(Reference::File).collect();
            pending.extend(files.references(flag, &path));
            while let Some(reference) = pending.pop() {
                match reference {
                    Reference::Directory(path) => files.add_manifests(flag, &path),
                    Reference::File(path) => {
                        if let Some(added) = self.add(&mut files, &reloaded, flag, &path) {
                            files.listing.referred.push(added);
                            pending.extend(files.references(flag, &path));
                        }
                    }
                }
            }
        }
        let left_out = &mut files.listing.left_out;
        if !self.record.parsed().text("service-account-signing-endpoint").is_empty() {
            left_out.push("the keys of the signer at --service-account-signing-endpoint".to_owned());
        }
        if !self.record.parsed().text("manifests-dir").is_empty() {
            left_out.push("the files in --manifests-dir; the objects applied from them are included".to_owned());
        }
        files.listing.changed.sort();
        files.listing.changed.dedup();
        Ok(files)
    }

    /// Adds the generated keys. Renewed certificates count; a damaged one, or another service account key, does not.
    fn add_pki(&mut self, files: &mut Files) {
        let dir = self.data_dir.join(PKI);
        let mut read_all = || {
            // Renewals hold this lock while they replace a key and its certificate.
            let lock = fs::File::open(&dir).map_err(cannot("read", &dir))?;
            lock.lock_shared().map_err(cannot("lock", &dir))?;
            files.add_dir(&dir, PKI)
        };
        match read_all() {
            Ok(()) => {}
            Err(error) if self.pki.is_empty() => {
                files.listing.left_out.push(format!("generated certificates and keys: {error}"));
            }
            Err(error) => files.listing.left_out.push(format!("any renewed certificates: {error}")),
        }
        // A running server has put the revocations that it knows into the store, so its backups can go on.
        let is_running = !self.pki.is_empty();
        if is_running && files.contents.get(pki::REVOKED).is_some_and(|list| pki::Revocations::decode(list).is_err()) {
            files.contents.remove(pki::REVOKED);
            files.listing.left_out.push(format!("{}, which is damaged; the store has the list in use", pki::REVOKED));
        }
        let is_usable = |all: &BTreeMap<String, Vec<u8>>, stem: &str| match self.pki.get(&format!("{stem}.key")) {
            Some(_) => is_pair(all.get(&format!("{stem}.crt")), all.get(&format!("{stem}.key"))),
            None => all.get(&format!("{stem}.crt")).is_some_and(|pem| Pem::parse(pem).chain().is_ok()),
        };
        let stays = |name: &str| {
            let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
            let root_key = pki::RootKey::all().find(|key| [key.private, key.public].contains(&name));
            let is_damaged = root_key.is_some_and(|key| KeyPair::of(key, &files.contents).damage().is_some());
            // A public key without its private one is about to be replaced.
            stem == "pki/sa" && self.pki.contains_key("pki/sa.key")
                || is_usable(&self.pki, stem) && (is_damaged || !is_usable(&files.contents, stem))
        };
        let lost = self.pki.iter().filter(|(name, old)| files.contents.get(*name) != Some(old) && stays(name));
        for (name, old) in lost.collect::<Vec<_>>() {
            files.listing.changed.push(self.data_dir.join(name));
            files.contents.insert(name.clone(), old.clone());
        }
        self.pki = files.contents.clone();
    }

    fn note_lost_keys(&self, files: &mut Files) {
        let (inventory, pairs) = (Inventory::load(&self.data_dir), KeyPair::needed(&self.record.parsed(), &self.pki));
        let are_all_gone = !inventory.is_recorded && are_all_gone(&pairs, &self.data_dir);
        for pair in pairs {
            if are_all_gone || inventory.is_lacking(&pair) {
                files.listing.lost.insert(pair.key.private.to_owned());
            } else if pair.key.is_ca() && !pair.is_absent() && !self.pki.contains_key(pair.key.public) {
                files.listing.lost.insert(pair.key.public.to_owned());
            }
        }
        let pair = KeyPair::service_ca(&self.pki);
        if inventory.is_lacking(&pair) || pair.private == KeyFile::Damaged {
            files.listing.lost.insert(pair.key.private.to_owned());
        } else if pair.public != pair.private {
            files.listing.lost.insert(pair.key.public.to_owned());
        }
    }

    /// Takes each signing CA from the disk, if it is usable there.
    fn refresh_signers(&mut self, named: &[(&'static str, PathBuf)]) {
        for certificate in named.iter().filter(|(flag, _)| flag.starts_with(SIGNER) && flag.ends_with("-cert-file")) {
            let key_flag = certificate.0.replace("-cert-file", "-key-file");
            let Some(key) = named.iter().find(|(flag, _)| *flag == key_flag) else { continue };
            let contents = [certificate, key].map(|(_, path)| read(path).ok());
            if is_pair(contents[0].as_ref(), contents[1].as_ref()) {
                self.fixed.extend([certificate.clone(), key.clone()].into_iter().zip(contents.into_iter().flatten()));
            }
        }
    }

    /// Adds the content in use of a flag's file, unless it is there already or cannot be included.
    fn add(
        &mut self,
        files: &mut Files,
        reloaded: &BTreeMap<PathBuf, Vec<u8>>,
        flag: &'static str,
        path: &Path,
    ) -> Option<FlagFile> {
        if files.listing.name_of(flag, path).is_some() {
            return None;
        }
        let is_fixed = flag == ENCRYPTION || flag.starts_with(SIGNER) || READ_ONCE.contains(&flag);
        let known = if is_fixed { self.fixed.get(&(flag, path.to_owned())) } else { reloaded.get(path) };
        let content = match (known.cloned(), read(path)) {
            (Some(known), on_disk) => {
                if reload::is_rereadable(path) && on_disk.ok().as_ref() != Some(&known) {
                    files.listing.changed.push(path.to_owned());
                }
                Ok(known)
            }
            (None, on_disk) => on_disk.inspect(|content| match is_fixed {
                true => drop(self.fixed.insert((flag, path.to_owned()), content.clone())),
                false => self.reloaded.track(path.to_owned(), content.clone()),
            }),
        };
        let added = content.and_then(|content| {
            // The restored server goes on renewing a generated file only where it was.
            let generated = path.strip_prefix(&self.data_dir).ok().and_then(Path::to_str);
            if let Some(name) = generated.filter(|name| self.pki.get(*name) == Some(&content)) {
                return Ok(name.to_owned());
            }
            let name = files.free_name(&format!("{FLAG_FILES}/{flag}"), path);
            files.insert(name.clone(), path, content).map(|()| name)
        });
        files.unread.extend(added.is_err().then(|| (flag.to_owned(), path.to_owned())));
        let name = added.map_err(|error| files.listing.left_out.push(format!("a file of --{flag}: {error}"))).ok()?;
        Some(FlagFile { flag: flag.to_owned(), path: path.to_owned(), name })
    }
}

impl Files {
    /// Notes the files that a server uses, and the keys that are new.
    pub(super) fn add_to(&self, inventory: &mut Inventory) {
        let service_ca = Some(KeyPair::service_ca(&self.contents)).filter(|pair| pair.damage().is_none());
        for pair in KeyPair::needed(&self.record.parsed(), &self.contents).into_iter().chain(service_ca) {
            if let KeyFile::Intact(fingerprint) = pair.private {
                inventory.keys.entry(pair.key.private.to_owned()).or_insert(fingerprint);
            }
        }
        inventory.files.clear();
        for (file, content) in self.listing.contents(&self.contents) {
            inventory.files.entry(file.flag.clone()).or_default().insert(reload::hash(content));
        }
    }

    /// Returns what a file that has been added refers to.
    fn references(&self, flag: &str, path: &Path) -> Vec<Reference> {
        let content = self.listing.name_of(flag, path).and_then(|name| self.contents.get(name));
        content.map(|content| references::find(&self.record, flag, path, content)).unwrap_or_default()
    }

    /// Adds a directory of keys, following links, and names what it leaves out. Stray files never crowd out the root
    /// keys, or the files of flags.
    fn add_dir(&mut self, dir: &Path, name: &str) -> Result<()> {
        let entries = fs::read_dir(dir).map_err(cannot("read", dir))?.flatten();
        let named = |entry: fs::DirEntry| (entry.path(), format!("{name}/{}", entry.file_name().to_string_lossy()));
        let mut entries: Vec<_> = entries.map(named).filter(|(_, name)| !name.ends_with(".new")).collect();
        entries.sort_by_cached_key(|(path, name)| {
            let is_root_key = pki::RootKey::all().any(|key| [key.private, key.public].contains(&name.as_str()));
            (!is_root_key, path.is_dir(), !name.ends_with(".key") && !name.ends_with(".crt"))
        });
        for (path, name) in entries {
            if self.contents.len() + self.listing.left_out.len() >= MAX_FILES / 2 {
                self.listing.left_out.push(format!("the rest of {}: it has too many files", dir.display()));
                break;
            }
            if let Err(error) = self.add_entry(&path, name) {
                self.listing.left_out.push(error.to_string());
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, path: &Path, name: String) -> Result<()> {
        let shown = path.display();
        ensure!(is_safe_name(&name), "{shown}: its name is too long or has unusual characters");
        let found = path.metadata().map_err(cannot("read", path))?;
        if found.is_dir() {
            ensure!(!parent(path).canonicalize()?.starts_with(path.canonicalize()?), "{shown}: it contains itself");
            return self.add_dir(path, &name);
        }
        let room = (MAX_BYTES / 2).saturating_sub(self.contents.values().map(Vec::len).sum());
        ensure!(found.len() <= room as u64, "{shown}: it is too large");
        self.insert(name, path, read(path)?)
    }

    /// Adds a directory of admission manifests, as it is on disk.
    fn add_manifests(&mut self, flag: &str, dir: &Path) {
        if self.listing.name_of(flag, dir).is_some() {
            return;
        }
        let name = format!("{FLAG_FILES}/{flag}/manifests-{}.d", self.listing.directories.len());
        let added = Directory::read(dir).map_err(cannot("read", dir)).and_then(|found| {
            found
                .files()
                .try_for_each(|(path, content)| self.insert(self.free_name(&name, path), path, content.to_vec()))
        });
        match added {
            Ok(()) => self.listing.directories.push(FlagFile { flag: flag.to_owned(), path: dir.to_owned(), name }),
            Err(error) => self.listing.left_out.push(format!("a directory of --{flag}: {error}")),
        }
    }

    /// Returns an unused name for a file in a directory of the archive.
    fn free_name(&self, dir: &str, path: &Path) -> String {
        let base = path.file_name().unwrap_or_default().to_string_lossy();
        let plain = |c: char| if c.is_ascii_alphanumeric() || ".-_".contains(c) { c } else { '_' };
        let base: String = base.chars().map(plain).collect();
        let base = &base[base.len().saturating_sub(64)..];
        let (mut name, mut number) = (format!("{dir}/{base}"), 0);
        while self.contents.contains_key(&name) {
            number += 1;
            name = format!("{dir}/{number}-{base}");
        }
        name
    }

    fn insert(&mut self, name: String, origin: &Path, content: Vec<u8>) -> Result<()> {
        let bytes = content.len() + self.contents.values().map(Vec::len).sum::<usize>();
        ensure!(
            bytes <= MAX_BYTES && self.contents.len() < MAX_FILES,
            "{} exceeds the limit of {MAX_FILES} files and {} MiB for keys and configuration",
            origin.display(),
            MAX_BYTES >> 20
        );
        self.contents.insert(name, content);
        self.origins.push(origin.to_owned());
        Ok(())
    }
}

/// Reads a regular file, or one byte more of it than a backup can hold.
pub(super) fn read(path: &Path) -> Result<Vec<u8>> {
    // Opening a pipe would block.
    ensure!(fs::metadata(path).map_err(cannot("read", path))?.is_file(), "{} is not a regular file", path.display());
    let mut content = Vec::new();
    let read = fs::File::open(path).and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut content));
    read.map(|_| content).map_err(cannot("read", path))
}

/// Reads the files of all root keys. One that cannot be read is empty, and so counts as damaged.
pub(super) fn read_root_keys(data_dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let names = pki::RootKey::all().flat_map(|key| [key.private, key.public]);
    let present = names.filter(|name| data_dir.join(name).try_exists().unwrap_or(true));
    present.map(|name| (name.to_owned(), read(&data_dir.join(name)).unwrap_or_default())).collect()
}

/// Returns whether there is a certificate and its key.
fn is_pair(certificate: Option<&Vec<u8>>, key: Option<&Vec<u8>>) -> bool {
    let leaf = certificate.and_then(|pem| Pem::parse(pem).chain().ok());
    leaf.zip(key).is_some_and(|((_, leaf), key)| Pem::parse(key).key_for(&leaf, &x509::provider()).is_ok())
}

#[cfg(test)]
mod tests {
    use configuration::{flags, flags::FLAGS};

    use super::*;

    fn sources(dir: &Path, arguments: impl IntoIterator<Item = String>) -> Sources {
        Sources::new(Record::of(&flags::parse(arguments.into_iter().map(Into::into)).unwrap()), dir)
    }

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
        let flags = paths.map(|path| format!("--service-account-key-file={}", path.display()));
        let Files { listing, contents, .. } = sources(dir.path(), flags).collect().unwrap();
        assert_eq!(listing.files.len(), 2);
        assert!(listing.files.iter().all(|file| contents[&file.name] == file.path.to_str().unwrap().as_bytes()));
        assert!(
            listing.left_out.iter().any(|line| line.contains("--service-account-key-file") && line.contains("gone"))
        );
    }

    #[test]
    fn only_accepted_changes_count() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let named = FLAGS.iter().filter(|flag| flag.name.ends_with("file"));
        let mut sources = sources(dir.path(), named.clone().map(|flag| format!("--{}={}", flag.name, path.display())));
        let mut check = |reloaded: &str, is_changed: bool| {
            let Files { listing, contents, .. } = sources.collect().unwrap();
            assert_eq!((listing.files.len(), listing.changed.len()), (named.clone().count(), is_changed.into()));
            for FlagFile { flag, name, .. } in &listing.files {
                let is_fixed = flag.starts_with(SIGNER) || READ_ONCE.contains(&flag.as_str());
                assert_eq!(contents[name], if is_fixed { "first" } else { reloaded }.as_bytes(), "{flag}");
            }
        };
        fs::write(&path, "first").unwrap();
        check("first", false);
        fs::write(&path, "second").unwrap();
        check("first", true);
        reload::accepted([(&*path, &b"second"[..])]);
        fs::remove_file(&path).unwrap();
        check("second", true);
    }
}
