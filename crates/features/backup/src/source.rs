//! A running server, as continuous backup sees it.

use std::{
    fs::{self, File},
    sync::Arc,
};

use anyhow::Result;
use aws_lc_rs::digest::{Context, SHA256};
use storage::embedded::Embedded;

use super::{Server, Verified, archive, cannot, create::Draft, files::Files};

/// A backup that an earlier release may have left in the data directory when it was killed.
const VERIFIED: &str = "kube-apiserver-base.tar";

/// The store and the files of a running server.
pub struct Source(pub(super) Arc<Server>);

/// Identifies the content of the keys and configuration files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilesDigest(Vec<u8>);

impl FilesDigest {
    /// Returns the SHA-256.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Source {
    /// Returns the store.
    pub fn store(&self) -> &Embedded {
        &self.0.store
    }

    /// Returns the manifest that a backup would have now, with the digest of its files. Blocks.
    pub fn manifest(&self) -> Result<(Vec<u8>, FilesDigest)> {
        let files = self.0.files()?;
        let digest = digest(&files);
        let manifest = archive::Manifest::new(files.record, files.listing, jiff::Timestamp::now());
        Ok((serde_json::to_vec(&manifest)?, digest))
    }

    /// Returns the digest of the files that a backup would have now. Blocks.
    pub fn files_digest(&self) -> Result<FilesDigest> {
        self.0.files().map(|files| digest(&files))
    }

    /// Writes and verifies a backup, in a file without a name on the disk of the data directory. Unlike a scheduled
    /// one, it goes on during a shutdown. Blocks, and must not run twice at a time.
    pub fn backup(&self) -> Result<(File, Verified, FilesDigest)> {
        let (server, path) = (&self.0, self.0.data_dir.join(VERIFIED));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let (snapshot, files) = (runtime.block_on(server.snapshot())?, server.files()?);
        let digest = digest(&files);
        // The caller needs as much again for its encrypted copy.
        let (mut draft, plain) = Draft::unnamed(&server.data_dir, 2 * snapshot.size())?;
        archive::write(&mut draft, files, snapshot, &mut |_, _| Ok(()))?;
        let _ = fs::remove_file(&path);
        let verified = draft.verify(&mut |_, _| Ok(()))?;
        Ok((File::open(plain.path()).map_err(cannot("read", plain.path()))?, verified, digest))
    }
}

impl Verified {
    /// Returns a number that tells backups with different root keys apart, and reveals nothing of the keys.
    pub fn root_keys_id(&self) -> u32 {
        let mut sum = Context::new(&SHA256);
        self.findings.root_keys.iter().for_each(|fingerprint| sum.update(fingerprint.as_bytes()));
        // The last backup with each number is kept for good. The loss of this key is a reason for that, and its
        // creation is none.
        if self.lost_files().any(|name| name == pki::SERVICE_CA.private) {
            sum.update(pki::SERVICE_CA.private.as_bytes());
        }
        sum.finish().as_ref().first_chunk().copied().map_or(0, u32::from_be_bytes)
    }
}

fn digest(files: &Files) -> FilesDigest {
    let mut sum = Context::new(&SHA256);
    // The record of issued certificates is not worth a new base.
    let needed = files.contents.iter().filter(|(name, _)| *name != pki::ISSUED);
    for part in needed.flat_map(|(name, content)| [name.as_bytes(), content]) {
        sum.update(&part.len().to_le_bytes());
        sum.update(part);
    }
    FilesDigest(sum.finish().as_ref().to_vec())
}
