//! Builds the auditor, or in a dry run checks that it could.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use audit::{Auditor, Metrics};
use configuration::files;
use generic_server::{options::AuditLog, server::auditing};
use outbound::egress::Network;

use super::{assembly::Assembly, environment::writable_with_space};

pub(super) fn auditor(
    Assembly { config, egress, environment, metrics, .. }: &Assembly<'_>,
) -> Result<Option<Arc<Auditor>>> {
    let open = |log: &AuditLog, metrics: &Metrics| {
        let path = log.file.as_ref().map(|file| file.path.as_path());
        let probe = || path.map_or(Ok(()), |path| writable_with_space(path, false).context("--audit-log-path"));
        environment.effect(|| Ok(auditing::open_log(log, metrics)?), probe)
    };
    let failed = |error: auditing::AuditError| environment.step::<()>(Err(error.into())).map(drop);
    let server = (egress.to(Network::ControlPlane), metrics.registry());
    auditing::auditor(&config.audit, &files::built_in(), server, open, failed)
}
