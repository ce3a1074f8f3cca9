//! Lets a command remove the keys and objects that it has written in the clear before a signal ends it.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGTERM},
    flag,
};

/// From now on, SIGINT and SIGTERM make `progress` fail, and no longer end the process. A hangup changes nothing.
pub(super) fn failing(
    mut progress: impl FnMut(&'static str, u64) -> io::Result<()>,
) -> io::Result<impl FnMut(&'static str, u64) -> io::Result<()>> {
    let is_interrupted = Arc::new(AtomicBool::new(false));
    flag::register(SIGINT, is_interrupted.clone())?;
    flag::register(SIGTERM, is_interrupted.clone())?;
    flag::register(SIGHUP, Arc::default())?;
    Ok(move |phase, bytes| {
        if is_interrupted.load(Ordering::Relaxed) {
            return Err(io::Error::other("interrupted by a signal"));
        }
        progress(phase, bytes)
    })
}
