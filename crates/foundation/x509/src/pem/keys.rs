//! Private and public keys, recognized by their content.

use std::sync::Arc;

use rustls::{
    SignatureAlgorithm,
    crypto::CryptoProvider,
    sign::{CertifiedKey, SigningKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::{prelude::FromDer as _, public_key::RSAPublicKey};
use yasna::models::ObjectIdentifier;

use super::{Pem, PemError, scan::Block};
use crate::{Certificate, KeyKind, SubjectKey};

const UNSUPPORTED: &str = "the key is malformed or unsupported (supported are RSA with 2048 to 8192 bits, ECDSA on \
                           P-256, P-384 or P-521, and Ed25519)";
const NOT_FOR_TOKENS: &str = "tokens need an RSA key, or an ECDSA key on P-256, P-384 or P-521";

/// A usable private key.
pub struct PrivateKey {
    /// The key in PKCS #1, PKCS #8 or SEC 1.
    pub der: PrivateKeyDer<'static>,
    /// The key, ready to sign.
    pub signing: Arc<dyn SigningKey>,
}

impl Pem {
    /// Returns the first private key that belongs to a certificate.
    ///
    /// # Errors
    /// There is no usable key, or none matches.
    pub fn key_for(&mut self, certificate: &Certificate, provider: &CryptoProvider) -> Result<PrivateKey, PemError> {
        let (mut has_keys, mut is_found) = (false, false);
        let mut found = self.take(|_, block| {
            let key = private_key(block, provider)?;
            has_keys = true;
            // If the key does not expose its public key, a mismatch surfaces in the first handshake.
            if key.signing.public_key().is_some_and(|public| *public != *certificate.raw_key) {
                return Err(Some("the key does not belong to the certificate".to_owned()));
            }
            if std::mem::replace(&mut is_found, true) { Err(Some("the key is repeated".to_owned())) } else { Ok(key) }
        });
        found.pop().ok_or_else(|| if has_keys { PemError::NoMatch } else { self.missing("no private key") })
    }

    /// Returns a certificate chain with its key, as [`Self::key_for`] finds it.
    ///
    /// # Errors
    /// See [`Self::key_for`].
    pub(crate) fn certified(
        &mut self,
        (chain, leaf): (Vec<CertificateDer<'static>>, Certificate),
        provider: &CryptoProvider,
    ) -> Result<CertifiedKey, PemError> {
        Ok(CertifiedKey::new(chain, self.key_for(&leaf, provider)?.signing))
    }

    /// Returns the key that signs service account tokens: the first RSA or ECDSA key. Go skips a key whose label names
    /// another encoding, so such a key is the last choice.
    ///
    /// # Errors
    /// There is none.
    pub fn token_signing_key(&mut self) -> Result<PrivateKey, PemError> {
        let provider = crate::provider();
        let usable = |block: &Block| {
            let key = private_key(block, &provider)?;
            let signs_tokens = matches!(key.signing.algorithm(), SignatureAlgorithm::RSA | SignatureAlgorithm::ECDSA);
            if signs_tokens { Ok(key) } else { Err(Some(NOT_FOR_TOKENS.to_owned())) }
        };
        let rank = |block: &Block| Some(label_of(&usable(block).ok()?.der) != block.label);
        let ranked = self.sections.iter().filter_map(|section| Some((rank(section.block.as_ref()?)?, section.line)));
        let chosen = ranked.min().map(|(_, line)| line);
        let mut found = self.take(|line, block| {
            let key = usable(block)?;
            if Some(line) == chosen { Ok(key) } else { Err(Some("only one key signs tokens".to_owned())) }
        });
        found.pop().ok_or_else(|| self.missing("data does not contain a valid RSA or ECDSA private key"))
    }

    /// Returns the keys that verify service account tokens, in PKIX: those of all RSA and ECDSA public keys, private
    /// keys and certificates.
    ///
    /// # Errors
    /// There is none.
    pub fn token_public_keys(&mut self) -> Result<Vec<Vec<u8>>, PemError> {
        let provider = crate::provider();
        let found = self.take(|_, block| {
            let key = public_key(block, &provider)?;
            match SubjectKey::parse(&key).map(|key| key.kind()) {
                Some(KeyKind::Rsa(_) | KeyKind::Curve("P-256" | "P-384" | "P-521")) => Ok(key),
                _ => Err(Some(NOT_FOR_TOKENS.to_owned())),
            }
        });
        self.some(found, "data does not contain any valid RSA or ECDSA public keys")
    }
}

/// Returns the usual label for a key's encoding.
fn label_of(key: &PrivateKeyDer<'_>) -> &'static str {
    match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    }
}

/// Loads a block as a private key. Errors are as [`Pem::take`] expects them.
fn private_key(block: &Block, provider: &CryptoProvider) -> Result<PrivateKey, Option<String>> {
    let loaded = PrivateKeyDer::try_from(block.der.as_slice()).ok().and_then(|der| {
        let signing = provider.key_provider.load_private_key(der.clone_key()).ok()?;
        Some(PrivateKey { der: der.clone_key(), signing })
    });
    loaded.ok_or_else(|| {
        let cause = match block.label.as_str() {
            _ if block.encrypted => "the key is encrypted with a passphrase",
            "OPENSSH PRIVATE KEY" => "the key is in OpenSSH format, not PKCS #1, PKCS #8 or SEC 1",
            label if label.ends_with("PRIVATE KEY") => UNSUPPORTED,
            _ => return None,
        };
        Some(cause.to_owned())
    })
}

/// Returns the PKIX public key of a block.
fn public_key(block: &Block, provider: &CryptoProvider) -> Result<Vec<u8>, Option<String>> {
    if SubjectKey::parse(&block.der).is_some() {
        return Ok(block.der.clone());
    }
    let certificate = match Certificate::parse(&block.der) {
        Ok(certificate) => return Ok(certificate.raw_key),
        Err(why) => why,
    };
    match (private_key(block, provider), block.label.as_str()) {
        (Ok(key), _) => key.signing.public_key().map(|public| public.to_vec()).ok_or(Some(UNSUPPORTED.to_owned())),
        (Err(None), "RSA PUBLIC KEY") if RSAPublicKey::from_der(&block.der).is_ok() => {
            Ok(yasna::construct_der(|der| {
                der.write_sequence(|info| {
                    info.next().write_sequence(|algorithm| {
                        algorithm.next().write_oid(&ObjectIdentifier::from_slice(&[1, 2, 840, 113_549, 1, 1, 1]));
                        algorithm.next().write_null();
                    });
                    info.next().write_bitvec_bytes(&block.der, 8 * block.der.len());
                });
            }))
        }
        (Err(None), "CERTIFICATE") => Err(Some(certificate.to_string())),
        (Err(None), label) if label.ends_with("PUBLIC KEY") => Err(Some(UNSUPPORTED.to_owned())),
        (Err(cause), _) => Err(cause),
    }
}
