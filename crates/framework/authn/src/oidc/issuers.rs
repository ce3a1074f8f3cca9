//! The configured identity providers, replaceable at runtime.

use std::{path::PathBuf, sync::Arc, time::Duration};

use apimachinery::{Str, meta::field_error::FieldError};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use auth::aggregate;
use outbound::{
    ClientError,
    egress::{Egress, EgressConfigError},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    super::config::{Authenticators, JwtAuthenticator, check_issuer},
    IssuerTokens, OidcMetrics,
    claims::is_issuer,
    provider::UnhealthyIssuer,
};
use crate::{TokenAuthenticator, TokenError, TokenOwner, bearer_token::audiences_of, jwt, jwt::Algorithm};

/// The timeout and poll interval for a new configuration's providers to become healthy.
const WELL_WITHIN: Duration = Duration::from_secs(60);
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// How long in-flight authentications may use the old configuration after a change.
const GRACE: Duration = Duration::from_secs(60);

/// An error setting up identity providers. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum IssuersError {
    /// A provider's configuration is invalid.
    #[error(transparent)]
    Config(#[from] FieldError),
    /// A provider needs an egress proxy that is not configured.
    #[error("oidc: {0}")]
    Egress(#[from] EgressConfigError),
    /// A provider cannot be called because its CAs are unusable.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Providers whose tokens cannot be verified yet.
    #[error("{}", all_of(.0))]
    Unhealthy(Vec<UnhealthyIssuer>),
}

fn all_of(sick: &[UnhealthyIssuer]) -> String {
    let errors: Vec<String> = sick.iter().map(ToString::to_string).collect();
    aggregate(&errors).unwrap_or_default()
}

/// The options shared by all providers.
#[derive(Clone)]
pub struct IssuersOptions {
    /// The algorithms that tokens may be signed with.
    pub algorithms: Vec<Algorithm>,
    /// The server's audiences, which these tokens are valid for regardless of their claims.
    pub audiences: Arc<[Str]>,
    /// The server's own issuers, which no provider may use.
    pub own_issuers: Vec<Str>,
    /// The metrics.
    pub metrics: OidcMetrics,
    /// The egress proxies for providers that use one.
    pub egress: Egress,
    /// `--oidc-ca-file`, which the provider's CA bundle was read from, and whose changes it follows.
    pub ca_file: Option<PathBuf>,
}

/// The token authenticator for all identity providers.
pub struct Issuers {
    options: IssuersOptions,
    current: ArcSwap<Generation>,
}

/// The providers of one configuration.
struct Generation {
    issuers: Vec<IssuerTokens>,
    /// A guard that cancels the providers' background tasks.
    _cancel: DropGuard,
}

impl Issuers {
    /// Creates the providers from a validated configuration and its compiled expressions, and starts discovery in the
    /// background.
    ///
    /// # Errors
    /// A provider is unusable.
    pub fn new(
        options: IssuersOptions,
        config: Vec<JwtAuthenticator>,
        compiled: Authenticators,
    ) -> Result<Arc<Self>, IssuersError> {
        let current = ArcSwap::from_pointee(Generation::new(&options, config, compiled)?);
        Ok(Arc::new(Issuers { options, current }))
    }

    /// Checks that tokens from all providers can be verified.
    ///
    /// # Errors
    /// Reports which providers are unhealthy, and why.
    pub fn health(&self) -> Result<(), IssuersError> {
        self.current.load().health()
    }

    /// Checks that a provider serves its discovery document and its keys now.
    ///
    /// # Errors
    /// It does not, or it is not configured.
    #[boxed::future]
    pub async fn probe(&self, url: &str) -> Result<(), UnhealthyIssuer> {
        let current = self.current.load_full();
        let outcome = match current.issuers.iter().find(|issuer| issuer.config.issuer.url == url) {
            Some(issuer) => issuer.provider.probe().await,
            None => Err("it is not configured".to_owned()),
        };
        outcome.map_err(|why| UnhealthyIssuer { issuer: url.into(), why })
    }

    /// Switches to a new configuration once its providers are healthy.
    ///
    /// # Errors
    /// A provider is unusable or does not become healthy in time. The old providers stay in use.
    #[boxed::future]
    pub async fn replace(&self, config: Vec<JwtAuthenticator>, compiled: Authenticators) -> Result<(), IssuersError> {
        let next = Generation::new(&self.options, config, compiled)?;
        let well = async {
            while next.health().is_err() {
                tokio::time::sleep(ASK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(WELL_WITHIN, well).await.is_err() {
            next.health()?;
        }
        let old = self.current.swap(Arc::new(next));
        let kept: Vec<Str> = self.current.load().issuers.iter().map(|i| i.config.issuer.url.clone()).collect();
        tokio::spawn(async move {
            tokio::time::sleep(GRACE).await;
            for gone in old.issuers.iter().filter(|issuer| !kept.contains(&issuer.config.issuer.url)) {
                gone.metrics.remove();
            }
        });
        Ok(())
    }
}

impl Generation {
    fn new(
        options: &IssuersOptions,
        config: Vec<JwtAuthenticator>,
        compiled: Authenticators,
    ) -> Result<Self, IssuersError> {
        let cancel = CancellationToken::new();
        let guard = cancel.clone().drop_guard();
        let mut issuers = Vec::with_capacity(config.len());
        for (config, expressions) in config.into_iter().zip(compiled) {
            check_issuer(&config.issuer, &options.own_issuers)?;
            let metrics = options.metrics.of(&config.issuer.url);
            issuers.push(IssuerTokens::new(config, expressions, options, metrics, &cancel)?);
        }
        Ok(Generation { issuers, _cancel: guard })
    }

    fn health(&self) -> Result<(), IssuersError> {
        let sick: Vec<_> = self.issuers.iter().filter_map(|issuer| issuer.provider.health().err()).collect();
        if sick.is_empty() { Ok(()) } else { Err(IssuersError::Unhealthy(sick)) }
    }
}

#[async_trait]
impl TokenAuthenticator for Issuers {
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Result<Option<TokenOwner>, TokenError> {
        let Some(audiences) = audiences_of(&self.options.audiences, audiences) else { return Ok(None) };
        let current = self.current.load_full();
        if current.issuers.is_empty() {
            return Ok(None);
        }
        let Some(named) = jwt::claimed_issuer(token) else { return Ok(None) };
        let issuer = current.issuers.iter().find(|issuer| is_issuer(&issuer.config.issuer.url, &named));
        let Some(issuer) = issuer else { return Ok(None) };
        let (user, expires) = issuer.user(token).await?;
        Ok(Some(TokenOwner { expires, ..TokenOwner::new(Arc::new(user.authenticated()), audiences) }))
    }
}
