//! What Kubernetes 1.38 changes in the built-in controllers and the simulated workloads.

use integration_tests::Server;
use serde_json::{Value, json};

fn start() -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&["--emulated-version=1.38", "--simulate-nodes=1", "--controllers=*"]);
    server.run();
    server
}

fn items(server: &Server, path: &str) -> Vec<Value> {
    server.request("GET", path, None).json()["items"].as_array().cloned().unwrap_or_default()
}

fn workload_spec(replicas: u32) -> Value {
    let labels = json!({"app": "a"});
    let pod = json!({"containers": [{"name": "c", "image": "one"}]});
    json!({"replicas": replicas, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod}})
}

#[test]
fn recreated_service_gets_its_own_placeholder_slice() {
    let server = start();
    let services = "/api/v1/namespaces/default/services";
    let slices =
        "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name=a";
    for _ in 0..2 {
        let spec = json!({"selector": {"app": "none"}, "ports": [{"port": 80}]});
        let service = server.made(services, json!({"metadata": {"name": "a"}, "spec": spec}));
        server.in_the_end("the Service owns its only slice", || match &items(&server, slices)[..] {
            [slice] => slice["metadata"]["ownerReferences"][0]["uid"] == service["metadata"]["uid"],
            _ => false,
        });

        // The orphaned slice is still there when the next Service comes.
        let path = format!("{services}/a");
        server.request("DELETE", &path, Some(&json!({"propagationPolicy": "Orphan"})));
        server.in_the_end("the Service is gone", || server.request("GET", &path, None).status == 404);
    }
}

#[test]
fn replica_sets_do_not_inherit_delegation() {
    let server = start();
    let annotations = json!({"scheduling.k8s.io/workload-name": "w", "scheduling.k8s.io/group-template-name": "t",
        "example.com/other": "o"});
    let deployment = json!({"metadata": {"name": "a", "annotations": annotations}, "spec": workload_spec(1)});
    server.made("/apis/apps/v1/namespaces/default/deployments", deployment);

    let sets = "/apis/apps/v1/namespaces/default/replicasets";
    server.in_the_end("the Deployment has a ReplicaSet", || !items(&server, sets).is_empty());
    let inherited = items(&server, sets)[0]["metadata"]["annotations"].clone();
    assert_eq!(inherited["example.com/other"], "o");
    assert!(!inherited.to_string().contains("scheduling.k8s.io"), "{inherited}");
}

#[test]
fn percentage_of_unavailable_pods_is_taken_above_the_partition() {
    let server = start();
    let sets = "/apis/apps/v1/namespaces/default/statefulsets";
    let mut spec = workload_spec(4);
    spec["podManagementPolicy"] = json!("Parallel");
    spec["updateStrategy"] = json!({"rollingUpdate": {"partition": 2, "maxUnavailable": "50%"}});
    server.made(sets, json!({"metadata": {"name": "a"}, "spec": spec}));
    let path = format!("{sets}/a");
    let status = || server.request("GET", &path, None).json()["status"].clone();
    server.in_the_end("all pods are ready", || status()["readyReplicas"] == 4);

    // Half of all pods would be two, which would be deleted together.
    let never_ready = json!({"metadata": {"annotations": {"simulation.test/ready": "false"}}});
    assert_eq!(server.request("PATCH", &path, Some(&json!({"spec": {"template": never_ready}}))).status, 200);
    server.in_the_end("the update has begun", || {
        let status = status();
        status["observedGeneration"] == 2
            && status["replicas"] == 4
            && matches!(status["updatedReplicas"].as_i64(), Some(1 | 2))
    });
    assert_eq!(status()["readyReplicas"], 3);
}
