//! A line on a terminal that shows how far a long run is.

use std::{
    io::{self, Write},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a run takes before it shows progress.
const DELAY: Duration = Duration::from_millis(500);

const INTERVAL: Duration = Duration::from_millis(100);

/// Goes to the start of the line, and erases it.
const ERASE: &str = "\r\x1b[K";

/// Shows progress on standard error, if that is a terminal. Dropping it erases the line.
pub(crate) struct Progress(Option<Mutex<State>>);

struct State {
    due: Instant,
    is_shown: bool,
}

impl Progress {
    /// Starts the clock.
    pub(crate) fn new() -> Progress {
        let state = State { due: Instant::now() + DELAY, is_shown: false };
        Progress(super::is_capable_terminal(&io::stderr()).then(|| Mutex::new(state)))
    }

    /// Notes that `done` of `total` documents are checked.
    pub(crate) fn show(&self, done: usize, total: usize) {
        let Some(state) = &self.0 else { return };
        let (mut state, now) = (state.lock(), Instant::now());
        if now >= state.due {
            *state = State { due: now + INTERVAL, is_shown: true };
            // Progress is not worth an error.
            let _ = io::stderr().write_all(format!("{ERASE}checked {done} of {total} documents").as_bytes());
        }
    }
}

impl Default for Progress {
    fn default() -> Progress {
        Progress::new()
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.0.as_mut().is_some_and(|state| state.get_mut().is_shown) {
            let _ = io::stderr().write_all(ERASE.as_bytes());
        }
    }
}
