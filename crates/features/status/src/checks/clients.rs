//! The busiest and the throttled clients.

use std::{cmp::Reverse, time::Duration};

use generic_server::metrics::{Counts, Traffic};

use super::is_failing;
use crate::{
    report::{Problem, Report},
    units::counted,
};

/// The numbers of clients that are shown for their requests, and then for the time that those took.
const BY_REQUESTS: usize = 3;
const BY_TIME: usize = 2;

pub(crate) fn check(traffic: &Traffic, window: Duration, report: &mut Report) {
    (report.step_seconds, report.timeline) = (Traffic::STEP_SECONDS, traffic.timeline());
    let mut clients = traffic.clients();
    clients.sort_by_key(|client| Reverse(client.counts.throttled));
    // A client's counts span five minutes, so the timeline says whether the throttling goes on.
    let (mut recent, steps) = (Counts::default(), window.as_secs().div_ceil(Traffic::STEP_SECONDS) as usize + 1);
    report.timeline.iter().rev().take(steps).for_each(|step| recent.add(step));
    for client in clients.iter().take_while(|client| recent.throttled > 0 && client.counts.throttled > 0) {
        if ![recent, client.counts].iter().any(|counts| is_failing(counts.throttled, counts.requests)) {
            continue;
        }
        let message = format!(
            "{} of its {} in the last minutes got 429. It is {:?} at {}, and typically sends: {}",
            client.counts.throttled,
            counted(client.counts.requests, "request"),
            client.user_agent,
            client.address.map_or("this server".to_owned(), |address| address.to_string()),
            client.typical_request
        );
        let step = "Slow down the busiest clients, or give this one's priority level more shares.";
        report.add(Problem::new("ThrottledClient", &client.user, message, step));
    }
    clients.sort_by_key(|client| Reverse(client.counts.requests));
    // A few expensive requests can load a server more than many cheap ones.
    if let Some(others) = clients.get_mut(BY_REQUESTS..) {
        others.sort_by_key(|client| Reverse(client.counts.total_micros));
    }
    clients.truncate(BY_REQUESTS + BY_TIME);
    clients.sort_by_key(|client| Reverse(client.counts.requests));
    report.clients = clients;
}
