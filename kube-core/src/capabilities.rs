//! The pod capabilities that the operator allows, as in upstream. Set once per server, before serving starts.

use std::sync::OnceLock;

use server_local::ServerLocal;

static ALLOW_PRIVILEGED: ServerLocal<OnceLock<bool>> = ServerLocal::new(OnceLock::new);

/// Sets whether containers may be privileged (`--allow-privileged`). Only the first call takes effect.
pub fn allow_privileged(allow: bool) {
    let _ = ALLOW_PRIVILEGED.get().set(allow); // a server has one command line
}

/// Returns whether containers may be privileged. Defaults to true if no operator has configured it.
pub(crate) fn allows_privileged() -> bool {
    ALLOW_PRIVILEGED.get().get().copied().unwrap_or(true)
}
