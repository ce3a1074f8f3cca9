//! kubectl's commands for workloads, on simulated nodes.

use integration_tests::Server;

fn cluster() -> Server {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.set_arguments(&["--simulate-nodes=2"]);
    server.run();
    server
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[test]
#[ignore = "needs kubectl"]
fn deployment_rolls_out_and_back() {
    let server = cluster();
    let kubectl = |command: &str| server.kubectl(&words(command));
    let rolled_out = || kubectl("rollout status deployment/web --timeout=2m");
    let images = || kubectl("get pods -o jsonpath={..spec.containers[0].image}");

    kubectl("create deployment web --image=web:1");
    kubectl("scale deployment/web --replicas=2");
    kubectl("wait deployment/web --for=jsonpath={.status.availableReplicas}=2 --timeout=2m");
    kubectl("wait pods --all --for=condition=Ready --timeout=2m");

    kubectl("set image deployment/web web=web:2");
    assert!(rolled_out().ends_with("deployment \"web\" successfully rolled out\n"));
    server.in_the_end("only the new pods are left", || images() == "web:2 web:2");

    kubectl("rollout undo deployment/web");
    rolled_out();
    server.in_the_end("the first template is back", || images() == "web:1 web:1");
    let history = kubectl("rollout history deployment/web");
    let revisions: Vec<&str> = history.lines().skip(2).filter_map(|line| line.split_whitespace().next()).collect();
    assert_eq!(revisions, ["2", "3"], "{history}");
}

/// kubectl reads the templates of these kinds from their ControllerRevisions.
#[test]
#[ignore = "needs kubectl"]
fn sets_roll_back() {
    let server = cluster();
    let kubectl = |command: &str| server.kubectl(&words(command));
    for kind in ["StatefulSet", "DaemonSet"] {
        let set = serde_json::json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db"},
            "spec": {"selector": {"matchLabels": {"app": kind}},
                "template": {"metadata": {"labels": {"app": kind}},
                    "spec": {"containers": [{"name": "db", "image": "db:1"}]}}}});
        server.kubectl_with(&["create", "-f", "-"], &set.to_string());
        let has_only = |image: &str| {
            kubectl(&format!("rollout status {kind}/db --timeout=2m"));
            let images = kubectl(&format!("get pods -l app={kind} -o jsonpath={{..spec.containers[0].image}}"));
            assert!(images.split(' ').all(|found| found == image), "{kind}: {images}");
        };
        has_only("db:1");
        kubectl(&format!("set image {kind}/db db=db:2"));
        has_only("db:2");
        kubectl(&format!("rollout undo {kind}/db"));
        has_only("db:1");
    }
}

#[test]
#[ignore = "needs kubectl"]
fn drain_moves_pods() {
    let server = cluster();
    let kubectl = |command: &str| server.kubectl(&words(command));
    let nodes = || kubectl("get pods -o jsonpath={..spec.nodeName}");
    kubectl("create deployment web --image=web");
    kubectl("rollout status deployment/web --timeout=2m");
    let first = nodes();

    assert!(kubectl(&format!("drain {first} --timeout=2m")).ends_with(&format!("node/{first} drained\n")));
    kubectl("rollout status deployment/web --timeout=2m");
    let other = if first == "simulated-node-1" { "simulated-node-2" } else { "simulated-node-1" };
    server.in_the_end("the pod is on the other node", || nodes() == other);
}

#[test]
#[ignore = "needs kubectl"]
fn logs_and_exec_say_simulated() {
    let server = cluster();
    let kubectl = |command: &str| server.kubectl(&words(command));
    kubectl("create job once --image=once");
    kubectl("create deployment web --image=web");
    kubectl("wait job/once --for=condition=Complete --timeout=2m");
    kubectl("wait deployment/web --for=condition=Available --timeout=2m");

    for command in ["logs job/once", "logs deployment/web"] {
        let log = kubectl(command);
        assert!(log.lines().count() == 1 && log.contains("simulated"), "{command}: {log}");
    }
    let exec = server.try_kubectl(&words("exec deployment/web -- true"), "");
    let error = String::from_utf8_lossy(&exec.stderr);
    assert!(!exec.status.success() && error.contains("is simulated"), "{error}");
}
