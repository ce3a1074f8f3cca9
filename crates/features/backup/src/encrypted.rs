//! Encrypted backup files. The copy in the clear is what is verified, and it never has a name.

use std::{
    fs::File,
    io::{self, Read, Write},
    path::Path,
    sync::Arc,
};

use anyhow::{Result, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use flags::Parsed;

use super::{
    Observer, ScratchFile, Verified,
    create::{self, Draft},
    parent,
};

/// Encrypts a stream. The caller brings the cipher, which is an optional part of the binary.
pub type Encryptor = Arc<dyn Fn(&mut dyn Read, &mut dyn Write) -> Result<()> + Send + Sync>;

/// Like [`backup`](crate::backup), with encryption. `target` must not exist, since nothing tells what an encrypted file
/// holds. Needs space in `$TMPDIR`.
pub fn backup_encrypted(flags: &Parsed, target: &Path, encrypt: &Encryptor, observe: Observer<'_>) -> Result<Verified> {
    let refuse_existing = || {
        ensure!(target.symlink_metadata().is_err(), "it exists, and an encrypted backup replaces no file");
        Ok(())
    };
    refuse_existing()?;
    let owner = create::prepare(flags, target)?;
    let mut encrypted = Draft::new(parent(target), 0, owner)?;
    let (plain, verified) = create::backup_to_scratch(flags, observe)?;
    write(&plain, encrypt, &mut encrypted, observe)?;
    refuse_existing()?;
    encrypted.rename(target)?;
    Ok(verified)
}

/// Encrypts a verified backup into a draft, syncs that and reads it back. Returns its [`hash`].
pub(super) fn write(plain: &ScratchFile, encrypt: &Encryptor, draft: &mut Draft, observe: Observer<'_>) -> Result<u64> {
    let mut out = Hashing { out: draft, sum: Context::new(&SHA256), phase: "encrypting the backup", observe };
    encrypt(&mut File::open(plain.path())?, &mut out)?;
    let written = out.finish();
    ensure!(hash(draft.sync()?, observe)? == written, "the encrypted file does not read back as it was written");
    Ok(written)
}

/// Returns the first 64 bits of a file's SHA-256.
pub(super) fn hash(path: &Path, observe: Observer<'_>) -> io::Result<u64> {
    let mut sink = io::sink();
    let mut out = Hashing { out: &mut sink, sum: Context::new(&SHA256), phase: "verifying checksums", observe };
    io::copy(&mut File::open(path)?, &mut out)?;
    Ok(out.finish())
}

struct Hashing<'a> {
    out: &'a mut dyn Write,
    sum: Context,
    phase: &'static str,
    observe: Observer<'a>,
}

impl Hashing<'_> {
    fn finish(self) -> u64 {
        self.sum.finish().as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
    }
}

impl Write for Hashing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.observe)(self.phase, bytes.len() as u64)?;
        self.out.write_all(bytes)?;
        self.sum.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
