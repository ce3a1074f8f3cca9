//! What keeps an admitted pod from running and follows from its spec alone, in a kubelet's words.

use std::collections::{BTreeSet, HashMap, HashSet};

use apimachinery::{
    Value,
    fields::items,
    go_text::quote,
    meta::{Meta, Quantity},
};
use kube_core::simulated::pod_requests;

use super::images::invalid_name;

const MAX_FILE_NAME: usize = 255;
const MAX_FQDN: usize = 64;

/// The reason and message of a warning or of a state.
pub(super) type Refusal = (&'static str, String);
pub(super) const CONFIG_ERROR: &str = "CreateContainerConfigError";
pub(super) const INVALID_IMAGE: &str = "InvalidImageName";

/// A pod, with the indexes that keep its checks linear.
pub(super) struct PodSpec<'a> {
    pub(super) pod: &'a Value,
    pub(super) containers: Vec<&'a Value>,
    /// The names of the volumes in `volumeMounts`.
    pub(super) mounts: HashSet<&'a str>,
    /// Those in `volumeDevices`.
    pub(super) devices: HashSet<&'a str>,
    names: HashSet<&'a str>,
    /// The references of the image volumes, by name.
    images: HashMap<&'a str, &'a str>,
}

pub(super) fn name(of: &Value) -> &str {
    of.str_at(&["name"]).unwrap_or_default()
}

impl<'a> PodSpec<'a> {
    pub(super) fn of(pod: &'a Value) -> Self {
        let lists = ["initContainers", "containers", "ephemeralContainers"].map(|list| items(pod, &["spec", list]));
        let containers: Vec<&Value> = lists.into_iter().flatten().collect();
        let [mounts, devices] = ["volumeMounts", "volumeDevices"]
            .map(|list| containers.iter().copied().flat_map(|container| items(container, &[list])).map(name).collect());
        let volumes = items(pod, &["spec", "volumes"]).iter();
        let images = volumes.filter_map(|volume| Some((name(volume), volume.str_at(&["image", "reference"])?)));
        let names = containers.iter().copied().map(name).collect();
        PodSpec { pod, containers, mounts, devices, names, images: images.collect() }
    }

    /// Returns whether a container uses a volume. A kubelet ignores the others.
    pub(super) fn uses(&self, volume: &Value) -> bool {
        self.mounts.contains(name(volume)) || self.devices.contains(name(volume))
    }

