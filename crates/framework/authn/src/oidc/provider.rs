//! Identity provider discovery (OpenID Connect Discovery 1.0), retried in the background until it succeeds.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use apimachinery::{Str, config, meta::go_text};
use outbound::ReloadingClient;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{
    keys::{MAX_DOCUMENT, RemoteKeys, TIMEOUT},
    metrics::IssuerMetrics,
};

/// The delay before retrying a provider after its first failure, and the longest that it doubles to.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The time between two fetches of the keys. Differs: upstream fetches them only for a token that they do not verify, so
/// it may trust a withdrawn key forever.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// A provider.
pub(super) struct Provider {
    issuer: Str,
    /// The URL of the discovery document.
    discovery_url: String,
    client: ReloadingClient,
    metrics: IssuerMetrics,
    keys: OnceLock<Arc<RemoteKeys>>,
    /// Why there are no keys.
    trouble: Mutex<String>,
}

/// A provider whose keys have not been fetched yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("oidc: authenticator for issuer {} is not healthy: {why}", go_text::quote(issuer))]
pub struct UnhealthyIssuer {
    /// The provider's URL.
    pub issuer: Str,
    /// The discovery error.
    pub why: String,
}

impl Provider {
    /// Creates a provider that retries discovery, and then follows the keys, until `cancel` fires.
    pub(super) fn start(
        issuer: Str,
        discovery_url: Str,
        client: ReloadingClient,
        metrics: IssuerMetrics,
        cancel: &CancellationToken,
    ) -> Arc<Self> {
        let discovery_url = match discovery_url.as_str() {
            "" => format!("{}/.well-known/openid-configuration", issuer.strip_suffix('/').unwrap_or(&issuer)),
            url => url.to_owned(),
        };
        let trouble =
            Mutex::new(format!("oidc: authenticator for issuer {} is not initialized", go_text::quote(&issuer)));
        let provider = Arc::new(Provider { issuer, discovery_url, client, metrics, keys: OnceLock::new(), trouble });
        let finding = provider.clone();
        supervisor::spawn("oidc-provider", cancel, move || finding.clone().find());
        provider
    }

    /// Returns the provider's keys once their location is discovered.
    pub(super) fn keys(&self) -> Option<&Arc<RemoteKeys>> {
        self.keys.get()
    }

    /// Checks that tokens can be verified.
    ///
    /// # Errors
    /// Reports why the provider is unhealthy.
    pub(super) fn health(&self) -> Result<(), UnhealthyIssuer> {
        if self.keys.get().is_some() {
            return Ok(());
        }
        let why = self.trouble.lock().clone();
        Err(UnhealthyIssuer { issuer: self.issuer.clone(), why })
    }

    /// Fetches the discovery document and the keys anew, without using them.
    pub(super) async fn probe(&self) -> Result<(), String> {
        self.keys_at(self.discover().await?).prefetch().await
    }

    fn keys_at(&self, url: String) -> Arc<RemoteKeys> {
        RemoteKeys::new(self.issuer.clone(), url, self.client.clone(), self.metrics.clone())
    }

    async fn find(self: Arc<Self>) {
        let mut backoff = supervisor::Backoff::new(FIRST_RETRY, RETRY_INTERVAL);
        loop {
            match self.discover().await {
                Ok(url) => {
                    let keys = self.keys_at(url);
                    return Self::refresh(self.keys.get_or_init(|| keys)).await;
                }
                Err(error) => {
                    tracing::error!(
                        issuer = self.issuer.as_str(),
                        error,
                        "OIDC discovery failed, retrying; check the issuer URL and its CA certificate"
                    );
                    *self.trouble.lock() = error;
                }
            }
            tokio::time::sleep(backoff.step()).await;
        }
    }

    /// Fetches the keys again and again. After a failure, the previous ones stay in use.
    async fn refresh(keys: &Arc<RemoteKeys>) {
        loop {
            let delay = if keys.prefetch().await.is_ok() { REFRESH_INTERVAL } else { RETRY_INTERVAL };
            tokio::time::sleep(delay).await;
        }
    }

    /// Discovers the key set URL.
    async fn discover(&self) -> Result<String, String> {
        let call = outbound::Call { timeout: TIMEOUT, limit: MAX_DOCUMENT };
        let found = outbound::get(&self.client.current(), &self.discovery_url, None, call)
            .await
            .map_err(|why| why.to_string())?;
        if found.status != 200 {
            return Err(found.said());
        }
        let urls =
            ["issuer", "authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint"].map(config::text);
        let fields = urls.into_iter().chain([config::texts("id_token_signing_alg_values_supported")]);
        let (document, _) = config::unmarshal(&config::object("oidc.providerJSON", fields), &found.body)
            .map_err(|why| format!("oidc: failed to decode provider discovery object: {why}"))?;
        let text = |name: &str| document.str_at(&[name]).unwrap_or_default();
        if text("issuer") != self.issuer {
            let (expected, got) = (go_text::quote(&self.issuer), go_text::quote(text("issuer")));
            return Err(format!(
                "oidc: issuer did not match the issuer returned by provider, expected {expected} got {got}"
            ));
        }
        match text("jwks_uri") {
            "" => Err("provider did not return JWKS URL".to_owned()),
            url => Ok(url.to_owned()),
        }
    }
}
