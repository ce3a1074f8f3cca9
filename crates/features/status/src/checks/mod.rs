//! The checks. Each adds its facts and problems to the report, or says what it could not check.

pub(crate) mod alerts;
pub(crate) mod api_services;
pub(crate) mod apis;
pub(crate) mod clients;
pub(crate) mod definitions;
pub(crate) mod deletions;
pub(crate) mod gauges;
pub(crate) mod latencies;
pub(crate) mod members;
pub(crate) mod namespaces;
pub(crate) mod refusals;
pub(crate) mod resources;
pub(crate) mod stores;
pub(crate) mod symptoms;
pub(crate) mod tasks;
pub(crate) mod webhooks;

/// How long a report waits for what depends on the store. Its waits run side by side.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
/// The share of failures above which the alerts on errors and on throttling fire.
const FAILING_SHARE: f64 = 0.05;
/// The number of failures that are needed if some calls succeed. On a quiet server, one mishap is a high share.
const REPEATED: u64 = 3;

fn is_failing(failures: u64, calls: u64) -> bool {
    failures as f64 > FAILING_SHARE * calls as f64 && failures >= REPEATED.min(calls)
}

/// Like [`is_failing`], for a part of the traffic that is often a single call.
fn keeps_failing(failures: u64, calls: u64) -> bool {
    failures >= REPEATED && is_failing(failures, calls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_mishap_is_not_failing() {
        assert!(is_failing(1, 1) && is_failing(3, 10) && is_failing(51, 1000));
        assert!(!is_failing(0, 0) && !is_failing(1, 2) && !is_failing(50, 1000));
    }
}
