//! The release that a server acts as, and the parts of schemas and of CEL that it holds back while it stays compatible
//! with an earlier one, which must understand whatever it stores.

mod changes;

use std::{
    cell::Cell,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

pub use changes::{CHANGES, Change};
use server_local::ServerLocal;

/// The release of the library: what unit tests, default features and servers that are built on generic-server act as.
/// kube-apiserver takes its version from `--emulated-version` or from its store instead.
pub const DEFAULT: u32 = 36;
/// The oldest release whose server this one imitates exactly. Earlier versions are emulated as that server does it.
/// A used store without a record of its version gets this one.
pub const OLDEST_EXACT: u32 = 36;
/// The newest release whose server this one can act as. An empty store and `validate` get it unless a flag names
/// another, and the packages have its version.
pub const NEWEST: u32 = 38;

/// The patch release that the server follows, for each release from [`OLDEST_EXACT`] on. The packaging reads this line.
const PATCHES: [&str; (NEWEST - OLDEST_EXACT + 1) as usize] = ["v1.36.2", "v1.37.3", "v1.38.0"];

/// Returns the version that the server reports as a release, such as `v1.36.2`.
///
/// # Panics
/// The release is not between [`OLDEST_EXACT`] and [`NEWEST`].
pub const fn version_of(release: u32) -> &'static str {
    PATCHES[(release - OLDEST_EXACT) as usize]
}

static RELEASE: ServerLocal<AtomicU32> = ServerLocal::new(|| AtomicU32::new(DEFAULT));

/// Sets the release that the server acts as, from [`OLDEST_EXACT`] to [`NEWEST`].
pub fn set_release(minor: u32) {
    RELEASE.get().store(minor, Relaxed);
}

/// Returns the release that the server acts as.
pub fn release() -> u32 {
    ASSUMED.get().unwrap_or_else(|| RELEASE.get().load(Relaxed))
}

thread_local! {
    static ASSUMED: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Replaces [`release`] on the calling thread until it is dropped, so it must not be held across an await. A
/// configuration is read in this way, because its server has not started, and may never start.
#[must_use]
pub struct AssumedRelease {
    outer: Option<u32>,
}

impl AssumedRelease {
    /// Assumes a release from [`OLDEST_EXACT`] to [`NEWEST`].
    pub fn new(minor: u32) -> Self {
        AssumedRelease { outer: ASSUMED.replace(Some(minor)) }
    }
}

impl Drop for AssumedRelease {
    fn drop(&mut self) {
        ASSUMED.set(self.outer);
    }
}

static MINIMUM: ServerLocal<AtomicU32> = ServerLocal::new(|| AtomicU32::new(u32::MAX));

/// Sets the server's minimum compatibility version, as a 1.x minor version. Until then, nothing is held back.
pub fn set_minimum(minor: u32) {
    MINIMUM.get().store(minor, Relaxed);
}

/// Something that a release added, with that release's minor version.
#[derive(Clone, Copy, Debug)]
pub struct Addition(u32);

/// The formats `k8s-short-name` and `k8s-long-name`.
pub(crate) const NAME_FORMATS: Addition = Addition(34);
/// cel-go's extension for lists, with `sort`, `distinct` and others.
pub const CEL_LISTS: Addition = Addition(34);
/// CEL's `includes`, outside device selectors.
pub const CEL_INCLUDES: Addition = Addition(37);
/// CEL's `isMask` on a CIDR.
pub const CEL_IS_MASK: Addition = Addition(38);

impl Addition {
    /// Returns whether every release that the server is compatible with has it.
    pub fn is_available(self) -> bool {
        self.0 <= MINIMUM.get().load(Relaxed)
    }
}
