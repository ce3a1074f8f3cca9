//! The pod capabilities that the operator allows, as in upstream. Set once per process, before serving starts.

use std::sync::OnceLock;

static ALLOW_PRIVILEGED: OnceLock<bool> = OnceLock::new();

/// Sets whether containers may be privileged (`--allow-privileged`). Only the first call takes effect.
pub fn allow_privileged(allow: bool) {
    let _ = ALLOW_PRIVILEGED.set(allow); // a process has one command line
}

/// Returns whether containers may be privileged. Defaults to true if no operator has configured it.
pub(crate) fn allows_privileged() -> bool {
    ALLOW_PRIVILEGED.get().copied().unwrap_or(true)
}
