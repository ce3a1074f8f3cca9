//! Token keys: one is used for signing, and all are used for verification.

use std::{
    io,
    path::{Path, PathBuf},
};

use apimachinery::{Str, Value, object};
use authn::jwt::{Algorithm, VerifyingKey, VerifyingKeyError};
use aws_lc_rs::{
    digest,
    encoding::{AsDer, PublicKeyX509Der},
    rand::SystemRandom,
    signature::{self, EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair as _, RsaKeyPair},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use rustls_pki_types::{PrivateKeyDer, pem};
use x509::pem::Pem;

/// An error loading a key file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {fault}", .file.display())]
pub struct KeyFileError {
    /// The file.
    pub file: PathBuf,
    /// The cause of the error.
    pub fault: KeyFault,
}

/// The reason a key file is unusable.
#[derive(Debug, thiserror::Error)]
pub enum KeyFault {
    /// The file cannot be read.
    #[error("{0}")]
    Read(io::Error),
    /// The file is not valid PEM.
    #[error("{0}")]
    Pem(pem::Error),
    /// The file has no signing key.
    #[error("data does not contain a valid RSA or ECDSA private key")]
    NoPrivateKey,
    /// The file has no verification key.
    #[error("data does not contain any valid RSA or ECDSA public keys")]
    NoPublicKeys,
    /// The public key cannot be derived from a private key.
    #[error("the key has no public half")]
    NoPublicHalf,
    /// A certificate cannot be parsed; holds the parser's message.
    #[error("{0}")]
    Certificate(String),
    /// A public key cannot be used.
    #[error(transparent)]
    PublicKey(#[from] VerifyingKeyError),
}

impl KeyFault {
    fn of(self, file: &Path) -> KeyFileError {
        KeyFileError { file: file.to_owned(), fault: self }
    }
}

/// A server's signing and verification keys.
#[derive(Default)]
pub struct Keys {
    signing: Option<Signer>,
    checking: Vec<VerifyingKey>,
}

impl Keys {
    /// Reads the optional signing key and the verification keys.
    ///
    /// # Errors
    /// A file is unreadable, contains no key, or contains a key type unsupported for token signing.
    pub fn read(signing: Option<&Path>, checking: &[impl AsRef<Path>]) -> Result<Self, KeyFileError> {
        let text = |file: &Path| std::fs::read(file).map_err(|error| KeyFault::Read(error).of(file));
        let signing = match signing {
            Some(file) => Some(Signer::of_pem(&text(file)?).map_err(|fault| fault.of(file))?),
            None => None,
        };
        let mut keys = Keys { signing, checking: Vec::new() };
        for file in checking.iter().map(AsRef::as_ref) {
            let found = Pem::parse(&text(file)?).token_public_keys().map_err(|_| KeyFault::NoPublicKeys.of(file))?;
            for info in found {
                let key = VerifyingKey::of_spki(key_id(&info), &info).map_err(|why| KeyFault::from(why).of(file))?;
                if keys.checking.iter().all(|known| known.id != key.id) {
                    keys.checking.push(key);
                }
            }
        }
        Ok(keys)
    }

    /// Returns the signing key.
    pub(super) fn signer(&self) -> Option<&Signer> {
        self.signing.as_ref()
    }

    /// Returns the keys that may have signed a token: the one it names, or all if it names none.
    pub(super) fn candidates<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a VerifyingKey> {
        self.checking.iter().filter(move |key| id.is_empty() || key.id == id)
    }

    /// Returns the distinct signature algorithms in use.
    pub(super) fn algorithms(&self) -> Vec<&'static str> {
        algorithms(&self.checking)
    }

    /// Returns the public keys as a JSON Web Key Set (RFC 7517).
    pub(super) fn jwks(&self) -> Value {
        jwks(&self.checking)
    }
}

/// Returns the distinct signature algorithms of the keys.
pub(super) fn algorithms<'a>(keys: impl IntoIterator<Item = &'a VerifyingKey>) -> Vec<&'static str> {
    let mut names: Vec<_> = keys.into_iter().map(|key| key.key_type.usual_algorithm().name()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Builds a JSON Web Key Set (RFC 7517).
pub(super) fn jwks<'a>(keys: impl IntoIterator<Item = &'a VerifyingKey>) -> Value {
    object! { "keys" => keys.into_iter().map(VerifyingKey::jwk).collect::<Vec<_>>() }
}

/// Returns the key ID: a hash of the public key.
fn key_id(der: &[u8]) -> Str {
    BASE64.encode(digest::digest(&digest::SHA256, der)).into()
}

/// A signing key.
pub(super) struct Signer {
    pub(super) id: Str,
    pub(super) algorithm: &'static str,
    key: PrivateKey,
}

enum PrivateKey {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
}

