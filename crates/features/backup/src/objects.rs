//! Reads the objects of a backup or a bare snapshot, without a server and without writing anything.

use std::{
    fs::File,
    ops::{ControlFlow, Range},
    os::unix::fs::FileExt as _,
    path::Path,
};

use anyhow::{Result, bail, ensure};
use apimachinery::{
    Value,
    codec::{cbor, json, protobuf},
};
use storage::{KeyValue, Store, compressed, embedded, encrypt};

use super::archive;

/// The size of the objects that are read from one file, in bytes as they are stored without compression.
const MAX_BYTES: usize = 256 << 20;

/// The resources that no manifest depends on, as their keys name them.
const LEFT_OUT: [&str; 6] =
    ["/events/", "/ipaddresses/", "/masterleases/", "/peerserverleases/", "/ranges/", "/revocations/"];

/// Returns whether a path names a backup or a snapshot.
pub fn is_snapshot(path: &Path) -> bool {
    // To open a pipe would disturb its writer.
    let Some(file) = path.is_file().then(|| File::open(path).ok()).flatten() else { return false };
    let mut start = [0; 12];
    let is_read = file.read_exact_at(&mut start, 0).is_ok();
    is_read && (start.starts_with(b"redb\x1a") || start == *b"redb records") || archive::is_backup(&file)
}

/// Returns the objects whose keys begin with `prefix`, in the versions that they are stored in. Encrypted Secrets are
/// left out. Errors speak of the file as "it".
pub fn objects(path: &Path, prefix: &str) -> Result<Vec<Value>> {
    read(path, prefix, MAX_BYTES)
}

fn read(path: &Path, prefix: &str, max_bytes: usize) -> Result<Vec<Value>> {
    let file = File::open(path)?;
    let part = if archive::is_backup(&file) {
        archive::read(file, &mut |_, _| Ok(()))?.snapshot
    } else {
        embedded::verify(path)?;
        0..file.metadata()?.len()
    };
    // A decoded object can take many times its stored size, so all are measured before any is decoded.
    let mut bytes = 0;
    scan(path, part.clone(), prefix, |stored, _| {
        bytes += compressed::unpacked_size(&stored.value);
        ensure!(bytes <= max_bytes, "it has more than {} MiB of objects; give only those that matter", max_bytes >> 20);
        Ok(())
    })?;
    let mut objects = Vec::new();
    scan(path, part, prefix, |KeyValue { key, value, .. }, rest| {
        match decode(value) {
            Some(object) if object.str_at(&["kind"]).is_some() => objects.push(object),
            _ if rest.starts_with("/secrets/") || rest.starts_with("/deletedkinds/") => {}
            _ if encrypt::unconfigured(value).is_some() => bail!("{key} is encrypted; give the output of kubectl get"),
            _ => bail!("{key} cannot be decoded"),
        }
        Ok(())
    })?;
    ensure!(!objects.is_empty(), "it has no objects under {prefix}; check --etcd-prefix");
    Ok(objects)
}

/// Visits each value that a manifest may depend on, with the part of its key after `prefix`, until a visit fails.
fn scan(
    path: &Path,
    part: Range<u64>,
    prefix: &str,
    mut visit: impl FnMut(&KeyValue, &str) -> Result<()>,
) -> Result<()> {
    let mut result = Ok(());
    embedded::scan_snapshot(path, part, &mut |stored| {
        let rest = stored.key.strip_prefix(prefix.trim_end_matches('/')).filter(|rest| rest.starts_with('/'));
        if let Some(rest) = rest.filter(|rest| !LEFT_OUT.iter().any(|start| rest.starts_with(start))) {
            result = visit(stored, rest);
        }
        if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    result
}

/// Returns the encryption configuration in a backup. A bare snapshot has none.
pub fn encryption_config_in(path: &Path) -> Result<Option<Vec<u8>>> {
    let file = File::open(path)?;
    if archive::is_backup(&file) { Ok(archive::read(file, &mut |_, _| Ok(()))?.encryption) } else { Ok(None) }
}

/// Decodes a stored value that is not encrypted, whatever its encoding.
pub fn decode(stored: &[u8]) -> Option<Value> {
    let plain = compressed::unpack(stored).ok()?;
    let stored: &[u8] = &plain;
    match stored.starts_with(protobuf::MAGIC) {
        true => protobuf::decode(stored).ok(),
        false => json::decode(stored).ok().or_else(|| cbor::decode(stored).ok()),
    }
}

/// Returns the UID of the namespace `kube-system`, unless it is encrypted or lost. `prefix` ends in a slash.
pub(super) async fn cluster_id(store: &dyn Store, prefix: &str) -> Option<String> {
    let stored = store.get(&format!("{prefix}namespaces/kube-system")).await.ok()?.0?;
    decode(&stored.value)?.str_at(&["metadata", "uid"]).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use storage::{
        Expect,
        embedded::{Embedded, EmbeddedOptions},
    };

    use super::*;

    #[tokio::test]
    async fn limit_comes_before_decoding() {
        let dir = tempfile::tempdir().unwrap();
        let store = Embedded::open(&dir.path().join("store"), EmbeddedOptions::default()).unwrap();
        for key in ["/p/configmaps/a/a", "/p/configmaps/a/b"] {
            store.put(key, "no object".into(), Expect::Absent, None).await.unwrap();
        }
        let snapshot = dir.path().join("snapshot");
        store.snapshot(snapshot.clone()).await.unwrap();
        store.close().await;
        let error = |max_bytes| read(&snapshot, "/p", max_bytes).unwrap_err().to_string();
        assert!(error(17).contains("it has more than") && error(18).contains("cannot be decoded"));
    }
}
