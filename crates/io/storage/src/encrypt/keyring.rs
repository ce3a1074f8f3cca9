//! Tests whether stored values can be read with a configuration, without a store and without calling a KMS plugin.

use std::{collections::HashMap, path::PathBuf, sync::Arc};

use arc_swap::ArcSwap;

use super::{
    ENCRYPTED, Encryption, EncryptionFault, EncryptionMetrics, EncryptionRules, Loaded, advice, config, rule::Rule,
};

/// How the forms of an object begin: JSON, protobuf, CBOR, and any of them compressed.
const OBJECT_STARTS: [&[u8]; 4] = [b"{\"", b"k8s\0", b"\xd9\xd9\xf7", crate::compressed::MAGIC];

/// The local keys of an encryption configuration.
pub struct Keyring {
    encryption: Arc<Encryption>,
    /// The prefixes of the values that its KMS providers have encrypted.
    kms: Vec<String>,
}

/// Whether a stored value can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readability {
    /// It decrypts, or it is plaintext where that is allowed.
    Readable,
    /// Only a KMS plugin of the configuration can tell.
    NeedsKms,
    /// It cannot be read. Holds the reason and advice.
    Unreadable(String),
}

impl Keyring {
    /// Reads the content of a configuration file.
    ///
    /// # Errors
    /// Returns all errors in the content.
    pub fn parse(content: &[u8]) -> Result<Self, EncryptionFault> {
        let allowed = EncryptionRules { kms_v1: true, reload: false };
        let config = config::parse(content, allowed)?;
        let providers = config.resources.iter().flat_map(|entry| &entry.providers);
        let kms = providers.filter_map(|provider| provider.kms.as_ref()).map(config::Kms::prefix).collect();
        let rules = Loaded::rules(&config, &HashMap::new())?;
        let loaded = Loaded { content: Vec::new(), rules, kms: Vec::new(), replaced: Default::default() };
        let metrics = Arc::new(EncryptionMetrics::new(&prometheus::Registry::new(), ""));
        let encryption = Encryption { file: PathBuf::new(), allowed, current: ArcSwap::from_pointee(loaded), metrics };
        Ok(Keyring { encryption: Arc::new(encryption), kms })
    }

    /// Returns the object in a value of a group and resource, if one of the local keys has encrypted it.
    pub fn decrypt(&self, (group, resource): (&str, &str), key: &str, stored: &[u8]) -> Option<Vec<u8>> {
        let plain = Rule::new(self.encryption.clone(), Rule::names(group, resource)).try_decrypt(key, stored).ok()?;
        plain.filter(|plain| is_object(plain))
    }

    /// Decrypts the value at `key` as a server would for this group and resource. If those are unknown, any of the
    /// configuration's keys will do.
    pub fn test(&self, resource: Option<(&str, &str)>, key: &str, stored: &[u8]) -> Readability {
        if self.kms.iter().any(|prefix| stored.starts_with(prefix.as_bytes())) {
            return Readability::NeedsKms;
        }
        let test = |names| match Rule::new(self.encryption.clone(), names).try_decrypt(key, stored) {
            Ok(Some(plain)) if !is_object(&plain) => {
                Readability::Unreadable("it does not decrypt to an object; restore the original key".to_owned())
            }
            Ok(_) => Readability::Readable,
            Err(error) => Readability::Unreadable(advice::explain(&error, stored)),
        };
        match resource {
            Some((group, resource)) => test(Rule::names(group, resource)),
            None if !stored.starts_with(ENCRYPTED) => Readability::Readable,
            None => {
                let current = self.encryption.current.load();
                let mut outcomes = current.rules.keys().map(|name| test([name; 3].map(String::clone)));
                let readable = outcomes.find(|outcome| *outcome == Readability::Readable);
                readable.unwrap_or_else(|| Readability::Unreadable("no configured key decrypts it".to_owned()))
            }
        }
    }
}

/// AES-CBC is not authenticated, so a wrong key sometimes yields noise instead of an error.
fn is_object(plain: &[u8]) -> bool {
    OBJECT_STARTS.iter().any(|start| plain.starts_with(start))
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    use serde_json::json;

    use super::*;

    const KEY: &str = "/registry/secrets/a/b";
    const SECRETS: Option<(&str, &str)> = Some(("", "secrets"));

    fn keyring(provider: &str, secret: u8) -> Keyring {
        let keys = json!({"keys": [{"name": "k", "secret": STANDARD.encode([secret; 32])}]});
        let kms = json!({"kms": {"apiVersion": "v2", "name": "vault", "endpoint": "unix:///nowhere"}});
        let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": [{provider: keys}, kms]}]});
        Keyring::parse(config.to_string().as_bytes()).unwrap()
    }

    fn is_unreadable(keyring: &Keyring, resource: Option<(&str, &str)>, stored: &[u8]) -> bool {
        matches!(keyring.test(resource, KEY, stored), Readability::Unreadable(_))
    }

    #[tokio::test]
    async fn only_the_right_key_reads() {
        // One wrong AES-CBC key in 256 gives valid padding.
        for (provider, rounds) in [("aescbc", 2000), ("aesgcm", 1), ("secretbox", 1)] {
            let (right, wrong) = (keyring(provider, 1), keyring(provider, 2));
            let rule = Rule::new(right.encryption.clone(), Rule::names("", "secrets"));
            for _ in 0..rounds {
                let stored = rule.encrypt(KEY, r#"{"kind":"Secret"}"#.into()).await.unwrap();
                for resource in [SECRETS, None] {
                    assert_eq!(right.test(resource, KEY, &stored), Readability::Readable);
                    assert!(is_unreadable(&wrong, resource, &stored));
                }
                assert!(is_unreadable(&right, Some(("", "pods")), &stored));
            }
        }
    }

    #[tokio::test]
    async fn compressed_objects_are_readable() {
        let keyring = keyring("aescbc", 1);
        let rule = Rule::new(keyring.encryption.clone(), Rule::names("", "secrets"));
        let compressed = crate::compressed::tests::pack(br#"{"kind":"Secret"}"#);
        let stored = rule.encrypt(KEY, compressed.clone().into()).await.unwrap();
        assert_eq!(keyring.test(SECRETS, KEY, &stored), Readability::Readable);
        assert_eq!(keyring.decrypt(("", "secrets"), KEY, &stored), Some(compressed));
    }

    #[test]
    fn plaintext_and_kms_values_follow_the_configuration() {
        let keyring = keyring("aesgcm", 1);
        assert!(is_unreadable(&keyring, SECRETS, b"{}"));
        assert!(!is_unreadable(&keyring, Some(("", "pods")), b"{}") && !is_unreadable(&keyring, None, b"{}"));
        assert_eq!(keyring.test(SECRETS, KEY, b"k8s:enc:kms:v2:vault:x"), Readability::NeedsKms);
        assert!(is_unreadable(&keyring, SECRETS, b"k8s:enc:kms:v2:other:x"));
    }
}
