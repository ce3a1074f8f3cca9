//! The chain of bearer token authenticators. Local ones run first, and those that call remote services run last.

use std::{sync::Arc, time::Duration};

use apimachinery::{Str, Value, meta::Meta};
use async_trait::async_trait;
use authn::{
    CacheMetrics, CachedTokens, NoRandomNumbers, TokenAuthenticator, TokenAuthenticators, TokenBasis, TokenError,
    bootstrap::{BootstrapTokens, Secrets},
};
use registry::Listers;

use crate::service_accounts::Lookup;

/// How long a successful token authentication is cached (as in upstream).
const SUCCESS_TTL: Duration = Duration::from_secs(10);

/// The bearer token authenticators other than the one for service accounts.
pub struct BearerTokens {
    /// Authenticators tried before service accounts.
    pub local: Vec<Arc<dyn TokenAuthenticator>>,
    /// Whether bootstrap tokens are enabled.
    pub bootstrap: bool,
    /// Authenticators tried last: identity providers and webhooks.
    pub remote: Vec<Arc<dyn TokenAuthenticator>>,
    /// Metrics for the cache of bootstrap and remote authentication results.
    pub metrics: CacheMetrics,
}

impl BearerTokens {
    /// Builds the full authenticator chain, including service accounts.
    ///
    /// # Errors
    /// The system's random number generator fails.
    pub(crate) fn all(
        self,
        service_accounts: Arc<dyn TokenAuthenticator>,
        listers: &Listers,
        audiences: &Arc<[Str]>,
    ) -> Result<TokenAuthenticators, NoRandomNumbers> {
        let mut all = self.local;
        all.push(service_accounts);
        let mut cached: Vec<Arc<dyn TokenAuthenticator>> = Vec::new();
        if self.bootstrap {
            let secrets = SystemSecrets(Lookup::new(listers));
            cached.push(Arc::new(BootstrapTokens::new(audiences.clone(), secrets)));
        }
        cached.extend(self.remote);
        if !cached.is_empty() {
            all.push(Arc::new(CachedTokens::new(cached, SUCCESS_TTL, Duration::ZERO, self.metrics)?));
        }
        Ok(TokenAuthenticators(all))
    }
}

/// The stored secrets of kube-system.
struct SystemSecrets(Lookup);

#[async_trait]
impl Secrets for SystemSecrets {
    async fn find(&self, name: &str) -> Result<Option<Value>, TokenError> {
        let secrets = &self.0.secrets;
        let found = secrets.find("kube-system", name).await;
        let decoded = found.and_then(|found| found.map(|secret| secrets.decode(&secret.json())).transpose());
        decoded.map_err(|status| TokenError::undecided(status.message))
    }

    fn basis(&self, secret: Meta<'_>) -> Option<Arc<dyn TokenBasis>> {
        Some(Arc::new(self.0.objects(vec![self.0.token_secret(secret)])))
    }
}
