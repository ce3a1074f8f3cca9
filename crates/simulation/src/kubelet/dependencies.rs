//! The ConfigMaps, Secrets and claims that a pod cannot start without, and a kubelet's words for their absence.

use std::collections::HashMap;

use apimachinery::{
    Str, Value,
    go_text::quote,
    json::scan,
    meta::{Meta, status::Status},
};
use controllers::framework::{ControllerContext, objects::Key};
use registry::fields::{flag, items};

use crate::{
    annotations::Behavior,
    volumes::{CLAIMS, claims_of},
};

const MAPS: &str = "configmaps";
const SECRETS: &str = "secrets";
pub(super) const RESOURCES: [&str; 3] = [MAPS, SECRETS, CLAIMS.resource];
/// Nearly every pod mounts it. It appears a moment after its namespace, or never if its controller is off.
const ROOT_CA: &str = "kube-root-ca.crt";

/// An object's resource and key.
pub(super) type Dependency = (&'static str, Key);

/// What a pod lacks.
#[derive(Default)]
pub(super) struct Missing {
    /// Why volumes cannot be mounted.
    pub(super) mounts: Vec<String>,
    /// Why the environment of a container cannot be made, by its name.
    pub(super) environments: HashMap<Str, String>,
    /// The warnings about Secrets that it starts without.
    pub(super) ignored: Vec<String>,
    ignores_secrets: bool,
    /// The objects to wait for.
    pub(super) dependencies: Vec<Dependency>,
}

/// A reference to a ConfigMap or a Secret that is not optional.
struct Reference<'a> {
    resource: &'static str,
    name: &'a str,
    keys: Vec<&'a str>,
}

impl<'a> Reference<'a> {
    /// Reads the reference in this member of a volume or a variable, if there is one.
    fn read(holder: &'a Value, member: &str, resource: &'static str) -> Option<Self> {
        let source = holder.get(member).filter(|source| !flag(source, &["optional"]))?;
        let name = ["secretName", "name"].into_iter().find_map(|member| source.str_at(&[member]))?;
        let keys = items(source, &["items"]).iter().chain([source]).filter_map(|item| item.str_at(&["key"]));
        Some(Reference { resource, name, keys: keys.collect() })
    }

    fn of_volume(volume: &'a Value) -> Vec<Self> {
        let mut found = Vec::new();
        for source in items(volume, &["projected", "sources"]).iter().chain([volume]) {
            found.extend(Reference::read(source, "configMap", MAPS).filter(|map| map.name != ROOT_CA));
            found.extend(Reference::read(source, "secret", SECRETS));
        }
        found
    }

    fn of_container(container: &'a Value) -> Vec<Self> {
        let variables = items(container, &["env"]).iter().filter_map(|variable| variable.get("valueFrom"));
        let members =
            [("configMapRef", MAPS), ("secretRef", SECRETS), ("configMapKeyRef", MAPS), ("secretKeyRef", SECRETS)];
        let mut found = Vec::new();
        for source in items(container, &["envFrom"]).iter().chain(variables) {
            found.extend(members.into_iter().filter_map(|(member, of)| Reference::read(source, member, of)));
        }
        found
    }

    /// Returns `Some` if the reference is unmet, with the key if only that is missing.
    async fn lack(&self, shared: &ControllerContext, namespace: &str) -> Result<Option<Option<&'a str>>, Status> {
        let Some(object) = shared.lister("", self.resource).find(namespace, self.name).await? else {
            return Ok(Some(None));
        };
        let has = |key: &str| ["data", "binaryData"].iter().any(|of| scan::field(&object.json(), &[of, key]).is_some());
        Ok(self.keys.iter().copied().find(|key| !has(key)).map(Some))
    }

    fn not_found(&self) -> String {
        format!("{} {} not found", self.resource.trim_end_matches('s'), quote(self.name))
    }
}

/// Returns what keeps a pod's waiting containers from starting.
pub(super) async fn missing(shared: &ControllerContext, pod: &Value, behavior: &Behavior) -> Result<Missing, Status> {
    let mut missing = Missing { ignores_secrets: behavior.ignores_missing_secrets, ..Missing::default() };
    let namespace = Meta::of(pod).namespace();
    if pod.at(&["status", "podIP"]).is_none() {
        missing.check_volumes(shared, pod).await?;
    }
    for container in items(pod, &["spec", "initContainers"]).iter().chain(items(pod, &["spec", "containers"])) {
        for reference in Reference::of_container(container) {
            let Some(key) = reference.lack(shared, namespace).await? else { continue };
            let kind = if reference.resource == MAPS { "ConfigMap" } else { "Secret" };
            let why = match key {
                Some(key) => format!("couldn't find key {key} in {kind} {namespace}/{}", reference.name),
                None => reference.not_found(),
            };
            if missing.ignores(&reference, &why) {
                continue;
            }
            missing.environments.insert(container.str_at(&["name"]).unwrap_or_default().into(), why);
            missing.wait_for(reference.resource, namespace, reference.name);
            break;
        }
    }
    Ok(missing)
}

impl Missing {
    /// Returns whether the pod starts in spite of an unmet reference, and then notes a warning.
    fn ignores(&mut self, reference: &Reference<'_>, why: &str) -> bool {
        let ignores = self.ignores_secrets && reference.resource == SECRETS;
        self.ignored.extend(ignores.then(|| format!("A real kubelet would not start this pod: {why}")));
        ignores
    }

    fn wait_for(&mut self, resource: &'static str, namespace: &str, name: &str) {
        self.dependencies.push((resource, Key { namespace: namespace.into(), name: name.into() }));
    }

    async fn check_volumes(&mut self, shared: &ControllerContext, pod: &Value) -> Result<(), Status> {
        let namespace = Meta::of(pod).namespace();
        for volume in items(pod, &["spec", "volumes"]) {
            for reference in Reference::of_volume(volume) {
                let why = match reference.lack(shared, namespace).await? {
                    None => continue,
                    Some(None) => reference.not_found(),
                    Some(Some(key)) if reference.resource == MAPS => {
                        format!("configmap references non-existent config key: {key}")
                    }
                    Some(Some(key)) => format!("references non-existent secret key: {key}"),
                };
                if self.ignores(&reference, &why) {
                    continue;
                }
                let name = volume.str_at(&["name"]).unwrap_or_default();
                self.mounts.push(format!("MountVolume.SetUp failed for volume {name:?} : {why}"));
                self.wait_for(reference.resource, namespace, reference.name);
            }
        }
        for (volume, name) in &claims_of(pod) {
            let volume = volume.str_at(&["name"]).unwrap_or_default();
            let why = match shared.lister("", CLAIMS.resource).find(namespace, name).await? {
                Some(claim) if scan::text(&claim.json(), &["status", "phase"]).as_deref() == Some("Bound") => continue,
                Some(_) => "PVC is not bound".to_owned(),
                None => {
                    format!("failed to fetch PVC from API server: persistentvolumeclaims {} not found", quote(name))
                }
            };
            self.mounts.push(format!(
                "Unable to attach or mount volumes: unmounted volumes=[{volume}], unattached volumes=[], failed to \
                process volumes=[{volume}]: error processing PVC {namespace}/{name}: {why}"
            ));
            self.wait_for(CLAIMS.resource, namespace, name);
        }
        Ok(())
    }
}
