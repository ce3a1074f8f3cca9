//! Verifies a backup or a bare snapshot without writing anything: its checksums, then every current value, which it
//! decrypts with the backup's own keys.

use std::{fs::File, io::Read as _, ops::ControlFlow, path::Path};

use anyhow::{Result, bail, ensure};
use configuration::{
    config::storage_prefix,
    record::{self, ENCRYPTION},
};
use flags::Parsed;
use storage::{Revision, embedded, encrypt::Keyring};

use super::{
    Observer,
    archive::{self, Contents, Manifest},
    damage, files,
    keys::KeyPair,
    readable::{Findings, Reader},
};

/// An intact file.
pub struct Verified {
    /// `None` for a bare snapshot.
    pub manifest: Option<Manifest>,
    /// The file's size in bytes.
    pub size: u64,
    /// The store's revision at the backup.
    pub revision: Revision,
    /// The number of keys in the store.
    pub objects: u64,
    /// The uncompressed size of their values in bytes.
    pub bytes: u64,
    /// What a restored server may need and the file lacks.
    pub left_out: Vec<String>,
    /// What reading the stored values has shown.
    pub findings: Findings,
    /// How the encryption configuration relates to the objects.
    pub keys: Keys,
}

/// How the encryption configuration relates to the objects.
#[derive(Debug, PartialEq, Eq)]
pub enum Keys {
    /// It decrypts all that the server could.
    Fit,
    /// There is none, although the server may have had one, and objects are encrypted.
    Missing,
    /// It, or another key that the server needs, is unusable for this reason.
    Wrong(String),
}

impl Verified {
    /// Returns whether no file is lost and every object can be read, as far as that can be known without a KMS plugin.
    pub fn is_whole(&self) -> bool {
        self.findings.unreadable == 0 && self.keys == Keys::Fit && self.lost_files().next().is_none()
    }

    /// Returns the files that the cluster needs, and had lost before the backup.
    pub(super) fn lost_files(&self) -> impl Iterator<Item = &String> {
        self.manifest.iter().flat_map(|manifest| &manifest.listing.lost)
    }

    /// Returns what an operator must know about the file.
    pub fn warnings(&self) -> Vec<String> {
        let Findings { unreadable, named, by_kms, .. } = &self.findings;
        let mut warnings: Vec<_> = self.left_out.iter().map(|what| format!("not included: {what}")).collect();
        warnings
            .extend(self.lost_files().map(|name| format!("lost: the cluster's {name} was gone before this backup")));
        if self.manifest.as_ref().is_some_and(|manifest| !manifest.has_flags()) {
            warnings.push(
                "the server's flags are unknown. Start a restored server with the original ones, above all \
                 --authorization-mode; any saved files are under flag-files/"
                    .to_owned(),
            );
        }
        for path in self.manifest.iter().flat_map(|manifest| &manifest.listing.changed) {
            let what = "was changed or removed after the server read it; the backup has the content that was in use";
            warnings.push(format!("{} {what}", path.display()));
        }
        if *by_kms > 0 {
            warnings.push(format!("{by_kms} objects were not decrypted, because only their KMS plugin can do that"));
        }
        if self.keys != Keys::Missing {
            warnings.extend(named.iter().map(|object| format!("unreadable: {object}")));
            let more = unreadable - named.len() as u64;
            warnings.extend((more > 0).then(|| format!("{more} more objects are unreadable")));
        }
        warnings
    }
}

/// Verifies a file. A bare snapshot is read with a command's flags over the recorded ones, and must have keys under
/// their prefix. Errors speak of the file as "it". Blocks.
pub fn verify(path: &Path, flags: Option<&Parsed>, observe: Observer<'_>) -> Result<Verified> {
    verify_each(path, flags, observe, &mut |_| ())
}

