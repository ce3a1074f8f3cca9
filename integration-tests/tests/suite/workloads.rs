//! Workloads on simulated nodes (`--simulate-nodes`).

mod release_changes;

use std::time::Duration;

use integration_tests::{Server, poll, send};
use serde_json::{Value, json};

const SNAPSHOT: &str = "/debug/storage/snapshot";
const PODS: &str = "/api/v1/namespaces/default/pods";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
const CONTROLLERS: &str = "/api/v1/namespaces/default/replicationcontrollers";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const REPLICA_SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
const STATEFUL_SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
const DAEMON_SETS: &str = "/apis/apps/v1/namespaces/default/daemonsets";
const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const CRON_JOBS: &str = "/apis/batch/v1/namespaces/default/cronjobs";

struct Cluster(Server);

impl Cluster {
    fn start() -> Self {
        Self::start_with(&[])
    }

    fn start_with(flags: &[&str]) -> Self {
        let mut server = Server::prepare();
        server.set_arguments(&[&["--simulate-nodes=3", "--controllers=*"], flags].concat());
        server.run();
        let account = "/api/v1/namespaces/default/serviceaccounts/default";
        server.in_the_end("pods find an account", || server.request("GET", account, None).status == 200);
        Cluster(server)
    }

    /// Creates a workload whose pods have the label `app` with its name, and returns its path.
    fn workload(&self, collection: &str, name: &str, mut spec: Value) -> String {
        spec["template"]["metadata"]["labels"] = json!({"app": name});
        spec["template"]["spec"]["containers"] = json!([{"name": "c", "image": "one"}]);
        match collection {
            JOBS => spec["template"]["spec"]["restartPolicy"] = json!("Never"),
            CONTROLLERS => {}
            _ => spec["selector"] = json!({"matchLabels": {"app": name}}),
        }
        self.0.made(collection, json!({"metadata": {"name": name}, "spec": spec}));
        format!("{collection}/{name}")
    }

    fn get(&self, path: &str) -> Value {
        self.0.request("GET", path, None).json()
    }

    fn patch(&self, path: &str, patch: Value) {
        let reply = self.0.request("PATCH", path, Some(&patch));
        assert_eq!(reply.status, 200, "{}", reply.text());
    }

    fn delete(&self, path: &str, propagation: &str) {
        let reply = self.0.request("DELETE", path, Some(&json!({"propagationPolicy": propagation})));
        assert!(reply.status < 300, "{}", reply.text());
        self.shows(path, json!({"code": 404}));
    }

    fn until(&self, path: &str, expected: &Value, holds: impl Fn(&Value) -> bool) -> Value {
        let mut found = Value::Null;
        let has_held = poll(Duration::from_millis(20), Duration::from_secs(60), || {
            found = self.get(path);
            holds(&found)
        });
        assert!(has_held, "{path} lacks {expected}:\n{found}\n{}", self.0.log());
        found
    }

    /// Waits until an object has these fields, and returns it.
    fn shows(&self, path: &str, expected: Value) -> Value {
        self.until(path, &expected, |found| contains(found, &expected))
    }

    /// Waits until the controller has seen the latest spec, and reports this status.
    fn reports(&self, path: &str, mut status: Value) -> Value {
        status["observedGeneration"] = self.get(path)["metadata"]["generation"].clone();
        self.shows(path, json!({"status": status}))
    }

    /// Waits until the objects with the label `app` have exactly these values in a field, in any order.
    fn lists(&self, collection: &str, app: &str, field: &str, expected: Value) -> Vec<Value> {
        let sorted = |mut values: Vec<Value>| {
            values.sort_by_key(Value::to_string);
            values
        };
        let wanted = sorted(expected.as_array().expect("a list").clone());
        let list = self.until(&format!("{collection}?labelSelector=app%3D{app}"), &expected, |list| {
            let items = list["items"].as_array().expect("a list").iter();
            sorted(items.map(|item| item.pointer(field).cloned().unwrap_or_default()).collect()) == wanted
        });
        list["items"].as_array().expect("a list").clone()
    }

