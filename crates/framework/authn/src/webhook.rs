//! `--authentication-token-webhook-*`: authenticates tokens by sending a TokenReview to a remote server.

use std::{sync::Arc, time::Duration};

use apimachinery::{Str, Value, codec::json, go_text::quote, meta::Timestamp, object, value::Seen};
use async_trait::async_trait;
use auth::{User, undecided::AuthError};
use outbound::{Backoff, CallError, KnownKinds, KubeconfigWebhook, ReviewKind};

use crate::{TokenAuthenticator, TokenError, TokenOwner};

const GROUP: &str = "authentication.k8s.io";
const KIND: &str = "TokenReview";
/// Where upstream's client registers all kinds.
const REGISTRY: &str = "plugin/pkg/authenticator/token/webhook/webhook.go:201";
/// The supported webhook API versions.
const VERSIONS: [&str; 2] = ["v1", "v1beta1"];
/// The timeout for one webhook call.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum response size, in bytes.
const MAX_ANSWER: usize = 3 << 20;
/// The delay before the first retry.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// An unsupported webhook API version. Displays as upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unsupported authentication webhook version {}, supported versions are {v1:?}, {v1beta1:?}",
    quote(.0),
    v1 = VERSIONS[0],
    v1beta1 = VERSIONS[1]
)]
pub struct UnsupportedVersion(pub String);

/// The webhook token authenticator.
pub struct WebhookTokens {
    webhook: KubeconfigWebhook,
    version: &'static str,
    /// The server's audiences, requested unless the client specifies others.
    audiences: Arc<[Str]>,
    backoff: Backoff,
}

impl WebhookTokens {
    /// Creates an authenticator that calls a webhook with this API version.
    ///
    /// # Errors
    /// The version is unsupported.
    pub fn new(webhook: KubeconfigWebhook, version: &str, audiences: Arc<[Str]>) -> Result<Self, UnsupportedVersion> {
        let version = check_version(version)?;
        Ok(WebhookTokens { webhook, version, audiences, backoff: Backoff::for_webhooks(RETRY_AFTER) })
    }

    fn review(&self, token: &str, audiences: &[Str]) -> Value {
        let mut spec = object! { "token" => token };
        if !audiences.is_empty() {
            spec.set(&["audiences"], audiences.to_vec());
        }
        object! {
            "kind" => KIND, "apiVersion" => format!("{GROUP}/{}", self.version), "metadata" => object! {},
            "spec" => spec, "status" => object! { "user" => object! {} },
        }
    }
}

/// Returns the supported API version with this name.
///
/// # Errors
/// The version is unsupported.
pub fn check_version(version: &str) -> Result<&'static str, UnsupportedVersion> {
    let known = VERSIONS.into_iter().find(|known| *known == version);
    known.ok_or_else(|| UnsupportedVersion(version.to_owned()))
}

#[async_trait]
impl TokenAuthenticator for WebhookTokens {
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Result<Option<TokenOwner>, TokenError> {
        let wanted = audiences.unwrap_or(&self.audiences);
        let document = json::encode(&self.review(token, wanted));
        let call = outbound::Call { timeout: TIMEOUT, limit: MAX_ANSWER };
        let attempt = || self.webhook.call(document.clone(), call);
        let guard = outbound::UnansweredGuard::new(|| {
            tracing::error!("authentication webhook did not respond in time; check the webhook");
        });
        let answer = self.backoff.retry(attempt, CallError::is_transient).await;
        guard.disarm();
        let answer = answer.inspect_err(|error| {
            tracing::error!(
                %error,
                "authentication webhook request failed; check the webhook and its kubeconfig"
            )
        });
        let answer = answer.map_err(|error| {
            if error.is_not_ready() {
                TokenError::undecided(error)
            } else {
                TokenError::Unavailable(AuthError::Failed(&error.to_string()).encode())
            }
        })?;
        let review = read(&answer, self.version).map_err(|why| {
            // The error may quote the token.
            tracing::error!("authentication webhook sent no valid TokenReview; check the webhook and its kubeconfig");
            TokenError::Unavailable(why)
        })?;
        owner(&review, wanted, &self.audiences)
    }
}

/// Decodes a webhook response.
fn read(answer: &[u8], version: &str) -> Result<Value, String> {
    let asked = ReviewKind { group: GROUP, version, kind: KIND };
    outbound::decode_review(answer, asked, KnownKinds::All(REGISTRY)).map_err(|why| why.0)
}

