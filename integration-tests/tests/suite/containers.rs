//! What a container needs: the `health` command, and the files in `deploy`. `make cluster` runs the StatefulSet.

use std::fs;

use integration_tests::{Authority, Etcd, Server, binary, isolated};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Runs `health`, and returns its error.
fn health(server: &Server, arguments: &[&str]) -> Result<(), String> {
    let mut command = isolated(binary());
    command.args(["health", "--timeout=2m", "--data-dir"]).arg(server.data()).args(arguments);
    let output = command.output().expect("it runs");
    if output.status.success() {
        assert_eq!(output.stdout, b"ok\n");
        return Ok(());
    }
    assert_eq!(output.status.code(), Some(1));
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}

fn assert_fails(server: &Server, arguments: &[&str], expected: &str) {
    let error = health(server, arguments).expect_err(expected);
    assert!(error.contains(expected), "{error}");
}

#[test]
fn health_follows_the_server() {
    let mut server = Server::prepare();
    assert_fails(&server, &[], "admin.kubeconfig does not exist");
    server.set_arguments(&["--anonymous-auth=false", "--shutdown-delay-duration=10m"]);
    server.run();
    assert_eq!(health(&server, &[]), Ok(()));
    assert_fails(&server, &[&format!("--secure-port={}", server.port())], "401 Unauthorized");

    let pid = rustix::process::Pid::from_raw(server.pid().expect("running").cast_signed()).expect("an ID");
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("signalled");
    server.in_the_end("it drains", || server.request("GET", "/readyz", None).status == 500);
    assert_fails(&server, &[], "not ready; these checks fail: shutdown");
    assert_eq!(health(&server, &["--live"]), Ok(()));
    server.freeze(true);
    assert_fails(&server, &["--timeout=100ms"], "deadline exceeded");
    server.kill();
    assert_fails(&server, &["--live"], "connection refused");
}

#[test]
#[ignore = "needs etcd"]
fn health_without_an_administrator() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let ca = server.dir().join("clients.crt");
    fs::write(&ca, Authority::new("clients").pem()).expect("written");
    server.set_arguments(&[&format!("--client-ca-file={}", ca.display()), &format!("--etcd-servers={}", etcd.url())]);
    server.run();
    assert_eq!(health(&server, &[]), Ok(()));
}

#[test]
#[ignore = "needs kubectl"]
fn base_is_restricted() {
    let server = Server::start();
    server.kubectl(&["label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted"]);
    server.kubectl(&["apply", "--warnings-as-errors", "-k", &format!("{ROOT}/deploy/kustomize")]);
    server.kubectl(&["create", "serviceaccount", "default"]);
    let guide = fs::read_to_string(format!("{ROOT}/docs/guides/containers.md")).unwrap();
    let restore_pod = guide.split("```").filter_map(|it| it.strip_prefix("yaml")).find(|it| it.contains("kind: Pod"));
    server.kubectl_with(&["create", "--warnings-as-errors", "-f", "-"], restore_pod.unwrap());
    let weaken = r#"{"spec": {"template": {"spec": {"securityContext": null}}}}"#;
    let weakened = server.try_kubectl(&["patch", "statefulset/kube-apiserver", "-p", weaken], "");
    assert!(String::from_utf8_lossy(&weakened.stderr).contains("would violate PodSecurity"));
}

#[test]
fn deploy_names_current_versions() {
    let read = |file: &str| fs::read_to_string(format!("{ROOT}/{file}")).expect("a file");
    let image = concat!("localhost/kube-apiserver:v", env!("CARGO_PKG_VERSION"));
    for file in ["Containerfile", "compose.yaml", "kustomize/statefulset.yaml"] {
        assert!(read(&format!("deploy/{file}")).contains(image), "{file}");
    }
    let toolchain = read("rust-toolchain.toml");
    let channel = toolchain.lines().find_map(|line| line.strip_prefix("channel = ")).expect("a channel");
    assert!(read("deploy/Containerfile").contains(&format!("rust:{}-", channel.trim_matches('"'))));
}
