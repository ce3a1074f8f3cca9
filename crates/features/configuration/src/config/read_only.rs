//! Configuration of `--read-only`, which takes the flags of a live server and must not disturb it.

use flags::Parsed;
use kube_core::controllers::selection::Selection;

use super::{Config, Findings};
use crate::record::Record;

/// The flags whose settings [`Config::into_read_only`] drops.
const IGNORED: [&str; 11] = [
    "activity-report",
    "backup-dir",
    "backup-url",
    "controllers",
    "debug-socket-path",
    "manifests-dir",
    "manifests-prune",
    "migrate-custom-resources",
    "peer-ca-file",
    "permit-port-sharing",
    "simulate-nodes",
];

pub(super) fn validate(flags: &Parsed, findings: &mut Findings) {
    if !flags.bool("read-only") {
        return;
    }
    for flag in IGNORED.into_iter().filter(|flag| flags.is_given(flag)) {
        findings.warnings.push(format!("--{flag} is ignored with --read-only"));
    }
    if !matches!(flags.text("audit-log-path").as_str(), "" | "-") {
        findings
            .warnings
            .push("with --read-only, the audit log goes to standard output, not to --audit-log-path".to_owned());
    }
}

impl Record {
    /// Returns the command line of a read-only copy of the server. Unlike one that runs beside a live server, it does
    /// not report to that server's audit webhook and trace collector.
    #[must_use]
    pub fn for_drill(&self) -> Self {
        const LEFT_OUT: [&str; 4] = ["audit-webhook-", "backup-", "simulation-", "tracing-"];
        let is_kept = |flag: &str| !IGNORED.contains(&flag) && !LEFT_OUT.iter().any(|start| flag.starts_with(start));
        let kept = self.arguments().filter(|(flag, _)| is_kept(flag));
        Record::of(&self.parsed().with_arguments(kept.chain([("read-only", "true")])))
    }
}

impl Config {
    /// Turns `--read-only` on, and drops the settings that write, or that would take something from the live server.
    #[must_use]
    pub fn into_read_only(mut self) -> Self {
        self.is_read_only = true;
        self.controllers.selection = Selection::default();
        self.custom_resources.migrates = false;
        self.simulation.nodes = 0;
        self.manifests_dir = None;
        self.prunes_manifests = false;
        self.recording.activity_report = None;
        self.debug_socket = None;
        self.backups.schedule = None;
        self.backups.continuous = None;
        // The kernel would give it a share of the live server's clients.
        self.serving.bind.share_port = false;
        // A peer would carry out the writes that are forwarded to it.
        self.peers.meets = false;
        if let Some(log) = &mut self.audit.log {
            log.file = None;
        }
        self
    }
}
