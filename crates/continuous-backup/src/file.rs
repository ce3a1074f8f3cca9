//! Single backup files that are encrypted like a base.

use std::{
    fs::{File, Permissions},
    io::{BufReader, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use backup::Verified;
use tempfile::{NamedTempFile, TempDir};

use crate::encryption::{Identities, Recipients};

const MAGIC: &[u8; 19] = b"age-encryption.org/";

/// Creates a temporary directory for backups in the clear.
pub(crate) fn private_directory() -> Result<TempDir> {
    let private = Permissions::from_mode(0o700);
    let dir = tempfile::Builder::new().prefix("kube-apiserver-restore-").permissions(private).tempdir();
    dir.context("cannot create a temporary directory; set TMPDIR")
}

/// Returns whether this is a readable age file.
pub fn is_encrypted(path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    path.is_file() && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *MAGIC
}

/// Has `take` write a backup to a private place, and encrypts it to `target`. That must not exist, since nothing tells
/// what an encrypted file holds.
pub fn write_encrypted(
    recipients: &[String],
    target: &Path,
    take: &mut dyn FnMut(&Path) -> Result<Verified>,
) -> Result<Verified> {
    ensure!(!recipients.is_empty(), "--backup-recipient must not be empty");
    let recipients = Recipients::parse(recipients)?;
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
    let dir = private_directory()?;
    let plain = dir.path().join("backup.tar");
    Identities::read(identities)
        .and_then(|keys| keys.decrypt(&mut BufReader::new(File::open(path)?), &mut File::create(&plain)?))
        .with_context(|| format!("cannot decrypt {}", path.display()))?;
    read(&plain)
}
