//! Finds the objects related to a node through its pods.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{Str, Value, meta::Status};
use parking_lot::Mutex;
use registry::{Lister, Listers};
use storage::cache::{Object, Snapshot};

use super::volumes::BoundVolumes;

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
        match self {
            Freshness::Cached => {
                let snapshot = lister.synced().await?;
                snapshot.get(&lister.key(namespace, name)).map(|entry| lister.readable(entry).cloned()).transpose()
            }
            Freshness::Current => lister.current_object(namespace, name).await,
        }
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

    pub(crate) fn into_secrets(self) -> HashSet<Str> {
        self.secrets
    }

    pub(crate) fn any_config_map(&self) -> bool {
        !self.config_maps.is_empty()
    }
}

/// Cached pod references, by pod key, each with its [`Object::serial`].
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
    bound: Mutex<BoundVolumes>,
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
            Ok(lister.decode(&object.json())?.str_at(&["spec", "nodeName"]) == Some(node))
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
            let volumes = freshness.read(&self.volumes).await?;
            let mut bound = self.bound.lock();
            bound.update(&self.volumes, volumes);
            let is_mounted = match kind {
                Kind::Volume => bound
                    .claim_of(&self.volumes.key("", name))
                    .is_some_and(|(ns, claim)| self.any_pod(&pods, node, ns, |pod| pod.claims.contains(claim))),
                // Many volumes may share a secret, so start from the node's claims.
                _ => {
                    bound.has_secrets()
                        && pods.by_field(self.node_field, node, None).into_iter().flatten().any(|pod| {
                            let claims = &self.names(&pods, pod).claims;
                            claims.iter().any(|claim| {
                                bound.needs_secret((pod.namespace().unwrap_or_default(), claim), (namespace, name))
                            })
                        })
                }
            };
            if is_mounted {
                return Ok(true);
            }
            bound.all_readable()?;
        }
        // An unreadable pod is in no index, and may be this node's.
        if !namespace.is_empty() && !pods.is_readable() {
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
        pods.any(|pod| holds(&self.names(snapshot, pod)))
    }

    /// Returns the references of a pod in the snapshot, parsed once for each state.
    fn names(&self, snapshot: &Snapshot, pod: &Object) -> Arc<Names> {
        let kept = || self.kept.lock();
        if let Some((_, names)) = kept().get(pod.key()).filter(|(serial, _)| *serial == pod.serial()) {
            return names.clone();
        }
        let names = Arc::new(self.pods.decode(&pod.json()).map(|pod| names_in(&pod)).unwrap_or_default());
        let mut kept = kept();
        if kept.len() > 2 * snapshot.len() + 16 {
            kept.retain(|key, _| snapshot.get(key).is_some()); // deleted objects are not requested again
        }
        kept.insert(pod.key().clone(), (pod.serial(), names.clone()));
        names
    }
}

/// Returns a pod's references. A mirror pod grants its kubelet no access.
fn names_in(pod: &Value) -> Names {
    let is_mirror = pod.at(&["metadata", "annotations", "kubernetes.io/config.mirror"]).is_some();
    if is_mirror { Names::default() } else { references_of(pod) }
}

/// The volume sources that can name a secret, in upstream's order. A projection has a list of them.
const SECRET_SOURCES: [&[&str]; 11] = [
    &["azureFile", "secretName"],
    &["cephfs", "secretRef", "name"],
    &["cinder", "secretRef", "name"],
    &["flexVolume", "secretRef", "name"],
    &["projected"],
    &["rbd", "secretRef", "name"],
    &["secret", "secretName"],
    &["scaleIO", "secretRef", "name"],
    &["iscsi", "secretRef", "name"],
    &["storageos", "secretRef", "name"],
    &["csi", "nodePublishSecretRef", "name"],
];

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
        // As upstream, only the first source counts. Admission may see a volume with several, which is invalid.
        let source = SECRET_SOURCES.into_iter().find(|path| volume.get(path[0]).is_some_and(|it| !it.is_null()));
        for projection in list(&volume, &["projected", "sources"]) {
            if source.is_some_and(|path| path[0] == "projected") {
                note(&mut names.secrets, &projection, &["secret", "name"]);
            }
            note(&mut names.config_maps, &projection, &["configMap", "name"]);
        }
        source.into_iter().for_each(|path| note(&mut names.secrets, &volume, path));
        note(&mut names.config_maps, &volume, &["configMap", "name"]);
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
}
