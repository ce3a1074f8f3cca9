//! Background tasks and watch caches that were restarted after a panic.

use std::time::{Duration, Instant};

use histograms::recent::Cause;

use crate::{
    report::{Problem, Report},
    units::{counted, span},
};

pub(crate) fn check(window: Duration, report: &mut Report) {
    // A shorter window would miss a task that still waits for its restart.
    let window = window.max(supervisor::MAX_BACKOFF);
    for Cause { text: task, count, .. } in supervisor::recent_panics().summary(Instant::now(), window).causes {
        let times = counted(count, "time");
        let message =
            format!("It panicked {times} in the last {}. The server restarts it after a pause.", span(window));
        let step = "This is a bug. Report it with the lines of the server's log that say \"panicked\".";
        report.add(Problem::new("Task", task, message, step));
    }
}
