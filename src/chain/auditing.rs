//! Builds the auditor: reads the policy and opens the backends.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use apimachinery::{
    Value,
    config::{Untyped, Warning, nearest},
};
use async_trait::async_trait;
use audit::{
    Auditor, Metrics, Policy,
    backend::{Backend, Deliver, DeliveryError, Log, Output, Webhook},
};
use bytes::Bytes;
use outbound::{
    Call, KubeconfigWebhook,
    egress::{Egress, Network},
};

use super::{assembly::Assembly, environment::writable_with_space};
use crate::files::{self, BuiltIn};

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

/// Builds the auditor, if a policy and a backend are configured.
pub(super) fn auditor(assembly: &Assembly<'_>) -> Result<Option<Arc<Auditor>>> {
    let Assembly { config, egress, environment, .. } = assembly;
    let (audit, metrics) = (&config.audit, &Metrics::new(assembly.metrics.registry()));
    let policy = environment.step(audit.policy_file.as_deref().map(read_policy).transpose())?;
    let mut backends = Vec::new();
    if let Some(log) = &audit.log {
        let path = log.file.as_ref().map(|file| file.path.as_path());
        let open = || {
            let opened = match &log.file {
                Some(file) => Log::file(file.clone(), log.format, metrics),
                None => Log::stdout(log.format, metrics),
            };
            opened.with_context(|| format!("--audit-log-path: {}", path.unwrap_or(Path::new("-")).display()))
        };
        let probe = || path.map_or(Ok(()), |path| writable_with_space(path, false).context("--audit-log-path"));
        let opened = environment.effect(open, probe)?;
        backends.extend(opened.map(|opened| Backend::new(Output::Log(opened), log.mode.clone(), log.limits, metrics)));
    }
    if audit.policy_file.is_none() {
        if audit.log.is_some() || audit.webhook.is_some() {
            tracing::warn!("no requests are audited; set --audit-policy-file");
        }
        return Ok(None);
    }
    if let Some(webhook) = &audit.webhook
        && let Some(client) = environment.step(read_webhook(&webhook.file, egress))?
    {
        let output = Webhook::new(Arc::new(Events(client)), webhook.backoff, metrics);
        backends.push(Backend::new(Output::Webhook(output), webhook.mode.clone(), webhook.limits, metrics));
    }
    Ok(policy.flatten().filter(|_| !backends.is_empty()).map(|policy| Auditor::new(policy, backends, metrics.clone())))
}

/// Reads `--audit-webhook-config-file`.
fn read_webhook(path: &Path, egress: &Egress) -> Result<KubeconfigWebhook> {
    KubeconfigWebhook::load_through(path, egress.to(Network::ControlPlane))
        .map_err(|why| anyhow::anyhow!("--audit-webhook-config-file: initializing audit webhook: {why}"))
}

/// Reads `--audit-policy-file`.
fn read_policy(path: &Path) -> Result<Policy> {
    let shown = path.display();
    let text = files::read(path).map_err(|why| {
        anyhow::anyhow!("--audit-policy-file: loading audit policy file: failed to read file path {path:?}: {why}")
    })?;
    let read = Policy::read(&text)
        .map_err(|why| anyhow::anyhow!("--audit-policy-file: loading audit policy file: {why}: from file {shown}"))?;
    files::warn(
        path,
        Untyped::parse(&text).iter().flat_map(|file| [Policy::ignored(file), near_misses(file)].concat()),
    );
    Ok(read.policy)
}

/// Finds verbs and resources that match no request, so that a later rule decides in place of theirs.
fn near_misses(policy: &Untyped) -> Vec<Warning> {
    const VERBS: [&str; 13] = [
        "get",
        "list",
        "watch",
        "create",
        "update",
        "patch",
        "delete",
        "deletecollection",
        "proxy",
        "post",
        "put",
        "head",
        "options",
    ];
    fn each<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = (usize, &'a Value)> + use<'a> {
        value.get(key).and_then(Value::as_array).unwrap_or_default().iter().enumerate()
    }
    let (built_in, mut warnings) = (BuiltIn::new(), Vec::new());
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
        for (j, entry) in each(rule, "resources") {
            let group = entry.str_at(&["group"]).unwrap_or_default();
            let named = each(entry, "resources").filter_map(|(_, name)| name.as_str()?.split('/').next());
            let causes = named.filter_map(|resource| built_in.near_miss(group, resource));
            warnings.extend(causes.map(|cause| policy.warning(&format!("rules[{i}].resources[{j}]"), cause)));
        }
    }
    warnings
}
