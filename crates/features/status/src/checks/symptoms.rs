//! Failed requests, refused credentials, logged errors and failed reloads. They also show the faults whose causes no
//! check knows.

use std::time::{Duration, Instant};

use generic_server::{logging, metrics::Traffic};
use histograms::recent::Cause;
use reload::ReloadState;

use super::{REPEATED, is_failing};
use crate::{
    report::{Problem, Report, shortened},
    units::{counted, span},
};

/// The number of responses that are quoted, and the length of each in bytes.
const QUOTED: (usize, usize) = (3, 260);

pub(crate) fn check(traffic: &Traffic, window: Duration, report: &mut Report) {
    requests(traffic, window, report);
    credentials(traffic, window, report);
    log(window, report);
    for state in ReloadState::failed() {
        let paths: Vec<_> = state.paths.iter().map(|path| path.to_string_lossy()).collect();
        // The error itself may quote the file.
        let message = format!("The server failed to reload the {}, and keeps using the previous one.", state.what);
        let step = "Repair the file before the next restart. The server's log has the error.";
        report.add(Problem::new("Reload", paths.join(", "), message, step));
    }
}

fn requests(traffic: &Traffic, window: Duration, report: &mut Report) {
    let seen = traffic.outcomes().summary(Instant::now(), window);
    if !is_failing(seen.failures, seen.calls) {
        return;
    }
    let quote = |Cause { text, detail, count, .. }: &Cause| {
        format!("{count}, such as {}, got {}", shortened(detail, 60), shortened(text, QUOTED.1))
    };
    let quoted: Vec<_> = seen.causes.iter().take(QUOTED.0).map(quote).collect();
    let (failures, calls) = (seen.failures, counted(seen.calls, "request"));
    let message = format!("{failures} of {calls} failed in the last {}. {}", span(window), quoted.join(" | "));
    let step = "Repair what the messages name. The cause may be among the other problems, or in the server's log.";
    report.add(Problem::new("ServerErrors", "requests", message, step));
}

/// Their share does not matter, since a client that is locked out sends few requests.
fn credentials(traffic: &Traffic, window: Duration, report: &mut Report) {
    let causes = traffic.refusals().summary(Instant::now(), window).causes;
    for Cause { text, detail, count, .. } in causes.into_iter().filter(|cause| cause.count >= REPEATED) {
        let subject = format!("{count} requests got 401 in the last {}, the latest from {detail}", span(window));
        let step = "If the server's flags or keys changed by mistake, restore them. Otherwise give the client a new \
                    credential, or stop it.";
        report.add(Problem::new("RefusedCredentials", subject, text, step));
    }
}

fn log(window: Duration, report: &mut Report) {
    let Some(errors) = logging::recent_errors() else {
        return report.not_covered.push("the log, which the server's program keeps itself".to_owned());
    };
    for Cause { text, detail, count, age, .. } in errors.summary(Instant::now(), window).causes {
        let subject = format!("{} in the last {}, the latest {} ago", counted(count, "time"), span(window), span(age));
        let message = if detail.is_empty() { text } else { format!("{text}: {detail}") };
        report.add(Problem::new("LoggedError", subject, message, "Search the server's log for this message."));
    }
}
