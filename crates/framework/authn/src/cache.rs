//! Caches token authentication results, since clients send the same token with every request. The tokens themselves are
//! not stored.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::Str;
use async_trait::async_trait;
use auth::ExpiringCache;
use aws_lc_rs::{
    hmac,
    rand::{SecureRandom as _, SystemRandom},
};
use parking_lot::Mutex;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry};
use tokio::sync::OnceCell;

use crate::{Refusal, TokenAuthenticator, TokenError, TokenOwner, bearer_token};

/// The number of results that are kept.
const CAPACITY: usize = 32_768;
/// The timeout for authenticating a token.
const TIMEOUT: Duration = Duration::from_secs(30);

type Verdict = Result<Option<TokenOwner>, TokenError>;
/// The hash of a token and the requested audiences.
type Key = [u8; 32];

/// Authenticators behind a cache. Concurrent lookups of the same token share one result.
pub struct CachedTokens {
    inner: Vec<Arc<dyn TokenAuthenticator>>,
    /// The TTL of successful results; zero disables caching them.
    success_ttl: Duration,
    /// The TTL of unauthenticated results. Errors are never cached.
    failure_ttl: Duration,
    hash: hmac::Key,
    verdicts: ExpiringCache<Verdict>,
    judging: Mutex<HashMap<Key, Arc<OnceCell<Verdict>>>>,
    metrics: CacheMetrics,
}

/// Metrics for all token caches, under upstream's names.
#[derive(Clone)]
pub struct CacheMetrics {
    requests: IntCounterVec,
    durations: HistogramVec,
    fetches: IntCounterVec,
    active: IntGaugeVec,
}

impl CacheMetrics {
    /// Registers the metrics.
    pub fn new(registry: &Registry) -> Self {
        let name = |name: &str| format!("authentication_token_cache_{name}");
        let status = ["status"];
        let counter = |own: &str, help: &str| IntCounterVec::new(Opts::new(name(own), help), &status);
        let durations =
            HistogramOpts::new(name("request_duration_seconds"), "Token authentication latency, in seconds.");
        let active = Opts::new(name("active_fetch_count"), "Token lookups in flight, and requests blocked on them.");
        let metrics = CacheMetrics {
            requests: counter("request_total", "Token cache requests, by hit or miss.").expect("valid names"),
            durations: HistogramVec::new(durations, &status).expect("valid names"),
            fetches: counter("fetch_total", "Token lookups after a cache miss.").expect("valid names"),
            active: IntGaugeVec::new(active, &status).expect("valid names"),
        };
        for collector in [
            Box::new(metrics.requests.clone()) as Box<dyn prometheus::core::Collector>,
            Box::new(metrics.durations.clone()),
            Box::new(metrics.fetches.clone()),
            Box::new(metrics.active.clone()),
        ] {
            registry.register(collector).expect("all caches share their metrics");
        }
        metrics
    }

    fn request(&self, kept: bool, since: Instant) {
        let status = [if kept { "hit" } else { "miss" }];
        self.requests.with_label_values(&status).inc();
        self.durations.with_label_values(&status).observe(since.elapsed().as_secs_f64());
    }

    fn active(&self, status: &'static str) -> Active {
        let gauge = self.active.with_label_values(&[status]);
        gauge.inc();
        Active(gauge)
    }
}

/// A guard that decrements the gauge on drop.
struct Active(prometheus::IntGauge);

impl Drop for Active {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// The error returned when the system cannot supply the randomness needed for cache keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the system's random number generator failed")]
pub struct NoRandomNumbers;

impl CachedTokens {
    /// Creates a cache in front of the `inner` authenticators, which are tried in order.
    ///
    /// # Errors
    /// The system's random number generator fails.
    pub fn new(
        inner: Vec<Arc<dyn TokenAuthenticator>>,
        success_ttl: Duration,
        failure_ttl: Duration,
        metrics: CacheMetrics,
    ) -> Result<Self, NoRandomNumbers> {
        let mut secret = [0; 32];
        SystemRandom::new().fill(&mut secret).map_err(|_| NoRandomNumbers)?;
        Ok(CachedTokens {
            inner,
            success_ttl,
            failure_ttl,
            hash: hmac::Key::new(hmac::HMAC_SHA256, &secret),
            verdicts: ExpiringCache::scaled(CAPACITY),
            judging: Mutex::default(),
            metrics,
        })
    }