    fn runs(&self, app: &str, images: Value) -> Vec<Value> {
        self.lists(PODS, app, "/spec/containers/0/image", images)
    }

    fn tells(&self, name: &str, event: Value) {
        let events = format!("/api/v1/namespaces/default/events?fieldSelector=involvedObject.name%3D{name}");
        self.shows(&events, json!({"items": [event]}));
    }

    fn never_told(&self, reason: &str) {
        let events = self.get(&format!("/api/v1/namespaces/default/events?fieldSelector=reason%3D{reason}"));
        assert_eq!(events["items"], json!([]));
    }
}

/// Returns whether `found` has the members of `expected`, and a match for each item of its lists.
fn contains(found: &Value, expected: &Value) -> bool {
    match expected {
        Value::Object(members) => members.iter().all(|(name, member)| contains(&found[name], member)),
        Value::Array(items) => {
            items.iter().all(|item| found.as_array().is_some_and(|found| found.iter().any(|one| contains(one, item))))
        }
        _ => found == expected,
    }
}

fn image(image: &str) -> Value {
    json!({"spec": {"template": {"spec": {"containers": [{"name": "c", "image": image}]}}}})
}

/// Returns a template whose pods behave as the annotation `simulation.test/NAME` says.
fn behaving(name: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {format!("simulation.test/{name}"): value}}})
}

fn because(kind: &str, reason: &str) -> Value {
    json!({"conditions": [{"type": kind, "reason": reason}]})
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().expect("a name")
}

#[test]
fn deployments_roll_out_and_back() {
    const REVISION: &str = "/metadata/annotations/deployment.kubernetes.io~1revision";
    let cluster = Cluster::start();
    let web = cluster.workload(DEPLOYMENTS, "web", json!({"replicas": 3, "revisionHistoryLimit": 1}));
    cluster.reports(&web, because("Progressing", "NewReplicaSetAvailable"));
    let first = cluster.lists(REPLICA_SETS, "web", REVISION, json!(["1"])).remove(0);
    let first = name(&first);
    cluster.lists(PODS, "web", "/metadata/ownerReferences/0/name", json!([first, first, first]));
    cluster.tells("web", json!({"message": format!("Scaled up replica set {first} from 0 to 3")}));

    cluster.patch(&web, image("two"));
    cluster.runs("web", json!(["two", "two", "two"]));
    cluster.patch(&web, image("one"));
    cluster.runs("web", json!(["one", "one", "one"]));
    let annotations =
        json!({"deployment.kubernetes.io/revision": "3", "deployment.kubernetes.io/revision-history": "1"});
    cluster.shows(&format!("{REPLICA_SETS}/{first}"), json!({"metadata": {"annotations": annotations}}));

    // While it is paused, it scales but does not roll.
    cluster.patch(&web, json!({"spec": {"paused": true, "replicas": 2, "template": behaving("ready", "false")}}));
    cluster.reports(&web, json!({"replicas": 2, "updatedReplicas": null}));
    cluster.reports(&web, because("Progressing", "DeploymentPaused"));
    cluster.patch(&web, json!({"spec": {"paused": false, "progressDeadlineSeconds": 1}}));
    cluster.reports(&web, because("Progressing", "ProgressDeadlineExceeded"));
    cluster.reports(&web, json!({"replicas": 3, "updatedReplicas": 1, "availableReplicas": 2}));

    // Recreate waits until the old pods are gone.
    let held = cluster.runs("web", json!(["one", "one", "one"])).remove(0);
    let held = format!("{PODS}/{}", name(&held));
    cluster.patch(&held, behaving("stop-delay", "30s"));
    let strategy = json!({"type": "Recreate", "rollingUpdate": null});
    let template = json!({"metadata": {"annotations": {"simulation.test/ready": null, "fixed": "yes"}}});
    cluster.patch(&web, json!({"spec": {"strategy": strategy, "template": template}}));
    cluster.reports(&web, json!({"replicas": null, "terminatingReplicas": 1}));
    cluster.lists(REPLICA_SETS, "web", REVISION, json!(["3", "4"]));
    cluster.0.request("DELETE", &format!("{held}?gracePeriodSeconds=0"), None);
    cluster.reports(&web, json!({"updatedReplicas": 2, "availableReplicas": 2}));
    cluster.lists(REPLICA_SETS, "web", REVISION, json!(["4", "5"]));
    cluster.delete(&web, "Foreground");
    cluster.runs("web", json!([]));
}

