//! Continuous backup with a real S3 server, and with the keys and files of the real age.

use integration_tests::client_path;

use super::*;

/// Runs the quick cases of `make survival`, and one of its fault seeds.
#[test]
#[ignore = "needs MinIO, user namespaces"]
fn minio_keeps_a_backup() {
    let mut command = isolated("python3");
    command
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .args(["-B", "-m", "faults.survival"])
        .arg(binary())
        .args(["--cases=quick", "--fault-seeds=1"]);
    let output = command.output().expect("python3 runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

/// Runs one of age's programs, and returns its output.
fn run_age(program: &str, arguments: &[&str]) -> Vec<u8> {
    let output = isolated(client_path(program)).args(arguments).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

#[test]
#[ignore = "needs age"]
fn post_quantum_keys_work_with_age() {
    let remote = Remote::new();
    let mut server = Server::prepare();
    let [identity, plain, encrypted] =
        ["pq.key", "base.tar", "base.age"].map(|name| server.dir().join(name).display().to_string());
    run_age("age-keygen", &["-pq", "-o", &identity]);
    let public = String::from_utf8(run_age("age-keygen", &["-y", &identity])).unwrap();
    let recipient = format!("--backup-recipient={}", public.trim());

    remote.configure(&mut server, &[&recipient]);
    assert_has(&server.run_in_vain(), "pass keys of one kind");
    server.set_arguments(&[&format!("--backup-url={}", remote.url()), &recipient, "--backup-url-interval=20ms"]);
    server.run();
    upload(&server, "a");
    server.terminate();
    assert_has(&remote.command(&["--verify-only"]).unwrap_err(), "none of its recipients");
    assert_eq!(remote.restored_maps(&["--identity", &identity]), ["a"]);

    let base = remote.objects("base_")[0].display().to_string();
    run_age("age", &["--decrypt", "-i", &identity, "-o", &plain, &base]);
    run_age("age", &["-r", public.trim(), "-o", &encrypted, &plain]);
    assert_has(&run(&["restore", &encrypted, "--verify-only", "--identity", &identity]).unwrap(), "Verified");
}
