//! `--service-account-signing-endpoint`: an external process signs tokens and provides the verification keys, using
//! gRPC over a Unix socket (KEP-740).

use std::{
    sync::Arc,
    time::{Duration, Instant as StdInstant, SystemTime, UNIX_EPOCH},
};

use apimachinery::{Value, codec::json, config, meta::go_text::quote};
use arc_swap::ArcSwap;
use auth::single_flight::{Budget, Flight};
use authn::jwt::{Token, VerifyingKey};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use net::grpc::{PluginClient, rpc_error};
use prost::Message;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{
    external_metrics::ExternalMetrics,
    jwt::{NO_KEYS, NOT_SIGNED},
};

/// Timeout for signing and for fetching the signer's keys, at startup and later.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// Retry interval after a failed key fetch.
const RETRY_SYNC: Duration = Duration::from_secs(10);
/// The seconds of a valid protobuf timestamp: the years 1 to 9999.
const VALID_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;
/// Maximum key ID length, and the minimum token lifetime that a signer must support, in seconds.
const MAX_KEY_ID: usize = 1024;
const MIN_EXPIRATION: i64 = 600;
const SERVICE: &str = "/v1.ExternalJWTSigner";

#[derive(Clone, PartialEq, Message)]
struct SignRequest {
    #[prost(string, tag = "1")]
    claims: String,
}

#[derive(Clone, PartialEq, Message)]
struct SignResponse {
    #[prost(string, tag = "1")]
    header: String,
    #[prost(string, tag = "2")]
    signature: String,
}

#[derive(Clone, PartialEq, Message)]
struct FetchKeysRequest {}

#[derive(Clone, PartialEq, Message)]
struct FetchKeysResponse {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<KeyMessage>,
    #[prost(message, optional, tag = "2")]
    data_timestamp: Option<TimeMessage>,
    #[prost(int64, tag = "3")]
    refresh_hint_seconds: i64,
}

#[derive(Clone, PartialEq, Message)]
struct KeyMessage {
    #[prost(string, tag = "1")]
    key_id: String,
    /// A SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
    #[prost(bool, tag = "3")]
    exclude_from_oidc_discovery: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct TimeMessage {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

#[derive(Clone, PartialEq, Message)]
struct MetadataRequest {}

#[derive(Clone, PartialEq, Message)]
struct MetadataResponse {
    #[prost(int64, tag = "1")]
    max_token_expiration_seconds: i64,
}

/// The keys most recently fetched from the signer.
pub(super) struct ExternalKeys {
    /// Each key, and whether it is excluded from discovery.
    pub(super) keys: Vec<(VerifyingKey, bool)>,
    /// Time of the next refresh.
    pub(super) refresh_at: Instant,
    /// The number of fetches so far that have removed or replaced a key.
    generation: u64,
}

/// An error that makes an external signer unusable. Messages match upstream's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignerError {
    /// The signer returned no usable keys; holds the reason.
    #[error(
        "while setting up external-jwt-signer: while initially filling key cache: while performing initial cache fill: while \
         fetching token verification keys: {0}"
    )]
    Keys(String),
    /// The metadata call failed; holds the error.
    #[error("while setting up external-jwt-signer: {0}")]
    Metadata(String),
    /// The signer's maximum token lifetime, in seconds, is too short.
    #[error("max token life supported by external-jwt-signer ({0}s) is less than acceptable (min {MIN_EXPIRATION}s)")]
    Expiration(i64),
}

/// An external signer.
pub struct ExternalSigner {
    client: PluginClient,
    keys: ArcSwap<ExternalKeys>,
    flight: Flight<Result<(), String>>,
    budget: Budget,
    metrics: ExternalMetrics,
    max_expiration: i64,
}

impl ExternalSigner {
    /// Connects to the signer at a socket (`/path`, or `@name` for an abstract one) and waits for its keys.
    ///
    /// # Errors
    /// The signer is not available in time, or returns an invalid response.
    #[boxed::future]
    pub async fn connect(socket: &str, registry: &prometheus::Registry) -> Result<Arc<Self>, SignerError> {
        let metrics = ExternalMetrics::new(registry);
        let client = PluginClient::new(socket);
        let keys = fetch(&client, &metrics).await.map_err(|(why, _)| SignerError::Keys(why))?;
        let metadata = MetadataRequest {};
        let metadata: Result<MetadataResponse, _> =
            call(&client, "Metadata", metadata, METADATA_TIMEOUT, &metrics).await;
        let metadata = metadata.map_err(|status| SignerError::Metadata(rpc_error(&status)))?;
        let max_expiration = metadata.max_token_expiration_seconds;
        if max_expiration < MIN_EXPIRATION {
            return Err(SignerError::Expiration(max_expiration));
        }
        let signer = Arc::new(ExternalSigner {
            client,
            keys: ArcSwap::from_pointee(keys),
            flight: Flight::default(),
            budget: Budget::default(),
            metrics,
            max_expiration,
        });
        let weak = Arc::downgrade(&signer);
        tokio::spawn(supervisor::supervise("external-signer-keys", move || refresh(weak.clone())));
        Ok(signer)
    }

