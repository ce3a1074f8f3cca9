//! What Kubernetes 1.37 changes in the simulated and the built-in controllers.

use serde_json::{Value, json};

use super::{CLAIMS, Cluster, PODS, STATEFUL_SETS};

fn template(image: &str, is_ready: bool) -> Value {
    let metadata = json!({"annotations": {"simulation.test/ready": is_ready.to_string()}});
    json!({"spec": {"template": {"metadata": metadata, "spec": {"containers": [{"name": "c", "image": image}]}}}})
}

#[test]
fn stateful_set_replaces_unavailable_pods() {
    let cluster = Cluster::start_with(&["--emulated-version=1.37"]);
    let strategy = json!({"rollingUpdate": {"maxUnavailable": 2}});
    let spec = json!({"replicas": 3, "podManagementPolicy": "Parallel", "updateStrategy": strategy});
    let set = cluster.workload(STATEFUL_SETS, "a", spec);
    cluster.reports(&set, json!({"readyReplicas": 3}));
    cluster.patch(&set, template("broken", false));
    cluster.runs("a", json!(["one", "broken", "broken"]));
    cluster.patch(&set, template("two", true));
    cluster.runs("a", json!(["two", "two", "two"]));

    let set = cluster.workload(STATEFUL_SETS, "b", json!({"updateStrategy": {"type": "OnDelete"}}));
    cluster.reports(&set, json!({"readyReplicas": 1}));
    cluster.patch(&set, template("two", true));
    let updated = cluster.reports(&set, json!({}));
    cluster.0.request("DELETE", &format!("{PODS}/b-0"), None);
    cluster.reports(&set, json!({"currentRevision": updated["status"]["updateRevision"]}));
}

#[test]
fn stateful_set_recreates_all_pods() {
    let cluster = Cluster::start_with(&["--emulated-version=1.37", "--feature-gates=StatefulSetRecreateStrategy=true"]);
    let set = cluster.workload(STATEFUL_SETS, "a", json!({"replicas": 3, "updateStrategy": {"type": "Recreate"}}));
    cluster.reports(&set, json!({"readyReplicas": 3}));
    cluster.patch(&set, template("broken", false));
    cluster.runs("a", json!(["broken"]));
    cluster.reports(&set, json!({"conditions": [{"status": "True", "reason": "RecreateInProgress"}]}));
    cluster.patch(&set, template("two", true));
    cluster
        .reports(&set, json!({"readyReplicas": 3, "conditions": [{"status": "False", "reason": "RecreateCompleted"}]}));
}

#[test]
fn claims_tell_whether_they_are_used() {
    let cluster = Cluster::start_with(&["--emulated-version=1.37"]);
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]});
    let set = cluster.workload(STATEFUL_SETS, "a", spec);
    for (replicas, status) in [(1, "False"), (0, "True"), (1, "False")] {
        cluster.patch(&set, json!({"spec": {"replicas": replicas}}));
        cluster.shows(
            &format!("{CLAIMS}/data-a-0"),
            json!({"status": {"conditions": [{"type": "Unused", "status": status}]}}),
        );
    }
}

#[test]
fn stable_kinds_have_their_controllers() {
    let cluster = Cluster::start_with(&["--emulated-version=1.37"]);
    let bundle = json!({"spec": {"signerName": "kubernetes.io/kube-apiserver-serving"}});
    cluster.shows("/apis/certificates.k8s.io/v1/clustertrustbundles", json!({"items": [bundle]}));
    let migrations = "/apis/storagemigration.k8s.io/v1/storageversionmigrations";
    cluster.0.made(migrations, json!({"metadata": {"name": "m"}, "spec": {"resource": {"resource": "namespaces"}}}));
    let conditions =
        json!([{"type": "Running", "status": "False"}, {"type": "Succeeded", "message": "Migration completed"}]);
    cluster.shows(&format!("{migrations}/m"), json!({"status": {"conditions": conditions}}));
}
