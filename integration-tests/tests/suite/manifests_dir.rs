//! `--manifests-dir`: what is applied and when, and what is never written.

mod causes;
mod kustomizations;
mod ownership;
mod pruning;
mod waiting;

use std::{fs, os::unix::fs::symlink, path::PathBuf, time::Duration};

use integration_tests::{Etcd, Server, binary, isolated, send};
use serde_json::{Value, json};

use crate::check::check;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WIDGETS_CRD: &str = include_str!("../../../deploy/examples/widgets-crd.yaml");
/// Objects in the wrong order, which the server stores in another form than they are written in.
const NORMALIZED: &str = include_str!("manifests_dir/normalized.yaml");

fn directory(server: &Server) -> PathBuf {
    server.dir().join("manifests")
}

fn prepare(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    fs::create_dir(directory(&server)).expect("created");
    server.set_arguments(&[&[&*format!("--manifests-dir={}", directory(&server).display())], arguments].concat());
    server
}

fn write(server: &Server, name: &str, text: &str) {
    let (new, path) = (server.dir().join("new"), directory(server).join(name));
    fs::create_dir_all(path.parent().expect("a parent")).expect("created");
    fs::write(&new, text).and_then(|()| fs::rename(new, path)).expect("written");
}

/// Returns a ConfigMap's manifest, in five lines.
fn map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{key: {value}}}\n---\n")
}

fn get(server: &Server, path: &str) -> Value {
    server.request("GET", path, None).json()
}

fn value(server: &Server, name: &str) -> Value {
    get(server, &format!("{MAPS}/{name}"))["data"]["key"].clone()
}

fn becomes(server: &Server, name: &str, expected: &str) {
    server.in_the_end(&format!("{name} is {expected}"), || value(server, name) == expected);
}

/// Returns the problems with manifests that `status` shows, as text.
fn problems(server: &Server) -> String {
    let report = get(server, "/debug/status");
    let all = report["problems"].as_array().expect("problems");
    all.iter().filter(|problem| problem["kind"] == "Manifest").map(Value::to_string).collect()
}

fn with_normalized(arguments: &[&str]) -> Server {
    let mut server = prepare(arguments);
    server.use_default_controllers();
    write(&server, "a.yaml", NORMALIZED);
    write(&server, "z/crd.yml", WIDGETS_CRD);
    server
}

/// Returns the stored objects of the manifests, once the role is aggregated. Panics if one is missing.
fn stored(server: &Server) -> String {
    let path = directory(server).display().to_string();
    let all = || server.kubectl(&["get", "--recursive", "-f", &path, "-o", "yaml", "--show-managed-fields"]);
    all();
    let role = "/apis/rbac.authorization.k8s.io/v1/clusterroles/aggregated";
    server.in_the_end("it is aggregated", || get(server, role)["rules"][0].is_object());
    all()
}

#[test]
#[ignore = "needs kubectl"]
fn unchanged_restart_writes_nothing() {
    let mut server = with_normalized(&["--send-retry-after-while-not-ready-once"]);
    server.run();
    assert_eq!(get(&server, "/apis/example.com/v1/namespaces/team/widgets/one")["spec"]["size"], 3);
    assert_eq!(server.request("GET", "/readyz/poststarthook/manifests-dir", None).status, 200);
    let before = stored(&server);
    server.terminate();
    std::thread::sleep(Duration::from_millis(1100)); // managedFields count whole seconds
    server.run();
    assert_eq!(stored(&server), before);
    assert_eq!(problems(&server), "");
}

#[test]
#[ignore = "needs etcd, kubectl"]
fn replicas_do_not_fight() {
    let etcd = Etcd::start();
    let flags = [&*format!("--etcd-servers={}", etcd.url()), "--controllers=clusterrole-aggregation-controller"];
    let mut servers = [(); 3].map(|()| with_normalized(&flags));
    servers.iter().for_each(|server| write(server, "map.yaml", &map("shared", "old")));
    let run_all = |servers: &mut [Server]| {
        std::thread::scope(|scope| servers.iter_mut().for_each(|server| drop(scope.spawn(|| server.run()))));
    };
    run_all(&mut servers);
    let before = stored(&servers[0]);
    servers.iter_mut().for_each(Server::terminate);
    run_all(&mut servers);
    assert_eq!(stored(&servers[0]), before);

    write(&servers[0], "map.yaml", &map("shared", "new"));
    becomes(&servers[1], "shared", "new");
    write(&servers[1], "map.yaml", &(map("shared", "old") + &map("other", "a")));
    becomes(&servers[0], "other", "a");
    assert_eq!(etcd.version_of("/registry/configmaps/default/shared"), 2);
}

