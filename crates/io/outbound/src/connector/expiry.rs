//! The metrics of when the certificates of webhooks and aggregated servers expire.
//!
//! The handshakes of calls cannot tell of a renewal: a busy connection outlasts it, a resumed session shows no
//! certificate, and an idle webhook gets no handshake. So once a server has been called, a task shakes hands with it
//! again, without sending a request: with a Service's current endpoints, or else with the addresses that calls have used.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    io,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use apimachinery::meta::Timestamp;
use futures_util::future::join_all;
use histograms::families::{describe, family, labels, number};
use http::Uri;
use parking_lot::Mutex;
use prometheus::{
    Registry,
    core::{Collector, Desc},
    proto::{MetricFamily, MetricType},
};
use rustls::{ClientConnection, HandshakeKind, pki_types::ServerName};
use server_local::ServerLocal;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::Notify,
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use x509::{Certificate, ServerVerifier};

use super::Connector;
use crate::{
    certificates::ServiceLookup,
    tcp::{host_and_port, unbracketed},
    tls::{ClientError, Trust, verifier},
};

/// The time between checks of an address.
const INTERVAL: Duration = Duration::from_secs(600);
/// The same, from a minute before a warning is due, and after a failed check.
const SHORT_INTERVAL: Duration = Duration::from_secs(10);
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// The addresses that are kept for one server.
const MAX_ADDRESSES: usize = 64;
/// The handshakes of one check, and the chains that are kept for one address, behind which may be several replicas.
const MAX_SAMPLES: usize = 16;

/// Returns how many seconds before its end a certificate of this lifetime counts as expiring soon: 14 days, or a quarter
/// of its lifetime if that is less.
pub fn expiry_notice_seconds(lifetime_seconds: i64) -> i64 {
    (lifetime_seconds / 4).clamp(0, 14 * 86_400)
}

/// The trackers, by host and by the hash of what is trusted. Hundreds of CRDs may share one webhook.
type Trackers = Arc<Mutex<HashMap<(String, u64), Weak<ExpiryTracker>>>>;

static TRACKERS: ServerLocal<Trackers> = ServerLocal::new(Trackers::default);

/// Follows one server's certificates for as long as it has a client.
pub(crate) struct ExpiryTracker {
    state: Arc<State>,
    task: OnceLock<JoinHandle<()>>,
}

struct State {
    verifier: ServerVerifier,
    service: Option<Arc<ServiceLookup>>,
    /// The way of the latest call to the Service. It is `None` while a forward proxy picks the endpoints.
    to_endpoints: Mutex<Option<Connector>>,
    addresses: Mutex<HashMap<Uri, Address>>,
    /// Notified when a call meets a new chain, which may have replaced the others.
    changed: Notify,
}

struct Address {
    connector: Connector,
    chains: Vec<Chain>,
    answered_at: Instant,
    /// Whether its last check failed. Its pod may be gone, so it is not reported.
    is_failing: bool,
}

/// A chain's hash, and the validity period of its first certificate to expire, in Unix seconds.
#[derive(Clone, Copy, PartialEq)]
struct Chain {
    hash: u64,
    start: i64,
    end: i64,
    /// Whether it is from `kube-apiserver certificate`, so that no program renews it.
    is_renewed_by_hand: bool,
}

impl Chain {
    fn is_due(&self) -> bool {
        self.warns_at() < Timestamp::now().seconds() + 60
    }

    /// Returns when its renewal is overdue, so that `status` fails and the alert fires.
    fn warns_at(&self) -> i64 {
        let lifetime = self.end - self.start;
        if self.is_renewed_by_hand {
            return self.end - expiry_notice_seconds(lifetime);
        }
        // Half of what healthy programs leave: Linkerd renews in the last of 24 hours, and OLM on the last of 730 days.
        self.end - (lifetime / 48).min(12 * 3600)
    }
}

impl ExpiryTracker {
    /// Returns a host's tracker, or `None` if its certificate is not verified, and so may expire without harm.
    pub(crate) fn of(
        host: &str,
        name: Option<&str>,
        trust: Trust<'_>,
        service: Option<Arc<ServiceLookup>>,
    ) -> Result<Option<Arc<Self>>, ClientError> {
        let Some(key) = key(host, name, trust) else { return Ok(None) };
        let verifier = verifier(trust, &x509::provider())?;
        let trackers = TRACKERS.get();
        let mut trackers = trackers.lock();
        if let Some(tracker) = trackers.get(&key).and_then(Weak::upgrade) {
            return Ok(Some(tracker));
        }
        let state = Arc::new(State {
            verifier,
            service,
            to_endpoints: Mutex::default(),
            addresses: Mutex::default(),
            changed: Notify::new(),
        });
        let tracker = Arc::new(ExpiryTracker { state, task: OnceLock::new() });
        trackers.retain(|_, tracker| tracker.strong_count() > 0);
        trackers.insert(key, Arc::downgrade(&tracker));
        Ok(Some(tracker))
    }