    /// Computes a keyed hash, so that clients cannot predict which tokens collide.
    fn key(&self, token: &str, audiences: Option<&[Str]>) -> Key {
        let mut context = hmac::Context::with_key(&self.hash);
        let mut add = |text: &str| {
            context.update(&(text.len() as u64).to_be_bytes());
            context.update(text.as_bytes());
        };
        add(token);
        add(if audiences.is_some() { "asked" } else { "" });
        audiences.unwrap_or_default().iter().for_each(|audience| add(audience));
        context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    fn keep(&self, key: Key, verdict: &Verdict) {
        let ttl = match verdict {
            Ok(Some(_)) => self.success_ttl,
            Ok(None) => self.failure_ttl,
            Err(_) => return,
        };
        self.verdicts.insert(&key, verdict.clone(), ttl);
    }

    async fn judge(&self, token: &str, audiences: Option<&[Str]>) -> Verdict {
        let judged = async {
            let mut objections: Vec<TokenError> = Vec::new();
            for authenticator in &self.inner {
                match authenticator.authenticate(token, audiences).await {
                    Ok(Some(owner)) => return Ok(Some(owner)),
                    Ok(None) => {}
                    Err(why) => objections.push(why),
                }
            }
            match (objections.len(), objections.pop()) {
                (_, None) => Ok(None),
                (1, Some(one)) => Err(one),
                (_, Some(last)) => {
                    objections.push(last);
                    Err(TokenError::Several(objections))
                }
            }
        };
        let _active = self.metrics.active("in_flight");
        let judged = tokio::time::timeout(TIMEOUT, judged).await;
        let judged = judged.unwrap_or_else(|_| Err(TokenError::Unavailable("context deadline exceeded".to_owned())));
        self.metrics.fetches.with_label_values(&[if judged.is_ok() { "ok" } else { "error" }]).inc();
        judged
    }
}

#[async_trait]
impl TokenAuthenticator for CachedTokens {
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Verdict {
        let started = Instant::now();
        let key = self.key(token, audiences);
        if let Some(verdict) = self.verdicts.get(&key) {
            self.metrics.request(true, started);
            return verdict;
        }
        let blocked = self.metrics.active("blocked");
        let cell = {
            let mut judging = self.judging.lock();
            judging.entry(key).or_default().clone()
        };
        // If the initiating client disconnects, the next waiter takes over.
        let leaving = Leaving { cache: self, key };
        let verdict = cell.get_or_init(|| async {
            // Another request may have filled the cache first.
            match self.verdicts.get(&key) {
                Some(verdict) => verdict,
                None => self.judge(token, audiences).await,
            }
        });
        let verdict = verdict.await.clone();
        self.keep(key, &verdict);
        drop((leaving, blocked));
        self.metrics.request(false, started);
        verdict
    }

    async fn explain(&self, token: &str) -> Option<Refusal> {
        bearer_token::explain(&self.inner, token).await
    }
}

/// A guard held while waiting for a result.
struct Leaving<'a> {
    cache: &'a CachedTokens,
    key: Key,
}

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        let mut judging = self.cache.judging.lock();
        let is_over = |cell: &Arc<OnceCell<Verdict>>| cell.initialized() || Arc::strong_count(cell) <= 2;
        if judging.get(&self.key).is_some_and(is_over) {
            judging.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use auth::User;

    use super::*;

    /// An authenticator that accepts `good`, rejects `bad`, and counts calls.
    #[derive(Default)]
    struct Counting(AtomicUsize);

    #[async_trait]
    impl TokenAuthenticator for Counting {
        async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Verdict {
            self.0.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(10)).await;
            match token {
                "good" => {
                    let audiences = audiences.unwrap_or_default().into();
                    Ok(Some(TokenOwner::new(Arc::new(User::loopback()), audiences)))
                }
                "bad" => Err(TokenError::Invalid("bad".to_owned())),
                _ => Ok(None),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn verdicts_are_kept_for_their_time() {
        let (inner, metrics) = (Arc::new(Counting::default()), CacheMetrics::new(&Registry::new()));
        let cached = CachedTokens::new(vec![inner.clone()], Duration::from_secs(10), Duration::from_secs(2), metrics);
        let cached = cached.expect("random numbers");
        let asked = |n: usize| assert_eq!(inner.0.load(Ordering::SeqCst), n);
        let audiences = [Str::from("a")];
        for (token, audiences, asked_in_all) in [
            ("good", None, 1),
            ("good", None, 1),
            ("good", Some(&audiences[..]), 2),
            ("good", Some(&audiences[..]), 2),
            ("nobody", None, 3),
            ("nobody", None, 3),
            ("bad", None, 4),
            ("bad", None, 5),
        ] {
            let verdict = cached.authenticate(token, audiences).await;
            assert_eq!(verdict.is_err(), token == "bad");
            assert_eq!(verdict.ok().flatten().is_some(), token == "good");
            asked(asked_in_all);
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        cached.authenticate("good", None).await.expect("good");
        cached.authenticate("nobody", None).await.expect("good");
        asked(6);
        tokio::time::sleep(Duration::from_secs(8)).await;
        cached.authenticate("good", None).await.expect("good");
        asked(7);
        let counted = |status| cached.metrics.requests.with_label_values(&[status]).get();
        assert_eq!((counted("hit"), counted("miss")), (4, 7));
        assert!(cached.judging.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn one_verdict_serves_all_who_wait_and_outlives_who_leaves() {
        let inner = Arc::new(Counting::default());
        let metrics = CacheMetrics::new(&Registry::new());
        let cached = CachedTokens::new(vec![inner.clone()], Duration::ZERO, Duration::ZERO, metrics);
        let cached = Arc::new(cached.expect("random numbers"));
        let ask = || {
            let cached = cached.clone();
            tokio::spawn(async move { cached.authenticate("good", None).await })
        };
        let (first, second, third) = (ask(), ask(), ask());
        tokio::time::sleep(Duration::from_millis(1)).await;
        first.abort();
        for waiting in [second, third] {
            assert!(waiting.await.expect("it ends").expect("good").is_some());
        }
        assert_eq!(inner.0.load(Ordering::SeqCst), 2, "begun anew once, by one of those who waited");
        assert!(cached.judging.lock().is_empty());
    }
}