    /// Returns the signer's maximum token lifetime, in seconds.
    pub fn max_expiration(&self) -> i64 {
        self.max_expiration
    }

    pub(super) fn current(&self) -> Arc<ExternalKeys> {
        self.keys.load_full()
    }

    pub(super) fn generation(&self) -> u64 {
        self.keys.load().generation
    }

    /// Checks that one of the signer's keys signed a token. An unknown key triggers a fetch.
    pub(super) async fn check_signature(self: &Arc<Self>, token: &Token<'_>) -> Result<(), &'static str> {
        let keys = self.keys_of(token.key_id()).await;
        if keys.of(token.key_id()).next().is_none() {
            return Err(NO_KEYS);
        }
        let signed = keys.of(token.key_id()).any(|(key, _)| token.is_signed_by(key));
        if signed { Ok(()) } else { Err(NOT_SIGNED) }
    }

    /// Returns the current keys, refetching them if `id` is unknown.
    async fn keys_of(self: &Arc<Self>, id: &str) -> Arc<ExternalKeys> {
        let current = self.current();
        if current.of(id).next().is_some() {
            return current;
        }
        // Any stranger can name an unknown key, so an empty budget is no error.
        if let Err(error) = self.sync_if(|| self.budget.take()).await {
            tracing::error!(
                error,
                "failed to fetch keys from the external JWT signer; check --service-account-signing-endpoint"
            );
        }
        self.current()
    }

    async fn sync(self: &Arc<Self>) -> Result<(), String> {
        self.sync_if(|| true).await
    }

    /// Waits for the fetch that is under way, or else begins one if it may.
    async fn sync_if(self: &Arc<Self>, may_begin: impl FnOnce() -> bool) -> Result<(), String> {
        let begin = || {
            if !may_begin() {
                return Err(());
            }
            let signer = self.clone();
            Ok(async move {
                let fetched = fetch(&signer.client, &signer.metrics).await.map_err(|(why, _)| why)?;
                signer.keys.store(Arc::new(fetched.succeeding(&signer.current())));
                Ok(())
            })
        };
        let Ok(landed) = self.flight.join(begin).await else { return Ok(()) };
        landed.unwrap_or_else(|| Err("the request was canceled".to_owned()))
    }

    /// Signs a token with these claims.
    pub(super) async fn sign(self: &Arc<Self>, claims: &Value) -> Result<String, String> {
        // The status report hides the errors of token requests, so only this names the signer.
        let report = || {
            generic_server::logging::recurring_error(
                "the external JWT signer did not sign a token; check --service-account-signing-endpoint",
            );
        };
        let guard = outbound::UnansweredGuard::new(report);
        let token = self.request_signature(claims).await;
        guard.disarm();
        token.inspect_err(|_| report())
    }

    async fn request_signature(self: &Arc<Self>, claims: &Value) -> Result<String, String> {
        let payload = BASE64.encode(json::encode(claims));
        let request = SignRequest { claims: payload.clone() };
        let signed: Result<SignResponse, Status> =
            call(&self.client, "Sign", request, CALL_TIMEOUT, &self.metrics).await;
        self.metrics.signed(signed.as_ref().map_or_else(Status::code, |_| Code::Ok));
        let signed = signed.map_err(|status| format!("while signing jwt: {}", rpc_error(&status)))?;
        self.check_header(&signed.header).await.map_err(|why| format!("while validating header: {why}"))?;
        if signed.signature.is_empty() {
            return Err("empty signature returned".to_owned());
        }
        Ok(format!("{}.{payload}.{}", signed.header, signed.signature))
    }

    /// Checks that a header describes the signing key and nothing else.
    async fn check_header(self: &Arc<Self>, header: &str) -> Result<(), String> {
        let id = read_header(header)?;
        let keys = self.keys_of(&id).await;
        if keys.of(&id).any(|(_, excluded)| *excluded) {
            return Err(format!("key used for signing JWT (kid: {id}) is excluded from OIDC discovery docs"));
        }
        Ok(())
    }
}

/// Returns the key ID from a header.
fn read_header(header: &str) -> Result<String, String> {
    let bytes =
        apimachinery::codec::base64::decode_url(header).map_err(|why| format!("while unwrapping header: {why}"))?;
    let shape = config::object("struct", ["alg", "kid", "typ"].map(config::text));
    let decoded = config::unmarshal(&shape, &bytes);
    let (header, unknown) = decoded.map_err(|why| format!("while parsing header JSON: {why}"))?;
    if let Some(unknown) = unknown.first() {
        return Err(format!("while parsing header JSON: json: unknown field {}", quote(unknown)));
    }
    let text = |name: &str| header.str_at(&[name]).unwrap_or_default();
    if text("typ") != "JWT" {
        return Err("bad type".to_owned());
    }
    match text("kid").len() {
        0 => return Err("key id missing".to_owned()),
        1..=MAX_KEY_ID => {}
        _ => return Err("key id longer than 1 kb".to_owned()),
    }
    match text("alg") {
        "RS256" | "ES256" | "ES384" | "ES512" => Ok(text("kid").to_owned()),
        other => Err(format!("bad signing algorithm {}", quote(other))),
    }
}

impl ExternalKeys {
    /// Continues the previous keys' generation, unless one of them is gone. A signer may reuse an ID for another key.
    fn succeeding(self, previous: &ExternalKeys) -> Self {
        let is_kept = |old: &VerifyingKey| self.of(&old.id).any(|(new, _)| new.jwk() == old.jwk());
        let is_any_withdrawn = !previous.keys.iter().all(|(old, _)| is_kept(old));
        ExternalKeys { generation: previous.generation + u64::from(is_any_withdrawn), ..self }
    }

