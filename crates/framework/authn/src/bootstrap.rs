//! Bootstrap tokens, which nodes authenticate with until they have a certificate. They are stored as Secrets in
//! kube-system.

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::{
    Str, Value,
    meta::{Meta, TimeForm, Timestamp},
};
use async_trait::async_trait;
use auth::User;

use crate::{Refusal, TokenAuthenticator, TokenBasis, TokenError, TokenOwner, bearer_token::audiences_of};

const TYPE: &str = "bootstrap.kubernetes.io/token";
const GROUP: &str = "system:bootstrappers";

/// The Secrets of kube-system, from a source that may fail.
#[async_trait]
pub trait Secrets: Send + Sync {
    /// Returns the Secret with this name, or `None` if there is none.
    ///
    /// # Errors
    /// It is not known whether the Secret exists.
    async fn find(&self, name: &str) -> Result<Option<Value>, TokenError>;

    /// Returns what tells that a Secret is gone, if the source can follow it.
    fn basis(&self, _secret: Meta<'_>) -> Option<Arc<dyn TokenBasis>> {
        None
    }
}

/// The bootstrap token authenticator.
pub struct BootstrapTokens {
    audiences: Arc<[Str]>,
    secrets: Box<dyn Secrets>,
}

impl BootstrapTokens {
    /// Creates an authenticator over these secrets, for a server with these audiences.
    pub fn new(audiences: Arc<[Str]>, secrets: impl Secrets + 'static) -> Self {
        BootstrapTokens { audiences, secrets: Box::new(secrets) }
    }
}

#[async_trait]
impl TokenAuthenticator for BootstrapTokens {
    async fn authenticate(&self, token: &str, audiences: Option<&[Str]>) -> Result<Option<TokenOwner>, TokenError> {
        let Some((id, secret)) = parse(token) else { return Ok(None) };
        let Some(audiences) = audiences_of(&self.audiences, audiences) else { return Ok(None) };
        let name = format!("bootstrap-token-{id}");
        let Some(held) = self.secrets.find(&name).await? else {
            tracing::debug!(name, "bootstrap token rejected: Secret not found");
            return Ok(None);
        };
        match user_of(&held, id, secret, Timestamp::now()) {
            Ok(user) => {
                let basis = self.secrets.basis(Meta::of(&held));
                let expires = expiry(&field(&held, "expiration"));
                Ok(Some(TokenOwner { basis, expires, ..TokenOwner::new(Arc::new(user.authenticated()), audiences) }))
            }
            Err(why) => {
                tracing::debug!(name, error = %why, "bootstrap token rejected by its Secret");
                Ok(None)
            }
        }
    }

    async fn explain(&self, token: &str) -> Option<Refusal> {
        let (id, secret) = parse(token)?;
        let held = self.secrets.find(&format!("bootstrap-token-{id}")).await.ok()??;
        let cause = match user_of(&held, id, secret, Timestamp::now()).err()? {
            // The client has not shown that it knows the secret.
            SecretError::Terminating | SecretError::Type | SecretError::Secret => return None,
            SecretError::Expired => "The bootstrap token has expired.",
            SecretError::Id | SecretError::Usage | SecretError::Group => {
                "The bootstrap token's Secret has a wrong token-id, usage-bootstrap-authentication or auth-extra-groups."
            }
        };
        Some(Refusal::new(format!("system:bootstrap:{id}"), cause))
    }
}

/// Splits a token into ID and secret. Returns `None` if it is malformed.
fn parse(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.split_once('.')?;
    let is_part =
        |part: &str, length| part.len() == length && part.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9'));
    (is_part(id, 6) && is_part(secret, 16)).then_some((id, secret))
}

/// The reason a bootstrap token fails validation against its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum SecretError {
    #[error("the Secret is being deleted")]
    Terminating,
    #[error("the Secret has the wrong type")]
    Type,
    #[error("token-secret does not match")]
    Secret,
    #[error("token-id does not match")]
    Id,
    #[error("the token has expired")]
    Expired,
    #[error("usage-bootstrap-authentication is not true")]
    Usage,
    #[error("auth-extra-groups has an invalid group")]
    Group,
}

/// Validates a token against its secret and returns its user.
fn user_of(held: &Value, id: &str, secret: &str, now: Timestamp) -> Result<User, SecretError> {
    let data = |key: &str| field(held, key);
    if Meta::of(held).is_terminating() {
        return Err(SecretError::Terminating);
    }
    if held.str_at(&["type"]) != Some(TYPE) || held.get("data").is_none_or(Value::is_null) {
        return Err(SecretError::Type);
    }
    if !same(data("token-secret").as_bytes(), secret.as_bytes()) {
        return Err(SecretError::Secret);
    }
    if data("token-id") != id {
        return Err(SecretError::Id);
    }
    let expiration = data("expiration");
    // An unparsable time counts as expired.
    if !expiration.is_empty() && expiry(&expiration).is_none_or(|until| until <= now.seconds()) {
        return Err(SecretError::Expired);
    }
    if data("usage-bootstrap-authentication") != "true" {
        return Err(SecretError::Usage);
    }
    let groups = groups(&data("auth-extra-groups")).ok_or(SecretError::Group)?;
    Ok(User { name: format!("system:bootstrap:{id}").into(), groups, ..User::default() })
}

