//! An index of the bound persistent volumes, which follows the cache change by change.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use apimachinery::{Str, Value, meta::Status};
use registry::Lister;
use storage::cache::Snapshot;

/// A namespace and a name.
type Name = (Str, Str);

/// The claims and secrets of the volumes in one snapshot.
#[derive(Default)]
pub(super) struct BoundVolumes {
    snapshot: Option<Snapshot>,
    /// The claim of each bound volume, by the volume's key.
    claims: HashMap<Arc<str>, Name>,
    /// The secrets needed to mount a claim, by the key of each volume that names the claim.
    secrets: HashMap<Name, HashMap<Arc<str>, Vec<Name>>>,
    unreadable: BTreeMap<Arc<str>, Status>,
}

impl BoundVolumes {
    /// Moves to another snapshot, and parses only the volumes that differ.
    pub(super) fn update(&mut self, lister: &Lister, snapshot: Snapshot) {
        let before = self.snapshot.take();
        snapshot.changes_since(before.as_ref(), |old, new| {
            old.into_iter().for_each(|old| self.remove(old.key()));
            let Some(new) = new else { return };
            match lister.readable(new).and_then(|object| lister.decode(&object.json())) {
                Ok(volume) => self.insert(new.key(), &volume),
                Err(status) => drop(self.unreadable.insert(new.key().clone(), status)),
            }
        });
        self.snapshot = Some(snapshot);
    }

    /// Returns the claim that the volume with this key is bound to.
    pub(super) fn claim_of(&self, key: &str) -> Option<&Name> {
        self.claims.get(key)
    }

    /// Returns whether any bound volume needs a secret.
    pub(super) fn has_secrets(&self) -> bool {
        !self.secrets.is_empty()
    }

    /// Returns whether a kubelet needs the secret to mount the claim.
    pub(super) fn needs_secret(&self, claim: (&str, &str), secret: (&str, &str)) -> bool {
        let volumes = self.secrets.get(&(claim.0.into(), claim.1.into()));
        volumes.into_iter().flat_map(HashMap::values).flatten().any(|(ns, name)| (ns.as_str(), name.as_str()) == secret)
    }

    /// Fails if a volume is unreadable, and so not indexed.
    pub(super) fn all_readable(&self) -> Result<(), Status> {
        self.unreadable.values().next().cloned().map_or(Ok(()), Err)
    }

    fn insert(&mut self, key: &Arc<str>, volume: &Value) {
        let text = |member: &str| volume.str_at(&["spec", "claimRef", member]).map(Str::from);
        let (Some(namespace), Some(name)) = (text("namespace"), text("name")) else { return };
        let (secrets, claim) = (secrets_of(volume, &namespace), (namespace, name));
        if !secrets.is_empty() {
            self.secrets.entry(claim.clone()).or_default().insert(key.clone(), secrets);
        }
        self.claims.insert(key.clone(), claim);
    }

    fn remove(&mut self, key: &str) {
        self.unreadable.remove(key);
        let Some(claim) = self.claims.remove(key) else { return };
        if let Some(volumes) = self.secrets.get_mut(&claim) {
            volumes.remove(key);
            if volumes.is_empty() {
                self.secrets.remove(&claim);
            }
        }
    }
}

/// Returns the secrets that a kubelet needs to mount a volume, as (namespace, name). The namespace defaults to the
/// claim's.
fn secrets_of(volume: &Value, namespace: &Str) -> Vec<(Str, Str)> {
    const REFERENCES: [&[&str]; 9] = [
        &["cephfs", "secretRef"],
        &["cinder", "secretRef"],
        &["flexVolume", "secretRef"],
        &["rbd", "secretRef"],
        &["scaleIO", "secretRef"],
        &["iscsi", "secretRef"],
        &["storageos", "secretRef"],
        &["csi", "nodePublishSecretRef"],
        &["csi", "nodeStageSecretRef"],
    ];
    let spec = volume.get("spec").unwrap_or(&Value::Null);
    let text = |value: &Value, member: &str| value.str_at(&[member]).filter(|text| !text.is_empty()).map(Str::from);
    let expand: &[&str] = &["csi", "nodeExpandSecretRef"];
    let references = REFERENCES.iter().copied().chain([expand]).filter_map(|path| spec.at(path));
    let mut found: Vec<(Str, Str)> = references
        .filter_map(|r| Some((text(r, "namespace").unwrap_or_else(|| namespace.clone()), text(r, "name")?)))
        .collect();
    if let Some(file) = spec.get("azureFile")
        && let Some(name) = text(file, "secretName")
    {
        found.push((text(file, "secretNamespace").unwrap_or_else(|| namespace.clone()), name));
    }
    found
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    #[test]
    fn volumes_come_with_their_secrets() {
        let check = |spec: &str, expect: &[(&str, &str)]| {
            let volume = value(&format!(r#"{{"spec":{{{spec}}}}}"#));
            let found = secrets_of(&volume, &"ns".into());
            let found: Vec<(&str, &str)> = found.iter().map(|(ns, name)| (ns.as_str(), name.as_str())).collect();
            assert_eq!(found, expect);
        };
        check(r#""rbd":{"secretRef":{"name":"a"}}"#, &[("ns", "a")]);
        check(r#""csi":{"nodeStageSecretRef":{"name":"a","namespace":"b"}}"#, &[("b", "a")]);
        check(r#""csi":{"controllerPublishSecretRef":{"name":"a","namespace":"b"}}"#, &[]);
        check(r#""azureFile":{"secretName":"a","secretNamespace":"c"}"#, &[("c", "a")]);
    }

    #[test]
    fn removing_a_volume_revokes_only_its_secrets() {
        let mut bound = BoundVolumes::default();
        for (key, secret) in [("a", "shared"), ("b", "shared"), ("c", "own")] {
            let spec = format!(
                r#""claimRef":{{"namespace":"ns","name":"claim"}},"rbd":{{"secretRef":{{"name":"{secret}"}}}}"#
            );
            bound.insert(&key.into(), &value(&format!(r#"{{"spec":{{{spec}}}}}"#)));
        }
        bound.insert(&"unbound".into(), &value(r#"{"spec":{"rbd":{"secretRef":{"name":"other"}}}}"#));
        let needed = |bound: &BoundVolumes| {
            ["shared", "own", "other"].map(|secret| bound.needs_secret(("ns", "claim"), ("ns", secret)))
        };
        assert_eq!((needed(&bound), bound.claim_of("unbound")), ([true, true, false], None));
        bound.remove("a");
        bound.remove("c");
        assert_eq!((needed(&bound), bound.claim_of("b")), ([true, false, false], Some(&("ns".into(), "claim".into()))));
        bound.remove("b");
        assert!(!bound.has_secrets() && bound.claims.is_empty());
    }
}
