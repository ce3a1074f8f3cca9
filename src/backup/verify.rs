//! Verifies a backup or a bare snapshot without writing anything: its checksums, then every current value.

use std::{fs::File, io::Read as _, ops::ControlFlow, path::Path};

use anyhow::{Result, bail, ensure};
use storage::{Revision, embedded};

use super::{
    Observer,
    archive::{self, Manifest},
    setup::ENCRYPTION,
};

/// An intact file.
pub(crate) struct Verified {
    /// `None` for a bare snapshot.
    pub(crate) manifest: Option<Manifest>,
    /// The file's size in bytes.
    pub(crate) size: u64,
    pub(crate) revision: Revision,
    /// The number of keys in the store.
    pub(crate) objects: u64,
    /// What a restored server may need and the file lacks.
    pub(crate) left_out: Vec<String>,
}

/// Verifies a file. A bare snapshot must have keys that begin with `prefix`. Errors speak of the file as "it". Blocks.
pub(crate) fn verify(path: &Path, prefix: &str, observe: Observer<'_>) -> Result<Verified> {
    let metadata = path.metadata()?;
    ensure!(metadata.is_file(), "it is not a regular file");
    let file = File::open(path)?;
    let (manifest, part) = if archive::is_backup(&file) {
        let contents = archive::read(file, None, observe)?;
        (Some(contents.manifest), contents.snapshot)
    } else {
        observe("verifying checksums", 0)?;
        verify_snapshot(file, path)?;
        (None, 0..metadata.len())
    };
    let (mut objects, mut has_prefix, mut encrypted, mut by_kms, mut observed) = (0, false, 0, 0, Ok(()));
    let embedded::Salvaged { revision, damaged, .. } = embedded::salvage_snapshot(path, part, &mut |stored| {
        objects += 1;
        has_prefix |= stored.key.starts_with(prefix);
        encrypted += u64::from(stored.value.starts_with(b"k8s:enc:"));
        by_kms += u64::from(stored.value.starts_with(b"k8s:enc:kms:"));
        observed = observe("verifying objects", stored.value.len() as u64);
        if observed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    observed?;
    ensure!(
        manifest.is_some() || has_prefix || objects == 0,
        "it has no keys under {prefix}: it is a snapshot of etcd, or needs another --etcd-prefix"
    );
    let mut left_out = match &manifest {
        Some(manifest) => manifest.left_out.clone(),
        None => vec![
            "all certificates and keys, because this is a bare snapshot. Old kubeconfigs and service account tokens \
             work only with the old pki directory"
                .to_owned(),
        ],
    };
    if encrypted > 0 && !manifest.iter().flat_map(|manifest| &manifest.files).any(|file| file.flag == ENCRYPTION) {
        left_out.push(format!("the file of --{ENCRYPTION}, without which {encrypted} encrypted objects are lost"));
    }
    if by_kms > 0 {
        left_out.push(format!("the KMS plugin's keys, without which {by_kms} encrypted objects are lost"));
    }
    left_out.extend(damaged.iter().map(|key| format!("the value of {key}, which was damaged in the store")));
    Ok(Verified { manifest, size: metadata.len(), revision, objects, left_out })
}

fn verify_snapshot(file: File, path: &Path) -> Result<()> {
    let mut start = Vec::new();
    file.take(4).read_to_end(&mut start)?;
    match start.as_slice() {
        b"redb" => Ok(embedded::verify(path)?),
        [] => bail!("it is empty"),
        [0x1f, 0x8b, ..] | [0xfd, b'7', b'z', b'X'] | [0x28, 0xb5, 0x2f, 0xfd] => {
            bail!("it is compressed; decompress it first")
        }
        _ => bail!("it is not a backup or snapshot of kube-apiserver, or its beginning is corrupt"),
    }
}