    /// Returns a host's tracker if another client has one.
    pub(crate) fn find(host: &str, name: Option<&str>, trust: Trust<'_>) -> Option<Arc<Self>> {
        TRACKERS.get().lock().get(&key(host, name, trust)?)?.upgrade()
    }

    /// Records the handshake of a call.
    pub(crate) fn record(&self, connector: &Connector, uri: &Uri, name: &ServerName<'_>, tls: &ClientConnection) {
        let (host, port) = host_and_port(uri);
        let Some(uri) = origin(host, port) else { return };
        let known: Vec<Chain> = self.state.addresses.lock().values().flat_map(|it| &it.chains).copied().collect();
        let chain = self.state.chain(name, tls, &known);
        let mut addresses = self.state.addresses.lock();
        let mut chains = addresses.remove(&uri).map(|address| address.chains).unwrap_or_default();
        if let Some(chain) = chain.filter(|chain| !chains.contains(chain) && chains.len() < MAX_SAMPLES) {
            chains.push(chain);
            if !known.is_empty() && !known.contains(&chain) {
                self.state.changed.notify_one();
            }
        }
        if addresses.len() >= MAX_ADDRESSES
            && let Some(oldest) = addresses.iter().min_by_key(|(_, it)| it.answered_at).map(|(uri, _)| uri.clone())
        {
            addresses.remove(&oldest);
        }
        // It must keep neither this tracker nor the client's spare connections alive.
        let connector = Connector { expiry: None, spares: Arc::default(), ..connector.clone() };
        addresses.insert(uri, Address::new(connector.clone(), chains));
        drop(addresses);
        if let Some(lookup) = &self.state.service {
            *self.state.to_endpoints.lock() = (host != lookup.server_name).then_some(connector);
        }
        self.task.get_or_init(|| {
            let state = self.state.clone();
            tokio::spawn(supervisor::supervise("certificate-expiry", move || state.clone().run()))
        });
    }
}

impl Drop for ExpiryTracker {
    fn drop(&mut self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }
}

impl Address {
    fn new(connector: Connector, chains: Vec<Chain>) -> Self {
        Address { connector, chains, answered_at: Instant::now(), is_failing: false }
    }

    fn is_due(&self) -> bool {
        self.is_failing || self.chains.is_empty() || self.chains.iter().any(Chain::is_due)
    }
}

impl State {
    fn most_urgent(&self) -> Option<Chain> {
        let addresses = self.addresses.lock();
        addresses.values().filter(|it| !it.is_failing).flat_map(|it| &it.chains).copied().min_by_key(Chain::warns_at)
    }

    /// Replaces the addresses with the Service's endpoints. A new one inherits the chain that is due until it presents a
    /// trusted one, so that a rollout alone ends no warning. Without a Service, forgets those that have long been silent.
    fn update_addresses(&self, due: Option<Chain>) {
        let connector = self.to_endpoints.lock().clone();
        let Some((lookup, connector)) = self.service.as_ref().zip(connector) else {
            self.addresses.lock().retain(|_, it| !it.is_failing || it.answered_at.elapsed() < 2 * INTERVAL);
            return;
        };
        let Some(endpoints) = (lookup.endpoints)() else { return };
        let current: Vec<Uri> = endpoints.iter().filter_map(|(host, port)| origin(host, *port)).collect();
        let mut addresses = self.addresses.lock();
        addresses.retain(|uri, _| current.contains(uri));
        for uri in current {
            if addresses.len() < MAX_ADDRESSES {
                addresses.entry(uri).or_insert_with(|| Address::new(connector.clone(), Vec::from_iter(due)));
            }
        }
    }

    /// Returns the chain of a full handshake. Only an unknown one is verified a second time.
    fn chain(&self, name: &ServerName<'_>, tls: &ClientConnection, known: &[Chain]) -> Option<Chain> {
        if tls.handshake_kind() == Some(HandshakeKind::Resumed) {
            return None;
        }
        let presented = tls.peer_certificates()?;
        let hash = hash_of(presented.iter().map(|der| &der[..]).collect::<Vec<&[u8]>>());
        known.iter().find(|chain| chain.hash == hash).copied().or_else(|| {
            let (start, end) = self.verifier.limiting_validity(presented, name)?;
            let is_renewed_by_hand = Certificate::parse(presented.first()?).ok()?.names_service_ca();
            Some(Chain { hash, start, end, is_renewed_by_hand })
        })
    }

    async fn run(self: Arc<Self>) {
        let mut all_checked_at = Instant::now();
        let mut most_urgent = None;
        loop {
            let has_changed = timeout(SHORT_INTERVAL, self.changed.notified()).await.is_ok();
            // It outlasts a time without endpoints.
            most_urgent = self.most_urgent().or(most_urgent);
            self.update_addresses(most_urgent.filter(Chain::is_due));
            let checks_all = has_changed || all_checked_at.elapsed() >= INTERVAL;
            if checks_all {
                all_checked_at = Instant::now();
            }
            let mut checks = Vec::new();
            for (uri, address) in self.addresses.lock().iter().filter(|(_, it)| checks_all || it.is_due()) {
                checks.push(self.check(uri.clone(), address.connector.clone(), address.chains.clone()));
            }
            join_all(checks).await;
            if has_changed {
                // A server may have a new certificate for each call.
                sleep(Duration::from_secs(1)).await;
            }
        }
    }

