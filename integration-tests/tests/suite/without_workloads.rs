//! A platform API without nodes: its flags, and the kubeconfigs of its teams.

use integration_tests::{Server, binary, isolated, kubectl_path};
use serde_json::{Value, json};

const WORKLOADS_OFF: &str = "--runtime-config=api/v1/pods=false,api/v1/bindings=false,api/v1/podtemplates=false,\
    api/v1/replicationcontrollers=false,apps/v1=false,batch/v1=false,autoscaling/v1=false,autoscaling/v2=false,\
    policy/v1=false";

#[test]
fn controllers_work_without_workload_apis() {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.set_arguments(&[WORKLOADS_OFF]);
    server.run();
    let code = |path: &str| server.request("GET", path, None).status;
    assert_eq!(["/api/v1/pods", "/apis/apps/v1/deployments", "/api/v1/secrets"].map(code), [404, 404, 200]);
    assert!(!server.request("GET", "/api/v1", None).text().contains("\"pods"));
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "team"}}));
    let maps = "/api/v1/namespaces/team/configmaps";
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "1"});
    server.made(maps, json!({"metadata": {"name": "orphan", "ownerReferences": [owner]}}));
    server.in_the_end("collected", || code(&format!("{maps}/orphan")) == 404);
    server.request("DELETE", "/api/v1/namespaces/team", None);
    server.in_the_end("deleted", || code("/api/v1/namespaces/team") == 404);
    assert!(!server.log().contains("controllers are off"));
}

#[test]
fn log_names_the_flag_that_stops_controllers() {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.set_arguments(&["--service-account-issuer=https://example.com"]);
    server.run();
    assert!(server.log().contains("controllers are off because of --service-account-issuer"), "{}", server.log());
    server.terminate();
    server.set_arguments(&["--service-account-issuer=https://example.com", "--controllers=-*"]);
    server.run();
    assert!(!server.log().contains("controllers are off"));
}

#[test]
#[ignore = "needs kubectl"]
fn named_kubeconfigs_merge() {
    let (one, two) = (Server::start(), Server::start());
    let issue = |server: &Server, file: &str, flags: &[&str]| {
        let mut command = isolated(binary());
        command.args(["kubeconfig", "--user=jane", "--group=system:masters", "--output", file]).args(flags);
        command.arg("--data-dir").arg(server.data()).current_dir(one.dir()).output().expect("it runs").status.success()
    };
    assert!(issue(&one, "a", &[]) && issue(&two, "b", &["--cluster-name=two", "--namespace=red"]));
    assert!(issue(&two, "c", &["--cluster-name=two", "--namespace=123"]));
    assert!(!issue(&two, "d", &["--cluster-name="]) && !issue(&two, "d", &["--namespace=Red"]));
    for name in ["red", "123"] {
        two.made("/api/v1/namespaces", json!({"metadata": {"name": name}}));
    }
    for (context, server, namespace) in
        [("jane@local", &one, "default"), ("jane@two/red", &two, "red"), ("jane@two/123", &two, "123")]
    {
        let mut kubectl = isolated(kubectl_path());
        kubectl.env("KUBECONFIG", "a:b:c").env("HOME", one.dir()).current_dir(one.dir());
        let output =
            kubectl.args(["--context", context, "create", "configmap", "x", "-ojson"]).output().expect("it runs");
        let made: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let found = server.request("GET", &format!("/api/v1/namespaces/{namespace}/configmaps/x"), None).json();
        assert_eq!(found["metadata"]["uid"], made["metadata"]["uid"]);
    }
}
