//! Explains to an operator why a stored value cannot be decrypted, and what to do.

use super::{ENCRYPTED, error::DecryptError};

/// The most bytes of a value that may hold its provider and key name.
const MAX_PREFIX: usize = 256;

/// Returns the error for a value that is still encrypted after it was read, because the server has no encryption
/// configuration; `None` for any other value.
pub fn unconfigured(stored: &[u8]) -> Option<String> {
    let key = key_of(stored)?;
    Some(format!(
        "{}: the value is encrypted with {key}, but --encryption-provider-config is not set; set it to the \
         configuration that the value was written with",
        DecryptError::Identity
    ))
}

/// Returns upstream's message for an error, followed by the advice.
pub(super) fn explain(error: &DecryptError, stored: &[u8]) -> String {
    match (error, key_of(stored)) {
        (DecryptError::Kms(_), _) => error.to_string(),
        (_, None) => format!(
            "{error}: the value is not encrypted; add the identity provider for this resource to \
             --encryption-provider-config"
        ),
        (DecryptError::Cipher(_), Some(key)) => format!(
            "{error}: the value is encrypted with {key}, and the key of that name in --encryption-provider-config \
             does not decrypt it; restore the original key"
        ),
        (DecryptError::Identity | DecryptError::NoProvider, Some(key)) => format!(
            "{error}: the value is encrypted with {key}, which --encryption-provider-config does not list for this \
             resource; add it"
        ),
    }
}

/// Describes the key in the prefix `k8s:enc:PROVIDER:VERSION:NAME:` of an encrypted value.
fn key_of(stored: &[u8]) -> Option<String> {
    let rest = stored.strip_prefix(ENCRYPTED)?;
    let prefix = String::from_utf8_lossy(&rest[..rest.len().min(MAX_PREFIX)]);
    Some(match prefix.splitn(4, ':').collect::<Vec<_>>()[..] {
        ["kms", version @ ("v1" | "v2"), name, _] => format!("KMS {version} provider {name:?}"),
        [cipher @ ("aescbc" | "aesgcm" | "secretbox"), _, name, _] => format!("{cipher} key {name:?}"),
        _ => "an unknown provider".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_names_the_key() {
        let check = |stored: &[u8], expect: Option<&str>| assert_eq!(key_of(stored).as_deref(), expect);
        check(b"k8s:enc:aescbc:v1:key1:\xff:x", Some("aescbc key \"key1\""));
        check(b"k8s:enc:kms:v2:vault:\x0a", Some("KMS v2 provider \"vault\""));
        check(b"k8s:enc:aesgcm:v1:cut", Some("an unknown provider"));
        check(b"{}", None);
    }
}