#[test]
fn replica_sets_adopt_release_and_retry() {
    let mut cluster = Cluster::start();
    cluster.0.made(QUOTAS, json!({"metadata": {"name": "few"}, "spec": {"hard": {"pods": "2"}}}));
    cluster.shows(&format!("{QUOTAS}/few"), json!({"status": {"used": {"pods": "0"}}}));
    let web = cluster.workload(DEPLOYMENTS, "web", json!({"replicas": 3}));
    cluster.reports(&web, because("ReplicaFailure", "FailedCreate"));
    let set = cluster.lists(REPLICA_SETS, "web", "/status/replicas", json!([2])).remove(0);
    cluster.tells(name(&set), json!({"type": "Warning", "reason": "FailedCreate"}));
    cluster.delete(&format!("{QUOTAS}/few"), "Background");
    cluster.reports(&web, json!({"availableReplicas": 3}));
    cluster.lists(REPLICA_SETS, "web", "/status/conditions", json!([null]));

    let pods = cluster.runs("web", json!(["one", "one", "one"]));
    let names: Vec<&str> = pods.iter().map(name).collect();
    cluster.delete(&web, "Orphan");
    cluster.delete(&format!("{REPLICA_SETS}/{}", name(&set)), "Orphan");
    let heir = cluster.workload(CONTROLLERS, "web", json!({"replicas": 3}));
    cluster.reports(&heir, json!({"readyReplicas": 3}));
    cluster.lists(PODS, "web", "/metadata/name", json!(names));
    cluster.patch(&format!("{PODS}/{}", names[0]), json!({"metadata": {"labels": {"app": "other"}}}));
    cluster.lists(PODS, "other", "/metadata/ownerReferences", json!([null]));
    let saved = cluster.runs("web", json!(["one", "one", "one"]));
    let snapshot = cluster.0.request("GET", SNAPSHOT, None).body;

    // Neither a crash while pods are created nor a restore leaves one too many.
    cluster.patch(&heir, json!({"spec": {"replicas": 40}}));
    cluster.until(PODS, &json!("more pods"), |list| list["items"].as_array().expect("a list").len() > 4);
    cluster.0.kill();
    cluster.0.run();
    cluster.reports(&heir, json!({"replicas": 40, "readyReplicas": 40}));
    cluster.never_told("SuccessfulDelete");
    assert_eq!(send(cluster.0.port(), "PUT", SNAPSHOT, "", &snapshot).expect("an answer").status, 200);
    cluster.lists(PODS, "web", "/metadata/name", saved.iter().map(name).collect());
    cluster.patch(&heir, json!({"spec": {"replicas": 4}}));
    cluster.reports(&heir, json!({"replicas": 4, "readyReplicas": 4}));
    cluster.never_told("SuccessfulDelete");
}

