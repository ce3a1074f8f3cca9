//! Calls of `revoke` that take away more or less than their author may expect.

use std::{fs, time::UNIX_EPOCH};

use integration_tests::{Authority, Server, binary, isolated};

use super::{comes_to, credentials, path, read, run, status};

/// Runs a program on a terminal, on which its first argument is typed.
const ON_TERMINAL: &str = "import os, subprocess, sys
own, its = os.openpty()
os.write(own, sys.argv[1].encode())
sys.exit(subprocess.call(sys.argv[2:], stdin=its, stderr=its))";

fn succeeds_on_terminal(server: &Server, typed: &str, arguments: &[&str]) -> bool {
    let mut command = isolated("python3");
    command.args(["-c", ON_TERMINAL, typed]).arg(binary()).args(arguments).arg("--data-dir").arg(server.data());
    command.output().expect("it runs").status.success()
}

fn kubeconfig(server: &Server, user: &str, name: &str) -> String {
    let file = path(server, name);
    run(server, &["kubeconfig", "--user", user, "--output", &file]);
    file
}

#[test]
#[ignore = "needs Python"]
fn own_kubeconfig_needs_confirmation() {
    let server = Server::start();
    let [mine, janes] = ["me", "jane"].map(|user| kubeconfig(&server, user, user));
    let call = ["revoke", "--user=jane", "--kubeconfig", &mine];
    let said = run(&server, &[&call[..], &["--dry-run"]].concat());
    assert!(
        said.contains(r#"locks out "me""#) && said.contains(r#"Would revoke the certificates of "jane""#),
        "{said}"
    );
    for typed in ["n\n", "\n", "\x04"] {
        assert!(!succeeds_on_terminal(&server, typed, &call));
    }
    assert!(!server.data().join("pki/revoked.json").exists());
    assert!(succeeds_on_terminal(&server, "n\n", &["revoke", "--kubeconfig", &janes]), "a plain call does not ask");
    assert!(succeeds_on_terminal(&server, "y\n", &call));
    comes_to(&server, &credentials(&read(mine.as_ref())), 401);
}

#[test]
fn second_except_warns_and_revokes() {
    let server = Server::start();
    let [first, second] = ["first", "second"].map(|name| kubeconfig(&server, "jane", name));
    let revoke = |rest: &[&str]| run(&server, &[&["revoke", "--user=jane", "--except"], rest].concat());
    assert!(!revoke(&[&first]).contains("locks out"));
    let preview = revoke(&[&first, "--except", &second, "--dry-run"]);
    assert!(!preview.contains("locks out") && preview.matches("valid again").count() == 1, "{preview}");
    let said = revoke(&[&second]);
    assert!(said.contains("valid again"), "{said}");
    let listed = run(&server, &["kubeconfig", "--list"]);
    let id = listed.lines().find(|line| line.ends_with("revoked")).and_then(|line| line.split(' ').next());
    assert!(said.contains(&format!("locks out the certificate {}", id.expect("an ID"))), "{said}");
    comes_to(&server, &credentials(&read(first.as_ref())), 401);
    assert_eq!(status(&server, &credentials(&read(second.as_ref()))), 200);
}

#[test]
fn other_clusters_certificate_is_named() {
    let mut server = Server::prepare();
    // Clusters usually give their CAs the same name.
    let [own, other] = ["kubernetes"; 2].map(Authority::new);
    let [bundle, file] = ["ca.crt", "jane.crt"].map(|name| path(&server, name));
    fs::write(&bundle, own.pem()).expect("written");
    server.set_arguments(&["--client-ca-file", &bundle]);
    server.run();
    let preview = |authority: &Authority, flag: &str| {
        fs::write(&file, authority.issue_until("jane", UNIX_EPOCH).certificate).expect("written");
        run(&server, &["revoke", "--dry-run", "--user=jane", flag, &file])
    };
    for flag in ["--certificate", "--except"] {
        assert!(!preview(&own, flag).contains("this cluster"));
        assert!(preview(&other, flag).contains("no CA of this cluster"));
    }
    fs::remove_file(&bundle).expect("removed");
    assert!(preview(&own, "--certificate").contains("cannot check"));
}
