//! The pods and claims of a workload, as its controller would create them.

use std::collections::HashMap;

use apimachinery::{
    Str, Value, array,
    meta::{Meta, kind_of},
    object,
};
use auth::User;
use registry::printer::{flag, int, items};

/// Stands for the hash of a template, with its usual length.
const HASH: &str = "bcdfghjklm";

/// The taints that the pods of a DaemonSet tolerate, with their effects.
const DAEMON_TOLERATIONS: [(&str, &str); 6] = [
    ("not-ready", "NoExecute"),
    ("unreachable", "NoExecute"),
    ("disk-pressure", "NoSchedule"),
    ("memory-pressure", "NoSchedule"),
    ("pid-pressure", "NoSchedule"),
    ("unschedulable", "NoSchedule"),
];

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
        let template = self.object.at(self.template_path())?;
        let mut pod = object! { "apiVersion" => "v1", "kind" => "Pod", "spec" => template.get("spec")?.clone() };
        for field in ["labels", "annotations", "finalizers"] {
            pod.set(&["metadata", field], template.at(&["metadata", field]).cloned());
        }
        let meta = Meta::of(self.object);
        let (kind, name) = match self.kind.as_str() {
            "Deployment" => ("ReplicaSet", format!("{}-{HASH}", super::cut(meta.name(), 242))),
            "CronJob" => ("Job", format!("{}-30000000", meta.name())),
            kind => (kind, meta.name().to_owned()),
        };
        let owner = object! {
            "apiVersion" => self.object.get("apiVersion").cloned(), "kind" => kind, "name" => name.as_str(),
            "uid" => super::STAND_IN_UID, "controller" => true, "blockOwnerDeletion" => true,
        };
        pod.set(&["metadata", "ownerReferences"], array![owner]);
        pod.set(&["metadata", "namespace"], meta.namespace());
        let base = format!("{}-", super::cut(&name, 252));
        pod.set(&["metadata", "name"], super::generated_name(&base, 0));
        pod.set(&["metadata", "generateName"], base);
        match self.kind.as_str() {
            "Deployment" => label(&mut pod, "pod-template-hash", HASH),
            "StatefulSet" => self.give_identity(&mut pod),
            "DaemonSet" => make_daemon(&mut pod),
            "CronJob" => {
                for prefix in ["", "batch.kubernetes.io/"] {
                    label(&mut pod, &format!("{prefix}job-name"), &name);
                    label(&mut pod, &format!("{prefix}controller-uid"), super::STAND_IN_UID);
                }
            }
            _ => {}
        }
        Some(pod)
    }

    /// Returns the claims of a StatefulSet's first pod, in the order of their templates.
    pub(super) fn claims(&self) -> Vec<Value> {
        let claim = |template: &Value| {
            let metadata = object! {
                "namespace" => Meta::of(self.object).namespace(), "name" => self.claim_name(template),
                "labels" => template.at(&["metadata", "labels"]).cloned(),
                "annotations" => template.at(&["metadata", "annotations"]).cloned(),
            };
            let mut claim = object! { "apiVersion" => "v1", "kind" => "PersistentVolumeClaim", "metadata" => metadata };
            claim.set(&["spec"], template.get("spec").cloned());
            let selected = self.object.at(&["spec", "selector", "matchLabels"]).and_then(Value::as_object);
            for (key, value) in selected.into_iter().flatten() {
                claim.set(&["metadata", "labels", key], value.clone());
            }
            claim
        };
        self.claim_templates().iter().map(claim).collect()
    }

    /// Returns the workload's field that a field of its pod comes from.
    pub(super) fn source_of(&self, field: &str, message: &str) -> String {
        let (template, is_set) = (self.template_path().join("."), self.kind == "StatefulSet");
        let is_of_name = message.contains(&format!("\"{}-", Meta::of(self.object).name()));
        match field {
            "" => template,
            "metadata.name" | "metadata.generateName" => "metadata.name".to_owned(),
            "spec.hostname" | "metadata.labels" if is_set && is_of_name => "metadata.name".to_owned(),
            "spec.subdomain" if is_set => "spec.serviceName".to_owned(),
            _ => format!("{template}.{field}"),
        }
    }

    fn claim_templates(&self) -> &'a [Value] {
        items(self.object, &["spec", "volumeClaimTemplates"])
    }

    fn ordinal(&self) -> i64 {
        int(self.object, &["spec", "ordinals", "start"])
    }

    fn claim_name(&self, template: &Value) -> String {
        format!("{}-{}-{}", Meta::of(template).name(), Meta::of(self.object).name(), self.ordinal())
    }

    fn give_identity(&self, pod: &mut Value) {
        let set = Meta::of(self.object).name();
        let name = format!("{set}-{}", self.ordinal());
        label(pod, "statefulset.kubernetes.io/pod-name", &name);
        label(pod, "apps.kubernetes.io/pod-index", &self.ordinal().to_string());
        label(pod, "controller-revision-hash", &format!("{set}-{HASH}"));
        pod.set(&["metadata", "name"], name.as_str());
        pod.set(&["spec", "hostname"], name);
        pod.set(&["spec", "subdomain"], self.object.at(&["spec", "serviceName"]).cloned());
        // The template's volumes keep their indexes, so that errors name the right ones.
        let mut volumes = items(pod, &["spec", "volumes"]).to_vec();
        let own = volumes.iter().enumerate().map(|(index, volume)| (volume.str_at(&["name"]).map(Str::from), index));
        let own: HashMap<_, _> = own.collect();
        for template in self.claim_templates() {
            let (name, source) = (Meta::of(template).name(), object! { "claimName" => self.claim_name(template) });
            let volume = object! { "name" => name, "persistentVolumeClaim" => source };
            match own.get(&Some(name.into())) {
                Some(index) => volumes[*index] = volume,
                None => volumes.push(volume),
            }
        }
        pod.set(&["spec", "volumes"], volumes);
    }
}

fn label(pod: &mut Value, key: &str, value: &str) {
    pod.set(&["metadata", "labels", key], value);
}

fn make_daemon(pod: &mut Value) {
    label(pod, "controller-revision-hash", HASH);
    label(pod, "pod-template-generation", "1");
    let added = DAEMON_TOLERATIONS.map(|(taint, effect)| {
        object! { "key" => format!("node.kubernetes.io/{taint}"), "operator" => "Exists", "effect" => effect }
    });
    let tolerations = [items(pod, &["spec", "tolerations"]), &added].concat();
    pod.set(&["spec", "tolerations"], tolerations);
}
