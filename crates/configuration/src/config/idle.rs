//! Configuration of `--idle-exit`.

use std::time::Duration;

use apimachinery::meta::GoDuration;

use super::{Config, Findings};
use crate::flags::Parsed;

impl Config {
    /// Returns `--idle-exit`, unless it is off.
    pub fn idle_exit(&self) -> Option<Duration> {
        let timeout = GoDuration::parse(self.flags.get("idle-exit")?).ok()?.positive();
        (!timeout.is_zero()).then_some(timeout)
    }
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
