//! Keeps a restore or a repair from undoing a revocation.

use std::{
    fs::{self, DirBuilder, File},
    ops::ControlFlow,
    os::unix::fs::DirBuilderExt as _,
    path::Path,
};

use anyhow::Result;
use pki::{Issued, REVOKED, REVOKED_KEY, Revocations};
use storage::embedded;

use super::{PKI, archive, cannot, verify::prefix};

/// Returns the revocations in a backup file: those of its `pki/` and those of its store. Blocks.
pub fn revocations_in(path: &Path) -> Result<Revocations> {
    let contents = archive::read(File::open(path)?, &mut |_, _| Ok(()))?;
    let key = format!("{}{REVOKED_KEY}", prefix(&contents.manifest.record().parsed()));
    let mut copies: Vec<_> = contents.files.get(REVOKED).map(|file| Revocations::decode(file)).into_iter().collect();
    embedded::salvage_snapshot(path, contents.snapshot, &mut |stored| {
        if *stored.key == *key {
            copies.push(Revocations::decode(&stored.value));
        }
        ControlFlow::Continue(())
    })?;
    let mut list = Revocations::default();
    for copy in copies {
        list.merge(&copy?);
    }
    Ok(list)
}

/// Adds to the installation in `new` the `later` revocations, and what the one in `old` has issued and revoked. Returns
/// what the operator must know about it.
pub(super) fn carry_over(old: &Path, new: &Path, later: &Revocations) -> Result<Vec<String>> {
    let (mut known, mut notes) = (later.clone(), Vec::new());
    // An interrupted restore may have moved `pki/` aside already.
    let entries = fs::read_dir(old).map_err(cannot("read", old))?.flatten();
    let asides = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("replaced-"));
    for dir in asides.map(|entry| entry.path()).chain([old.to_owned()]) {
        if let Ok(list) = Revocations::load(&dir) {
            known.merge(&list);
        } else {
            notes.push(format!("{} cannot be read, so its revocations are not kept.", dir.join(REVOKED).display()));
        }
    }
    let issued = Issued::load(old).unwrap_or_default().certificates;
    if known.is_empty() && issued.is_empty() {
        return Ok(notes);
    }
    DirBuilder::new().recursive(true).mode(0o700).create(new.join(PKI)).map_err(cannot("write to", new))?;
    Issued::append(new, &issued)?;
    if !known.is_empty() {
        // The verification has reported a damaged file in the backup.
        let mut list = Revocations::load(new).unwrap_or_default();
        if list.merge(&known) {
            pki::write_if_changed(&new.join(REVOKED), list.encode().as_bytes())?;
            notes.push(
                "Kept the revocations that were made after this backup; see `kube-apiserver revoke --list`.".into(),
            );
        }
    }
    Ok(notes)
}
