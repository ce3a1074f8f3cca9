//! JSON Web Tokens in compact serialization (RFC 7519, RFC 7515) and their verification keys (RFC 7517, RFC 7518).
//! What is refused, and with which message, must match Go's go-jose.

mod algorithm;
mod key;

pub use algorithm::Algorithm;
use apimachinery::{
    Str, Value,
    codec::{base64::decode_url, json},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
pub(crate) use key::keys_of_set;
pub use key::{KeyType, VerifyingKey, VerifyingKeyError};

/// The maximum token length, in bytes: all that a request's headers can hold.
const MAX_LEN: usize = 1 << 20;

/// A parsed token. Its contents are untrusted until the signature is verified.
pub struct Token<'a> {
    /// The signed part.
    message: &'a str,
    signature: Vec<u8>,
    header: Value,
    /// The claims.
    pub claims: Value,
    /// Duplicate claims, which different parsers may resolve differently.
    pub doubled: Vec<String>,
}

impl<'a> Token<'a> {
    /// Parses a token. Returns `None` if it is malformed.
    pub fn parse(text: &'a str) -> Option<Self> {
        if text.len() > MAX_LEN {
            return None;
        }
        // As upstream, a token may come with the final line break of its file or response.
        let (message, signature) = text.trim_ascii().rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let object = |part: &str| {
            let bytes = decode_url(part).ok()?;
            json::decode_strict(&bytes).ok().filter(|(value, _)| value.as_object().is_some())
        };
        let (header, repeated) = object(header)?;
        let key_id = header.get("kid").is_none_or(|id| id.is_null() || id.as_str().is_some());
        let signature = decode_url(signature).ok()?;
        let (claims, doubled) = object(claims)?;
        (key_id && repeated.is_empty()).then_some(Token { message, signature, header, claims, doubled })
    }

    /// Returns the token's key ID, or an empty string.
    pub fn key_id(&self) -> &str {
        self.header.str_at(&["kid"]).unwrap_or_default()
    }

    /// Returns the token's declared signing algorithm.
    pub(crate) fn algorithm(&self) -> &str {
        self.header.str_at(&["alg"]).unwrap_or_default()
    }

    /// Returns whether the token's embedded key, if any, is public. That key is never used.
    pub(crate) fn has_public_key(&self) -> bool {
        let Some(key) = self.header.get("jwk").filter(|key| !key.is_null()) else { return true };
        matches!(key.str_at(&["kty"]), Some("RSA" | "EC" | "OKP")) && key.get("d").is_none()
    }

    /// Returns whether the key signed the token with its declared algorithm. Rejects tokens with critical extensions
    /// (RFC 7515, 4.1.11), since none is supported.
    pub fn is_signed_by(&self, key: &VerifyingKey) -> bool {
        let extends = self.header.get("crit").is_some_and(|crit| crit.as_array().is_none_or(|names| !names.is_empty()));
        let algorithm = Algorithm::of_name(self.algorithm());
        !extends && algorithm.is_some_and(|a| key.verifies(a, self.message.as_bytes(), &self.signature))
    }
}

/// Builds a token from a header and claims, and signs it with `sign`.
///
/// # Errors
/// Propagates errors from `sign`.
pub fn assemble<E>(
    header: &Value,
    claims: &Value,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<String, E> {
    let mut token = format!("{}.{}", BASE64.encode(json::encode(header)), BASE64.encode(json::encode(claims)));
    let signature = sign(token.as_bytes())?;
    token.push('.');
    BASE64.encode_string(signature, &mut token);
    Ok(token)
}

/// Returns the `kid` in a token's header if it is set but not a string.
pub(crate) fn wrong_key_id(text: &str) -> Option<Value> {
    let header = decode_url(text.split('.').next()?).ok()?;
    let id = json::decode(&header).ok()?.get("kid")?.clone();
    (!id.is_null() && id.as_str().is_none()).then_some(id)
}

/// Returns the unverified issuer of a token, if the input is a token at all.
pub(crate) fn claimed_issuer(text: &str) -> Option<Str> {
    let mut parts = text.split('.');
    let (_, claims, _, None) = (parts.next()?, parts.next()?, parts.next()?, parts.next()) else { return None };
    if text.len() > MAX_LEN {
        return None;
    }
    let claims = json::decode(&decode_url(claims).ok()?).ok()?;
    match claims.as_object()?.get("iss") {
        None | Some(Value::Null) => Some(Str::default()),
        Some(issuer) => issuer.as_shared_str().cloned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_token_is_none() {
        let encoded = |text: &str| BASE64.encode(text);
        let doubled = format!("{}.e30.", encoded(r#"{"alg":"RS256","alg":"none"}"#));
        let key_id = format!("{}.e30.", encoded(r#"{"kid":["a"]}"#));
        let long = "e30.".repeat(20_000);
        for text in ["", "a.b", "a.b.c", "....", "e30.W10.", "e30.e30", &doubled, &key_id, &long] {
            assert!(Token::parse(text).is_none(), "{text:.20}");
        }
        assert!(Token::parse("e30.e30.").is_some());
        assert_eq!(Token::parse("e30.e30.YQ \r\n").expect("a token").signature, b"a");
        let twice = format!("e30.{}.", encoded(r#"{"exp":1,"exp":9999999999}"#));
        assert_eq!(Token::parse(&twice).expect("a token").doubled, ["duplicate field \"exp\""]);
    }

    #[test]
    fn an_issuer_is_read_without_trust() {
        let token = |claims: &str| format!("x.{}.y", BASE64.encode(claims));
        assert_eq!(claimed_issuer(&token(r#"{"iss":"https://a"}"#)).as_deref(), Some("https://a"));
        assert_eq!(claimed_issuer(&token("{}")).as_deref(), Some(""));
        for text in
            [token(r#"{"iss":1}"#), token("[]"), token("{"), "a.b.c".into(), "a.b".into(), "e30.e30.e30.e30".into()]
        {
            assert_eq!(claimed_issuer(&text), None, "{text}");
        }
    }
}
