//! Configuration of simulated nodes. It is validated with that of the controllers, which they need.

use std::path::PathBuf;

use flags::Parsed;

use super::path;

/// The settings for simulated nodes.
#[derive(Clone, Debug)]
pub struct Simulation {
    /// `--simulate-nodes`; zero simulates nothing.
    pub nodes: u32,
    /// `--simulation-rules-file`.
    pub rules_file: Option<PathBuf>,
}

impl Simulation {
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        Self {
            nodes: u32::try_from(flags.int("simulate-nodes")).unwrap_or(0),
            rules_file: path(flags, "simulation-rules-file"),
        }
    }
}
