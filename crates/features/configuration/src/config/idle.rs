//! Configuration of `--idle-exit`.

use std::time::Duration;

use flags::Parsed;

use super::Findings;

/// Returns `--idle-exit`, unless it is off.
pub(crate) fn timeout(flags: &Parsed) -> Option<Duration> {
    Some(flags.duration("idle-exit").positive()).filter(|timeout| !timeout.is_zero())
}

pub(super) fn validate(flags: &Parsed, findings: &mut Findings) {
    let timeout = findings.duration(flags, "idle-exit");
    if timeout.is_zero() {
        return;
    }
    if timeout < Duration::from_secs(1) {
        findings.error("--idle-exit must be 0 or at least 1s");
    }
    // Another server's clients and the controllers' lease would decide what is left to do.
    if !flags.list("etcd-servers").is_empty() {
        findings.error("--idle-exit is for the embedded store, and --etcd-servers chooses etcd");
    }
}
