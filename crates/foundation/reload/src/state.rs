//! Tells which files failed to reload. The log may say so only once, but the failure lasts until the file is repaired.

use std::{
    path::PathBuf,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use server_local::ServerLocal;

static ALL: ServerLocal<Mutex<Vec<Weak<ReloadState>>>> = ServerLocal::new(Mutex::default);

/// Whether the latest reload of some files failed.
pub struct ReloadState {
    /// What the files hold, such as `token file`.
    pub what: &'static str,
    /// The files.
    pub paths: Vec<PathBuf>,
    has_failed: AtomicBool,
}

impl ReloadState {
    /// Registers files with the calling thread's server, until the result is dropped.
    pub fn register(what: &'static str, paths: Vec<PathBuf>) -> Arc<Self> {
        let (state, all) = (Arc::new(ReloadState { what, paths, has_failed: false.into() }), ALL.get());
        let mut all = all.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&state));
        state
    }

    /// Records the outcome of a reload.
    pub fn set_failed(&self, has_failed: bool) {
        self.has_failed.store(has_failed, Relaxed);
    }

    /// Returns those of the calling thread's server that have failed.
    pub fn failed() -> Vec<Arc<Self>> {
        ALL.get().lock().iter().filter_map(Weak::upgrade).filter(|state| state.has_failed.load(Relaxed)).collect()
    }
}