#[test]
fn follows_a_mounted_config_map() {
    let mut server = prepare(&[]);
    let mounted = directory(&server);
    let publish = |server: &Server, version: &str, text: String| {
        write(server, &format!("{version}/a.yaml"), &text);
        symlink(version, mounted.join("..new")).expect("linked");
        fs::rename(mounted.join("..new"), mounted.join("..data")).expect("swapped");
    };
    let secret = |key| format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s}}\nstringData: {{{key}: a}}");
    publish(&server, "..1", map("removed", "a") + &secret("old"));
    symlink("..data/a.yaml", mounted.join("a.yaml")).expect("linked");
    symlink("an editor's lock", mounted.join(".#a.yaml")).expect("linked");
    server.run();
    publish(&server, "..2", secret("new"));
    let data = || get(&server, "/api/v1/namespaces/default/secrets/s")["data"].clone();
    server.in_the_end("only the new key is left", || data() == json!({"new": "YQ=="}));
    assert_eq!(value(&server, "removed"), "a");
}

#[test]
fn bad_file_fails_start_and_check() {
    let mut server = prepare(&[]);
    let flag = format!("--manifests-dir={}", directory(&server).display());
    for (text, expected) in [
        ("kind: Secret\nstringData:\n\ta: hunter22", "a.yaml:8: invalid YAML"),
        ("apiVersion: v1\nkind: Secret\ntype: a\ntype: hunter22", "a.yaml:9: Secret: type: duplicate field"),
        (" apiVersion: v1\nkind: Secret\ntype: hunter22", "a.yaml:6: invalid YAML: this line is indented further"),
        ("metadata: {name: a}", "a.yaml:6: a: apiVersion and kind are not set"),
    ] {
        write(&server, "a.yaml", &(map("a", "a") + text));
        for output in [server.run_in_vain(), check(server.dir(), &[&flag])] {
            assert!(output.contains(expected) && !output.contains("hunter22"), "{output}");
        }
    }
    fs::remove_dir_all(directory(&server)).expect("removed");
    assert!(server.run_in_vain().contains("manifests: No such file or directory"));
}

#[test]
fn status_names_a_broken_file() {
    let mut server = prepare(&[]);
    write(&server, "a.yaml", &map("a", "overridden"));
    write(&server, "b.yaml", &map("a", "old"));
    server.run();
    write(&server, "b.yaml", &(map("a", "new") + "data: {"));
    write(&server, "c.yaml", &map("c", "new"));
    becomes(&server, "c", "new");
    assert_eq!((value(&server, "a"), server.request("GET", "/readyz", None).status), (json!("old"), 200));
    let mut status = isolated(binary());
    let status = status.args(["status", "--kubeconfig"]).arg(server.data().join("admin.kubeconfig"));
    let status = status.output().expect("it runs");
    let text = String::from_utf8_lossy(&status.stdout);
    assert!(status.status.code() == Some(1) && text.contains("b.yaml:6"), "{status:?}");

    fs::remove_dir_all(directory(&server)).expect("removed");
    server.in_the_end("the directory is missed", || problems(&server).contains("cannot read"));
    write(&server, "b.yaml", &map("a", "new"));
    becomes(&server, "a", "new");
    assert_eq!(problems(&server), "");
}

