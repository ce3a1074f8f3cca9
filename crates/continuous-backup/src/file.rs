//! Single backup files that are encrypted like a base.

use std::{
    fs::{File, Permissions},
    io::{BufReader, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::Arc,
};

use anyhow::{Context as _, Result, ensure};
use backup::{Encryptor, ScratchFile, Verified};
use tempfile::{NamedTempFile, TempDir};

use crate::encryption::{Identities, Recipients};

const MAGIC: &[u8; 19] = b"age-encryption.org/";

/// Creates a temporary directory for backups in the clear.
fn private_directory() -> Result<TempDir> {
    let private = Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix("kube-apiserver-restore-").permissions(private).tempdir();
    dir.context("cannot create a temporary directory; set TMPDIR")
}

/// Returns whether this is a readable age file.
pub fn is_encrypted(path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *MAGIC
}

/// Returns the encryptor for the public keys of a flag, whose name is for errors.
pub fn encryptor(flag: &str, recipients: &[String]) -> Result<Encryptor> {
    let recipients = Recipients::of_flag(flag, recipients)?;
    Ok(Arc::new(move |plain, out| recipients.encrypt_to(plain, out)))
}

/// Has `take` write a backup to a private place, and encrypts it to `target`. That must not exist, since nothing tells
/// what an encrypted file holds.
#[deprecated(note = "a kill leaves the copy in the clear; use `backup::backup_encrypted`")]
pub fn write_encrypted(
    recipients: &[String],
    target: &Path,
    take: &mut dyn FnMut(&Path) -> Result<Verified>,
) -> Result<Verified> {
    let recipients = Recipients::of_flag("backup-recipient", recipients)?;
    ensure!(target != Path::new("-"), "an encrypted backup needs a file name");
    ensure!(target.symlink_metadata().is_err(), "it exists, and an encrypted backup replaces no file");
    let target = std::path::absolute(target)?;
    let parent = target.parent().context("it is not a file name")?;
    let (mut draft, dir) = (NamedTempFile::new_in(parent)?, private_directory()?);
    let plain = dir.path().join("backup.tar");
    let verified = take(&plain)?;
    recipients.encrypt_to(&mut File::open(plain)?, &mut draft)?;
    draft.as_file().sync_all()?;
    draft.persist_noclobber(&target)?;
    File::open(parent)?.sync_all()?;
    Ok(verified)
}

/// Decrypts a file with the keys in the files `identities`, and passes the private copy to `read`.
pub fn read_encrypted(identities: &[String], path: &Path, read: &dyn Fn(&Path) -> Result<()>) -> Result<()> {
    read(decrypt(identities, path)?.path())
}

/// Decrypts a file with the keys in the files `identities`.
pub fn decrypt(identities: &[String], path: &Path) -> Result<ScratchFile> {
    let plain = ScratchFile::new()?;
    Identities::read(identities)
        .and_then(|keys| keys.decrypt(&mut BufReader::new(File::open(path)?), &mut File::create(plain.path())?))
        .with_context(|| format!("cannot decrypt {}", path.display()))?;
    Ok(plain)
}