    pub(super) fn used_volumes(&self) -> impl Iterator<Item = &'a Value> {
        items(self.pod, &["spec", "volumes"]).iter().filter(|volume| self.uses(volume))
    }

    /// Returns a member of a container's security context, or else of the pod's.
    pub(super) fn security(&self, container: &'a Value, member: &str) -> Option<&'a Value> {
        container.at(&["securityContext", member]).or(self.pod.at(&["spec", "securityContext", member]))
    }

    pub(super) fn forbids_root(&self, container: &'a Value) -> bool {
        self.security(container, "runAsNonRoot") == Some(&Value::from(true))
    }

    /// Returns why the sandbox cannot be made. The cluster's domain is taken to be the default one.
    pub(super) fn sandbox_fault(&self) -> Option<String> {
        let meta = Meta::of(self.pod);
        if self.pod.at(&["spec", "setHostnameAsFQDN"]) == Some(&Value::from(true))
            && let Some(subdomain) = self.pod.str_at(&["spec", "subdomain"])
        {
            let host = self.pod.str_at(&["spec", "hostname"]).unwrap_or(meta.name());
            let host = host[..host.floor_char_boundary(63)].trim_end_matches(['-', '.']);
            let fqdn = format!("{host}.{subdomain}.{}.svc.cluster.local", meta.namespace());
            if fqdn.len() > MAX_FQDN {
                return Some(format!(
                    "failed to construct FQDN from pod hostname and cluster domain, FQDN {fqdn} is too long \
                    ({MAX_FQDN} characters is the max, {} characters requested)",
                    fqdn.len()
                ));
            }
        }
        let logs = format!("{}_{}_{}", meta.namespace(), meta.name(), meta.uid());
        (logs.len() > MAX_FILE_NAME).then(|| format!("mkdir /var/log/pods/{logs}: file name too long"))
    }

    /// Returns why a container's image, or one that it mounts, has no valid name.
    pub(super) fn image_fault(&self, container: &Value) -> Option<String> {
        let mounts = items(container, &["volumeMounts"]).iter();
        let mounted = mounts.filter_map(|mount| self.images.get(name(mount)).copied());
        mounted.chain(container.str_at(&["image"])).find_map(invalid_name)
    }

    /// Returns why a container's configuration cannot be made.
    pub(super) fn config_fault(&self, container: &'a Value) -> Option<String> {
        let mut sources = items(container, &["env"]).iter().filter_map(|variable| variable.get("valueFrom"));
        if let Some(why) = sources.find_map(|source| self.unknown_container(source)) {
            return Some(why);
        }
        if self.forbids_root(container) && self.security(container, "runAsUser").and_then(Value::as_i64) == Some(0) {
            let meta = Meta::of(self.pod);
            let pod = format!("{}_{}({})", meta.name(), meta.namespace(), meta.uid());
            let (pod, container) = (quote(&pod), name(container));
            return Some(format!("container's runAsUser breaks non-root policy (pod: {pod}, container: {container})"));
        }
        let profile = self.security(container, "seccompProfile")?.str_at(&["localhostProfile"])?;
        profile.is_empty().then(|| "localhostProfile must be set if seccompProfile type is Localhost.".to_owned())
    }

    fn unknown_container(&self, source: &Value) -> Option<String> {
        let wanted = source.str_at(&["resourceFieldRef", "containerName"])?;
        (!self.names.contains(wanted)).then(|| format!("container {wanted} not found"))
    }

    /// Returns why a volume cannot be set up.
    pub(super) fn volume_fault(&self, volume: &Value) -> Option<String> {
        if let Some(medium) = volume.str_at(&["emptyDir", "medium"]) {
            return self.medium_fault(medium);
        }
        if volume.get("gitRepo").is_some() {
            let why = "git-repo volume plugin has been disabled; if necessary, it may be re-enabled by enabling the \
                feature-gate `GitRepoVolumeDriver`";
            return Some(why.to_owned());
        }
        let sources = items(volume, &["projected", "sources"]).iter().chain([volume]);
        let lists =
            sources.flat_map(|of| ["configMap", "secret", "downwardAPI"].map(|kind| items(of, &[kind, "items"])));
        lists.flatten().find_map(|file| {
            if file.str_at(&["path"])?.split('/').any(|part| part.len() > MAX_FILE_NAME) {
                return Some(format!(
                    "invalid path: filenames must be less than or equal to {MAX_FILE_NAME} characters"
                ));
            }
            self.unknown_container(file)
        })
    }

    fn medium_fault(&self, medium: &str) -> Option<String> {
        let size = |text: &str| Quantity::from_value(&text.into()).ok().map(|size| size.value());
        let wanted = match medium.strip_prefix("HugePages-") {
            None if medium == "Memory" => return None,
            None if medium != "HugePages" => return Some(format!("unknown storage medium {}", quote(medium))),
            wanted => wanted,
        };
        let requests = pod_requests(self.pod.get("spec")?).into_iter();
        let mut sizes: BTreeSet<_> = requests.filter_map(|(name, _)| size(name.strip_prefix("hugepages-")?)).collect();
        sizes.retain(|requested| wanted.is_none_or(|wanted| size(wanted) == Some(*requested)));
        match sizes.len() {
            0 => Some(format!(
                "medium {medium}: hugePages storage requested, but there is no resource request for huge pages"
            )),
            1 => None,
            _ => Some(format!("medium: {medium} can't be used if container requests multiple huge page sizes")),
        }
    }
}

/// Returns the port that a probe or a hook names, if its container has no such port.
pub(super) fn unknown_port<'a>(container: &Value, handler: &'a Value) -> Option<&'a str> {
    let port = handler.str_at(&["httpGet", "port"]).or(handler.str_at(&["tcpSocket", "port"]))?;
    items(container, &["ports"]).iter().all(|known| name(known) != port).then_some(port)
}

/// Takes from a running container's status what its probes can never grant, and returns the warnings.
pub(super) fn fail_impossible_probes(container: &Value, status: &mut Value) -> Vec<Refusal> {
    const PROBES: [(&str, &str, &[&str]); 3] = [
        ("startupProbe", "Startup", &["started", "ready"]),
        ("readinessProbe", "Readiness", &["ready"]),
        ("livenessProbe", "Liveness", &[]),
    ];
    let mut warnings = Vec::new();
    for (member, kind, granted) in PROBES {
        let Some(port) = container.get(member).and_then(|probe| unknown_port(container, probe)) else { continue };
        granted.iter().for_each(|flag| status.set(&[flag], false));
        let why = format!("strconv.Atoi: parsing {}: invalid syntax", quote(port));
        warnings.push(("Unhealthy", format!("{kind} probe errored and resulted in unknown state: {why}")));
    }
    warnings
}
