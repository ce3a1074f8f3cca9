//! A real Helm with a chart that has a CRD, hooks and lookups.

use std::fs;

use integration_tests::{Server, crd};
use serde_json::json;

/// The chart next to this file.
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/chart");

fn helm(server: &Server, arguments: &[&str]) -> String {
    let output = server.client_command("helm", arguments).output().expect("helm starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "helm {}\n{out}{err}", arguments.join(" "));
    out
}

#[test]
#[ignore = "needs kubectl, Helm"]
fn helm_installs_upgrades_rolls_back_and_uninstalls() {
    let server = Server::start();
    let data = |name: &str| server.kubectl(&["get", "configmap", name, "-o", "jsonpath={.data}"]);
    let gone = |what: &str| !server.try_kubectl(&["get", what], "").status.success();

    assert!(helm(&server, &["install", "r", CHART]).contains("STATUS: deployed"));
    assert_eq!(data("r-settings"), r#"{"before":"none","colour":"blue"}"#);
    assert_eq!(data("r-first"), r#"{"namespace":"default"}"#);
    assert!(gone("configmap/r-fleeting"), "a hook that has succeeded is deleted");
    assert_eq!(server.kubectl(&["get", "lamp", "r", "-o", "jsonpath={.spec.colour}"]), "blue");
    assert_eq!(server.kubectl(&["get", "service", "r", "-o", "jsonpath={.spec.ports[0].targetPort}"]), "80");

    helm(&server, &["upgrade", "r", CHART, "--set", "colour=red,replicas=2"]);
    assert_eq!(data("r-settings"), r#"{"before":"blue","colour":"red"}"#);
    assert_eq!(data("r-upgrading"), r#"{"revision":"2"}"#);
    assert_eq!(server.kubectl(&["get", "deployment", "r", "-o", "jsonpath={.spec.replicas}"]), "2");

    helm(&server, &["rollback", "r", "1"]);
    assert_eq!(data("r-settings"), r#"{"before":"none","colour":"blue"}"#);
    assert_eq!(server.kubectl(&["get", "deployment", "r", "-o", "jsonpath={.spec.replicas}"]), "1");
    assert_eq!(server.kubectl(&["get", "lamp", "r", "-o", "jsonpath={.spec.colour}"]), "blue");
    assert!(helm(&server, &["history", "r"]).contains("Rollback to 1"));

    helm(&server, &["uninstall", "r"]);
    for what in ["deployment/r", "service/r", "lamp/r", "configmap/r-settings"] {
        assert!(gone(what), "{what} is still there");
    }
    assert_eq!(helm(&server, &["list", "--short"]), "");
    assert!(!server.log().contains("panicked"), "{}", server.log());
}

#[test]
#[ignore = "needs kubectl, Helm"]
fn starter_chart_runs_on_simulated_nodes() {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.set_arguments(&["--simulate-nodes=1"]);
    server.run();
    let chart = server.dir().join("starter").to_string_lossy().into_owned();
    let ready = || server.kubectl(&["get", "deployment", "r-starter", "-o", "jsonpath={.status.readyReplicas}"]);
    helm(&server, &["create", &chart]);

    helm(&server, &["install", "r", &chart, "--wait"]);
    assert_eq!(ready(), "1");
    assert!(helm(&server, &["test", "r"]).contains("Succeeded"));

    helm(&server, &["upgrade", "r", &chart, "--wait", "--set", "replicaCount=2,image.tag=2,service.type=LoadBalancer"]);
    assert_eq!(ready(), "2");
    assert_ne!(server.kubectl(&["get", "service", "r-starter", "-o", "jsonpath={.status.loadBalancer.ingress}"]), "");

    helm(&server, &["uninstall", "r", "--wait"]);
    // Helm leaves the pod of its test.
    let left = || server.kubectl(&["get", "deployments,replicasets,pods", "-o", "name"]);
    server.in_the_end("the release's pods are gone", || left() == "pod/r-starter-test-connection\n");
}

#[test]
#[ignore = "needs kubectl, Helm"]
fn lossy_rollback_needs_the_printed_command() {
    let server = Server::start();
    let chart = server.dir().join("chart");
    fs::create_dir_all(chart.join("templates")).expect("a directory");
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: ws, version: 1.0.0}").expect("written");
    let definition = |field: &str| {
        let version = crd::version("v1", true, crd::spec_schema(json!({field: {"type": "string"}})));
        crd::definition("ws.a.test", "W", "Cluster", &[version]).to_string()
    };
    let deploy = |field: &str| {
        fs::write(chart.join("templates/crd.yaml"), definition(field)).expect("written");
        helm(&server, &["upgrade", "--install", "r", &chart.to_string_lossy()]);
    };
    deploy("unused");
    deploy("retention");
    let object =
        json!({"apiVersion": "a.test/v1", "kind": "W", "metadata": {"name": "w"}, "spec": {"retention": "9d"}});
    server.made("/apis/a.test/v1/ws", object);
    let retention = || server.kubectl(&["get", "ws", "w", "-o", "jsonpath={.spec.retention}"]);

    let mut command = String::new();
    for refused in [
        server.try_kubectl(&["apply", "-f", "-"], &definition("unused")),
        server.try_kubectl(&["replace", "-f", "-"], &definition("unused")),
        server.client_command("helm", &["rollback", "r", "1"]).output().expect("helm starts"),
    ] {
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && error.contains("lose spec.retention"), "{error}");
        error.trim_end().rsplit_once("run: kubectl ").expect("a command").1.clone_into(&mut command);
    }
    assert_eq!(retention(), "9d");
    server.kubectl(&Vec::from_iter(command.split(' ')));
    helm(&server, &["rollback", "r", "1"]);
    assert_eq!(retention(), "");

    deploy("retention");
    assert_eq!(retention(), "9d");
    assert!(!server.try_kubectl(&["replace", "-f", "-"], &definition("unused")).status.success());
    helm(&server, &["uninstall", "r"]);
    assert!(!server.try_kubectl(&["get", "crd", "ws.a.test"], "").status.success());
}
