//! Changed flags on a used data directory. The cases are in `integration-tests/faults/flag_changes`.

use integration_tests::{binary, isolated};

#[test]
#[ignore = "needs openssl, iproute2, user namespaces"]
fn check_names_each_client_that_stops() {
    let mut command = isolated("python3");
    command
        .args(["-B", "-m", "faults.flag_changes", "--short"])
        .arg(binary())
        .env("PYTHONPATH", env!("CARGO_MANIFEST_DIR"));
    let output = command.output().expect("python3 runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn check_compares_paths_of_older_record() {
    let dir = tempfile::tempdir().expect("a directory");
    let record = r#"{"flags": {"backup-dir": "backups"}, "files": {}}"#;
    std::fs::write(dir.path().join("flags.json"), record).expect("written");
    for (path, warns) in [("backups", false), ("./backups/", false), ("other", true)] {
        let output = crate::check::check(dir.path(), &["--data-dir=.", "--backup-dir", path]);
        assert_eq!(output.contains("no further backups"), warns, "{output}");
    }
}
