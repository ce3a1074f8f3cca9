//! Builds the auditor: reads the policy and opens the backends.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Value,
    config::{Untyped, Warning, nearest},
    fields::items,
    go_text::quote,
};
use async_trait::async_trait;
use audit::{
    Auditor, Metrics, Policy,
    backend::{Backend, Deliver, DeliveryError, Log, Output, Webhook},
};
use bytes::Bytes;
use net::Dial;
use outbound::{Call, KubeconfigWebhook};

use super::audit_mistakes::{self, VERBS};
use super::{ServerError, builder::Front};
use crate::{
    config_files::{self, KnownResources, NearMiss},
    options::{Audit, AuditLog},
};

/// Why auditing cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuditError {
    /// The policy is unreadable or invalid.
    #[error("--audit-policy-file: loading audit policy file: {0}")]
    Policy(String),
    /// The log cannot be opened.
    #[error("--audit-log-path: {}", .0.display())]
    Log(PathBuf, #[source] io::Error),
    /// The webhook's kubeconfig is unreadable or invalid.
    #[error("--audit-webhook-config-file: initializing audit webhook: {0}")]
    Webhook(String),
}

/// The webhook timeout (same as upstream) and the maximum response size.
const TIMEOUT: Duration = Duration::from_secs(30);
const ANSWER: usize = 1 << 20;

/// The webhook that receives events. Only the success of its response matters.
struct Events(KubeconfigWebhook);

#[async_trait]
impl Deliver for Events {
    async fn deliver(&self, list: Bytes) -> Result<(), DeliveryError> {
        let call = Call { timeout: TIMEOUT, limit: ANSWER };
        self.0.notify(list, call).await.map_err(|error| DeliveryError(error.into()))
    }
}

impl Front {
    /// Builds the options' auditor, if they ask for one.
    pub(super) fn open_auditor(
        &mut self,
        known: &KnownResources,
        registry: &prometheus::Registry,
    ) -> Result<(), ServerError> {
        let audit = &self.options.audit;
        let flag = match audit {
            Audit { policy_file: Some(_), .. } => "audit-policy-file",
            Audit { log: Some(_), .. } => "audit-log-path",
            Audit { webhook: Some(_), .. } => "audit-webhook-config-file",
            _ => return Ok(()),
        };
        if self.auditor.is_some() {
            return Err(ServerError::UnusedFlag { flag, reason: "this server has an auditor of its own" });
        }
        self.auditor = auditor(audit, known, (None, registry), |log, metrics| open_log(log, metrics).map(Some), Err)?;
        Ok(())
    }
}

/// Builds the auditor, if a policy and a backend are configured.
///
/// A dry run gives an `open` that returns no log, and a `failed` that lets the remaining files be checked.
///
/// # Errors
/// Those that `open` and `failed` return.
pub fn auditor<E>(
    audit: &Audit,
    known: &KnownResources,
    (dial, registry): (Option<&Dial>, &prometheus::Registry),
    open: impl FnOnce(&AuditLog, &Metrics) -> Result<Option<Log>, E>,
    failed: impl Fn(AuditError) -> Result<(), E>,
) -> Result<Option<Arc<Auditor>>, E> {
    let metrics = &Metrics::new(registry);
    let policy = audit.policy_file.as_deref().map(|path| read_policy(path, known)).transpose();
    let policy = policy.or_else(|error| failed(error).map(|()| None))?;
    let mut backends = Vec::new();
    if let Some(log) = &audit.log {
        let opened = open(log, metrics)?;
        backends.extend(opened.map(|opened| Backend::new(Output::Log(opened), log.mode.clone(), log.limits, metrics)));
    }
    if audit.policy_file.is_none() {
        if audit.log.is_some() || audit.webhook.is_some() {
            tracing::warn!("no requests are audited; set --audit-policy-file");
        }
        return Ok(None);
    }
    if let Some(webhook) = &audit.webhook {
        match KubeconfigWebhook::load_through(&webhook.file, dial) {
            Ok(client) => {
                let output = Webhook::new(Arc::new(Events(client)), webhook.backoff, metrics);
                backends.push(Backend::new(Output::Webhook(output), webhook.mode.clone(), webhook.limits, metrics));
            }
            Err(why) => failed(AuditError::Webhook(why.to_string()))?,
        }
    }
    Ok(policy.filter(|_| !backends.is_empty()).map(|policy| Auditor::new(policy, backends, metrics.clone())))
}

/// Opens the audit log.
///
/// # Errors
/// The file cannot be created or written.
pub fn open_log(log: &AuditLog, metrics: &Metrics) -> Result<Log, AuditError> {
    let (path, opened) = match &log.file {
        Some(file) => (file.path.clone(), Log::file(file.clone(), log.format, metrics)),
        None => ("-".into(), Log::stdout(log.format, metrics)),
    };
    opened.map_err(|source| AuditError::Log(path, source))
}

/// Reads `--audit-policy-file`.
fn read_policy(path: &Path, known: &KnownResources) -> Result<Policy, AuditError> {
    let text = config_files::read(path).map_err(|why| {
        AuditError::Policy(format!("failed to read file path {}: {why}", quote(&path.to_string_lossy())))
    })?;
    let read = Policy::read(&text).map_err(|why| AuditError::Policy(format!("{why}: from file {}", path.display())))?;
    if let Ok(file) = Untyped::parse(&text) {
        if let Some(mistake) = audit_mistakes::find(&file, known) {
            return Err(AuditError::Policy(format!("{mistake}: from file {}", path.display())));
        }
        config_files::warn(path, [Policy::ignored(&file), near_misses(&file, known)].concat());
    }
    Ok(read.policy)
}

/// Finds verbs and resources that match no request, so that a later rule decides in place of theirs.
fn near_misses(policy: &Untyped, known: &KnownResources) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (i, rule) in each(&policy.document, "rules") {
        for verb in each(rule, "verbs").filter_map(|(_, verb)| verb.as_str()).filter(|verb| !VERBS.contains(verb)) {
            let hint = match nearest(verb, VERBS) {
                Some(meant) => format!("did you mean {meant:?}?"),
                None if verb == "*" => "omit verbs to match all".to_owned(),
                None => continue,
            };
            warnings.push(
                policy.warning(&format!("rules[{i}].verbs"), format!("no request has the verb {verb:?}; {hint}")),
            );
        }
        let misses = resource_misses(rule, known);
        warnings.extend(misses.map(|(j, miss)| policy.warning(&format!("rules[{i}].resources[{j}]"), miss.cause)));
    }
    warnings
}

fn each<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = (usize, &'a Value)> + use<'a> {
    items(value, &[key]).iter().enumerate()
}

/// Returns the names in a rule that match no resource, each with the index of its entry.
fn resource_misses<'a>(rule: &'a Value, known: &'a KnownResources) -> impl Iterator<Item = (usize, NearMiss)> {
    each(rule, "resources").flat_map(move |(j, entry)| {
        let group = entry.str_at(&["group"]).unwrap_or_default();
        let named = each(entry, "resources").filter_map(|(_, name)| name.as_str()?.split('/').next());
        named.filter_map(move |resource| Some((j, known.near_miss(group, resource)?)))
    })
}
