//! Configuration of request limits and of the headers that browsers need.

use std::time::Duration;

use flags::Parsed;
use generic_server::{options::RequestOptions, pipeline::Cors};

use super::{Findings, values};

/// Limits and headers of requests.
#[derive(Clone, Debug)]
pub struct Requests {
    /// `--max-requests-inflight`: maximum concurrent reads; 0 means no limit.
    pub max_reads: u64,
    /// `--max-mutating-requests-inflight`: maximum concurrent writes; 0 means no limit.
    pub max_writes: u64,
    /// `--enable-priority-and-fairness`: whether requests are scheduled by priority level and flow.
    pub priority_and_fairness: bool,
    /// `--request-timeout`.
    pub timeout: Duration,
    /// `--min-request-timeout`: the minimum watch timeout.
    pub min_watch_timeout: Duration,
    /// `--cors-allowed-origins`: regular expressions in Go's syntax; empty: CORS is off.
    pub cors_allowed_origins: Vec<String>,
    /// `--livez-grace-period`.
    pub livez_grace_period: Duration,
    /// `--send-retry-after-while-not-ready-once`: whether requests are rejected until the server first becomes ready.
    pub refused_until_ready: bool,
    /// `--delete-collection-workers`, at least 1.
    pub delete_collection_workers: u64,
}

impl Requests {
    pub(super) fn from_flags(flags: &Parsed, findings: &mut Findings) -> Self {
        let cors_allowed_origins = flags.list("cors-allowed-origins");
        for pattern in &cors_allowed_origins {
            if Cors::new(std::slice::from_ref(pattern)).is_err() {
                findings.error(format!("--cors-allowed-origins: {pattern:?} is not a valid regular expression"));
            }
            // An unanchored pattern can match part of an untrusted origin. Upstream warns too.
            if !(pattern.starts_with('^') || pattern.contains("//")) || !pattern.ends_with('$') {
                findings.warn(format!(
                    "--cors-allowed-origins: {pattern:?} may match unintended origins; anchor it with ^ and $"
                ));
            }
        }
        let livez_grace_period = flags.duration("livez-grace-period");
        if livez_grace_period.nanoseconds < 0 {
            findings.error("--livez-grace-period can not be a negative value");
        }
        let RequestOptions { max_reads, max_writes, timeout, .. } = values::requests(flags, findings);
        Self {
            max_reads,
            max_writes,
            priority_and_fairness: flags.bool("enable-priority-and-fairness"),
            timeout,
            min_watch_timeout: Duration::from_secs(findings.count(flags, "min-request-timeout")),
            cors_allowed_origins,
            refused_until_ready: flags.bool("send-retry-after-while-not-ready-once"),
            livez_grace_period: livez_grace_period.positive(),
            delete_collection_workers: findings.count(flags, "delete-collection-workers").max(1),
        }
    }
}
