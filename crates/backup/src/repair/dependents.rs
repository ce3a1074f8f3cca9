//! Keeps the dependents of lost objects from being collected.
//!
//! Their references to lost owners move to an annotation. That holds for kube-controller-manager's collector too, and
//! lets an owner that is created again, with a new UID, adopt them.

use std::{
    collections::{HashMap, HashSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use apimachinery::{
    Value,
    codec::{json, protobuf},
    meta::Meta,
};
use kube_core::LOST_OWNER;
use storage::{
    Expect, KeyValue, Range, Store,
    embedded::{Embedded, EmbeddedOptions, Repaired},
    encrypt::{self, Encryption, EncryptionRules},
};

use crate::{objects::decode, readable::Resources};

/// The number of values that are read at a time.
const PAGE: usize = 64;
/// How long KMS plugins may take to answer for the first time.
const KMS_TIMEOUT: Duration = Duration::from_secs(5);
const OWNERS: [&str; 2] = ["metadata", "ownerReferences"];
const WITHOUT_COLLECTOR: &str = "start with --controllers='*,-garbage-collector-controller'";

/// Marks the dependents of lost objects in the repaired store in `dir`, and returns the lines of the report.
pub(super) async fn keep(
    dir: PathBuf,
    prefix: String,
    encryption: Option<PathBuf>,
    repaired: Repaired,
) -> Result<Vec<String>> {
    // The report counts the objects that stay unreadable without the keys.
    let rules = EncryptionRules { kms_v1: true, reload: false };
    let encryption = encryption.and_then(|file| Encryption::load(&file, rules).ok());
    if let Some(encryption) = &encryption {
        let _ = encryption.wait_until_well(KMS_TIMEOUT).await;
    }
    let options = EmbeddedOptions { compaction_interval: Duration::ZERO, ..EmbeddedOptions::default() };
    let store = Embedded::open(&dir, options)?;
    let objects = Objects { store: store.clone(), encryption, resources: Resources::new(prefix.clone()), prefix };
    let lines = objects.keep(&repaired).await;
    store.close().await;
    lines
}

/// The objects of a store.
struct Objects {
    store: Arc<dyn Store>,
    encryption: Option<Arc<Encryption>>,
    resources: Resources,
    prefix: String,
}

/// What a store has, and what it has lost.
#[derive(Default)]
struct Census {
    uids: HashSet<String>,
    keys: HashSet<Arc<str>>,
    /// The keys of the objects that depend on others.
    dependents: Vec<Arc<str>>,
    /// The API groups whose objects are in other servers.
    aggregated: HashSet<String>,
    /// The number of unreadable objects with each name.
    unreadable: HashMap<String, usize>,
    /// The keys and the names of the objects that the damage has hit, unless it may have hit any.
    hit: Option<HashSet<String>>,
}

impl Census {
    fn is_hit(&self, key_or_name: &str) -> bool {
        self.hit.as_ref().is_none_or(|hit| hit.contains(key_or_name))
    }

    /// Returns whether an owner is gone, and the damage may be the reason.
    fn is_lost(&self, reference: &Value) -> bool {
        let text = |member| reference.str_at(&[member]).unwrap_or_default();
        let is_elsewhere = text("apiVersion").split_once('/').is_some_and(|(group, _)| self.aggregated.contains(group));
        let may_exist = is_elsewhere || self.hit.is_none() && self.unreadable.contains_key(text("name"));
        !self.uids.contains(text("uid")) && !may_exist && self.is_hit(text("name"))
    }
}

impl Objects {
    async fn keep(&self, repaired: &Repaired) -> Result<Vec<String>> {
        let (mut census, mut lines) = (self.census().await?, Vec::new());
        let are_keys_known = repaired.lost.is_empty();
        let hit = repaired.damaged.iter().flat_map(|(key, _)| [&**key, name_of(key)]);
        census.hit = are_keys_known.then(|| hit.map(str::to_owned).collect());
        for key in &census.dependents {
            let store = self.store_of(key);
            if let (Some(stored), _) = store.get(key).await? {
                lines.extend(self.keep_one(&*store, &stored, &census).await);
            }
        }
        if lines.iter().any(|line| line.starts_with("dependent")) {
            lines.push(format!(
                "The dependents are kept, and have the label {LOST_OWNER}. Create their owners again, or delete them."
            ));
        }
        let unreadable: usize = census.unreadable.values().sum();
        if unreadable > 0 {
            lines.push(format!(
                "at risk: {unreadable} objects cannot be decrypted, and are deleted if their owners were lost. Repair \
                 again with their keys or their KMS plugin, or {WITHOUT_COLLECTOR}"
            ));
        }
        Ok(lines)
    }

    async fn census(&self) -> Result<Census> {
        let (mut census, mut start) = (Census::default(), None);
        loop {
            let page = self.store.range(Range { prefix: self.prefix.clone(), start, limit: PAGE, at: None }).await?;
            let Some(last) = page.items.last() else { return Ok(census) };
            start = Some(format!("{}\0", last.key));
            for KeyValue { key, mut value, .. } in page.items {
                census.keys.insert(key.clone());
                let is_encrypted = encrypt::unconfigured(&value).is_some();
                if is_encrypted && let (Some(plain), _) = self.store_of(&key).get(&key).await? {
                    value = plain.value;
                }
                let Some(object) = decode(&value) else {
                    if is_encrypted {
                        *census.unreadable.entry(name_of(&key).to_owned()).or_default() += 1;
                    }
                    continue;
                };
                census.uids.insert(Meta::of(&object).uid().to_owned());
                match self.resources.of(&key) {
                    // They expire, and a write would end that.
                    Some(("", "events")) => {}
                    Some(("apiregistration.k8s.io", _)) if object.str_at(&["spec", "service", "name"]).is_some() => {
                        census.aggregated.extend(object.str_at(&["spec", "group"]).map(str::to_owned));
                        census.dependents.push(key.clone());
                    }
                    _ if object.at(&OWNERS).is_some() || self.implied_owner(&key, &object).is_some() => {
                        census.dependents.push(key.clone());
                    }
                    _ => {}
                }
            }
        }
    }

    /// Marks an object if it has lost an owner, and then returns its line of the report.
    async fn keep_one(&self, store: &dyn Store, stored: &KeyValue, census: &Census) -> Option<String> {
        let (key, mut object) = (&stored.key, decode(&stored.value)?);
        let references = object.at(&OWNERS).and_then(Value::as_array).unwrap_or_default();
        let (lost, left): (Vec<_>, Vec<_>) = references.iter().cloned().partition(|owner| census.is_lost(owner));
        let shown = |owner: &Value| ["kind", "name"].map(|it| owner.str_at(&[it]).unwrap_or_default()).join(" ");
        let mut owners: Vec<String> = lost.iter().map(shown).collect();
        let is_lost = |owner: &String| !census.keys.contains(owner.as_str()) && census.is_hit(owner);
        let implied = self.implied_owner(key, &object).filter(is_lost);
        if let Some(claim) = implied.as_ref().filter(|_| self.resources.of(key) == Some(("", "persistentvolumes"))) {
            // kube-controller-manager would release the volume, and have its data deleted.
            object.set(&["spec", "persistentVolumeReclaimPolicy"], "Retain");
            owners.push(format!("{claim}; its reclaim policy is now Retain"));
        } else {
            owners.extend(implied);
        }
        if owners.is_empty() || Meta::of(&object).is_terminating() {
            return None;
        }
        object.set(&["metadata", "labels", LOST_OWNER], "true");
        if !lost.is_empty() {
            let noted = json::encode(&Value::from(lost));
            object.set(&["metadata", "annotations", LOST_OWNER], &*String::from_utf8_lossy(&noted));
            object.remove_at(&OWNERS);
            if !left.is_empty() {
                object.set(&OWNERS, left);
            }
        }
        let compact = stored.value.starts_with(protobuf::MAGIC).then(|| protobuf::encode(&object).ok()).flatten();
        let (value, owners) = (compact.unwrap_or_else(|| json::encode(&object)), owners.join(", "));
        Some(match store.put(key, value.into(), Expect::Revision(stored.mod_revision), None).await {
            Ok(_) => format!("dependent: {key}: it has lost {owners}"),
            Err(error) => {
                format!("at risk: {key}: it has lost {owners}, and cannot be written ({error}); {WITHOUT_COLLECTOR}")
            }
        })
    }

    /// Returns the key of the object without which a controller deletes this one, although no reference says so.
    fn implied_owner(&self, key: &str, object: &Value) -> Option<String> {
        let (meta, text) = (Meta::of(object), |path: &[&str]| object.str_at(path));
        let (path, namespace, name) = match self.resources.of(key)? {
            ("", "endpoints") => ("services/specs", meta.namespace(), meta.name()),
            ("", "secrets") if text(&["type"]) == Some("kubernetes.io/service-account-token") => {
                let account = text(&["metadata", "annotations", "kubernetes.io/service-account.name"])?;
                ("serviceaccounts", meta.namespace(), account)
            }
            ("", "persistentvolumes") if text(&["status", "phase"]) == Some("Bound") => {
                let claim = |member| text(&["spec", "claimRef", member]);
                ("persistentvolumeclaims", claim("namespace")?, claim("name")?)
            }
            _ => return None,
        };
        Some(format!("{}{path}/{namespace}/{name}", self.prefix))
    }

    /// Returns the store that decrypts and encrypts a key's values.
    fn store_of(&self, key: &str) -> Arc<dyn Store> {
        match self.encryption.as_ref().zip(self.resources.of(key)) {
            Some((encryption, (group, resource))) => encryption.wrap(self.store.clone(), group, resource),
            None => self.store.clone(),
        }
    }
}

fn name_of(key: &str) -> &str {
    key.rsplit_once('/').map_or(key, |(_, name)| name)
}
