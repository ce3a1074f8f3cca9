//! A workload's pods, and the container that the program stands in for.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use apimachinery::{
    Str, Value,
    codec::base64,
    fields::{items, text},
    go_text::quote,
    meta::{LabelSelector, Meta, Quantity},
    object,
};
use http::Method;
use kube_core::simulated::Takeover;

use crate::{
    api::{Api, escaped},
    options::RunAs,
};

/// Each kind's resource and short name.
const KINDS: [(&str, &str); 5] =
    [("deployments", "deploy"), ("statefulsets", "sts"), ("daemonsets", "ds"), ("replicasets", "rs"), ("pods", "po")];
/// A token ends with its pod, and need not be renewed before.
const TOKEN_SECONDS: i64 = 365 * 24 * 3600;

pub(crate) struct Workload {
    /// What the simulated kubelets are told.
    pub(crate) takeover: Takeover,
    path: String,
    /// The query for its pods.
    query: String,
    /// Its pods, from the oldest.
    pub(crate) pods: Vec<Value>,
    /// The number of each revision of a Deployment, by its hash. A rollback makes an old one the newest.
    revisions: BTreeMap<String, u64>,
}

impl Workload {
    pub(crate) async fn find(api: &Api, RunAs { workload, container, .. }: &RunAs) -> Result<Self> {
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
        let (path, namespace) = (format!("{collection}/{}", escaped(name)), api.namespace.clone());
        let found = api.get(&path).await?;
        ensure!(!found.is_null(), "there is no {workload} in the namespace {namespace}");
        let query = match found.at(&["spec", "selector"]) {
            Some(selector) => format!("labelSelector={}", escaped(&LabelSelector::from_value(selector)?.to_string())),
            None => format!("fieldSelector=metadata.name%3D{}", escaped(name)),
        };
        let template = found.at(&["spec", "template"]).unwrap_or(&found);
        let chosen = container.as_deref().or(Meta::of(template).annotation("kubectl.kubernetes.io/default-container"));
        let mut names = items(template, &["spec", "containers"]).iter().map(|spec| text(spec, &["name"]));
        let container = names.find(|name| chosen.is_none_or(|chosen| chosen == *name));
        let container =
            container.with_context(|| format!("{workload} has no container {:?}", chosen.unwrap_or_default()))?;
        let takeover = Takeover {
            namespace,
            kind: text(&found, &["kind"]).to_owned(),
            name: name.to_owned(),
            uid: Meta::of(&found).uid().to_owned(),
            container: container.to_owned(),
            ..Takeover::default()
        };
        Ok(Workload { takeover, path, query, pods: Vec::new(), revisions: BTreeMap::new() })
    }

    async fn list(&self, api: &Api, version: &str, resource: &str) -> Result<Vec<Value>> {
        Ok(items(&api.get(&format!("{}?{}", api.collection(version, resource), self.query)).await?, &["items"])
            .to_vec())
    }

    pub(crate) async fn refresh(&mut self, api: &Api) -> Result<()> {
        let mut pods = self.list(api, "api/v1", "pods").await?;
        pods.retain(|pod| self.takeover.covers(pod));
        if let Some(uid) = api.get(&self.path).await?.str_at(&["metadata", "uid"]) {
            uid.clone_into(&mut self.takeover.uid);
        }
        if self.takeover.kind == "Deployment" && pods.iter().any(|pod| revision(pod) != revision(&pods[0])) {
            let sets = self.list(api, "apis/apps/v1", "replicasets").await?;
            let number = |set: &Value| Meta::of(set).annotation("deployment.kubernetes.io/revision")?.parse().ok();
            self.revisions = sets.iter().filter_map(|set| Some((revision(set).to_owned(), number(set)?))).collect();
        }
        // Within one second, only the order of their appearance tells which is newer.
        let known: BTreeMap<&str, usize> = self.pods.iter().map(|pod| Meta::of(pod).uid()).zip(0..).collect();
        pods.sort_by_cached_key(|pod| {
            let place = known.get(Meta::of(pod).uid()).copied().unwrap_or(usize::MAX);
            (place, Str::from(text(pod, &["metadata", "creationTimestamp"])))
        });
        self.pods = pods;
        Ok(())
    }

    /// Returns the container in each pod that is not ending.
    fn containers(&self) -> impl DoubleEndedIterator<Item = Container> {
        let has_ended = |pod: &Value| ["Succeeded", "Failed"].contains(&text(pod, &["status", "phase"]));
        self.pods.iter().filter(move |pod| !Meta::of(pod).is_terminating() && !has_ended(pod)).filter_map(|pod| {
            let spec = items(pod, &["spec", "containers"])
                .iter()
                .find(|spec| text(spec, &["name"]) == self.takeover.container)?;
            Some(Container { pod: pod.clone(), spec: spec.clone() })
        })
    }