#[test]
fn stateful_sets_keep_order_and_claims() {
    let cluster = Cluster::start();
    let storage = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({
        "replicas": 3, "serviceName": "peers", "template": behaving("ready", "false"),
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": storage}],
    });
    let db = cluster.workload(STATEFUL_SETS, "db", spec);
    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data-db-0"}});
    let spec = json!({"hostname": "db-0", "subdomain": "peers", "volumes": [volume]});
    cluster.shows(&format!("{PODS}/db-0"), json!({"spec": spec, "status": {"phase": "Running"}}));
    cluster.lists(PODS, "db", "/metadata/name", json!(["db-0"]));
    cluster.patch(&db, json!({"spec": {"template": {"metadata": {"annotations": null}}}}));
    cluster.patch(&format!("{PODS}/db-0"), json!({"metadata": {"annotations": null}}));
    cluster.reports(&db, json!({"updatedReplicas": 3, "currentReplicas": 3, "availableReplicas": 3}));

    cluster.patch(&db, json!({"spec": {"updateStrategy": {"rollingUpdate": {"partition": 2}}}}));
    cluster.patch(&db, image("two"));
    cluster.reports(&db, json!({"updatedReplicas": 1, "currentReplicas": 2, "availableReplicas": 3}));
    cluster.0.request("DELETE", &format!("{PODS}/db-0?gracePeriodSeconds=0"), None);
    cluster.runs("db", json!(["one", "one", "two"]));
    cluster.patch(&db, image("one"));
    cluster.runs("db", json!(["one", "one", "one"]));
    cluster.lists(REVISIONS, "db", "/revision", json!([1, 3, 4]));

    cluster.patch(&db, json!({"spec": {"replicas": 2}}));
    cluster.runs("db", json!(["one", "one"]));
    let policy = json!({"whenScaled": "Delete", "whenDeleted": "Delete"});
    cluster.patch(&db, json!({"spec": {"replicas": 1, "persistentVolumeClaimRetentionPolicy": policy}}));
    cluster.lists(CLAIMS, "db", "/metadata/name", json!(["data-db-0", "data-db-2"]));
    cluster.delete(&db, "Background");
    cluster.lists(CLAIMS, "db", "/metadata/name", json!(["data-db-2"]));
}