/// Verifies a file, and passes the key of each current value that matches its checksum to `visit`.
pub(super) fn verify_each(
    path: &Path,
    flags: Option<&Parsed>,
    observe: Observer<'_>,
    visit: &mut dyn FnMut(&str),
) -> Result<Verified> {
    let metadata = path.metadata()?;
    ensure!(metadata.is_file(), "it is not a regular file");
    let file = File::open(path)?;
    let is_backup = archive::is_backup(&file);
    let flags = flags.filter(|_| !is_backup).map(record::complete);
    let flags = flags.as_ref();
    let (mut damaged_file, mut root_keys, mut service_ca) = Default::default();
    let (manifest, part, encryption) = if is_backup {
        let contents = archive::read(file, observe)?;
        (damaged_file, root_keys) = (damaged_key(&contents), contents.root_keys());
        service_ca = KeyPair::service_ca(&contents.files).private.fingerprint().map(str::to_owned);
        (Some(contents.manifest), contents.snapshot, contents.encryption)
    } else {
        observe("verifying checksums", 0)?;
        verify_snapshot(file, path)?;
        (None, 0..metadata.len(), flags.and_then(|flags| files::read(flags.text(ENCRYPTION).as_ref()).ok()))
    };
    let record = manifest.as_ref().map(Manifest::record);
    let prefix = record.as_ref().map(|record| prefix(&record.parsed())).or(flags.map(prefix)).unwrap_or_default();
    let (keyring, fault) = match encryption.as_deref().map(Keyring::parse).transpose() {
        Ok(keyring) => (keyring, None),
        Err(fault) => (None, Some(fault)),
    };
    let (mut reader, mut objects, mut has_prefix, mut observed) =
        (Reader::new(keyring, prefix.clone()), 0, false, Ok(()));
    let mut bytes = 0;
    let embedded::Salvaged { revision, damaged, .. } = embedded::salvage_snapshot(path, part, &mut |stored| {
        objects += 1;
        bytes += stored.value.len() as u64;
        has_prefix |= stored.key.starts_with(&prefix);
        reader.test(stored);
        visit(&stored.key);
        observed = observe("verifying objects", stored.value.len() as u64);
        if observed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    observed?;
    ensure!(
        manifest.is_some() || has_prefix || objects == 0,
        "it has no keys under {prefix}: it is a snapshot of etcd, or needs another --etcd-prefix"
    );
    damaged.iter().for_each(|key| reader.unreadable(key, "its value was damaged in the store"));
    let findings = Findings { damaged_file, root_keys, service_ca, ..reader.findings };
    let used = record.and_then(|record| record.encryption_hash);
    let keys = match (fault, findings.undecryptable) {
        (Some(fault), _) => Keys::Wrong(format!("the file of --{ENCRYPTION} is invalid: {fault}")),
        (None, 0) => Keys::Fit,
        _ if used == Some(reload::hash(encryption.as_deref().unwrap_or_default())) => Keys::Fit,
        _ if encryption.is_none() => Keys::Missing,
        (None, count) => Keys::Wrong(format!("the file of --{ENCRYPTION} does not decrypt {count} objects")),
    };
    let keys = findings.damaged_file.clone().map_or(keys, Keys::Wrong);
    let left_out = left_out(manifest.as_ref(), encryption.is_some(), &findings);
    Ok(Verified { manifest, size: metadata.len(), revision, objects, bytes, left_out, findings, keys })
}

/// Returns why a server cannot start with the keys and certificates in a backup.
fn damaged_key(Contents { manifest, files, .. }: &Contents) -> Option<String> {
    let is_key = |flag: &str| ["-key-file", "-cert-file", "-key"].iter().any(|end| flag.ends_with(end));
    let mut given = manifest.listing.files.iter().filter(|file| is_key(&file.flag));
    let blank = given.find(|file| files.get(&file.name).is_some_and(|content| damage::is_zeroed(content)));
    let generated = KeyPair::needed(&manifest.record().parsed(), files).iter().find_map(KeyPair::damage);
    let list = files.get(pki::REVOKED).and_then(|list| pki::Revocations::decode(list).err());
    let generated = generated.or(list.map(|_| format!("{} is damaged", pki::REVOKED)));
    generated.or(blank.map(|file| format!("{} of --{} is damaged", file.path.display(), file.flag)))
}

/// Returns `--etcd-prefix` with a slash at both ends.
pub(super) fn prefix(flags: &Parsed) -> String {
    format!("{}/", storage_prefix(flags).trim_end_matches('/'))
}

fn left_out(manifest: Option<&Manifest>, has_keys: bool, findings: &Findings) -> Vec<String> {
    let Findings { undecryptable, by_kms, .. } = *findings;
    let mut left_out = match manifest {
        Some(manifest) => manifest.listing.left_out.clone(),
        None => vec![
            "all certificates and keys, because this is a bare snapshot. Old kubeconfigs and service account tokens \
             work only with the old pki directory"
                .to_owned(),
        ],
    };
    if undecryptable > 0 && !has_keys {
        left_out.push(format!("the file of --{ENCRYPTION}, without which {undecryptable} encrypted objects are lost"));
    }
    if by_kms > 0 {
        left_out.push(format!("the KMS plugin's keys, without which {by_kms} encrypted objects are lost"));
    }
    left_out
}

fn verify_snapshot(file: File, path: &Path) -> Result<()> {
    let mut start = Vec::new();
    file.take(4).read_to_end(&mut start)?;
    match start.as_slice() {
        b"redb" => Ok(embedded::verify(path)?),
        b"age-" => bail!("it is encrypted; decrypt it with age first"),
        [] => bail!("it is empty"),
        [0x1f, 0x8b, ..] | [0xfd, b'7', b'z', b'X'] | [0x28, 0xb5, 0x2f, 0xfd] => {
            bail!("it is compressed; decompress it first")
        }
        _ => bail!("it is not a backup or snapshot of kube-apiserver, or its beginning is corrupt"),
    }
}
