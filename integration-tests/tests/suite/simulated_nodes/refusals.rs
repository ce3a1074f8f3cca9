//! What kubelets and the volume controllers refuse. `make cluster` checks the same table against the real ones.

use std::collections::HashMap;

use super::*;

const TABLE: &str = include_str!("../../../release/cluster/refusals.tsv");

fn collection(resource: &str) -> String {
    match resource {
        "persistentvolumes" => format!("/api/v1/{resource}"),
        "storageclasses" => format!("/apis/storage.k8s.io/v1/{resource}"),
        _ => format!("{CORE}/{resource}"),
    }
}

/// Returns whether a text matches a pattern in which `*` stands for anything.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, later)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(start).is_some_and(|rest| (0..=rest.len()).any(|skipped| matches(later, &rest[skipped..])))
}

fn explanation(of: &Value) -> Option<String> {
    let reason = of["reason"].as_str()?;
    Some(of["message"].as_str().map_or(reason.to_owned(), |message| format!("{reason}: {message}")))
}

fn state_of(status: &Value) -> String {
    let first = &status.get("initContainerStatuses").unwrap_or(&status["containerStatuses"])[0];
    let phase = if first["ready"] == true { "Ready" } else { status["phase"].as_str().unwrap_or_default() };
    explanation(status).or(explanation(&first["state"]["waiting"])).unwrap_or(phase.to_owned())
}

fn holds(server: &Server, row: &[&str]) -> bool {
    let object = get(server, &format!("{}/{}", collection(row[0]), row[1]));
    let mut warnings = events(server, row[1]);
    warnings.retain(|event| event["type"] == "Warning" && event["involvedObject"]["uid"] == object["metadata"]["uid"]);
    let is_warned = warnings.iter().filter_map(explanation).any(|warning| matches(row[4], &warning));
    matches(row[3], &state_of(&object["status"])) && if row[4] == "-" { warnings.is_empty() } else { is_warned }
}

#[test]
fn refusals_match_real_kubelets() {
    let server = &server(&["--simulate-nodes=1"]);
    for name in ["cp", "worker"] {
        server.made(NODES, json!({"metadata": {"name": name, "labels": {"simulation.test/node": "true"}}}));
        is_ready(server, &format!("{NODES}/{name}"));
    }
    let mut paragraphs = TABLE.split("\n\n").map(|paragraph| {
        Vec::from_iter(
            paragraph.lines().filter(|line| !line.starts_with('#')).map(|row| Vec::from_iter(row.split('\t'))),
        )
    });
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    let templates: HashMap<_, _> =
        paragraphs.next().expect("templates").iter().map(|row| (row[0], parse(row[2]))).collect();
    for rows in paragraphs {
        for row in &rows {
            let mut object = templates.get(row[0]).cloned().unwrap_or_default();
            json_patch::merge(&mut object, &parse(row[2]));
            object["metadata"]["name"] = json!(row[1]);
            if let Some(container) = object.as_object_mut().expect("an object").remove("container") {
                object["spec"]["containers"] = json!([container]);
            }
            server.made(&collection(row[0]), object);
        }
        rows.iter().for_each(|row| server.in_the_end(&row.join(" "), || holds(server, row)));
    }
    patch(server, &format!("{CORE}/configmaps/settings"), json!({"data": {"up": "mended"}}));
    patch(server, &format!("{NODES}/worker"), json!({"metadata": {"labels": {"kubernetes.io/hostname": "cp"}}}));
    ["backstep", "far"].into_iter().for_each(|name| is_ready(server, &format!("{PODS}/{name}")));
}

#[test]
fn disk_stays_on_one_node() {
    let mut server = server(&["--simulate-nodes=2"]);
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    server.made(&collection("persistentvolumeclaims"), json!({"metadata": {"name": "data"}, "spec": spec}));
    let on = |server: &Server, name: &str, node: u32| {
        let mut spec = mounting(json!({"persistentVolumeClaim": {"claimName": "data"}}));
        spec["nodeName"] = json!(format!("simulated-node-{node}"));
        pod(server, name, &[], spec)
    };
    let [ended, deleted] = ["ended", "deleted"].map(|name| on(&server, name, 1));
    [&ended, &deleted].into_iter().for_each(|path| is_ready(&server, path));
    server.kill();
    server.run();
    let rival = on(&server, "rival", 2);
    let row = ["pods", "rival", "", "ContainerCreating", "FailedAttachVolume: Multi-Attach * pod(s) deleted, ended"];
    server.in_the_end("it waits", || holds(&server, &row));
    delete(&server, &deleted);
    patch(&server, &ended, json!({"spec": {"activeDeadlineSeconds": 1}}));
    is_ready(&server, &rival);
    assert_eq!(get(&server, &ended)["status"]["phase"], "Failed");
}

#[test]
fn older_pods_get_the_room() {
    let server = &server(&["--simulate-nodes=1"]);
    let node = format!("{NODES}/simulated-node-1");
    let on_node = |name: &str, cpu: &str| {
        let mut spec = asking(cpu);
        spec["nodeName"] = json!("simulated-node-1");
        pod(server, name, &[], spec)
    };
    // The kubelet then finds them all at once.
    annotate(server, &node, "unreachable", Some("true"));
    says(server, &node, ("Ready", "status"), "Unknown");
    let [first, second, third] = [("c", "40"), ("b", "40"), ("a", "24")].map(|(name, cpu)| on_node(name, cpu));
    annotate(server, &node, "unreachable", None);
    [&first, &third].into_iter().for_each(|path| is_ready(server, path));
    until(server, &second, "/status/reason", "OutOfcpu");
    delete(server, &second);
    is_gone(server, &second);
}

#[test]
fn token_needs_its_account() {
    let server = &server(&["--simulate-nodes=1", "--disable-admission-plugins=ServiceAccount"]);
    let mut spec = mounting(json!({"projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}));
    spec["serviceAccountName"] = json!("late");
    let web = pod(server, "web", &[], spec);
    let why = r#"MountVolume.SetUp failed for volume "v" : failed to fetch token: serviceaccounts "late" not found"#;
    has_event(server, &web, "FailedMount", why);
    server.made(&collection("serviceaccounts"), json!({"metadata": {"name": "late"}}));
    is_ready(server, &web);
}