/// Returns the token's owner and the requested audiences that it is valid for.
fn owner(review: &Value, wanted: &[Str], own: &[Str]) -> Result<Option<TokenOwner>, TokenError> {
    let texts = |path: &[&str]| -> Vec<Str> {
        let list = review.at(path).and_then(Value::as_array).unwrap_or_default();
        list.iter().filter_map(Value::as_shared_str).cloned().collect()
    };
    let text = |path: &[&str]| Str::from(review.str_at(path).unwrap_or_default());
    let mut audiences = Vec::new();
    if !wanted.is_empty() {
        // An audience-unaware webhook vouches for this server's audiences.
        let named = texts(&["status", "audiences"]);
        let named = if named.is_empty() { own.to_vec() } else { named };
        let wanted: Seen<&Str> = wanted.iter().collect();
        audiences = named.iter().filter(|audience| wanted.contains(audience)).cloned().collect();
        if audiences.is_empty() {
            return Ok(None);
        }
    }
    if review.at(&["status", "authenticated"]).and_then(Value::as_bool) != Some(true) {
        let why = text(&["status", "error"]);
        return if why.is_empty() { Ok(None) } else { Err(TokenError::Invalid(why.to_string())) };
    }
    let extra = review.at(&["status", "user", "extra"]).and_then(Value::as_object);
    let values = |value: &Value| -> Vec<Str> {
        value.as_array().unwrap_or_default().iter().filter_map(Value::as_shared_str).cloned().collect()
    };
    let user = User {
        name: text(&["status", "user", "username"]),
        uid: text(&["status", "user", "uid"]),
        groups: texts(&["status", "user", "groups"]),
        extra: extra.into_iter().flatten().map(|(key, value)| (key.clone(), values(value))).collect(),
    };
    // A TokenReview does not say when the token expires, so that may be at any moment.
    let expires = Some(Timestamp::now().seconds());
    Ok(Some(TokenOwner { expires, ..TokenOwner::new(Arc::new(user.authenticated()), audiences.into()) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(answer: &str, wanted: &[&str]) -> Result<Option<(String, Vec<Str>)>, String> {
        let texts = |list: &[&str]| list.iter().map(|text| Str::from(*text)).collect::<Vec<_>>();
        let review = read(answer.as_bytes(), "v1")?;
        let found = owner(&review, &texts(wanted), &texts(&["api", "other"])).map_err(|why| why.to_string())?;
        Ok(found.map(|owner| (owner.user.name.to_string(), owner.audiences.to_vec())))
    }

    fn answer(status: &str) -> String {
        format!(r#"{{"apiVersion":"authentication.k8s.io/v1","kind":"TokenReview","status":{status}}}"#)
    }

    #[test]
    fn a_webhook_says_whose_a_token_is_and_for_whom() {
        let check = |status: &str, wanted: &[&str], expect: Option<&[&str]>| {
            let found = judge(&answer(status), wanted).expect("an answer").map(|(_, audiences)| audiences);
            let expect = expect.map(|list| list.iter().map(|text| Str::from(*text)).collect::<Vec<_>>());
            assert_eq!(found, expect, "{status} {wanted:?}");
        };
        let good = r#"{"authenticated":true,"audiences":["api"],"user":{"username":"u"}}"#;
        check(good, &["api", "other"], Some(&["api"]));
        check(good, &["elsewhere"], None);
        check(good, &[], Some(&[]));
        let unaware = r#"{"authenticated":true,"user":{"username":"u"}}"#;
        check(unaware, &["other", "api"], Some(&["api", "other"]));
        check(unaware, &["elsewhere"], None);
        check(r#"{"authenticated":false}"#, &["api"], None);
        let denied = answer(r#"{"authenticated":false,"error":"not today"}"#);
        assert_eq!(judge(&denied, &["api"]), Err("not today".to_owned()));
        let groups =
            answer(r#"{"authenticated":true,"user":{"username":"u","uid":"1","groups":["g"],"extra":{"A":["b"]}}}"#);
        let review = read(groups.as_bytes(), "v1").expect("an answer");
        let user = owner(&review, &[], &[]).expect("good").expect("somebody").user;
        assert_eq!(user.groups, ["g", "system:authenticated"]);
        assert_eq!((user.uid.as_str(), &user.extra), ("1", &vec![("A".into(), vec!["b".into()])]));
    }

    #[test]
    fn answers_of_another_kind_are_none() {
        let check =
            |answer: &str, expect: &str| assert_eq!(judge(answer, &["api"]), Err(expect.to_owned()), "{answer}");
        check(
            r#"{"apiVersion":"authentication.k8s.io/v1beta1","kind":"TokenReview","status":{"authenticated":true}}"#,
            "converting (v1beta1.TokenReview) to (v1.TokenReview): unknown conversion",
        );
        check(r#"{"apiVersion":"v1","kind":"Pod"}"#, "converting (v1.Pod) to (v1.TokenReview): unknown conversion");
        check(r#"{"a":"#, "couldn't get version/kind; json parse error: unexpected end of JSON input");
        check(
            &answer(r#"{"authenticated":"yes"}"#),
            "json: cannot unmarshal string into Go struct field TokenReviewStatus.status.authenticated of type bool",
        );
        assert_eq!(
            check_version("v2").expect_err("another version").to_string(),
            "unsupported authentication webhook version \"v2\", supported versions are \"v1\", \"v1beta1\""
        );
    }

    #[test]
    fn many_audiences_are_intersected() {
        let all: Vec<Str> = (0..100_000).map(|i| Str::from(i.to_string())).collect();
        let status = object! { "authenticated" => true, "user" => object! { "username" => "u" } };
        let review = object! { "status" => status };
        let found = owner(&review, &all[..50_001], &all[50_000..]).expect("valid").expect("authenticated");
        assert_eq!(found.audiences.to_vec(), ["50000"]);
    }
}