impl Signer {
    fn of_pem(pem: &[u8]) -> Result<Self, KeyFault> {
        let found = Pem::parse(pem).token_signing_key().ok();
        let (key, algorithm) = found.and_then(|key| private_key(&key.der)).ok_or(KeyFault::NoPrivateKey)?;
        let id = key_id(&key.public_der()?);
        Ok(Signer { id, algorithm: algorithm.name(), key })
    }

    /// Signs a message.
    ///
    /// # Errors
    /// The system's random number generator fails.
    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, &'static str> {
        let random = SystemRandom::new();
        let failed = "the token cannot be signed";
        match &self.key {
            PrivateKey::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&signature::RSA_PKCS1_SHA256, &random, message, &mut signature).map_err(|_| failed)?;
                Ok(signature)
            }
            PrivateKey::Ecdsa(key) => {
                key.sign(&random, message).map(|signature| signature.as_ref().to_vec()).map_err(|_| failed)
            }
        }
    }
}

impl PrivateKey {
    /// Returns the public key as a SubjectPublicKeyInfo.
    fn public_der(&self) -> Result<Vec<u8>, KeyFault> {
        let der = match self {
            PrivateKey::Rsa(key) => {
                AsDer::<PublicKeyX509Der<'_>>::as_der(key.public_key()).map(|der| der.as_ref().to_vec())
            }
            PrivateKey::Ecdsa(key) => {
                AsDer::<PublicKeyX509Der<'_>>::as_der(key.public_key()).map(|der| der.as_ref().to_vec())
            }
        };
        der.map_err(|_| KeyFault::NoPublicHalf)
    }
}

/// The signing algorithm for each curve.
const CURVES: [(Algorithm, &EcdsaSigningAlgorithm); 3] = [
    (Algorithm::Es256, &signature::ECDSA_P256_SHA256_FIXED_SIGNING),
    (Algorithm::Es384, &signature::ECDSA_P384_SHA384_FIXED_SIGNING),
    (Algorithm::Es512, &signature::ECDSA_P521_SHA512_FIXED_SIGNING),
];

fn private_key(key: &PrivateKeyDer<'_>) -> Option<(PrivateKey, Algorithm)> {
    let der = key.secret_der();
    if let Ok(key) = RsaKeyPair::from_der(der).or_else(|_| RsaKeyPair::from_pkcs8(der)) {
        return Some((PrivateKey::Rsa(key), Algorithm::Rs256));
    }
    CURVES.into_iter().find_map(|(algorithm, signing)| {
        EcdsaKeyPair::from_private_key_der(signing, der).ok().map(|key| (PrivateKey::Ecdsa(key), algorithm))
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Generates test keys on a curve.
    pub(in crate::service_accounts) fn made(algorithm: &'static rcgen::SignatureAlgorithm) -> Keys {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("sa.key");
        let pair = rcgen::KeyPair::generate_for(algorithm).expect("a key");
        std::fs::write(&file, pair.serialize_pem()).expect("written");
        Keys::read(Some(&file), &[&file]).expect("a key")
    }

    #[test]
    fn every_kind_of_key_signs_what_its_public_half_checks() {
        for (algorithm, name, key_type) in [
            (&rcgen::PKCS_ECDSA_P256_SHA256, "ES256", "EC"),
            (&rcgen::PKCS_ECDSA_P384_SHA384, "ES384", "EC"),
            (&rcgen::PKCS_ECDSA_P521_SHA512, "ES512", "EC"),
            (&rcgen::PKCS_RSA_SHA256, "RS256", "RSA"),
        ] {
            let keys = made(algorithm);
            let signer = keys.signer().expect("a signer");
            assert_eq!((signer.algorithm, keys.algorithms()), (name, vec![name]));
            let signature = signer.sign(b"message").expect("signed");
            let key = keys.candidates(&signer.id).next().expect("its public half");
            assert_eq!(key.id, signer.id);
            let algorithm = Algorithm::of_name(name).expect("an algorithm");
            assert!(key.verifies(algorithm, b"message", &signature), "{name}");
            assert!(!key.verifies(algorithm, b"another", &signature), "{name}");
            let jwks = keys.jwks();
            let jwk = &jwks.at(&["keys"]).and_then(Value::as_array).expect("a list")[0];
            assert_eq!((jwk.str_at(&["kty"]), jwk.str_at(&["alg"])), (Some(key_type), Some(name)));
        }
    }

    #[test]
    fn what_holds_no_key_is_refused() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("text");
        std::fs::write(&file, "no key").expect("written");
        assert!(Keys::read(Some(&file), &[] as &[&Path]).is_err());
        assert!(Keys::read(None, &[&file]).is_err());
        assert!(Keys::read(None, &[dir.path().join("absent")]).is_err());
    }
}
