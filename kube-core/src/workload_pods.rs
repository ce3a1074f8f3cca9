//! The pods and claims that the controllers of workloads make from templates. The simulation creates them, and
//! `validate` checks them.

use std::collections::HashSet;

use apimachinery::{
    Value, array,
    fields::{flag, items},
    meta::Meta,
    object,
};

/// The finalizer that keeps a pod until its Job has counted it.
pub const TRACKING: &str = "batch.kubernetes.io/job-tracking";
/// The label with the revision of a StatefulSet's or DaemonSet's pod.
pub const REVISION: &str = "controller-revision-hash";
/// The annotation and label with the index of a Job's pod.
pub const INDEX: &str = "batch.kubernetes.io/job-completion-index";
/// The annotation with the number of pods of the same index that failed before.
pub const INDEX_FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
/// The label with the name of a StatefulSet's pod.
pub const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

/// The length to which `generateName` is cut.
const PREFIX_LENGTH: usize = 58;
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";

/// The taints under `node.kubernetes.io/` that every daemon tolerates. The last is only for the host's network.
const TOLERATED: [(&str, &str); 7] = [
    ("not-ready", "NoExecute"),
    ("unreachable", "NoExecute"),
    ("disk-pressure", "NoSchedule"),
    ("memory-pressure", "NoSchedule"),
    ("pid-pressure", "NoSchedule"),
    ("unschedulable", "NoSchedule"),
    ("network-unavailable", "NoSchedule"),
];

/// Returns the reference to its controller that a dependent has.
pub fn controller_reference(api_version: &str, kind: &str, name: &str, uid: &str) -> Value {
    object! {
        "apiVersion" => api_version, "kind" => kind, "name" => name, "uid" => uid,
        "controller" => true, "blockOwnerDeletion" => true,
    }
}

/// Returns a pod of the controller that `owner` refers to.
pub fn from_template(template: &Value, owner: Value) -> Value {
    let metadata = object! {
        "generateName" => format!("{}-", owner.str_at(&["name"]).unwrap_or_default()),
        "labels" => template.at(&["metadata", "labels"]).cloned(),
        "annotations" => template.at(&["metadata", "annotations"]).cloned(),
        "finalizers" => template.at(&["metadata", "finalizers"]).cloned(),
        "ownerReferences" => array![owner],
    };
    object! { "apiVersion" => "v1", "kind" => "Pod", "metadata" => metadata, "spec" => template.get("spec").cloned() }
}

/// Gives a Job's pod the finalizer [`TRACKING`].
pub fn tracked(mut pod: Value) -> Value {
    let others = items(&pod, &["metadata", "finalizers"]).iter().filter(|name| name.as_str() != Some(TRACKING));
    let finalizers: Value = others.cloned().chain([TRACKING.into()]).collect();
    pod.set(&["metadata", "finalizers"], finalizers);
    pod
}

/// Gives a Job's pod its completion index.
pub fn indexed(mut pod: Value, job: &str, index: i64) -> Value {
    let suffix = format!("-{index}-");
    let prefix = job.get(..PREFIX_LENGTH - suffix.len()).unwrap_or(job);
    pod.set(&["metadata", "generateName"], format!("{prefix}{suffix}"));
    pod.set(&["metadata", "annotations", INDEX], index.to_string());
    pod.set(&["metadata", "labels", INDEX], index.to_string());
    pod.set(&["spec", "hostname"], format!("{job}-{index}"));
    let source = object! { "fieldRef" => object! { "fieldPath" => format!("metadata.labels['{INDEX}']") } };
    let variable = object! { "name" => INDEX_VARIABLE, "valueFrom" => source };
    for list in ["initContainers", "containers"] {
        for container in pod.at_mut(&["spec", list]).as_array_mut().into_iter().flatten() {
            let mut variables = items(container, &["env"]).to_vec();
            if !variables.iter().any(|known| known.str_at(&["name"]) == Some(INDEX_VARIABLE)) {
                variables.push(variable.clone());
                container.set(&["env"], variables);
            }
        }
    }
    pod
}

