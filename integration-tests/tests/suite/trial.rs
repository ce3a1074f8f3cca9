//! What `--read-only` and `check --compare` refuse. `make trial` runs them beside the Go server.

use integration_tests::{Etcd, Server, binary, isolated};
use tempfile::TempDir;

/// Runs a command that must fail, and must leave its directory empty. Returns all that it prints.
fn failure(arguments: &str) -> String {
    let dir = TempDir::new().expect("a directory");
    let mut command = isolated(binary());
    command.args(arguments.split(' ')).current_dir(&dir).env("HOME", dir.path()).env_remove("KUBECONFIG");
    let output = command.output().expect("it runs");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(1), "{arguments}: {printed}");
    assert_eq!(dir.path().read_dir().expect("a directory").count(), 0, "{arguments}");
    printed
}

#[test]
fn mistaken_flags_are_explained() {
    for (arguments, expected) in [
        ("--read-only", "--read-only creates no store"),
        ("--read-only --etcd-servers=unix://none:1", "--read-only generates no certificates"),
        ("migrate --to=etcd --read-only", "--read-only does not apply to migrate"),
        ("check --dry-runs", "--dry-runs needs --compare"),
        ("check --compare", "--compare needs --kubeconfig"),
        ("check --compare --kubeconfig=k", "--compare needs the flags of the Go server"),
        ("check --compare --kubeconfig=k --qps=0", "--qps must be positive"),
        ("check --compare --kubeconfig=k -o yaml", "is not text or json"),
    ] {
        let printed = failure(arguments);
        assert!(printed.contains(expected), "{arguments}: {printed}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn another_cluster_is_not_compared() {
    let (etcd, mut live, mut other) = (Etcd::start(), Server::prepare(), Server::start());
    let servers = format!("--etcd-servers={}", etcd.url());
    live.set_arguments(&[&servers]);
    live.run();
    live.in_the_end("the signing key exists", || live.data().join("pki/sa.key").exists());
    let (data, kubeconfig) = (live.data(), other.data().join("admin.kubeconfig"));
    let command =
        format!("check --compare {servers} --data-dir={} --kubeconfig={}", data.display(), kubeconfig.display());
    let printed = failure(&command);
    assert!(printed.contains("another cluster") && printed.contains("is incomplete"), "{printed}");
    let printed = failure(&format!("{command} --etcd-prefix=/empty"));
    assert!(printed.contains("nothing was compared"), "{printed}");
    other.kill();
    let printed = failure(&command);
    assert!(printed.contains("cannot ask the Go server"), "{printed}");
}
