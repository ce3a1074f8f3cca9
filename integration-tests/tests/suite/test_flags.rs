//! `KUBE_APISERVER_TEST_FLAGS`, which adds flags to the server's command line.

use integration_tests::{Server, binary, isolated};

const VARIABLE: &str = "KUBE_APISERVER_TEST_FLAGS";

fn with(value: &str) -> Server {
    let mut server = Server::prepare();
    server.set_env(VARIABLE, value);
    server
}

/// Returns whether the program succeeded, and its output.
fn run(value: &str, arguments: &[&str]) -> (bool, String) {
    let output = isolated(binary()).env(VARIABLE, value).args(arguments).output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn flags_apply_and_are_logged_and_recorded() {
    let mut server = with("--controllers '*' --allow-privileged=false");
    server.run();
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    server.in_the_end("the controllers run", || server.request("GET", account, None).status == 200);
    assert!(
        server
            .request("GET", "/flagz", None)
            .text()
            .lines()
            .any(|line| { line.starts_with("allow-privileged") && line.ends_with("false") })
    );
    assert_eq!(server.request("GET", "/debug/refusals", None).status, 200);
    let is_told = |line: &str| line.contains(VARIABLE) && line.contains("--controllers=* --allow-privileged=false");
    server.in_the_end("the flags are logged", || server.log().lines().any(is_told));
    // With only a data directory, `check` takes the flags of the last start instead.
    let (passed, output) = run("--nonsense", &["check", "--data-dir", &server.data().to_string_lossy()]);
    assert!(passed && output.contains("--record-refusals"), "{output}");
}

#[test]
fn errors_name_the_variable() {
    for (value, expected) in [
        ("--controlers=*", "Error: KUBE_APISERVER_TEST_FLAGS: unknown flag: --controlers; did you mean --controllers?"),
        ("--controllers=nonsense", "Error: with --controllers=nonsense from KUBE_APISERVER_TEST_FLAGS: "),
    ] {
        let mut server = with(value);
        let log = server.run_in_vain();
        assert!(log.starts_with(expected), "{log}");
        let (passed, output) =
            run(value, &["check", "--secure-port=0", "--data-dir", &server.data().to_string_lossy()]);
        assert!(!passed && output.contains(VARIABLE), "{output}");
    }
}

#[test]
fn help_and_commands_ignore_the_variable() {
    for arguments in [&["--help"][..], &["--version"], &["completion", "bash"]] {
        assert!(run("'", arguments).0, "{arguments:?}");
    }
}
