//! Continuous backup with a real S3 server.

use integration_tests::{binary, isolated};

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