    async fn check(&self, uri: Uri, connector: Connector, known: Vec<Chain>) {
        let mut found = Vec::new();
        let outcome = timeout(CHECK_TIMEOUT, self.sample(&uri, &connector, &known, &mut found)).await;
        if let Ok(Err(error)) = &outcome {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
            // A certificate that has expired, or is from another CA, is no renewal. Nor does a failure among successes
            // show that a chain is gone.
            let is_refused = matches!(cause, Some(rustls::Error::InvalidCertificate(_)));
            if !found.is_empty() || is_refused {
                found.retain(|chain| !known.contains(chain));
                found.extend(&known);
            }
        }
        let mut addresses = self.addresses.lock();
        let Some(address) = addresses.get_mut(&uri) else { return };
        address.is_failing = found.is_empty();
        if !address.is_failing {
            // Calls may have added chains meanwhile.
            address.chains.retain(|chain| !known.contains(chain) && !found.contains(chain));
            address.chains.extend(found);
            address.chains.sort_by_key(Chain::warns_at);
            address.chains.truncate(MAX_SAMPLES);
            address.answered_at = Instant::now();
        }
    }

    /// Shakes hands until every known chain has been presented again, or is most likely gone.
    async fn sample(&self, uri: &Uri, via: &Connector, known: &[Chain], found: &mut Vec<Chain>) -> io::Result<()> {
        for _ in 0..MAX_SAMPLES {
            let (mut stream, name) = via.full_handshake(uri).await?;
            if let Some(chain) = self.chain(&name, stream.get_ref().1, known).filter(|chain| !found.contains(chain)) {
                found.push(chain);
            }
            // Some servers log an error if a connection is reset, as it is by closing it with unread session tickets.
            if stream.shutdown().await.is_ok() {
                let _ = timeout(Duration::from_millis(250), stream.read_u8()).await;
            }
            if known.iter().all(|chain| found.contains(chain)) {
                break;
            }
        }
        Ok(())
    }
}

fn origin(host: &str, port: u16) -> Option<Uri> {
    let host = unbracketed(host);
    let text = if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") };
    text.parse().ok()
}

fn key(host: &str, name: Option<&str>, trust: Trust<'_>) -> Option<(String, u64)> {
    let bundle = match trust {
        Trust::Anybody => return None,
        Trust::System => None,
        Trust::Bundle(bundle) => Some(bundle),
    };
    Some((host.to_owned(), hash_of((name, bundle))))
}

fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

struct Gauges {
    expiration: Desc,
    lifetime: Desc,
    overdue: Desc,
    trackers: Trackers,
}

pub(crate) fn register(registry: &Registry) {
    let expiration = describe(
        "apiserver_outbound_certificate_expiration_timestamp_seconds",
        "When the certificate of a webhook or an aggregated server, or one of its CAs, expires, in Unix seconds.",
        &["host"],
    );
    let lifetime = describe(
        "apiserver_outbound_certificate_lifetime_seconds",
        "The whole validity period of the certificate whose expiration is reported for a host.",
        &["host"],
    );
    let overdue = describe(
        "apiserver_outbound_certificate_overdue_timestamp_seconds",
        "When the renewal of the certificate whose expiration is reported for a host is overdue, in Unix seconds.",
        &["host"],
    );
    let trackers = Trackers::clone(&TRACKERS.get());
    // Another server in the same process (in tests) may have registered its own.
    let _ = registry.register(Box::new(Gauges { expiration, lifetime, overdue, trackers }));
}

impl Collector for Gauges {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.expiration, &self.lifetime, &self.overdue]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut by_host: BTreeMap<String, Chain> = BTreeMap::new();
        for ((host, _), tracker) in self.trackers.lock().iter() {
            if let Some(chain) = tracker.upgrade().and_then(|tracker| tracker.state.most_urgent()) {
                let kept = by_host.entry(host.clone()).or_insert(chain);
                *kept = std::cmp::min_by_key(*kept, chain, Chain::warns_at);
            }
        }
        let gauges = |desc: &Desc, value: fn(&Chain) -> i64| {
            let series = by_host
                .iter()
                .map(|(host, chain)| number(labels([("host", host.as_str())]), MetricType::GAUGE, value(chain) as f64));
            family(desc, MetricType::GAUGE, series.collect())
        };
        let lifetimes = gauges(&self.lifetime, |chain| chain.end - chain.start);
        let overdue = gauges(&self.overdue, Chain::warns_at);
        gauges(&self.expiration, |chain| chain.end).into_iter().chain(lifetimes).chain(overdue).collect()
    }
}