    /// Returns the key with this ID, or all keys if the ID is empty.
    pub(super) fn of<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a (VerifyingKey, bool)> {
        self.keys.iter().filter(move |(key, _)| id.is_empty() || key.id == id)
    }
}

/// Refetches keys on the signer's schedule until the signer is dropped.
async fn refresh(signer: std::sync::Weak<ExternalSigner>) {
    let Some(mut next) = signer.upgrade().map(|signer| signer.current().refresh_at) else { return };
    loop {
        tokio::time::sleep_until(next).await;
        let Some(signer) = signer.upgrade() else { return };
        next = match signer.sync().await {
            Ok(()) => signer.current().refresh_at,
            Err(error) => {
                tracing::error!(
                    error,
                    "failed to refresh keys from the external JWT signer, keeping the previous ones"
                );
                Instant::now() + RETRY_SYNC
            }
        };
    }
}

async fn fetch(client: &PluginClient, metrics: &ExternalMetrics) -> Result<ExternalKeys, (String, Option<Code>)> {
    let answer: Result<FetchKeysResponse, Status> =
        call(client, "FetchKeys", FetchKeysRequest {}, CALL_TIMEOUT, metrics).await;
    let keys = match answer {
        Ok(answer) => {
            let data_time = answer.data_timestamp;
            read_keys(answer).map(|keys| (keys, data_time)).map_err(|why| (why, None))
        }
        Err(status) => {
            let why = format!("while getting externally supported jwt signing keys: {}", rpc_error(&status));
            Err((why, Some(status.code())))
        }
    };
    metrics.fetched(keys.as_ref().map(|_| ()).map_err(|(_, code)| *code));
    let (keys, data_time) = keys?;
    if let Some(at) = data_time {
        metrics.data_of(at.seconds as f64 + f64::from(at.nanos) / 1e9);
    }
    Ok(keys)
}

fn read_keys(answer: FetchKeysResponse) -> Result<ExternalKeys, String> {
    let hint = answer.refresh_hint_seconds;
    let hint = u64::try_from(hint).ok().filter(|hint| *hint > 0);
    let hint = hint.ok_or_else(|| format!("found invalid refresh hint ({}s)", answer.refresh_hint_seconds))?;
    if answer.keys.is_empty() {
        return Err("found no keys".to_owned());
    }
    if answer
        .data_timestamp
        .is_none_or(|at| !VALID_SECONDS.contains(&at.seconds) || !(0..1_000_000_000).contains(&at.nanos))
    {
        return Err("invalid data timestamp: missing or out of range".to_owned());
    }
    let mut keys = Vec::with_capacity(answer.keys.len());
    for key in answer.keys {
        if key.key_id.is_empty() || key.key_id.len() > MAX_KEY_ID {
            return Err(format!("found invalid public key id {}", quote(&key.key_id)));
        }
        if key.key.is_empty() {
            return Err("found empty public key".to_owned());
        }
        let parsed = VerifyingKey::of_spki(key.key_id.as_str().into(), &key.key);
        let parsed = parsed.map_err(|why| format!("while parsing external public keys: {why}"))?;
        keys.push((parsed, key.exclude_from_oidc_discovery));
    }
    // A year is effectively never.
    let refresh_at = Instant::now() + Duration::from_secs(hint.min(365 * 24 * 3600));
    Ok(ExternalKeys { keys, refresh_at, generation: 0 })
}

/// Calls the signer.
async fn call<Q, A>(
    client: &PluginClient,
    method: &'static str,
    request: Q,
    timeout: Duration,
    metrics: &ExternalMetrics,
) -> Result<A, Status>
where
    Q: Message + Clone + 'static,
    A: Message + Default + 'static,
{
    let path = format!("{SERVICE}/{method}");
    let started = StdInstant::now();
    let answer = client.call(&path, request, timeout).await;
    let code = answer.as_ref().map_or_else(Status::code, |_| Code::Ok);
    metrics.called(&path, code, started.elapsed());
    answer
}

/// Returns the seconds since 1970.
pub(super) fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |now| now.as_secs_f64())
}

#[cfg(test)]
mod tests;