#[test]
fn daemon_sets_follow_nodes() {
    let cluster = Cluster::start();
    let taint = |effect: &str| json!({"spec": {"taints": [{"key": "busy", "effect": effect}]}});
    let agent = cluster.workload(DAEMON_SETS, "agent", json!({}));
    let nodes = json!(["simulated-node-1", "simulated-node-2", "simulated-node-3"]);
    cluster.lists(PODS, "agent", "/spec/nodeName", nodes);
    cluster.patch(&agent, image("two"));
    cluster.runs("agent", json!(["two", "two", "two"]));
    cluster.patch(&agent, json!({"spec": {"updateStrategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}}}));
    cluster.patch(&agent, image("one"));
    cluster.runs("agent", json!(["one", "one", "one"]));
    cluster.lists(REVISIONS, "agent", "/revision", json!([2, 3]));
    cluster.reports(&agent, json!({"updatedNumberScheduled": 3, "numberAvailable": 3}));

    cluster.patch("/api/v1/nodes/simulated-node-1", taint("NoSchedule"));
    cluster.reports(&agent, json!({"desiredNumberScheduled": 2, "numberMisscheduled": 1}));
    cluster.patch("/api/v1/nodes/simulated-node-2", json!({"metadata": {"labels": {"disk": "ssd"}}}));
    cluster.patch(&agent, json!({"spec": {"template": {"spec": {"nodeSelector": {"disk": "ssd"}}}}}));
    cluster.lists(PODS, "agent", "/spec/nodeName", json!(["simulated-node-2"]));
    cluster.patch("/api/v1/nodes/simulated-node-3", json!({"metadata": {"labels": {"disk": "ssd"}}}));
    cluster.lists(PODS, "agent", "/spec/nodeName", json!(["simulated-node-2", "simulated-node-3"]));
}

#[test]
fn jobs_end_as_their_policies_say() {
    let cluster = Cluster::start();
    let (fails, lasts) = (behaving("exit-code", "3"), behaving("run-for", "forever"));
    let fatal = json!({"rules": [{"action": "FailJob", "onExitCodes": {"operator": "In", "values": [3]}}]});
    let indexed = |mut spec: Value| {
        (spec["completionMode"], spec["completions"]) = (json!("Indexed"), json!(3));
        spec
    };
    let cases = [
        (json!({"completions": 5, "parallelism": 2}), "CompletionsReached", json!({"succeeded": 5})),
        (indexed(json!({"parallelism": 2})), "CompletionsReached", json!({"completedIndexes": "0-2"})),
        (
            indexed(json!({"successPolicy": {"rules": [{"succeededCount": 2}]}})),
            "SuccessPolicy",
            json!({"succeeded": 2}),
        ),
        (json!({"template": fails, "backoffLimit": 2}), "BackoffLimitExceeded", json!({"failed": 3})),
        (json!({"template": fails, "podFailurePolicy": fatal}), "PodFailurePolicy", json!({"failed": 1})),
        (indexed(json!({"template": fails, "backoffLimitPerIndex": 1})), "FailedIndexes", json!({"failed": 6})),
        (json!({"template": lasts, "activeDeadlineSeconds": 2}), "DeadlineExceeded", json!({"failed": 1})),
    ];
    let foreign = cluster.workload(JOBS, "foreign", json!({"managedBy": "example.com/queue"}));
    for (i, (spec, ..)) in cases.iter().enumerate() {
        cluster.workload(JOBS, &format!("job-{i}"), spec.clone());
    }
    for (i, (_, reason, counts)) in cases.iter().enumerate() {
        let ending = if counts["failed"].is_null() { "Complete" } else { "Failed" };
        let job = cluster.shows(&format!("{JOBS}/job-{i}"), json!({"status": because(ending, reason)}));
        assert!(contains(&job["status"], counts), "{job}");
    }
    cluster.lists(PODS, "job-1", "/spec/hostname", json!(["job-1-0", "job-1-1", "job-1-2"]));
    cluster.lists(PODS, "job-3", "/metadata/finalizers", json!([null, null, null]));
    assert_eq!(cluster.get(&foreign)["status"], json!({}));

    let queued = cluster.workload(JOBS, "queued", json!({"template": lasts, "suspend": true}));
    for _ in 0..2 {
        cluster.patch(&queued, json!({"spec": {"suspend": true}}));
        cluster.shows(&queued, json!({"status": because("Suspended", "JobSuspended")}));
        cluster.runs("queued", json!([]));
        cluster.patch(&queued, json!({"spec": {"suspend": false}}));
        cluster.shows(&queued, json!({"status": {"ready": 1, "failed": null}}));
    }
    cluster.delete(&queued, "Background");
    cluster.runs("queued", json!([]));
}

#[test]
fn cron_jobs_catch_up_once() {
    let cluster = Cluster::start();
    let mut template = behaving("run-for", "forever");
    template["spec"] = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "one"}]});
    let spec = json!({
        "schedule": "0 0 1 1 *", "timeZone": "Asia/Tokyo", "successfulJobsHistoryLimit": 0,
        "jobTemplate": {"metadata": {"labels": {"app": "yearly"}}, "spec": {"template": template}},
    });
    cluster.0.made(CRON_JOBS, json!({"metadata": {"name": "yearly"}, "spec": spec}));
    let yearly = format!("{CRON_JOBS}/yearly");
    let rewind = || {
        cluster.patch(&format!("{yearly}/status"), json!({"status": {"lastScheduleTime": "2001-01-01T00:00:00Z"}}));
    };
    rewind();
    cluster.patch(&yearly, json!({"metadata": {"labels": {"changed": "meanwhile"}}}));
    let status = cluster.shows(&yearly, json!({"status": {"active": [{"kind": "Job"}]}}))["status"].clone();
    assert!(status["lastScheduleTime"].as_str().unwrap().ends_with("-12-31T15:00:00Z"), "{status}");
    let first = status["active"][0]["name"].as_str().unwrap();
    cluster.lists(JOBS, "yearly", "/metadata/name", json!([first]));

    cluster.patch(&yearly, json!({"spec": {"schedule": "0 0 1 2 *", "concurrencyPolicy": "Forbid"}}));
    rewind();
    cluster.tells("yearly", json!({"reason": "JobAlreadyActive"}));
    let brief = json!({"spec": {"template": {"metadata": {"annotations": null}}}});
    cluster.patch(&yearly, json!({"spec": {"concurrencyPolicy": "Replace", "jobTemplate": brief}}));
    cluster.tells("yearly", json!({"message": format!("Deleted job {first}")}));
    cluster.until(&yearly, &json!("a success"), |found| found["status"]["lastSuccessfulTime"].is_string());
    cluster.lists(JOBS, "yearly", "/metadata/name", json!([]));
    cluster.never_told("UnexpectedJob");
}
