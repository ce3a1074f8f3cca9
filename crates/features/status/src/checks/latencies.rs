//! Slow requests, writes and webhooks. A percentile is above a limit if the share of slower calls is large enough.

use std::time::{Duration, Instant};

use generic_server::metrics::Traffic;
use histograms::recent::{Outcomes, SLOW_REQUEST, SLOW_WRITE, Summary};

use super::REPEATED;
use crate::{
    report::{Problem, Report},
    units::span,
};

/// The percentile that the alerts on latencies use.
pub(super) const PERCENTILE: u64 = 99;

pub(crate) fn check(traffic: &Traffic, window: Duration, report: &mut Report) {
    if let Some(message) = describe(traffic.latencies(), SLOW_REQUEST, window) {
        let step = "Check the server's CPU use, its busiest clients and the store's latency.";
        report.add(Problem::new("SlowRequests", "requests for single objects", message, step));
    }
    if let Some(message) = describe(&registry::recent_operations().latencies, SLOW_WRITE, window) {
        let step = "Move the store to a faster or less busy disk. With etcd, also check the network to it.";
        report.add(Problem::new("SlowStore", "writes", message, step));
    }
}

/// Describes calls of which too many were slow.
pub(super) fn describe(latencies: &Outcomes, limit: Duration, window: Duration) -> Option<String> {
    let seen = latencies.summary(Instant::now(), window);
    if !is_slow(&seen) {
        return None;
    }
    let Summary { failures, calls, causes, .. } = seen;
    let example = causes.first().map(|it| format!(", such as {} with {}", it.text, it.detail)).unwrap_or_default();
    Some(format!("{failures} of {calls} took over {limit:?} in the last {}{example}.", span(window)))
}

fn is_slow(seen: &Summary) -> bool {
    // One stall delays everything that is in flight. The alerts wait for minutes to rule that out.
    seen.failing_seconds >= REPEATED && 100 * seen.failures > (100 - PERCENTILE) * seen.calls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stall_is_not_slowness() {
        for (fast, slow, seconds_apart, expected) in
            [(296, 3, 2, true), (297, 3, 2, false), (99, 105, 0, false), (0, 3, 2, true), (0, 2, 2, false)]
        {
            let (latencies, start) = (Outcomes::default(), Instant::now());
            (0..fast).for_each(|_| latencies.timed(start, SLOW_WRITE, SLOW_WRITE, String::new));
            for number in 0..slow {
                let began = start + Duration::from_secs(number * seconds_apart);
                latencies.timed(began, 2 * SLOW_WRITE, SLOW_WRITE, String::new);
            }
            let window = Duration::from_secs(60);
            assert_eq!(is_slow(&latencies.summary(start + window, window)), expected, "{slow} beside {fast}");
        }
    }
}
