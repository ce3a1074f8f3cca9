//! The keys of an identity provider. They are prefetched, and refetched under a rate limit when a token names an
//! unknown key. Tokens with known keys never wait for a fetch.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str,
    config::{list, named, object, unmarshal},
    schema::{Field, Schema},
};
use arc_swap::ArcSwap;
use auth::single_flight::{Budget, Flight};
use outbound::ReloadingClient;
use tokio::time::Instant;

use super::metrics::IssuerMetrics;
use crate::jwt::{Token, VerifyingKey, keys_of_set};

/// The maximum size of a provider response, in bytes.
pub(super) const MAX_DOCUMENT: usize = 1 << 20;
/// The timeout for a request to a provider.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// The remaining lifetime at which keys count as stale.
const EXPIRY_DELTA: Duration = Duration::from_secs(30);

/// A key set and its provider-declared expiry.
struct KeySet {
    keys: Vec<VerifyingKey>,
    fresh_until: Instant,
}

/// A key set fetched from a URL.
pub(super) struct RemoteKeys {
    issuer: Str,
    url: String,
    client: ReloadingClient,
    metrics: IssuerMetrics,
    cached: ArcSwap<KeySet>,
    flight: Flight<Result<Arc<KeySet>, String>>,
    budget: Budget,
}

impl RemoteKeys {
    pub(super) fn new(issuer: Str, url: String, client: ReloadingClient, metrics: IssuerMetrics) -> Arc<Self> {
        Arc::new(RemoteKeys {
            issuer,
            url,
            client,
            metrics,
            cached: ArcSwap::from_pointee(KeySet { keys: Vec::new(), fresh_until: Instant::now() }),
            flight: Flight::default(),
            budget: Budget::default(),
        })
    }

    /// Verifies that one of the keys signed the token.
    ///
    /// # Errors
    /// No key verifies the signature, or the keys cannot be fetched.
    pub(super) async fn verify(self: &Arc<Self>, token: &Token<'_>) -> Result<(), String> {
        const FAILED: &str = "failed to verify id token signature";
        let cached = self.cached.load_full();
        if cached.has_signed(token) {
            return Ok(());
        }
        let unknown = !cached.keys.iter().any(|key| key.id == token.key_id());
        if !unknown && cached.fresh_until > Instant::now() + EXPIRY_DELTA {
            return Err(FAILED.to_owned());
        }
        let keys = self.fetch().await.map_err(|why| format!("fetching keys {why}"))?;
        if keys.has_signed(token) { Ok(()) } else { Err(FAILED.to_owned()) }
    }

    /// Fetches the keys before they are needed.
    pub(super) async fn prefetch(self: &Arc<Self>) -> Result<(), String> {
        self.fetch().await.map(|_| ())
    }

    /// Fetches the provider's current keys. Concurrent callers share one fetch.
    async fn fetch(self: &Arc<Self>) -> Result<Arc<KeySet>, String> {
        let begin = || {
            if !self.budget.take() {
                return Err("oidc: keys were fetched too often, try again later".to_owned());
            }
            let keys = self.clone();
            Ok(async move {
                let fetched = keys.get().await;
                match &fetched {
                    Ok(found) => keys.cached.store(found.clone()),
                    Err(error) => tracing::error!(
                        issuer = keys.issuer.as_str(),
                        error,
                        "failed to fetch the OIDC provider's signing keys (JWKS); check its jwks_uri"
                    ),
                }
                fetched
            })
        };
        self.flight.join(begin).await?.unwrap_or_else(|| Err("the request was canceled".to_owned()))
    }

    async fn get(&self) -> Result<Arc<KeySet>, String> {
        let call = outbound::Call { timeout: TIMEOUT, limit: MAX_DOCUMENT };
        let found = outbound::get(&self.client.current(), &self.url, None, call).await;
        let found = found.inspect_err(|_| self.metrics.keys_failed());
        let document = found.map_err(|why| format!("oidc: get keys failed {why}"))?;
        if document.status != 200 {
            self.metrics.keys_failed();
            return Err(format!("oidc: get keys failed: {}", document.said()));
        }
        // The keys stay untyped, because one that cannot be used is skipped.
        let keys = Field { keep: true, ..list("keys", named("jose.JSONWebKey", Schema::default())) };
        let shape = object("jose.JSONWebKeySet", [keys]);
        let keys = unmarshal(&shape, &document.body).map_err(|e| e.to_string()).and_then(|(set, _)| {
            // An error page with status 200 withdraws no key. An empty list does.
            if set.get("keys").is_none_or(|keys| keys.is_null()) && !self.cached.load().keys.is_empty() {
                return Err("the document has no list of keys".to_owned());
            }
            keys_of_set(&set).map_err(|e| e.to_string())
        });
        let keys = keys.inspect_err(|_| self.metrics.keys_failed());
        let keys = keys.map_err(|why| format!("oidc: failed to decode keys: {why}"))?;
        self.metrics.keys_fetched(&document.body);
        let fresh_until = Instant::now() + document.max_age.unwrap_or_default();
        Ok(Arc::new(KeySet { keys, fresh_until }))
    }
}

impl KeySet {
    fn has_signed(&self, token: &Token<'_>) -> bool {
        let id = token.key_id();
        self.keys.iter().filter(|key| id.is_empty() || key.id == id).any(|key| token.is_signed_by(key))
    }
}
