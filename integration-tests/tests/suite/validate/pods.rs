//! The pods and claims that workloads would create.

use super::{check, check_files, governance::policy};

/// Returns a workload with further members in its spec and in its pod's. Its template is on a line with a comment.
fn workload(kind: &str, name: &str, spec: &str, pod: &str, comment: &str) -> String {
    let (version, selector, restart) = match kind {
        "Job" | "CronJob" => ("batch/v1", String::new(), "Never"),
        "ReplicationController" => ("v1", String::new(), "Always"),
        _ => ("apps/v1", format!("selector: {{matchLabels: {{app: {name}}}}},"), "Always"),
    };
    let (open, close) = if kind == "CronJob" { ("schedule: '@daily', jobTemplate: {spec: {", "}}") } else { ("", "") };
    let container = "{name: a, image: a, resources: {limits: {cpu: 1}}}";
    format!(
        "
---
{{apiVersion: {version}, kind: {kind}, metadata: {{name: {name}}}, spec: {{{selector} {spec} {open}
  template: {{metadata: {{labels: {{app: {name}}}}}, spec: {{{pod} restartPolicy: {restart}, containers: [{container}]}}}} {comment}
  {close}}}}}"
    )
}

fn quota(hard: &str) -> String {
    format!("{{apiVersion: v1, kind: ResourceQuota, metadata: {{name: a}}, spec: {{hard: {hard}}}}}")
}

#[test]
fn pods_of_every_kind_are_admitted() {
    let mut manifests = "
{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {pod-security.kubernetes.io/enforce: baseline}}}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: a}, spec: {limits: [{type: Container, max: {cpu: 500m}}]}}"
        .to_owned();
    for kind in ["Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job", "CronJob"] {
        manifests += &workload(kind, "a", "", "hostPID: true,", "# error: violates PodSecurity # error: maximum cpu");
    }
    manifests += &workload("Deployment", "idle", "replicas: 0,", "", "# warning: maximum cpu");
    check(&manifests, &[]);
}

#[test]
fn controllers_create_the_pods() {
    let rule =
        "validations: [{expression: \"request.userInfo.username.endsWith(':job-controller')\", message: only jobs}]";
    let workloads = workload("CronJob", "a", "", "", "") + &workload("Deployment", "a", "", "", "# error: only jobs");
    check(&(policy("a", "pods", rule, "") + &workloads), &[]);
}

#[test]
fn replicas_share_quotas() {
    let manifests = quota("{limits.cpu: 5}")
        + &workload("Deployment", "a", "replicas: 3,", "", "")
        + &workload("Job", "a", "parallelism: 9,", "", "")
        + &workload("Deployment", "b", "replicas: 2000000000,", "", "# error: only 2 of 2000000000 would be created")
        + &workload(
            "Deployment",
            "c",
            "",
            "",
            "# error: exceeded quota: a, requested: limits.cpu=1, used: limits.cpu=5",
        );
    check(&manifests, &[]);
}

#[test]
fn replaced_pods_free_their_quota() {
    let exported = |text: String, status: &str| {
        text.replacen("{name: a}", &format!("{{name: a, namespace: default, uid: u}}, status: {status}"), 1)
    };
    let quota = exported(quota("{pods: 4}"), "{hard: {pods: 4}, used: {pods: 4}}");
    let written = workload("Deployment", "a", "replicas: 3,", "", "");
    let manifests = workload("Deployment", "a", "replicas: 4,", "", "# error: only 3 of 4");
    for old in [exported(written.clone(), "{replicas: 3}"), written] {
        let files = [("in.yaml", manifests.as_str()), ("quota.yaml", &quota), ("old.yaml", &old)];
        check_files(&files, &["--with=quota.yaml", "--against=old.yaml"]);
    }
}

#[test]
fn stateful_sets_are_checked_in_full() {
    let claims = "replicas: 3,
  volumeClaimTemplates: [{metadata: {name: data}, # error: only 2 of 3
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}],";
    let long = workload("StatefulSet", &"a".repeat(55), "", "", "");
    let long = long.replacen("\n  template", " # error: no more than 63\n  template", 1);
    check(&(quota("{requests.storage: 2Gi}") + &workload("StatefulSet", "a", claims, "", "") + &long), &[]);
}

#[test]
fn missing_references_are_named() {
    let pod = "
apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  serviceAccountName: absent # error: not found
  priorityClassName: absent # error: no PriorityClass
  containers: [{name: a, image: a}]
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: present}}";
    let workloads = workload("Deployment", "a", "", "serviceAccountName: present,", "")
        + &workload("Deployment", "b", "", "serviceAccountName: absent,", "# unchecked: unless the cluster has it");
    check(&format!("{pod}{workloads}"), &[]);
}
