//! Finds the objects related to a node through its pods.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, PoisonError},
};

use apimachinery::{Str, Value, meta::Status};
use registry::{Lister, Listers};
use storage::cache::{Object, Snapshot};

/// Kinds of objects that can be related to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Pod,
    Secret,
    ConfigMap,
    Account,
    /// A persistent volume claim.
    Claim,
    /// A persistent volume.
    Volume,
    DeviceClaim,
    Attachment,
    Slice,
    CertificateRequest,
}

/// How fresh the objects must be that a relation is looked up in.
#[derive(Clone, Copy)]
pub(super) enum Freshness {
    Cached,
    /// Including the writes of other servers.
    Current,
}

impl Freshness {
    async fn read(self, lister: &Lister) -> Result<Snapshot, Status> {
        match self {
            Freshness::Cached => lister.synced().await,
            Freshness::Current => lister.current().await,
        }
    }

    async fn get(self, lister: &Lister, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, Status> {
        let snapshot = self.read(lister).await?;
        snapshot.get(&lister.key(namespace, name)).map(|entry| lister.readable(entry).cloned()).transpose()
    }
}

/// The objects that a pod references in its namespace.
#[derive(Default)]
pub(crate) struct Names {
    secrets: HashSet<Str>,
    config_maps: HashSet<Str>,
    claims: HashSet<Str>,
    device_claims: HashSet<Str>,
    account: Str,
}

impl Names {
    pub(crate) fn any_secret(&self) -> bool {
        !self.secrets.is_empty()
    }

    pub(crate) fn any_config_map(&self) -> bool {
        !self.config_maps.is_empty()
    }
}

/// Bound claims as (namespace, name), indexed by their volumes and secrets.
#[derive(Default)]
struct Bound {
    by_volume: HashMap<Str, (Str, Str)>,
    by_secret: HashMap<(Str, Str), Vec<(Str, Str)>>,
    /// The error for the first volume that is unreadable, and so not indexed.
    unreadable: Option<Status>,
}

/// Cached pod references, by pod key and revision.
type Kept = HashMap<Arc<str>, (u64, Arc<Names>)>;

/// The listers used to find a node's related objects.
pub(super) struct Sources {
    pods: Arc<Lister>,
    /// Index of the node name among a pod's selectable fields.
    node_field: usize,
    volumes: Arc<Lister>,
    attachments: Option<Arc<Lister>>,
    slices: Option<Arc<Lister>>,
    certificate_requests: Option<Arc<Lister>>,
    kept: Mutex<Kept>,
    bound: Mutex<Option<(Snapshot, Arc<Bound>)>>,
}

impl Sources {
    pub(super) fn new(listers: &Listers) -> Self {
        let optional = |group: &str, plural: &str| listers.get(group, plural).cloned();
        let pods = listers.of("", "pods").clone();
        let fields = &pods.row.selectable_fields;
        Sources {
            node_field: fields.iter().position(|field| field.name == "spec.nodeName").expect("pods are found by node"),
            pods,
            volumes: listers.of("", "persistentvolumes").clone(),
            attachments: optional("storage.k8s.io", "volumeattachments"),
            slices: optional("resource.k8s.io", "resourceslices"),
            certificate_requests: optional("certificates.k8s.io", "podcertificaterequests"),
            kept: Mutex::default(),
            bound: Mutex::default(),
        }
    }

    /// Returns whether an object is related to the node.
    ///
    /// # Errors
    /// The objects that could relate them cannot be read.
    pub(super) async fn relate(
        &self,
        node: &str,
        kind: Kind,
        (namespace, name): (&str, &str),
        freshness: Freshness,
    ) -> Result<bool, Status> {
        let says_node = async |lister: &Option<Arc<Lister>>, namespace: &str| {
            let Some(lister) = lister else { return Ok(false) };
            let Some(object) = freshness.get(lister, namespace, name).await? else { return Ok(false) };
            Ok(lister.decode(object.bytes())?.str_at(&["spec", "nodeName"]) == Some(node))
        };
        let holds: fn(&Names, &str) -> bool = match kind {
            Kind::Pod => {
                let pod = freshness.get(&self.pods, namespace, name).await?;
                return Ok(pod.is_some_and(|pod| pod.field(self.node_field) == node));
            }
            Kind::Attachment => return says_node(&self.attachments, "").await,
            Kind::Slice => return says_node(&self.slices, "").await,
            Kind::CertificateRequest => return says_node(&self.certificate_requests, namespace).await,
            Kind::ConfigMap => |pod, name| pod.config_maps.contains(name),
            Kind::Account => |pod, name| pod.account == name,
            Kind::DeviceClaim => |pod, name| pod.device_claims.contains(name),
            Kind::Claim => |pod, name| pod.claims.contains(name),
            Kind::Secret => |pod, name| pod.secrets.contains(name),
            Kind::Volume => |_, _| false,
        };
        let pods = freshness.read(&self.pods).await?;
        if self.any_pod(&pods, node, namespace, |pod| holds(pod, name)) {
            return Ok(true);
        }
        if matches!(kind, Kind::Volume | Kind::Secret) {
            let bound = self.bound(freshness.read(&self.volumes).await?);
            let claims = match kind {
                Kind::Volume => bound.by_volume.get(name).map(std::slice::from_ref),
                _ => bound.by_secret.get(&(namespace.into(), name.into())).map(Vec::as_slice),
            };
            let mounts = |(ns, claim): &(Str, Str)| self.any_pod(&pods, node, ns, |pod| pod.claims.contains(claim));
            if claims.unwrap_or_default().iter().any(mounts) {
                return Ok(true);
            }
            bound.unreadable.clone().map_or(Ok(()), Err)?;
        }
        // An unreadable pod is in no index, and may be this node's.
        if !namespace.is_empty() {
            self.pods.objects(&pods, namespace).try_for_each(|pod| pod.map(drop))?;
        }
        Ok(false)
    }

