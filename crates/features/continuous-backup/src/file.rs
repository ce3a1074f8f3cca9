//! Single backup files that are encrypted like a base.

use std::{
    fs::File,
    io::{BufReader, Read as _},
    path::Path,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use backup::{Encryptor, ScratchFile};

use crate::encryption::{Identities, Recipients};

const MAGIC: &[u8; 19] = b"age-encryption.org/";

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

/// Decrypts a file with the keys in the files `identities`.
pub fn decrypt(identities: &[String], path: &Path) -> Result<ScratchFile> {
    decrypt_named(identities, path, &path.to_string_lossy())
}

/// Like [`decrypt`], for a file that errors call by `name`.
pub fn decrypt_named(identities: &[String], path: &Path, name: &str) -> Result<ScratchFile> {
    let plain = ScratchFile::new()?;
    Identities::read(identities)
        .and_then(|keys| keys.decrypt(&mut BufReader::new(File::open(path)?), &mut File::create(plain.path())?))
        .with_context(|| format!("cannot decrypt {name}"))?;
    Ok(plain)
}
