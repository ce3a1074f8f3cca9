//! What keeps an admitted pod from starting: the objects that it lacks, and the faults of its spec.

use std::collections::HashMap;

use apimachinery::{
    Str, Value,
    fields::{flag, items},
    go_text::quote,
    json::scan,
    meta::{Meta, status::Status},
};
use controllers::framework::{ControllerContext, objects::Key};
use parking_lot::Mutex;

use super::{
    assumptions,
    mounts::{self, Holders, setup_failed},
    spec::{CONFIG_ERROR, INVALID_IMAGE, PodSpec, Refusal, name},
    sub_paths,
};
use crate::{annotations::Behavior, volumes::CLAIMS};

const MAPS: &str = "configmaps";
const SECRETS: &str = "secrets";
const ACCOUNTS: &str = "serviceaccounts";
pub(super) const RESOURCES: [&str; 4] = [MAPS, SECRETS, ACCOUNTS, CLAIMS.resource];
/// Nearly every pod mounts it. It appears a moment after its namespace, or never if its controller is off.
const ROOT_CA: &str = "kube-root-ca.crt";

/// An object's resource and key.
pub(super) type Dependency = (&'static str, Key);

/// What a pod lacks.
#[derive(Default)]
pub(super) struct Missing {
    /// Why volumes cannot be mounted, or the sandbox cannot be made.
    pub(super) mounts: Vec<Refusal>,
    /// Why a container cannot be created, by its name.
    pub(super) containers: HashMap<Str, Refusal>,
    /// The warnings that do not keep it from starting.
    pub(super) warnings: Vec<Refusal>,
    ignores_secrets: bool,
    /// The objects to wait for.
    pub(super) dependencies: Vec<Dependency>,
}

/// A reference to a ConfigMap or a Secret.
struct Reference<'a> {
    resource: &'static str,
    name: &'a str,
    keys: Vec<&'a str>,
    /// The members that may hold the keys.
    maps: &'static [&'static str],
    is_optional: bool,
}

impl<'a> Reference<'a> {
    /// Reads the reference in this member of a volume or a variable, if there is one.
    fn read(holder: &'a Value, member: &str, resource: &'static str) -> Option<Self> {
        let source = holder.get(member)?;
        let name = ["secretName", "name"].into_iter().find_map(|member| source.str_at(&[member]))?;
        let keys = items(source, &["items"]).iter().chain([source]).filter_map(|item| item.str_at(&["key"]));
        // A variable cannot come from binary data.
        let maps: &[&str] = if member == "configMap" { &["data", "binaryData"] } else { &["data"] };
        Some(Reference { resource, name, keys: keys.collect(), maps, is_optional: flag(source, &["optional"]) })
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
        if self.is_optional {
            return Ok(None);
        }
        let Some(object) = shared.lister("", self.resource).find(namespace, self.name).await? else {
            return Ok(Some(None));
        };
        let has = |key: &str| self.maps.iter().any(|of| scan::field(&object.json(), &[of, key]).is_some());
        Ok(self.keys.iter().copied().find(|key| !has(key)).map(Some))
    }

    fn not_found(&self) -> String {
        format!("{} {} not found", self.resource.trim_end_matches('s'), quote(self.name))
    }
}

/// Returns what keeps a pod's waiting containers from starting. If it can mount its claims, it now holds them.
pub(super) async fn missing(
    shared: &ControllerContext,
    holders: &Mutex<Holders>,
    pod: &Value,
    behavior: &Behavior,
) -> Result<Missing, Status> {
    let mut missing = Missing { ignores_secrets: behavior.ignores_missing_secrets, ..Missing::default() };
    let spec = PodSpec::of(pod);
    if pod.at(&["status", "podIP"]).is_none() {
        missing.warnings.extend(assumptions::warning(&spec));
        missing.check_pull_secrets(shared, pod).await?;
        missing.check_volumes(shared, &spec).await?;
        missing.check_claims(shared, holders, &spec).await?;
        if missing.mounts.is_empty()
            && let Some(why) = spec.sandbox_fault()
        {
            missing.mounts.push(("FailedCreatePodSandBox", format!("Failed to create pod sandbox: {why}")));
        }
    }
    for container in &spec.containers {
        if let Some(why) = spec.image_fault(container) {
            missing.containers.insert(name(container).into(), (INVALID_IMAGE, why));
        } else if let Some(why) =
            missing.check_environment(shared, pod, container).await?.or_else(|| spec.config_fault(container))
        {
            missing.containers.insert(name(container).into(), (CONFIG_ERROR, why));
        }
    }
    Ok(missing)
}

