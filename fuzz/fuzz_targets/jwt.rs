//! Parses arbitrary bytes as a token, as a token's header and claims, as a key set and as a public key. No token is
//! accepted without its signature, and a key survives being published as a JSON Web Key.
#![no_main]

#[path = "../../crates/framework/authn/src/jwt/mod.rs"]
#[allow(dead_code, unused_imports)] // what the server alone calls
mod jwt;

use std::sync::LazyLock;

use apimachinery::{Str, codec::json, object};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use jwt::{Token, VerifyingKey};
use libfuzzer_sys::fuzz_target;

/// The generator of P-256.
static KEY: LazyLock<VerifyingKey> = LazyLock::new(|| {
    let (x, y) = ("axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY", "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU");
    VerifyingKey::of_jwk(&object! {"kty" => "EC", "crv" => "P-256", "x" => x, "y" => y}).expect("a key")
});

fuzz_target!(|bytes: &[u8]| {
    // The fuzzer will not guess base64, so the input is also tried as the parts of a token, separated by NUL.
    let parts: Vec<String> = bytes.splitn(3, |byte| *byte == 0).map(|part| BASE64.encode(part)).collect();
    for text in [String::from_utf8_lossy(bytes).into_owned(), parts.join(".")] {
        let (issuer, wrong_key_id) = (jwt::claimed_issuer(&text), jwt::wrong_key_id(&text));
        let Some(token) = Token::parse(&text) else { continue };
        assert!(!token.is_signed_by(&KEY) && wrong_key_id.is_none());
        if let Some(claimed) = token.claims.str_at(&["iss"]) {
            assert_eq!(issuer.as_deref(), Some(claimed));
        }
    }
    let keys = json::decode(bytes).ok().and_then(|set| jwt::keys_of_set(&set).ok()).unwrap_or_default();
    for key in keys {
        assert_eq!(VerifyingKey::of_jwk(&key.jwk()).map(|again| again.key_type), Some(key.key_type));
    }
    let _ = VerifyingKey::of_spki(Str::default(), bytes);
});
