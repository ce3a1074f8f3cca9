//! Standalone public keys: key types and proof of possession of the private key.

use aws_lc_rs::signature::{self as algorithms, UnparsedPublicKey, VerificationAlgorithm};
use x509_parser::{prelude::FromDer, public_key, x509::SubjectPublicKeyInfo};

use super::{Certificate, CertificateRequest, pss};

/// A public key in the format used by certificates.
#[derive(Clone, Debug)]
pub struct SubjectKey {
    /// The encoded key.
    raw: Vec<u8>,
    kind: KeyKind,
    bytes: Vec<u8>,
}

/// The key types that Go supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Ed25519.
    Ed25519,
    /// An elliptic curve, named as in Go.
    Curve(&'static str),
    /// RSA, with the modulus size in bits, rounded up to whole bytes.
    Rsa(usize),
    /// Any other key type.
    Other,
}

impl SubjectKey {
    /// Parses a PKIX public key.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (rest, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        if !rest.is_empty() {
            return None;
        }
        let curve = || info.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
        let kind = match info.algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => match info.parsed().ok()? {
                public_key::PublicKey::RSA(key) => {
                    KeyKind::Rsa(8 * key.modulus.iter().skip_while(|byte| **byte == 0).count())
                }
                _ => return None,
            },
            "1.2.840.10045.2.1" => match curve()?.to_id_string().as_str() {
                "1.3.132.0.33" => KeyKind::Curve("P-224"),
                "1.2.840.10045.3.1.7" => KeyKind::Curve("P-256"),
                "1.3.132.0.34" => KeyKind::Curve("P-384"),
                "1.3.132.0.35" => KeyKind::Curve("P-521"),
                _ => return None,
            },
            "1.3.101.112" => KeyKind::Ed25519,
            _ => KeyKind::Other,
        };
        Some(SubjectKey { raw: info.raw.to_vec(), kind, bytes: info.subject_public_key.data.to_vec() })
    }

    /// Returns the key of a certificate request.
    pub fn of_request(request: &CertificateRequest) -> Option<Self> {
        Self::parse(request.raw_key())
    }

    /// Returns the key type.
    pub fn kind(&self) -> KeyKind {
        self.kind
    }

    /// Returns whether a certificate is for this key.
    pub fn is_of(&self, certificate: &Certificate) -> bool {
        self.raw == certificate.raw_key
    }

    /// Returns whether a message's signature is valid for this key. Uses PSS with any salt for RSA, and SHA-256 where
    /// the message is hashed first.
    pub fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let verifier: &'static dyn VerificationAlgorithm = match self.kind {
            KeyKind::Ed25519 => &algorithms::ED25519,
            KeyKind::Curve("P-256") => &algorithms::ECDSA_P256_SHA256_ASN1,
            KeyKind::Curve("P-384") => &algorithms::ECDSA_P384_SHA256_ASN1,
            KeyKind::Curve("P-521") => &algorithms::ECDSA_P521_SHA256_ASN1,
            KeyKind::Rsa(_) => return pss::verify(&self.bytes, message, signature),
            KeyKind::Curve(_) | KeyKind::Other => return false,
        };
        UnparsedPublicKey::new(verifier, &self.bytes).verify(message, signature).is_ok()
    }
}

impl Certificate {
    /// Returns whether the certificate claims to be a CA.
    pub fn is_authority(&self) -> bool {
        self.extensions.basic_constraints.is_some_and(|basic| basic.is_authority)
    }

    /// Returns whether both certificates are for one key, as a CA's are before and after a renewal.
    pub fn has_same_key(&self, other: &Certificate) -> bool {
        self.raw_key == other.raw_key
    }

    /// Returns the validity period, in Unix seconds.
    pub fn validity(&self) -> (i64, i64) {
        (self.not_before, self.not_after)
    }

    /// Returns the certificate's DNS names.
    pub fn dns_names(&self) -> &[String] {
        self.extensions.names.as_ref().map(|names| names.dns.as_slice()).unwrap_or_default()
    }

    /// Returns the certificate's email addresses.
    pub fn email_addresses(&self) -> &[String] {
        self.extensions.names.as_ref().map(|names| names.emails.as_slice()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_knows_its_kind_and_its_certificates() {
        for (algorithm, kind) in [
            (&rcgen::PKCS_ECDSA_P256_SHA256, KeyKind::Curve("P-256")),
            (&rcgen::PKCS_ECDSA_P384_SHA384, KeyKind::Curve("P-384")),
            (&rcgen::PKCS_ED25519, KeyKind::Ed25519),
        ] {
            let pair = rcgen::KeyPair::generate_for(algorithm).expect("a key");
            let certificate = rcgen::CertificateParams::default().self_signed(&pair).expect("a certificate");
            let certificate = Certificate::parse(certificate.der()).expect("a certificate");
            let key = SubjectKey::parse(&certificate.raw_key).expect("a key");
            assert_eq!(key.kind(), kind);
            assert!(key.is_of(&certificate));
            assert!(!key.has_signed(b"message", b"signature"));
        }
        assert!(SubjectKey::parse(b"nonsense").is_none());
    }

    #[test]
    fn rsa_size_is_rounded_up() {
        for (first, bits) in [(0x01, 3072), (0x7f, 3072), (0x80, 3072), (0x00, 3064)] {
            let modulus = [[first].as_slice(), &[0xff; 383]].concat();
            let key = yasna::construct_der(|key| {
                key.write_sequence(|members| {
                    members.next().write_bigint_bytes(&modulus, true);
                    members.next().write_u8(3);
                });
            });
            let info = yasna::construct_der(|info| {
                info.write_sequence(|members| {
                    members.next().write_sequence(|algorithm| {
                        algorithm.next().write_oid(&vec![1, 2, 840, 113_549, 1, 1, 1].into());
                        algorithm.next().write_null();
                    });
                    members.next().write_bitvec_bytes(&key, 8 * key.len());
                });
            });
            assert_eq!(SubjectKey::parse(&info).map(|key| key.kind()), Some(KeyKind::Rsa(bits)));
        }
    }
}
