//! Why a manifest is not in effect.

use std::fs;

use integration_tests::{binary, isolated};
use serde_json::{Value, json};

use super::{MAPS, directory, get, map, prepare, problems, value, write};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

#[test]
fn causes_are_those_of_validate() {
    let mut server = prepare(&[]);
    let cases = [
        ("kind: ConfigMap", "kind: Configmap", "did you mean ConfigMap?"),
        ("v1", "apps/v1", "did you mean v1?"),
        ("v1\nkind: ConfigMap", "batch/v1beta1\nkind: CronJob", "removed in v1.25; use batch/v1"),
        ("metadata", "Metadata", "metadata.name: Required value"),
        ("{name: NAME}", "{}", "metadata.name: Required value"),
        ("NAME", "1", "metadata.name"),
        ("\ndata", "\ndate", "date"),
        ("key: a", "key: 1", "key"),
    ];
    for (index, (from, to, _)) in cases.iter().enumerate() {
        let text = map("NAME", "a").replace(from, to).replace("NAME", &format!("m{index}"));
        write(&server, &format!("{index}.yaml"), &text);
    }
    server.run();
    let report = get(&server, "/debug/status");
    for (index, (.., cause)) in cases.iter().enumerate() {
        let file = directory(&server).join(format!("{index}.yaml"));
        let output = isolated(binary()).args(["validate", "--output=json"]).arg(&file).output().expect("it runs");
        let validated: Value = serde_json::from_slice(&output.stdout).expect("a report");
        let finding = &validated["findings"][0];
        assert!(format!("{}: {}", finding["field"], finding["message"]).replace('"', "").contains(cause), "{finding}");
        let place = format!("{}:{}", file.display(), finding["line"]);
        let mut problems = report["problems"].as_array().expect("problems").iter().map(Value::to_string);
        assert!(problems.any(|problem| problem.contains(&place) && problem.contains(cause)), "{place}: {report}");
    }
}

#[test]
fn yaml_beyond_kubectl_is_applied() {
    let mut server = prepare(&[]);
    write(&server, "a.yaml", &format!("\t\n{}", map("a", r#""b\/c""#)));
    server.run();
    assert_eq!((value(&server, "a"), problems(&server)), (json!("b/c"), String::new()));
}

#[test]
fn nothing_is_applied_only_to_be_deleted() {
    let mut server = prepare(&[]);
    server.use_default_controllers();
    let token = |name: &str, uid: &str| {
        let annotations = json!({"kubernetes.io/service-account.name": "a", "kubernetes.io/service-account.uid": uid});
        json!({"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
            "metadata": {"name": name, "annotations": annotations}})
        .to_string()
    };
    let owned = |uid: &Value| {
        let owner = json!({"apiVersion": "v1", "kind": "Namespace", "name": "default", "uid": uid});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "owned", "ownerReferences": [owner]}})
            .to_string()
    };
    write(&server, "early.json", &token("early", ""));
    write(&server, "exported.json", &token("exported", "of-another-cluster"));
    write(&server, "owned.json", &owned(&json!("of-another-cluster")));
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "of-no-namespace", "uid": "1"});
    let metadata = json!({"name": "spared", "ownerReferences": [owner]});
    write(&server, "spared.json", &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string());
    server.run();
    assert_eq!(get(&server, "/api/v1/namespaces/spared")["kind"], "Namespace");
    let named = problems(&server);
    assert!(named.contains("ServiceAccount does not exist") && named.contains("no owner exists"), "{named}");

    write(&server, "account.yaml", "{apiVersion: v1, kind: ServiceAccount, metadata: {name: a}}");
    write(&server, "owned.json", &owned(&get(&server, "/api/v1/namespaces/default")["metadata"]["uid"]));
    server.in_the_end("it has a token", || get(&server, &format!("{SECRETS}/early"))["data"]["token"].is_string());
    server.in_the_end("the owner counts", || get(&server, &format!("{MAPS}/owned"))["kind"] == "ConfigMap");
    server.in_the_end("the export is named", || problems(&server).contains("another UID"));
    fs::remove_file(directory(&server).join("exported.json")).expect("removed");
    server.in_the_end("all is applied", || problems(&server).is_empty());
}
