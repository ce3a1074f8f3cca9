//! Hides the contributor's environment from the programs that tests start. Lower crates' tests include this file by path.

use std::{ffi::OsStr, process::Command};

/// Prepares a command that inherits none of the variables that configure outbound clients or add flags.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_remove("KUBE_APISERVER_TEST_FLAGS");
    // The bounds on memory are then the same on every machine.
    command.env("GOMEMLIMIT", "4GiB");
    for (name, _) in std::env::vars_os() {
        let upper = name.to_string_lossy().to_uppercase();
        if upper.ends_with("_PROXY") || upper.starts_with("OTEL_") || upper.contains("HTTP2") {
            command.env_remove(name);
        }
    }
    command
}
