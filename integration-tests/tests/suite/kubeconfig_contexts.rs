//! `--context` and `KUBECONFIG`, in each command that connects by a kubeconfig.

use std::{collections::BTreeSet, fs, path::Path, process::Output};

use integration_tests::{Server, binary, isolated, kubectl_path};
use serde_json::json;

/// Starts a server, and writes kubeconfigs that overlap. Every context leads to that server.
fn prepare() -> Server {
    let server = Server::start();
    let cluster = json!({"server": format!("https://127.0.0.1:{}", server.port()), "insecure-skip-tls-verify": true});
    let context = |name: &str, user: &str| json!({"name": name, "context": {"cluster": "c", "user": user}});
    let user = |name: &str| json!({"name": name, "user": {"tokenFile": "token"}});
    let files = [
        ("a", "admintoken", json!({"users": [user("x")], "contexts": [context("one", "y")], "current-context": "two"})),
        ("b", "bobtoken", json!({"users": [user("x"), user("y")], "current-context": "one"})),
        (
            "c",
            "",
            json!({"clusters": [{"name": "c", "cluster": cluster}],
                "contexts": [context("one", "x"), context("two", "x")]}),
        ),
    ];
    for (name, token, config) in files {
        let directory = server.dir().join(name);
        fs::create_dir(&directory).expect("a directory");
        fs::write(directory.join("token"), token).expect("written");
        fs::write(directory.join("config"), config.to_string()).expect("written");
    }
    fs::write(server.dir().join("empty"), "").expect("written");
    server
}

fn run(server: &Server, program: &Path, order: &str, arguments: &[&str]) -> Output {
    let files: Vec<_> = order.chars().map(|name| format!("{name}/config")).collect();
    let mut command = isolated(program);
    command.env("KUBECONFIG", format!("missing::empty:{}", files.join(":"))).env("HOME", server.dir());
    command.current_dir(server.dir()).args(arguments).output().expect("it runs")
}

#[test]
#[ignore = "needs kubectl"]
fn files_merge_as_for_kubectl() {
    let (server, mut seen) = (prepare(), BTreeSet::new());
    for order in ["abc", "acb", "bac", "bca", "cab", "cba"] {
        for context in ["--context=", "--context=one", "--context=two"] {
            let is_admin =
                run(&server, &kubectl_path(), order, &["get", "--raw=/debug/status", context]).status.success();
            let ours = run(&server, &binary(), order, &["status", context]);
            let is_bob = String::from_utf8_lossy(&ours.stderr).contains("bob");
            assert_eq!((!ours.stdout.is_empty(), is_bob), (is_admin, !is_admin), "{order} {context}: {ours:?}");
            seen.insert(is_admin);
        }
    }
    assert_eq!(seen.len(), 2);
}

#[test]
#[ignore = "needs kubectl"]
fn commands_take_a_context() {
    let server = prepare();
    for (arguments, expected) in [
        ("status --context=three", "three"),
        ("run-as pod/a --context=one -- true", "bob"),
        ("run-as pod/a --context=two -- true", "no simulated nodes"),
        ("validate --export --context=three", "three"),
        ("validate --context=two a", "only to --export"),
    ] {
        let output = run(&server, &binary(), "abc", &Vec::from_iter(arguments.split(' ')));
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{arguments}: {output:?}");
    }
}