impl Missing {
    /// Returns whether the pod starts in spite of an unmet reference, and then notes a warning.
    fn ignores(&mut self, reference: &Reference<'_>, why: &str) -> bool {
        let ignores = self.ignores_secrets && reference.resource == SECRETS;
        if ignores {
            self.warnings.push(("MissingSecretIgnored", format!("A real kubelet would not start this pod: {why}")));
        }
        ignores
    }

    fn wait_for(&mut self, resource: &'static str, namespace: &str, name: &str) {
        self.dependencies.push((resource, Key { namespace: namespace.into(), name: name.into() }));
    }

    /// Returns why a container cannot have its variables, or the paths that are made of them.
    async fn check_environment(
        &mut self,
        shared: &ControllerContext,
        pod: &Value,
        container: &Value,
    ) -> Result<Option<String>, Status> {
        let (namespace, references) = (Meta::of(pod).namespace(), Reference::of_container(container));
        for reference in &references {
            let Some(key) = reference.lack(shared, namespace).await? else { continue };
            let kind = if reference.resource == MAPS { "ConfigMap" } else { "Secret" };
            let why = match key {
                Some(key) => format!("couldn't find key {key} in {kind} {namespace}/{}", reference.name),
                None => reference.not_found(),
            };
            if !self.ignores(reference, &why) {
                self.wait_for(reference.resource, namespace, reference.name);
                return Ok(Some(why));
            }
        }
        let fault = sub_paths::fault(shared, pod, container);
        if fault.is_some() {
            references.iter().for_each(|reference| self.wait_for(reference.resource, namespace, reference.name));
        }
        Ok(fault)
    }

    async fn check_pull_secrets(&mut self, shared: &ControllerContext, pod: &Value) -> Result<(), Status> {
        let mut absent = Vec::new();
        for secret in items(pod, &["spec", "imagePullSecrets"]) {
            let name = name(secret);
            if !name.is_empty() && shared.lister("", SECRETS).find(Meta::of(pod).namespace(), name).await?.is_none() {
                absent.push(name);
            }
        }
        if !absent.is_empty() {
            let why = format!(
                "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not succeed.",
                absent.join(", ")
            );
            self.warnings.push(("FailedToRetrieveImagePullSecret", why));
        }
        Ok(())
    }

    async fn check_volumes(&mut self, shared: &ControllerContext, spec: &PodSpec<'_>) -> Result<(), Status> {
        let namespace = Meta::of(spec.pod).namespace();
        for volume in Vec::from_iter(spec.used_volumes()) {
            let name = name(volume);
            self.mounts.extend(mounts::missing_plugin(volume, volume, name));
            self.mounts.extend(spec.volume_fault(volume).map(|why| setup_failed(name, &why)));
            let has_token = items(volume, &["projected", "sources"])
                .iter()
                .any(|source| source.get("serviceAccountToken").is_some());
            if has_token
                && let Some(account) = spec.pod.str_at(&["spec", "serviceAccountName"])
                && shared.lister("", ACCOUNTS).find(namespace, account).await?.is_none()
            {
                let why = format!("failed to fetch token: {ACCOUNTS} {} not found", quote(account));
                self.mounts.push(setup_failed(name, &why));
                self.wait_for(ACCOUNTS, namespace, account);
            }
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
                self.mounts.push(setup_failed(name, &why));
                self.wait_for(reference.resource, namespace, reference.name);
            }
        }
        Ok(())
    }

    async fn check_claims(
        &mut self,
        shared: &ControllerContext,
        holders: &Mutex<Holders>,
        spec: &PodSpec<'_>,
    ) -> Result<(), Status> {
        let (claims, mut usable) = (mounts::used_claims(spec), Vec::new());
        for (volume, claim) in &claims {
            match mounts::check(shared, spec, volume, claim).await? {
                Ok(mount) => usable.push(mount),
                Err(refusal) => self.mounts.push(refusal),
            }
        }
        if self.mounts.is_empty() {
            self.mounts = holders.lock().acquire(spec, &usable);
        }
        if !self.mounts.is_empty() {
            self.dependencies.extend(claims.into_iter().map(|(_, claim)| (CLAIMS.resource, claim)));
            // A volume's affinity may wait for a label.
            self.wait_for("nodes", "", spec.pod.str_at(&["spec", "nodeName"]).unwrap_or_default());
        }
        Ok(())
    }
}
