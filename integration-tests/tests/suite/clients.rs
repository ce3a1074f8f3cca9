//! The JDK's HTTP client and the official Node client. Their cases are in `integration-tests/usage/clients`.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use integration_tests::{Server, isolated};

use crate::streams::started;

/// Returns the path of something that `make deps` installs for these clients.
pub(crate) fn installed(name: &str) -> PathBuf {
    let home = PathBuf::from(std::env::var_os("HOME").expect("a home directory"));
    let path = home.join(".cache/kube-apiserver-tests/clients").join(name);
    assert!(path.exists(), "{name}: run tools/install-test-deps");
    path
}

/// Returns the path of a file in `integration-tests/usage/clients`.
pub(crate) fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("usage/clients").join(name)
}

/// Runs a program as the server's administrator, and returns its output. Panics if it fails.
fn run(server: &Server, command: &mut Command) -> String {
    let output = command.env("KUBECONFIG", server.data().join("admin.kubeconfig")).output().expect("it starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}\n{}", server.log());
    text
}

fn java(cases: &[&str]) {
    let (server, _kubelet) = started(&[]);
    let mut java = isolated(installed("java"));
    // The optimizing compiler would take more time than it saves.
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]).arg(source("java/Client.java")).args(cases);
    run(&server, java.env("SERVER_PID", server.pid().expect("it runs").to_string()));
}

#[test]
#[ignore = "needs Java"]
fn java_reads_and_writes() {
    java(&["authenticates", "writes", "watches", "executes"]);
}

#[test]
#[ignore = "needs Java"]
fn java_expects_continue() {
    java(&["expectsContinue"]);
}

#[test]
#[ignore = "needs Java"]
fn java_cancels_requests() {
    java(&["cancels"]);
}

#[test]
#[ignore = "needs Node"]
fn node_client() {
    let (server, _kubelet) = started(&[]);
    let mut node = isolated(installed("node"));
    node.args(["--test", "--test-reporter=tap", "--test-timeout=120000", "--test-force-exit"]);
    node.arg(source("node/client.js")).env("NODE_PATH", installed("node_modules"));
    let report = run(&server, &mut node);
    assert!(report.contains("- forwards a port"), "the last case did not run:\n{report}");
}
