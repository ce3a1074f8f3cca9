//! What a run tells its caller.

use std::{fmt, path::PathBuf};

/// How far a run has come. It displays as one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// No pod of the workload runs, so neither does the program.
    #[default]
    NoPod,
    /// The program is not ready for this reason.
    NotReady(String),
    /// The pod is Ready, and its Services lead to the program, whose volumes are below this directory.
    Ready(PathBuf),
    /// The program has been asked to end, and had not failed before.
    Stopping,
    /// The run ends although nobody has asked for that, for this reason.
    Ended(String),
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Progress::NoPod => f.write_str("waiting for a running pod; `kubectl get events` says what it lacks"),
            Progress::NotReady(why) => write!(f, "not ready: {why}"),
            Progress::Ready(root) => write!(f, "ready, with its volumes in {}", root.display()),
            Progress::Stopping => f.write_str("stopping"),
            Progress::Ended(why) => write!(f, "ended: {why}"),
        }
    }
}
