//! A workload's pods, and the container that the program stands in for.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use apimachinery::{
    Str, Value,
    codec::base64,
    go_text::quote,
    meta::{LabelSelector, Meta, Quantity},
    object,
};
use http::Method;

use crate::{
    api::{Api, escaped, items, text},
    options::RunAs,
};

/// Each kind's resource and short name.
const KINDS: [(&str, &str); 5] =
    [("deployments", "deploy"), ("statefulsets", "sts"), ("daemonsets", "ds"), ("replicasets", "rs"), ("pods", "po")];
/// A token ends with its pod, and need not be renewed before.
const TOKEN_SECONDS: i64 = 365 * 24 * 3600;

pub(crate) struct Workload {
    /// The path and query of its pods.
    list: String,
    /// Its name, unless it is a pod. A chart's other pods often match the selector too.
    owner: Option<String>,
    /// Its pods that have not ended, from the oldest.
    pub(crate) pods: Vec<Value>,
}

impl Workload {
    pub(crate) async fn find(api: &Api, RunAs { workload, namespace, .. }: &RunAs) -> Result<Self> {
        let (kind, name) = workload.split_once('/').unwrap_or_default();
        let kind = kind.trim_end_matches(".apps").to_lowercase();
        let known =
            KINDS.into_iter().find(|(plural, short)| [plural, plural.trim_end_matches('s'), short].contains(&&*kind));
        let Some((resource, _)) = known.filter(|_| !name.is_empty()) else {
            bail!("{workload:?} is not KIND/NAME with the kind deployment, statefulset, daemonset, replicaset or pod");
        };
        // A forgotten KUBECONFIG must not hand a real cluster's credentials to a program under test.
        let nodes = api.get("/api/v1/nodes?limit=1&labelSelector=simulation.test%2Fnode%3Dtrue").await?;
        ensure!(
            !items(&nodes, &["items"]).is_empty(),
            "{} has no simulated nodes; start it with --simulate-nodes",
            api.server
        );
        let collection = api.collection(if resource == "pods" { "api/v1" } else { "apis/apps/v1" }, resource);
        let found = api.get(&format!("{collection}/{}", escaped(name))).await?;
        ensure!(!found.is_null(), "there is no {workload} in the namespace {namespace}");
        let query = match found.at(&["spec", "selector"]) {
            Some(selector) => format!("labelSelector={}", escaped(&LabelSelector::from_value(selector)?.to_string())),
            None => format!("fieldSelector=metadata.name%3D{}", escaped(name)),
        };
        Ok(Workload {
            owner: (resource != "pods").then(|| name.to_owned()),
            list: format!("{}?{query}", api.collection("api/v1", "pods")),
            pods: Vec::new(),
        })
    }

    pub(crate) async fn refresh(&mut self, api: &Api) -> Result<()> {
        let mut pods = items(&api.get(&self.list).await?, &["items"]).to_vec();
        pods.retain(|pod| {
            !Meta::of(pod).is_terminating() && !["Succeeded", "Failed"].contains(&text(pod, &["status", "phase"]))
        });
        pods.retain(|pod| self.owner.as_ref().is_none_or(|owner| belongs_to(pod, owner)));
        // Within one second, only the order of their appearance tells which is newer.
        let known: BTreeMap<&str, usize> = self.pods.iter().map(|pod| Meta::of(pod).uid()).zip(0..).collect();
        pods.sort_by_cached_key(|pod| {
            let place = known.get(Meta::of(pod).uid()).copied().unwrap_or(usize::MAX);
            (place, Str::from(text(pod, &["metadata", "creationTimestamp"])))
        });
        self.pods = pods;
        Ok(())
    }

    /// Returns the container in the oldest running pod of the newest revision that runs.
    pub(crate) fn container(&self, name: Option<&str>) -> Result<Option<Container>> {
        let mut running = Vec::new();
        for pod in &self.pods {
            let name = name.or(Meta::of(pod).annotation("kubectl.kubernetes.io/default-container"));
            let spec =
                items(pod, &["spec", "containers"]).iter().find(|c| name.is_none_or(|name| text(c, &["name"]) == name));
            let spec = spec.with_context(|| {
                format!("pod {} has no container {:?}", Meta::of(pod).name(), name.unwrap_or_default())
            })?;
            let runs = items(pod, &["status", "containerStatuses"]).iter().any(|status| {
                status.get("name") == spec.get("name") && text(status, &["containerID"]).starts_with("simulated://")
            });
            running.extend(runs.then(|| Container { pod: pod.clone(), spec: spec.clone() }));
        }
        let newest = running.last().map(Container::revision);
        Ok(running.iter().find(|container| Some(container.revision()) == newest).cloned())
    }
}

