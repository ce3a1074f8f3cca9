//! Defaults for pod volumes and PersistentVolumes.

use apimachinery::{Value, object};

use crate::{
    defaults::{each, pointer, text, within},
    groups::core::claims,
};

/// The mode of files that are written into a volume: 0644.
const FILE_MODE: i64 = 0o644;

/// Applies defaults to a pod volume. One with only a name becomes an `emptyDir`.
pub(super) fn volume(volume: &mut Value) {
    if volume.as_object().is_some_and(|v| v.iter().all(|(k, v)| k == "name" || v.is_null())) {
        volume.make_object().insert("emptyDir", object! {});
        return;
    }
    for source in ["secret", "configMap"] {
        within(volume, source, |v| pointer(v, "defaultMode", FILE_MODE));
    }
    within(volume, "downwardAPI", |v| {
        pointer(v, "defaultMode", FILE_MODE);
        downward_items(v);
    });
    within(volume, "projected", |v| {
        pointer(v, "defaultMode", FILE_MODE);
        each(v, "sources", |source| {
            within(source, "serviceAccountToken", |token| pointer(token, "expirationSeconds", 60 * 60));
            within(source, "downwardAPI", downward_items);
        });
    });
    within(volume, "ephemeral", |v| within(v, "volumeClaimTemplate", |t| within(t, "spec", claims::spec)));
    source(volume);
}

fn downward_items(source: &mut Value) {
    each(source, "items", |item| within(item, "fieldRef", |field| text(field, "apiVersion", "v1")));
}

/// Applies defaults to the sources shared by pod volumes and persistent volumes.
pub(crate) fn source(volume: &mut Value) {
    within(volume, "hostPath", |v| pointer(v, "type", ""));
    within(volume, "iscsi", |v| text(v, "iscsiInterface", "default"));
    within(volume, "rbd", |v| {
        text(v, "pool", "rbd");
        text(v, "user", "admin");
        text(v, "keyring", "/etc/ceph/keyring");
    });
    within(volume, "azureDisk", |v| {
        pointer(v, "cachingMode", "ReadWrite");
        pointer(v, "kind", "Shared");
        pointer(v, "fsType", "ext4");
        pointer(v, "readOnly", false);
    });
    within(volume, "scaleIO", |v| {
        text(v, "storageMode", "ThinProvisioned");
        text(v, "fsType", "xfs");
    });
}
