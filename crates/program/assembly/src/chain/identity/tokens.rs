//! Sets up bearer token authenticators: the token file, bootstrap tokens, and identity providers.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use apimachinery::{codec::text, meta::FieldError};
use auth::reload::{Followed, ReloadError, ReloadMetrics};
use authn::{
    CacheMetrics, CachedTokens, StaticTokens, TokenAuthenticator,
    config::{AuthenticationConfiguration, IssuerRules, all_of, validate},
    oidc::{Issuers, IssuersOptions, OidcMetrics},
    webhook::WebhookTokens,
};
use configuration::config::{Config, IdentityProviders};
use generic_server::metrics::Metrics;
use kube_core::groups::authentication::BearerTokens;
use outbound::{
    KubeconfigWebhook,
    egress::{Egress, Network},
};
use registry::features::FeatureGate;
use tokio_util::sync::CancellationToken;

use super::{read, texts};
use crate::chain::assembly::Assembly;

/// Builds the bearer token authenticators, other than for service accounts. Files are watched until the server stops.
pub(in crate::chain) fn bearer_tokens(assembly: &Assembly<'_>) -> Result<BearerTokens> {
    let Assembly { config, metrics, server, egress, environment, .. } = assembly;
    let cancel = assembly.lifecycle.stopped_listening();
    let cache_metrics = CacheMetrics::new(metrics.registry());
    let mut remote: Vec<Arc<dyn TokenAuthenticator>> = Vec::new();
    let providers = &config.authentication.identity_providers;
    if providers.file.is_some() || !providers.config.jwt.is_empty() {
        let issuers = environment.step(issuers(config, providers, metrics, (server, egress), cancel))?;
        remote.extend(
            issuers.map(|issuers| assembly.issuers.get_or_init(|| issuers).clone() as Arc<dyn TokenAuthenticator>),
        );
    }
    if let Some(given) = &config.authentication.token_webhook {
        let webhook = || -> Result<Arc<dyn TokenAuthenticator>> {
            let webhook = KubeconfigWebhook::load_through(&given.file, egress.to(Network::ControlPlane))?;
            let audiences = texts(&config.authentication.service_accounts.audiences).into();
            let (tokens, ttl) = (WebhookTokens::new(webhook, given.version, audiences)?, given.cache_ttl);
            Ok(Arc::new(CachedTokens::new(vec![Arc::new(tokens)], ttl, ttl, cache_metrics.clone())?))
        };
        remote.extend(environment.step(webhook())?);
    }
    let local = environment.step(static_tokens(config, cancel).context("--token-auth-file"))?;
    Ok(BearerTokens {
        local: local.flatten().into_iter().collect(),
        bootstrap: config.authentication.bootstrap_tokens,
        remote,
        metrics: cache_metrics,
    })
}

/// Builds the authenticator for `--token-auth-file`.
fn static_tokens(config: &Config, cancel: &CancellationToken) -> Result<Option<Arc<dyn TokenAuthenticator>>> {
    let Some(path) = &config.authentication.token_file else { return Ok(None) };
    let file = path.display().to_string();
    let content = read(path)?;
    let named = path.clone();
    let decode = move |content: &[u8]| {
        let (text, malformed) = text::decode(content);
        generic_server::config_files::warn(&named, malformed);
        text
    };
    let audiences = texts(&config.authentication.service_accounts.audiences).into();
    let tokens = Arc::new(StaticTokens::parse(&file, &decode(&content), audiences)?);
    let current = tokens.clone();
    let reload = move |content: Vec<u8>| {
        let replaced = current.replace(&file, &decode(&content)).map_err(|why| why.to_string());
        std::future::ready(replaced.map_err(ReloadError::Invalid))
    };
    tokio::spawn(Followed::new("token file", path.clone(), content).follow(None, cancel.clone(), reload));
    Ok(Some(tokens))
}

/// Builds the authenticators for identity provider tokens.
fn issuers(
    config: &Config,
    providers: &IdentityProviders,
    metrics: &Metrics,
    (server, egress): (&str, &Egress),
    cancel: &CancellationToken,
) -> Result<Arc<Issuers>> {
    let own = &config.authentication.service_accounts;
    let options = IssuersOptions {
        ca_file: config.authentication.oidc_ca_file.clone(),
        algorithms: providers.algorithms.clone(),
        audiences: texts(&own.audiences).into(),
        own_issuers: texts(&own.issuers),
        metrics: OidcMetrics::new(
            metrics.registry(),
            server,
            config.features.enabled(FeatureGate::StructuredAuthenticationConfigurationJWKSMetrics),
        ),
        egress: egress.clone(),
    };
    let rules = IdentityProviders::rules(options.own_issuers.clone(), &config.features);
    let issuers = Issuers::new(options, providers.config.jwt.clone(), providers.compiled.clone())?;
    if let Some((path, content)) = &providers.file {
        let controller = "authentication_config_controller";
        let metrics = ReloadMetrics::new(metrics.registry(), controller, server, content);
        let (current, first) = (issuers.clone(), providers.config.clone());
        let file = path.clone();
        let reload = move |content: Vec<u8>| {
            generic_server::config_files::warn_of_skipped(&file, &content);
            replace(current.clone(), first.clone(), rules.clone(), content)
        };
        let followed = Followed::new("authentication configuration", path.clone(), content.clone());
        tokio::spawn(followed.follow(Some(metrics), cancel.clone(), reload));
    }
    Ok(issuers)
}

/// Replaces the providers with those of a new configuration. The anonymous settings stay as in `first`.
async fn replace(
    issuers: Arc<Issuers>,
    first: AuthenticationConfiguration,
    rules: IssuerRules,
    content: Vec<u8>,
) -> Result<(), ReloadError> {
    let config = AuthenticationConfiguration::read(&content).map_err(|why| ReloadError::Invalid(why.to_string()))?;
    let (compiled, mut errors) = match validate(&config, &rules) {
        Ok(compiled) => (compiled, Vec::new()),
        Err(errors) => (Vec::new(), errors),
    };
    if config.anonymous != first.anonymous {
        errors.push(FieldError::forbidden("anonymous", "changed from initial configuration file"));
    }
    if !errors.is_empty() {
        return Err(ReloadError::Invalid(apimachinery::config::redact_urls(&all_of(&errors))));
    }
    issuers.replace(config.jwt, compiled).await.map_err(|why| ReloadError::NotYet(why.to_string()))
}
