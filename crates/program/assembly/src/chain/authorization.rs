//! Builds the authorizers from the configuration.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, Result};
use auth::{
    Authorizer,
    reload::{Followed, ReloadError, ReloadMetrics},
};
use authz::{
    Abac, AuthorizerMetrics, Authorizers, AuthorizersError, ReloadableAuthorizer, StopAtError, config::AuthorizerType,
};
use generic_server::{access_history, config_files};
use kube_core::{groups::rbac::Rbac, node_authorizer::NodeAuthorizer};
use outbound::egress::Network;
use revocation::{ChainTraits, StreamPermissions};
use tokio_util::sync::CancellationToken;

use super::assembly::Assembly;

/// An authorizer chain, and the tracker of its streams if its decisions can change.
type TrackedChain = (Arc<dyn Authorizer>, Option<Arc<StreamPermissions>>);

/// Builds the authorizer chain: system:masters, then the configured authorizers in order. A configuration file is
/// reloaded on change until the server stops.
pub(super) fn authorizer(
    Assembly { config, server, egress, metrics, lifecycle, environment, .. }: &Assembly<'_>,
    rbac: &Arc<Rbac>,
    nodes: &Arc<NodeAuthorizer>,
) -> Result<TrackedChain> {
    let (authorization, registry, cancel) = (&config.authorization, metrics.registry(), lifecycle.stopped_listening());
    let policies = |path| environment.step(abac(path).context("--authorization-policy-file"));
    if !environment.is_dry_run() && authorization.authorizers.iter().any(|one| one.of_type == AuthorizerType::Rbac) {
        access_history::set(Arc::<Rbac>::downgrade(rbac));
    }
    let authorizers = Authorizers {
        node: nodes.clone(),
        rbac: rbac.clone(),
        without_rbac: rbac.other_authorizers().clone(),
        abac: authorization.policies.as_deref().map(policies).transpose()?.map(Option::unwrap_or_default),
        dial: egress.to(Network::ControlPlane).cloned(),
        metrics: AuthorizerMetrics::new(registry),
    };
    let flag = if authorization.file.is_some() { "authorization-config" } else { "authorization-webhook-config-file" };
    let invalid = |why: AuthorizersError| anyhow::anyhow!("--{flag}: invalid authorization config: {why}");

    let has = |of_type| authorization.authorizers.iter().any(|one| one.of_type == of_type);
    let traits = ChainTraits {
        rbac: has(AuthorizerType::Rbac).then(|| rbac.clone()),
        may_call_webhooks: has(AuthorizerType::Webhook) || authorization.file.is_some(),
    };
    let Some((path, content)) = &authorization.file else {
        let chain: Arc<dyn Authorizer> = Arc::new(authorizers.build(&authorization.authorizers).map_err(invalid)?);
        let can_change = traits.rbac.is_some() || traits.may_call_webhooks || has(AuthorizerType::Node);
        let streams = can_change.then(|| StreamPermissions::new(chain.clone(), traits, registry));
        return Ok((chain, streams));
    };

    let reloadable = ReloadableAuthorizer::new(authorizers, &authorization.authorizers, authorization.selectors);
    let reloadable = Arc::new(reloadable.map_err(invalid)?);
    let metrics = ReloadMetrics::new(registry, "authorization_config_controller", server, content);
    let followed = Followed::new("authorization configuration", path.clone(), content.clone());
    tokio::spawn(follow((followed, path.clone()), reloadable.clone(), metrics, cancel.clone()));
    let streams = StreamPermissions::new(Arc::new(StopAtError(reloadable.clone())), traits, registry);
    Ok((reloadable, Some(streams)))
}

async fn follow(
    (followed, path): (Followed, PathBuf),
    authorizer: Arc<ReloadableAuthorizer>,
    metrics: ReloadMetrics,
    cancel: CancellationToken,
) {
    let replace = |content: Vec<u8>| {
        config_files::warn_of_skipped(&path, &content);
        let authorizer = authorizer.clone();
        async move {
            // Reloading reads other files, so it can block.
            let replaced = tokio::task::spawn_blocking(move || authorizer.replace(&content)).await;
            let replaced = replaced.map_err(|error| error.to_string());
            replaced.and_then(|replaced| replaced.map_err(|why| why.to_string())).map_err(ReloadError::Invalid)
        }
    };
    followed.follow(Some(metrics), cancel, replace).await;
}

fn abac(path: &Path) -> Result<Arc<Abac>> {
    let text = config_files::read(path).map_err(anyhow::Error::msg)?;
    let policies = Abac::parse(&path.display().to_string(), &text);
    policies.map(Arc::new).map_err(|why| anyhow::anyhow!("invalid authorization config: {why}"))
}