/// Returns whether a workload controls a pod, by itself or through one of a Deployment's ReplicaSets.
fn belongs_to(pod: &Value, workload: &str) -> bool {
    let set = format!("{workload}-{}", text(pod, &["metadata", "labels", "pod-template-hash"]));
    Meta::of(pod).controller().is_some_and(|owner| owner.name() == workload || owner.name() == set)
}

#[derive(Clone)]
pub(crate) struct Container {
    pub(crate) pod: Value,
    pub(crate) spec: Value,
}

impl Container {
    fn revision(&self) -> [&str; 2] {
        ["pod-template-hash", "controller-revision-hash"].map(|label| text(&self.pod, &["metadata", "labels", label]))
    }

    /// Resolves a port's number or name.
    pub(crate) fn port(&self, port: &Value) -> Option<u16> {
        let named = items(&self.spec, &["ports"]).iter().find(|own| own.get("name") == Some(port));
        u16::try_from(named.and_then(|own| own.get("containerPort")).unwrap_or(port).as_i64()?).ok()
    }

    /// Returns a token of the pod's service account that is bound to the pod.
    pub(crate) async fn token(&self, api: &Api, audience: Option<&str>) -> Result<String> {
        let (meta, account) = (Meta::of(&self.pod), self.pod.str_at(&["spec", "serviceAccountName"]));
        let pod = object! { "apiVersion" => "v1", "kind" => "Pod", "name" => meta.name(), "uid" => meta.uid() };
        let spec = object! {
            "expirationSeconds" => TOKEN_SECONDS, "audiences" => Vec::from_iter(audience),
            "boundObjectRef" => account.map(|_| pod),
        };
        let account = account.unwrap_or("default");
        let path = api.path("serviceaccounts", account) + "/token";
        let issued = api.send(Method::POST, &path, Some(&object! { "spec" => spec })).await?;
        issued
            .str_at(&["status", "token"])
            .map(str::to_owned)
            .with_context(|| format!("there is no service account {account}"))
    }

    /// Returns the value of a `fieldRef` or a `resourceFieldRef` of the downward API.
    pub(crate) async fn downward(&self, api: &Api, source: &Value) -> Result<String> {
        if let Some(reference) = source.get("resourceFieldRef") {
            return self.resource(api, reference).await;
        }
        let path = source.str_at(&["fieldRef", "fieldPath"]).context("this kind of source is not supported")?;
        if path.starts_with("status.") {
            // These are the pod's and the node's addresses, which a program may bind or dial.
            return Ok("127.0.0.1".to_owned());
        }
        let (path, key) = path.split_once("['").map_or((path, None), |(path, key)| (path, key.strip_suffix("']")));
        Ok(match self.pod.at(&path.split('.').chain(key).collect::<Vec<_>>()) {
            Some(Value::Object(map)) => map
                .iter()
                .map(|(key, value)| format!("{key}={}", quote(text(value, &[]))))
                .collect::<Vec<_>>()
                .join("\n"),
            value => value.and_then(Value::as_str).unwrap_or_default().to_owned(),
        })
    }

    async fn resource(&self, api: &Api, reference: &Value) -> Result<String> {
        let named =
            items(&self.pod, &["spec", "containers"]).iter().find(|c| c.get("name") == reference.get("containerName"));
        let (list, name) = text(reference, &["resource"]).split_once('.').unwrap_or_default();
        let number = |value: Option<&Value>| {
            let quantity = Quantity::from_value(value?).ok()?;
            Some(if name == "cpu" { quantity.milli_value() } else { quantity.value() }.unsigned_abs())
                .filter(|n| *n > 0)
        };
        let mut amount = number(named.unwrap_or(&self.spec).at(&["resources", list, name]));
        if amount.is_none() && list == "limits" {
            let node = api.get(&format!("/api/v1/nodes/{}", escaped(text(&self.pod, &["spec", "nodeName"])))).await?;
            amount = number(node.at(&["status", "allocatable", name]));
        }
        let divisor = number(reference.get("divisor")).unwrap_or(if name == "cpu" { 1000 } else { 1 });
        Ok(amount.unwrap_or(0).div_ceil(divisor).to_string())
    }
}

/// Returns the data of the Secret or ConfigMap that a reference names. The simulated kubelet has let the container
/// start, so one that is missing counts as empty.
pub(crate) async fn data(api: &Api, resource: &str, reference: &Value) -> Result<BTreeMap<Str, Vec<u8>>> {
    let name = reference.str_at(&["secretName"]).unwrap_or(text(reference, &["name"]));
    let (object, mut all) = (api.get(&api.path(resource, name)).await?, BTreeMap::new());
    for (member, is_encoded) in [("data", resource == "secrets"), ("binaryData", true)] {
        for (key, value) in object.get(member).and_then(Value::as_object).into_iter().flatten() {
            all.insert(
                key.clone(),
                if is_encoded { base64::decode(text(value, &[]))? } else { text(value, &[]).into() },
            );
        }
    }
    Ok(all)
}
