//! The parts of schemas and of CEL that a server holds back while it stays compatible with an earlier release, which
//! must understand whatever it stores.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use server_local::ServerLocal;

static MINIMUM: ServerLocal<AtomicU32> = ServerLocal::new(|| AtomicU32::new(u32::MAX));

/// Sets the server's minimum compatibility version, as a 1.x minor version. Until then, nothing is held back.
pub fn set_minimum(minor: u32) {
    MINIMUM.get().store(minor, Relaxed);
}

/// Something that a release added, with that release's minor version.
#[derive(Clone, Copy, Debug)]
pub struct Addition(u32);

/// The formats `k8s-short-name` and `k8s-long-name`.
pub const NAME_FORMATS: Addition = Addition(34);
/// cel-go's extension for lists, with `sort`, `distinct` and others.
pub const CEL_LISTS: Addition = Addition(34);

impl Addition {
    /// Returns whether every release that the server is compatible with has it.
    pub fn is_available(self) -> bool {
        self.0 <= MINIMUM.get().load(Relaxed)
    }
}
