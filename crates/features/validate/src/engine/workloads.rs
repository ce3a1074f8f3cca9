//! The pods and claims of a workload, as its controller would create them.

use std::collections::HashSet;

use apimachinery::{
    Str, Value,
    fields::{flag, int, items},
    meta::{Meta, kind_of},
};
use auth::User;
use kube_core::workload_pods as pods;

/// Stands for the hash of a template, with its usual length.
const HASH: &str = "bcdfghjklm";

/// An admitted object whose controller creates pods.
pub(super) struct Workload<'a> {
    object: &'a Value,
    kind: Str,
    /// The service account of the controller.
    controller: &'static str,
}

impl<'a> Workload<'a> {
    pub(super) fn of(object: &'a Value) -> Option<Self> {
        let kind = kind_of(object);
        let controller = match (kind.group.as_str(), kind.kind.as_str()) {
            ("", "ReplicationController") => "replication-controller",
            ("apps", "Deployment" | "ReplicaSet") => "replicaset-controller",
            ("apps", "StatefulSet") => "statefulset-controller",
            ("apps", "DaemonSet") => "daemon-set-controller",
            ("batch", "Job" | "CronJob") => "job-controller",
            _ => return None,
        };
        Some(Workload { object, kind: kind.kind, controller })
    }

    /// Returns the user that creates the pods.
    pub(super) fn user(&self) -> User {
        super::user(&format!("system:serviceaccount:kube-system:{}", self.controller), &[])
    }

    pub(super) fn template_path(&self) -> &'static [&'static str] {
        if self.kind == "CronJob" { &["spec", "jobTemplate", "spec", "template"] } else { &["spec", "template"] }
    }

    /// Returns whether it creates no pods until it is scaled or resumed.
    pub(super) fn is_idle(&self) -> bool {
        let is_zero = |field| self.object.at(&["spec", field]).and_then(Value::as_i64) == Some(0);
        is_zero("replicas") || is_zero("parallelism") || flag(self.object, &["spec", "suspend"])
    }

    /// Returns how many pods it needs at once. Those of a job can wait for one another, and the number of nodes is unknown.
    pub(super) fn replicas(&self) -> i64 {
        if self.kind == "DaemonSet" { 1 } else { int(self.object, &["spec", "replicas"]).max(0) }
    }

    /// Returns how many of those pods its status reports, or `None` if no controller has written that.
    pub(super) fn running(&self) -> Option<i64> {
        let scheduled = int(self.object, &["status", "currentNumberScheduled"]).min(1);
        let running = int(self.object, &["status", "replicas"]).max(scheduled).max(0);
        (running > 0 || int(self.object, &["status", "observedGeneration"]) > 0).then_some(running)
    }

    /// Returns its first pod.
    pub(super) fn pod(&self) -> Option<Value> {
        let template = self.object.at(self.template_path()).filter(|template| template.get("spec").is_some())?;
        let meta = Meta::of(self.object);
        let (kind, name) = match self.kind.as_str() {
            "Deployment" => ("ReplicaSet", format!("{}-{HASH}", super::cut(meta.name(), 242))),
            "CronJob" => ("Job", format!("{}-30000000", meta.name())),
            kind => (kind, meta.name().to_owned()),
        };
        let owner = pods::controller_reference(self.object.str_at(&["apiVersion"])?, kind, &name, super::STAND_IN_UID);
        let mut pod = pods::from_template(template, owner.clone());
        match kind {
            "ReplicaSet" if self.kind == "Deployment" => label(&mut pod, "pod-template-hash", HASH),
            "StatefulSet" => pod = pods::numbered(pod, self.object, self.ordinal(), &format!("{name}-{HASH}")),
            "DaemonSet" => {
                pod = pods::pinned(pods::from_template(&pods::daemon_template(self.object, HASH), owner), "node")
            }
            "Job" => pod = self.of_job(pod, &name),
            _ => {}
        }
        let base = format!("{}-", super::cut(Meta::of(&pod).generate_name().strip_suffix('-')?, 252));
        if Meta::of(&pod).name().is_empty() {
            pod.set(&["metadata", "name"], super::generated_name(&base, 0));
        }
        pod.set(&["metadata", "generateName"], base);
        pod.set(&["metadata", "namespace"], meta.namespace());
        Some(pod)
    }

    fn of_job(&self, mut pod: Value, name: &str) -> Value {
        let planned = self.object.at(&["spec", "jobTemplate"]);
        // The server adds these to the template of a Job that it stores.
        for prefix in ["", "batch.kubernetes.io/"].into_iter().filter(|_| planned.is_some()) {
            label(&mut pod, &format!("{prefix}job-name"), name);
            label(&mut pod, &format!("{prefix}controller-uid"), super::STAND_IN_UID);
        }
        let job = planned.unwrap_or(self.object);
        if job.str_at(&["spec", "completionMode"]) == Some("Indexed") {
            pod = pods::indexed(pod, name, 0);
        }
        if job.at(&["spec", "backoffLimitPerIndex"]).is_some() {
            pod.set(&["metadata", "annotations", pods::INDEX_FAILURES], "0");
        }
        pods::tracked(pod)
    }

    /// Returns the claims of a StatefulSet's first pod, in the order of their templates.
    pub(super) fn claims(&self) -> Vec<Value> {
        let pod = format!("{}-{}", Meta::of(self.object).name(), self.ordinal());
        self.claim_templates().iter().map(|template| pods::claim(self.object, template, &pod)).collect()
    }

    /// Returns the workload's field that a field of its pod comes from. `value` is the one that was refused.
    pub(super) fn source_of(&self, field: &str, value: Option<&str>) -> String {
        let (template, is_set) = (self.template_path().join("."), self.kind == "StatefulSet");
        let is_of_name = value.is_some_and(|value| value.starts_with(&format!("{}-", Meta::of(self.object).name())));
        match field {
            "" => template,
            "metadata.name" | "metadata.generateName" => "metadata.name".to_owned(),
            "spec.hostname" | "metadata.labels" if is_set && is_of_name => "metadata.name".to_owned(),
            "spec.subdomain" if is_set => "spec.serviceName".to_owned(),
            _ => self.source_of_volume(field).unwrap_or_else(|| format!("{template}.{field}")),
        }
    }

    fn claim_templates(&self) -> &'a [Value] {
        items(self.object, &["spec", "volumeClaimTemplates"])
    }

    fn ordinal(&self) -> i64 {
        int(self.object, &["spec", "ordinals", "start"])
    }

    /// Returns the source of a field in a volume of a StatefulSet's pod, whose claims come first.
    fn source_of_volume(&self, field: &str) -> Option<String> {
        let (index, rest) = field.strip_prefix("spec.volumes[")?.split_once(']')?;
        let Some(index) = index.parse::<usize>().ok()?.checked_sub(self.claim_templates().len()) else {
            return Some(format!("spec.volumeClaimTemplates[{index}].metadata.name"));
        };
        let claimed: HashSet<_> = self.claim_templates().iter().map(|claim| Some(Meta::of(claim).name())).collect();
        let written = items(self.object, &["spec", "template", "spec", "volumes"]).iter().enumerate();
        let (index, _) = written.filter(|(_, volume)| !claimed.contains(&volume.str_at(&["name"]))).nth(index)?;
        Some(format!("spec.template.spec.volumes[{index}]{rest}"))
    }
}

fn label(pod: &mut Value, key: &str, value: &str) {
    pod.set(&["metadata", "labels", key], value);
}
