//! The checks. Each adds its facts and problems to the report, or says what it could not check.

pub(crate) mod clients;
pub(crate) mod definitions;
pub(crate) mod deletions;
pub(crate) mod gauges;
pub(crate) mod resources;
pub(crate) mod stores;
pub(crate) mod webhooks;

/// How long a report waits for what depends on the store. Its waits run side by side.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