    /// Returns whether the predicate holds for any of the node's pods in the namespace.
    fn any_pod(&self, snapshot: &Snapshot, node: &str, namespace: &str, holds: impl Fn(&Names) -> bool) -> bool {
        if namespace.is_empty() {
            return false;
        }
        let prefix = self.pods.namespace_prefix(namespace);
        let Some(pods) = snapshot.by_field(self.node_field, node, Some(&prefix)) else { return false };
        let mut pods = pods.take_while(|pod| pod.key().starts_with(&prefix));
        pods.any(|pod| {
            let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
            let names = match kept.get(pod.key()) {
                Some((revision, names)) if *revision == pod.revision() => names.clone(),
                _ => {
                    let names = Arc::new(self.pods.decode(pod.bytes()).map(|pod| names_in(&pod)).unwrap_or_default());
                    if kept.len() > 2 * snapshot.len() + 16 {
                        kept.retain(|key, _| snapshot.get(key).is_some()); // deleted objects are not requested again
                    }
                    kept.insert(pod.key().clone(), (pod.revision(), names.clone()));
                    names
                }
            };
            drop(kept);
            holds(&names)
        })
    }

    /// Returns the bound claims in a snapshot of the volumes.
    fn bound(&self, latest: Snapshot) -> Arc<Bound> {
        let mut kept = self.bound.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((snapshot, bound)) = &*kept
            && is_same(snapshot, &latest)
        {
            return bound.clone();
        }
        let mut bound = Bound::default();
        for object in self.volumes.objects(&latest, "") {
            match object.and_then(|object| Ok((self.volumes.decode(object.bytes())?, object.name()))) {
                Ok((volume, name)) => bound.add(&volume, name),
                Err(status) => drop(bound.unreadable.get_or_insert(status)),
            }
        }
        let bound = Arc::new(bound);
        *kept = Some((latest, bound.clone()));
        bound
    }
}

/// Returns whether two snapshots have the same objects. Catching up with the store yields a new one even if so.
fn is_same(old: &Snapshot, new: &Snapshot) -> bool {
    let mut is_same = true;
    if !old.shares(new) {
        old.changes(new, |_, _| is_same = false);
    }
    is_same
}

impl Bound {
    fn add(&mut self, volume: &Value, name: &str) {
        let text = |member: &str| volume.str_at(&["spec", "claimRef", member]).map(Str::from);
        let (Some(namespace), Some(claim)) = (text("namespace"), text("name")) else { return };
        for secret in secrets_of(volume, &namespace) {
            self.by_secret.entry(secret).or_default().push((namespace.clone(), claim.clone()));
        }
        self.by_volume.insert(name.into(), (namespace, claim));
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

/// Returns a pod's references. A mirror pod grants its kubelet no access.
fn names_in(pod: &Value) -> Names {
    let is_mirror = pod.at(&["metadata", "annotations", "kubernetes.io/config.mirror"]).is_some();
    if is_mirror { Names::default() } else { references_of(pod) }
}

/// Returns the objects that a pod references.
pub(crate) fn references_of(pod: &Value) -> Names {
    let mut names = Names::default();
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    let list = |value: &'_ Value, path: &[&str]| -> Vec<Value> {
        value.at(path).and_then(Value::as_array).unwrap_or_default().to_vec()
    };
    let note = |set: &mut HashSet<Str>, value: &Value, path: &[&str]| {
        set.extend(value.str_at(path).filter(|name| !name.is_empty()).map(Str::from));
    };
    names.account = spec.str_at(&["serviceAccountName"]).unwrap_or_default().into();
    for secret in list(spec, &["imagePullSecrets"]) {
        note(&mut names.secrets, &secret, &["name"]);
    }
    for containers in ["initContainers", "containers", "ephemeralContainers"] {
        for container in list(spec, &[containers]) {
            for source in list(&container, &["envFrom"]) {
                note(&mut names.secrets, &source, &["secretRef", "name"]);
                note(&mut names.config_maps, &source, &["configMapRef", "name"]);
            }
            for variable in list(&container, &["env"]) {
                note(&mut names.secrets, &variable, &["valueFrom", "secretKeyRef", "name"]);
                note(&mut names.config_maps, &variable, &["valueFrom", "configMapKeyRef", "name"]);
            }
        }
    }
    for volume in list(spec, &["volumes"]) {
        note(&mut names.secrets, &volume, &["secret", "secretName"]);
        note(&mut names.secrets, &volume, &["azureFile", "secretName"]);
        for kind in ["cephfs", "cinder", "flexVolume", "rbd", "scaleIO", "iscsi", "storageos"] {
            note(&mut names.secrets, &volume, &[kind, "secretRef", "name"]);
        }
        note(&mut names.secrets, &volume, &["csi", "nodePublishSecretRef", "name"]);
        note(&mut names.config_maps, &volume, &["configMap", "name"]);
        for source in list(&volume, &["projected", "sources"]) {
            note(&mut names.secrets, &source, &["secret", "name"]);
            note(&mut names.config_maps, &source, &["configMap", "name"]);
        }
        note(&mut names.claims, &volume, &["persistentVolumeClaim", "claimName"]);
        if volume.get("ephemeral").is_some_and(|ephemeral| !ephemeral.is_null()) {
            let text = |value: &Value, path: &[&str]| value.str_at(path).unwrap_or_default().to_owned();
            names.claims.insert(format!("{}-{}", text(pod, &["metadata", "name"]), text(&volume, &["name"])).into());
        }
    }
    let made = list(pod, &["status", "resourceClaimStatuses"]);
    for claim in list(spec, &["resourceClaims"]) {
        let is_set = |key: &str| claim.get(key).is_some_and(|value| !value.is_null());
        if is_set("resourceClaimName") {
            note(&mut names.device_claims, &claim, &["resourceClaimName"]);
        } else if is_set("resourceClaimTemplateName") {
            // A claim generated from a template counts only for the entry with the matching name.
            let of_claim = |status: &&Value| status.str_at(&["name"]) == claim.str_at(&["name"]);
            made.iter().find(of_claim).into_iter().for_each(|status| {
                note(&mut names.device_claims, status, &["resourceClaimName"]);
            });
        }
    }
    note(&mut names.device_claims, pod, &["status", "extendedResourceClaimStatus", "resourceClaimName"]);
    names
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    #[test]
    fn a_pod_names_what_it_needs() {
        let names = names_in(&value(
            r#"{"metadata":{"name":"p"},"spec":{"serviceAccountName":"runner","imagePullSecrets":[{"name":"pull"}],
                "containers":[{"envFrom":[{"secretRef":{"name":"a"}},{"configMapRef":{"name":"b"}}],
                    "env":[{"valueFrom":{"secretKeyRef":{"name":"c"}}},{"valueFrom":{"configMapKeyRef":{"name":"d"}}}]}],
                "volumes":[{"name":"x","projected":{"sources":[{"secret":{"name":"e"}},{"configMap":{"name":"f"}}]}},
                    {"name":"y","persistentVolumeClaim":{"claimName":"g"}},{"name":"z","ephemeral":{}},
                    {"name":"w","rbd":{"secretRef":{"name":"h"}}},{"name":"v","csi":{"nodePublishSecretRef":{"name":"i"}}}],
                "resourceClaims":[{"name":"r","resourceClaimName":"j"},{"name":"s","resourceClaimTemplateName":"t"}]},
                "status":{"resourceClaimStatuses":[{"name":"s","resourceClaimName":"k"},
                    {"name":"r","resourceClaimName":"l"},{"name":"o","resourceClaimName":"m"}]}}"#,
        ));
        let sorted = |set: &HashSet<Str>| {
            let mut names: Vec<&str> = set.iter().map(Str::as_str).collect();
            names.sort_unstable();
            names.join(" ")
        };
        assert_eq!(sorted(&names.secrets), "a c e h i pull");
        assert_eq!(sorted(&names.config_maps), "b d f");
        assert_eq!(sorted(&names.claims), "g p-z");
        assert_eq!(sorted(&names.device_claims), "j k");
        assert_eq!(names.account, "runner");
        let mirror =
            r#"{"metadata":{"annotations":{"kubernetes.io/config.mirror":"x"}},"spec":{"serviceAccountName":"a"}}"#;
        assert_eq!(names_in(&value(mirror)).account, "");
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
        let mut bound = Bound::default();
        let claim = r#""claimRef":{"namespace":"ns","name":"claim"},"iscsi":{"secretRef":{"name":"s"}}"#;
        bound.add(&value(&format!(r#"{{"spec":{{{claim}}}}}"#)), "pv");
        bound.add(&value(r#"{"spec":{"rbd":{"secretRef":{"name":"t"}}}}"#), "unbound");
        assert_eq!(bound.by_volume.get("pv"), Some(&("ns".into(), "claim".into())));
        assert_eq!((bound.by_volume.len(), bound.by_secret.len()), (1, 1));
    }
}