/// A file's warnings are logged whenever it is parsed.
#[test]
fn only_changed_files_are_parsed() {
    let mut server = prepare(&[]);
    write(&server, "a.yaml", &map("shadowed", "first"));
    write(&server, "b.yaml", &map("b", "a"));
    fs::write(directory(&server).join("c.yaml"), [b"# \xff\n", map("c", "a").as_bytes()].concat()).expect("written");
    server.run();
    write(&server, "b.yaml", &map("shadowed", "second"));
    becomes(&server, "shadowed", "second");
    let (unchanged, copy) = (directory(&server).join("c.yaml"), server.dir().join("copy"));
    fs::copy(&unchanged, &copy).and_then(|_| fs::rename(copy, unchanged)).expect("replaced");
    write(&server, "b.yaml", &map("b", "a"));
    becomes(&server, "shadowed", "first");
    server.terminate();
    assert_eq!(server.log().matches("c.yaml").count(), 1, "{}", server.log());
}

#[test]
fn refusals_hide_secrets() {
    let mut server = prepare(&[]);
    write(&server, "a.yaml", include_str!("manifests_dir/refused.yaml"));
    server.run();
    let shown = problems(&server);
    server.terminate();
    for text in [server.log(), shown] {
        for name in ["number", "list", "scalar", "encoding", "quoted"] {
            assert!(text.contains(&format!("Secret {name}")), "{name}: {text}");
        }
        assert!(["hunter22", "aHVudGVyMjI", "73194628"].iter().all(|value| !text.contains(value)), "{text}");
    }
}

#[test]
fn start_and_restore_apply_again() {
    let mut server = prepare(&[]);
    write(&server, "a.yaml", &map("a", "file"));
    server.run();
    let edit = json!({"data": {"key": "edited", "own": "kept"}});
    assert_eq!(server.ask("admintoken", "PATCH", &format!("{MAPS}/a"), Some(&edit)).status, 200);
    let snapshot = server.request("GET", "/debug/storage/snapshot", None).body;
    server.terminate();
    server.run();
    assert_eq!(get(&server, &format!("{MAPS}/a"))["data"], json!({"key": "file", "own": "kept"}));
    let restored = send(server.port(), "PUT", "/debug/storage/snapshot", "application/octet-stream", &snapshot);
    assert_eq!(restored.expect("a reply").status, 200);
    becomes(&server, "a", "file");
}

#[test]
fn lossy_crd_is_reported() {
    for (colour, is_refused) in [("blue", false), ("red", true)] {
        let mut server = prepare(&[]);
        write(&server, "a.yaml", WIDGETS_CRD);
        server.run();
        let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"},
            "spec": {"colour": colour}});
        server.made("/apis/example.com/v1/namespaces/default/widgets", widget);
        server.terminate();
        write(&server, "a.yaml", &WIDGETS_CRD.replace("colour", "color"));
        server.run();
        assert_eq!(problems(&server).contains("spec.colour"), is_refused);
        server.terminate();
        assert!(server.log().contains("lose spec.colour"), "{}", server.log());
    }
}

#[test]
fn writes_are_audited() {
    let files = tempfile::tempdir().expect("a directory");
    let (policy, log) = (files.path().join("policy"), files.path().join("log"));
    fs::write(&policy, "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, verbs: [patch]}]")
        .expect("written");
    let mut server = prepare(&[
        &format!("--audit-policy-file={}", policy.display()),
        &format!("--audit-log-path={}", log.display()),
    ]);
    write(&server, "a.yaml", &map("a", "a"));
    server.run();
    server.terminate();
    let log = fs::read_to_string(log).expect("a log");
    let event: Value = serde_json::from_str(log.lines().next().expect("an event")).expect("JSON");
    let seen = json!([event["user"]["username"], event["userAgent"], event["objectRef"]["name"]]);
    assert_eq!(seen, json!(["system:apiserver", "manifests-dir", "a"]));
}

#[test]
fn subcommands_know_the_directory() {
    let mut server = prepare(&[]);
    server.run();
    server.terminate();
    write(&server, "a.yaml", "data: {");
    let data = format!("--data-dir={}", server.data().display());
    assert!(check(server.dir(), &[&data]).contains("a.yaml:1: invalid YAML"));
    let backup = isolated(binary()).args(["backup", &data, "backup"]).current_dir(server.dir()).output();
    let backup = backup.expect("it runs");
    assert!(backup.status.success() && format!("{backup:?}").contains("the files in --manifests-dir"), "{backup:?}");
}
