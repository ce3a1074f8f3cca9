//! Test tokens and the identity providers that issue them.

use std::sync::{Arc, Mutex, PoisonError};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use rcgen::{KeyPair, PublicKeyData as _, SigningKey as _};
use serde_json::{Value, json};

use crate::{Answer, Webhook};

/// A P-256 token signing key (ES256).
pub struct TokenKey {
    id: String,
    pair: KeyPair,
}

impl TokenKey {
    /// Generates a key with this ID.
    pub fn new(id: &str) -> Self {
        TokenKey { id: id.to_owned(), pair: KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key") }
    }

    /// Returns the key as PEM.
    pub fn pem(&self) -> String {
        self.pair.serialize_pem()
    }

    /// Returns the public key as PEM.
    pub fn public_pem(&self) -> String {
        self.pair.public_key_pem()
    }

    /// Returns the public key as a JSON Web Key.
    pub fn jwk(&self) -> Value {
        let point = self.pair.der_bytes();
        assert_eq!(point.len(), 65, "a point of P-256 that is not compressed");
        let number = |bytes: &[u8]| BASE64.encode(bytes);
        json!({
            "kty": "EC", "crv": "P-256", "use": "sig", "alg": "ES256", "kid": self.id,
            "x": number(&point[1..33]), "y": number(&point[33..]),
        })
    }

    /// Signs a token with these claims and the key ID in its header.
    pub fn sign(&self, claims: &Value) -> String {
        self.sign_with(&json!({"alg": "ES256", "kid": self.id}), claims)
    }

    /// Signs a token with an arbitrary header.
    pub fn sign_with(&self, header: &Value, claims: &Value) -> String {
        let part = |value: &Value| BASE64.encode(value.to_string());
        let message = format!("{}.{}", part(header), part(claims));
        let signature = fixed(&self.pair.sign(message.as_bytes()).expect("signed"));
        format!("{message}.{}", BASE64.encode(signature))
    }
}

/// Converts the two minimal-length integers of a DER signature to 32 bytes each.
fn fixed(der: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    let mut rest = &der[2..];
    for _ in 0..2 {
        let (number, behind) = rest[2..].split_at(usize::from(rest[1]));
        let number = &number[number.len().saturating_sub(32)..];
        out.resize(out.len() + 32 - number.len(), 0);
        out.extend_from_slice(number);
        rest = behind;
    }
    out
}

/// Builds a user's claims for this issuer and audience, valid for an hour.
pub fn claims(issuer: &str, audience: &str, subject: &str) -> Value {
    let now = std::time::UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    json!({"iss": issuer, "aud": audience, "sub": subject, "iat": now, "nbf": now, "exp": now + 3600})
}

/// An identity provider on its own port.
pub struct Issuer {
    server: Webhook,
    /// The failure mode, which overrides its normal responses.
    mood: Arc<Mutex<Mood>>,
    key: TokenKey,
}

/// The behavior of an identity provider or other backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mood {
    /// Healthy.
    Well,
    /// Never responds.
    Silent,
    /// Drops connections.
    Resetting,
    /// Returns incorrect data.
    Lying,
    /// Returns an oversized response.
    Oversized,
    /// Returns errors.
    Failing,
}

impl Mood {
    /// All failure modes.
    pub const BAD: [Mood; 5] = [Mood::Silent, Mood::Resetting, Mood::Lying, Mood::Oversized, Mood::Failing];

    /// Returns the response for this mode. `well` and `lie` build the correct and incorrect bodies.
    pub fn answer(self, well: impl FnOnce() -> Value, lie: impl FnOnce() -> Value) -> Answer {
        match self {
            Mood::Well => Answer::Json(well()),
            Mood::Lying => Answer::Json(lie()),
            Mood::Silent => Answer::Hang,
            Mood::Resetting => Answer::Cut,
            Mood::Oversized => Answer::Raw(200, " ".repeat(16 << 20)),
            Mood::Failing => Answer::Raw(500, "no".to_owned()),
        }
    }
}

/// Reads the current mode, which a test may change.
pub fn current(mood: &Mutex<Mood>) -> Mood {
    *mood.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Issuer {
    /// Starts a provider that publishes one key.
    pub fn start() -> Self {
        let key = TokenKey::new("k");
        let mood = Arc::new(Mutex::new(Mood::Well));
        let (jwk, moody) = (key.jwk(), mood.clone());
        let address = Arc::new(Mutex::new(String::new()));
        let own = address.clone();
        let server = Webhook::serve(&["localhost"], move |path, _| {
            let url = own.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let document = || match path {
                "/keys" => json!({"keys": [jwk]}),
                _ => json!({"issuer": url, "jwks_uri": format!("{url}/keys")}),
            };
            current(&moody)
                .answer(document, || json!({"issuer": "https://other", "jwks_uri": "https://other", "keys": "none"}))
        });
        *address.lock().unwrap_or_else(PoisonError::into_inner) = format!("https://localhost:{}", server.port());
        Issuer { server, mood, key }
    }

    /// Returns the issuer URL.
    pub fn url(&self) -> String {
        format!("https://localhost:{}", self.server.port())
    }

    /// Returns the CA of its certificate.
    pub fn authority(&self) -> String {
        self.server.authority()
    }

    /// Returns the token signing key.
    pub fn key(&self) -> &TokenKey {
        &self.key
    }

    /// Sets the provider's behavior.
    pub fn set_mood(&self, mood: Mood) {
        *self.mood.lock().unwrap_or_else(PoisonError::into_inner) = mood;
    }

    /// Returns its AuthenticationConfiguration entry, with `prefix` as the username prefix.
    pub fn configuration(&self, prefix: &str) -> String {
        let authority: String = self.authority().lines().map(|line| format!("      {}\n", line.trim_end())).collect();
        format!(
            "- issuer:\n    url: {}\n    audiences: [cluster]\n    certificateAuthority: |\n{authority}  claimMappings:\n    \
             username: {{claim: sub, prefix: '{prefix}'}}\n",
            self.url()
        )
    }
}