    /// Returns where the program belongs: in the newest revision that can run, and there in its own or the oldest pod.
    pub(crate) fn wanted(&self) -> Option<Container> {
        let able: Vec<_> = self.containers().filter(Container::can_run).collect();
        let newest =
            able.iter().map(|container| revision(&container.pod)).max_by_key(|hash| self.revisions.get(*hash))?;
        let candidates = able.iter().filter(|container| revision(&container.pod) == newest);
        candidates.min_by_key(|container| Meta::of(&container.pod).uid() != self.takeover.own_pod).cloned()
    }

    /// Returns the grace period, if the program must leave this container.
    pub(crate) fn notice(&self, own: &Container) -> Option<Duration> {
        let is_own = |pod: &Value| Meta::of(pod).uid() == Meta::of(&own.pod).uid();
        if self.wanted().is_some_and(|wanted| is_own(&wanted.pod) && wanted.spec.get("image") == own.spec.get("image"))
        {
            return None;
        }
        let Some(pod) = self.pods.iter().find(|pod| is_own(pod)) else { return Some(Duration::ZERO) };
        let given = Meta::of(pod).deletion_grace_period_seconds();
        Some(given.map_or(own.grace(), |seconds| Duration::from_secs(seconds.unsigned_abs())))
    }

    /// Lets the program answer for the pods that can run. None of them is of a newer revision than the wanted one.
    pub(crate) fn serve_all(&mut self) {
        let able = self.containers().filter(Container::can_run);
        self.takeover.pods = able.map(|container| Meta::of(&container.pod).uid().to_owned()).collect();
    }

    pub(crate) fn has_running_container(&self) -> bool {
        self.containers().any(|container| container.status().at(&["state", "running"]).is_some())
    }

    /// Returns why the newest pod cannot run, if its status says so.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let newest = self.containers().next_back();
        let (pod, state) = match &newest {
            Some(container) => (&container.pod, container.status().at(&["state", "waiting"])?),
            None => self.pods.last().and_then(|pod| Some((pod, pod.get("status")?)))?,
        };
        // That is the last run's exit, which the kubelet is about to clear.
        if text(state, &["reason"]) == "CrashLoopBackOff" {
            return None;
        }
        Some(format!("pod {}: {}: {}", Meta::of(pod).name(), text(state, &["reason"]), state.str_at(&["message"])?))
    }
}

/// Returns the hash of a pod's or a ReplicaSet's template.
fn revision(object: &Value) -> &str {
    let label = |name| object.str_at(&["metadata", "labels", name]);
    label("pod-template-hash").or(label("controller-revision-hash")).unwrap_or_default()
}

#[derive(Clone)]
pub(crate) struct Container {
    pub(crate) pod: Value,
    pub(crate) spec: Value,
}

impl Container {
    pub(crate) fn status(&self) -> &Value {
        let mut statuses = items(&self.pod, &["status", "containerStatuses"]).iter();
        statuses.find(|status| status.get("name") == self.spec.get("name")).unwrap_or(&Value::Null)
    }

    /// Returns whether a simulated kubelet has started it, or would but for the program.
    fn can_run(&self) -> bool {
        let status = self.status();
        text(status, &["state", "waiting", "reason"]) == Takeover::WAITING
            || status.at(&["state", "running"]).is_some() && text(status, &["containerID"]).starts_with("simulated://")
    }

    pub(crate) fn grace(&self) -> Duration {
        let seconds = self.pod.at(&["spec", "terminationGracePeriodSeconds"]).and_then(Value::as_i64);
        Duration::from_secs(seconds.unwrap_or(0).unsigned_abs())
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

/// Returns the data in some members of the Secret or ConfigMap that a reference names. The simulated kubelet has let the
/// container start, so one that is missing counts as empty.
pub(crate) async fn data(
    api: &Api,
    resource: &str,
    reference: &Value,
    members: &[&str],
) -> Result<BTreeMap<Str, Vec<u8>>> {
    let name = reference.str_at(&["secretName"]).unwrap_or(text(reference, &["name"]));
    let (object, mut all) = (api.get(&api.path(resource, name)).await?, BTreeMap::new());
    for member in members {
        let is_encoded = resource == "secrets" || *member == "binaryData";
        for (key, value) in object.get(member).and_then(Value::as_object).into_iter().flatten() {
            all.insert(
                key.clone(),
                if is_encoded { base64::decode(text(value, &[]))? } else { text(value, &[]).into() },
            );
        }
    }
    Ok(all)
}
