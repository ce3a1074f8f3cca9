//! Runs the harness in `integration-tests/speed/cost`. `COST_ARGS` has its options, as `make cost` sets them.

use std::env;

use anyhow::Result;

use crate::counting_server;

#[test]
#[ignore = "needs PyYAML, openssl, user namespaces"]
fn allocations_are_linear_in_the_request() -> Result<()> {
    let packages = format!("integration-tests:{}/.cache/kube-apiserver-tests/python", env::var("HOME")?);
    let status = integration_tests::isolated("python3")
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."))
        .env("PYTHONPATH", packages)
        .args(["-B", "-m", "speed.cost"])
        .args(env::var("COST_ARGS").unwrap_or_default().split_whitespace())
        .args(counting_server::command()?)
        .status()?;
    assert!(status.success(), "{status}");
    Ok(())
}