/// Returns a value of a Secret's `data`, which is empty if it is missing or is not text.
fn field(secret: &Value, key: &str) -> String {
    let bytes = secret.str_at(&["data", key]).and_then(|text| apimachinery::codec::base64::decode(text).ok());
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

/// Converts a token's `expiration` to Unix seconds.
fn expiry(expiration: &str) -> Option<i64> {
    Timestamp::parse(expiration, TimeForm::Seconds).ok().map(Timestamp::seconds)
}

/// Returns the common bootstrap group and the listed subgroups, sorted.
fn groups(extra: &str) -> Option<Vec<Str>> {
    let mut groups = BTreeSet::from([GROUP]);
    for group in extra.split(',').filter(|_| !extra.is_empty()) {
        let name = group.strip_prefix(GROUP)?.strip_prefix(':')?;
        let is_name = name.len() <= 256 && name.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b':' | b'-'));
        let ends_well = name.bytes().last().is_some_and(|b| !matches!(b, b':' | b'-'));
        if !is_name || !ends_well {
            return None;
        }
        groups.insert(group);
    }
    Some(groups.into_iter().map(Str::from).collect())
}

/// Compares secrets in constant time.
fn same(a: &[u8], b: &[u8]) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(a, b).is_ok()
}

#[cfg(test)]
mod tests {
    use apimachinery::object;
    use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};

    use super::*;

    fn secret(data: &[(&str, &str)]) -> Value {
        let mut all = object! {};
        let usual =
            [("token-id", "abcdef"), ("token-secret", "0123456789abcdef"), ("usage-bootstrap-authentication", "true")];
        for (key, value) in usual.iter().chain(data) {
            all.set(&[key], BASE64.encode(value));
        }
        object! { "metadata" => object! { "name" => "bootstrap-token-abcdef" }, "type" => TYPE, "data" => all }
    }

    #[test]
    fn a_secret_says_whether_its_token_is_good() {
        let now = Timestamp::new(1_000_000_000, 0); // in 2001
        let check = |held: &Value, expect: Result<&[&str], &str>| {
            let found = user_of(held, "abcdef", "0123456789abcdef", now);
            let groups: Result<Vec<Str>, _> = found.map(|user| user.groups);
            let expect = expect.map(|list| list.iter().map(|g| Str::from(*g)).collect()).map_err(str::to_owned);
            assert_eq!(groups.map_err(|why| why.to_string()), expect, "{held:?}");
        };
        check(&secret(&[]), Ok(&[GROUP]));
        check(
            &secret(&[("auth-extra-groups", "system:bootstrappers:two,system:bootstrappers:a:b-1")]),
            Ok(&[GROUP, "system:bootstrappers:a:b-1", "system:bootstrappers:two"]),
        );
        for group in
            ["system:masters", "system:bootstrappers:", "system:bootstrappers:a-", "system:bootstrappers:A", ","]
        {
            check(&secret(&[("auth-extra-groups", group)]), Err("auth-extra-groups has an invalid group"));
        }
        check(&secret(&[("token-secret", "0123456789abcdee")]), Err("token-secret does not match"));
        check(&secret(&[("token-id", "other1")]), Err("token-id does not match"));
        check(&secret(&[("usage-bootstrap-authentication", "yes")]), Err("usage-bootstrap-authentication is not true"));
        check(&secret(&[("expiration", "2001-01-01T00:00:00Z")]), Err("the token has expired"));
        check(&secret(&[("expiration", "soon")]), Err("the token has expired"));
        check(&secret(&[("expiration", "2031-01-01T00:00:00+02:00")]), Ok(&[GROUP]));
        let mut other = secret(&[]);
        other.set(&["type"], "Opaque");
        check(&other, Err("the Secret has the wrong type"));
        let mut ending = secret(&[]);
        ending.set(&["metadata", "deletionTimestamp"], "2001-01-01T00:00:00Z");
        check(&ending, Err("the Secret is being deleted"));
    }

    #[test]
    fn tokens_have_two_parts() {
        assert_eq!(parse("abcdef.0123456789abcdef"), Some(("abcdef", "0123456789abcdef")));
        for token in
            ["", "abcdef", "abcde.0123456789abcdef", "abcdef.0123456789abcde", "abcdeF.0123456789abcdef", "a.b.c"]
        {
            assert_eq!(parse(token), None, "{token}");
        }
    }
}
