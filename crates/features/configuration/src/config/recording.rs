//! Configuration of what a server for tests records of its clients.

use std::path::PathBuf;

use flags::Parsed;

use super::{Simulation, path};

/// The records that a server keeps.
#[derive(Clone, Debug)]
pub struct Recording {
    /// `--record-refusals`. A server that simulates nodes is for tests, so it records them by default.
    pub refusals: bool,
    /// `--record-activity`, which a report implies.
    pub activity: bool,
    /// `--activity-report`.
    pub activity_report: Option<PathBuf>,
}

impl Recording {
    pub(crate) fn from_flags(flags: &Parsed, simulation: &Simulation) -> Self {
        let refusals =
            if flags.is_given("record-refusals") { flags.bool("record-refusals") } else { simulation.nodes > 0 };
        let activity_report = path(flags, "activity-report");
        Self { refusals, activity: flags.bool("record-activity") || activity_report.is_some(), activity_report }
    }
}