/// Returns a DaemonSet's template, with the labels and tolerations that its pods get.
pub fn daemon_template(set: &Value, revision: &str) -> Value {
    let mut template = set.at(&["spec", "template"]).cloned().unwrap_or_default();
    template.set(&["metadata", "labels", REVISION], revision);
    if let Some(generation) = set.at(&["metadata", "annotations", "deprecated.daemonset.template.generation"]) {
        template.set(&["metadata", "labels", "pod-template-generation"], generation.clone());
    }
    let mut tolerations = items(&template, &["spec", "tolerations"]).to_vec();
    for (name, effect) in &TOLERATED[..TOLERATED.len() - usize::from(!flag(&template, &["spec", "hostNetwork"]))] {
        let new =
            object! { "key" => format!("node.kubernetes.io/{name}"), "operator" => "Exists", "effect" => *effect };
        let is_same = |old: &Value| ["key", "operator", "effect"].iter().all(|field| old.get(field) == new.get(field));
        match tolerations.iter().position(is_same) {
            Some(old) => tolerations[old] = new,
            None => tolerations.push(new),
        }
    }
    template.set(&["spec", "tolerations"], tolerations);
    template
}

/// Lets the scheduler bind a DaemonSet's pod to this node only.
pub fn pinned(mut pod: Value, node: &str) -> Value {
    let field = object! { "key" => "metadata.name", "operator" => "In", "values" => array![node] };
    let required = object! { "nodeSelectorTerms" => array![object! { "matchFields" => array![field] }] };
    pod.set(&["spec", "affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution"], required);
    pod
}

/// Returns the labels that identify a StatefulSet's pod.
pub fn identity(name: &str, ordinal: i64) -> Value {
    object! { POD_NAME => name, "apps.kubernetes.io/pod-index" => ordinal.to_string() }
}

/// Gives a StatefulSet's pod its name, labels and claims. The claims come before the volumes that they do not replace.
pub fn numbered(mut pod: Value, set: &Value, ordinal: i64, revision: &str) -> Value {
    let name = format!("{}-{ordinal}", Meta::of(set).name());
    pod.set(&["metadata", "name"], name.as_str());
    pod.set(&["metadata", "labels", REVISION], revision);
    add_labels(&mut pod, Some(&identity(&name, ordinal)));
    let templates = items(set, &["spec", "volumeClaimTemplates"]);
    let claims = templates.iter().map(|template| {
        let source = object! { "claimName" => claim_name(template, &name) };
        object! { "name" => Meta::of(template).name(), "persistentVolumeClaim" => source }
    });
    let claimed: HashSet<_> = templates.iter().map(|template| Some(Meta::of(template).name())).collect();
    let others = items(&pod, &["spec", "volumes"]).iter().filter(|volume| !claimed.contains(&volume.str_at(&["name"])));
    let volumes: Value = claims.chain(others.cloned()).collect();
    pod.set(&["spec", "volumes"], volumes);
    pod.set(&["spec", "subdomain"], set.str_at(&["spec", "serviceName"]).unwrap_or_default());
    pod.set(&["spec", "hostname"], name);
    pod
}

/// Returns the name of the claim that a StatefulSet's pod gets from a template.
pub fn claim_name(template: &Value, pod: &str) -> String {
    format!("{}-{pod}", Meta::of(template).name())
}

/// Returns that claim.
pub fn claim(set: &Value, template: &Value, pod: &str) -> Value {
    let mut claim = object! {
        "apiVersion" => "v1", "kind" => "PersistentVolumeClaim",
        "metadata" => template.get("metadata").cloned(), "spec" => template.get("spec").cloned(),
    };
    claim.set(&["metadata", "name"], claim_name(template, pod));
    claim.set(&["metadata", "namespace"], Meta::of(set).namespace());
    add_labels(&mut claim, set.at(&["spec", "selector", "matchLabels"]));
    claim
}

fn add_labels(object: &mut Value, labels: Option<&Value>) {
    for (label, value) in labels.and_then(Value::as_object).into_iter().flatten() {
        object.set(&["metadata", "labels", label], value.clone());
    }
}
