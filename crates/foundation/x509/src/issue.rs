//! Issues certificates for signing requests, encoded as by Go's crypto/x509. The subject is rebuilt from its known
//! attributes, the requested names are copied, and everything else requested is ignored.

use std::{net::IpAddr, sync::Arc};

use rustls::{SignatureScheme, sign::SigningKey};
use time::OffsetDateTime;
use yasna::{
    DERWriter, Tag, construct_der,
    models::{GeneralizedTime, ObjectIdentifier, UTCTime},
};

use super::{
    Certificate, CertificateRequest, X509Error,
    pem::{Pem, PemError},
};

/// A certificate authority with its signing key.
#[derive(Debug)]
pub struct Issuer {
    certificate: Certificate,
    key: Arc<dyn SigningKey>,
}

/// The usages and validity period of an issued certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The first second of validity, in Unix seconds.
    pub not_before: i64,
    /// The last second of validity, in Unix seconds.
    pub not_after: i64,
    /// The KeyUsage bits, numbered as in RFC 5280.
    pub key_usage: u16,
    /// The extended key usage OIDs.
    pub extended: Vec<&'static [u64]>,
}

/// The signature scheme for each key type, with its OID.
const SCHEMES: [(SignatureScheme, &[u64]); 5] = [
    (SignatureScheme::RSA_PKCS1_SHA256, &[1, 2, 840, 113_549, 1, 1, 11]),
    (SignatureScheme::ECDSA_NISTP256_SHA256, &[1, 2, 840, 10045, 4, 3, 2]),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &[1, 2, 840, 10045, 4, 3, 3]),
    (SignatureScheme::ECDSA_NISTP521_SHA512, &[1, 2, 840, 10045, 4, 3, 4]),
    (SignatureScheme::ED25519, &[1, 3, 101, 112]),
];

/// An error loading a CA, indicating whether the certificate or the key is invalid, and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IssuerError {
    /// The certificate is invalid.
    #[error("{0}")]
    Certificate(String),
    /// The key is invalid.
    #[error("{0}")]
    Key(String),
}

impl Issuer {
    /// Reads one certificate and its key from PEM.
    ///
    /// # Errors
    /// Reports whether the certificate or the key is invalid, and why.
    pub fn from_pem(certificate: &[u8], key: &[u8]) -> Result<Self, IssuerError> {
        let miscounted = |count| IssuerError::Certificate(format!("expected 1 certificate, found {count}"));
        let certificate = match Pem::parse(certificate).chain() {
            Ok((chain, only)) if chain.len() == 1 => only,
            Ok((chain, _)) => return Err(miscounted(chain.len())),
            Err(PemError::Missing(_)) => return Err(miscounted(0)),
            Err(error) => return Err(IssuerError::Certificate(error.to_string())),
        };
        let key = Pem::parse(key).key_for(&certificate, &crate::provider());
        Ok(Issuer { certificate, key: key.map_err(|error| IssuerError::Key(error.to_string()))?.signing })
    }

    /// Returns the last second of the CA's own validity, in Unix seconds.
    pub fn not_after(&self) -> i64 {
        self.certificate.not_after
    }

    /// Issues a certificate for a request. The caller must decide whether the request is allowed.
    ///
    /// # Errors
    /// The requester does not hold the request's key, the CA key cannot sign, or a time is outside the
    /// years 0 to 9999.
    pub fn issue(&self, request: &CertificateRequest, terms: &Terms) -> Result<Vec<u8>, X509Error> {
        let check = request.check_signature();
        check.map_err(|error| X509Error(format!("unable to verify certificate request signature: {error}")))?;
        let schemes = SCHEMES.map(|(scheme, _)| scheme);
        let signer = self.key.choose_scheme(&schemes).ok_or_else(|| X509Error::new("unsupported public key type"))?;
        let scheme = SCHEMES.iter().find(|(scheme, _)| *scheme == signer.scheme());
        let (scheme, algorithm) = scheme.ok_or_else(|| X509Error::new("unsupported signature scheme"))?;
        let algorithm = construct_der(|der| {
            der.write_sequence(|parts| {
                parts.next().write_oid(&ObjectIdentifier::from_slice(algorithm));
                if *scheme == SignatureScheme::RSA_PKCS1_SHA256 {
                    parts.next().write_null();
                }
            });
        });
        let validity = [time(terms.not_before)?, time(terms.not_after)?];
        let subject = request.subject().to_der();
        let extensions = self.extensions(request, &subject, terms);
        let mut serial = [0; 16];
        aws_lc_rs::rand::fill(&mut serial).map_err(|_| X509Error::new("the random number generator failed"))?;
        let signed = construct_der(|der| {
            der.write_sequence(|parts| {
                parts.next().write_tagged(Tag::context(0), |version| version.write_u8(2)); // version 3
                parts.next().write_bigint_bytes(&serial, true);
                parts.next().write_der(&algorithm);
                parts.next().write_der(&self.certificate.raw_subject);
                write_sequence(parts.next(), &validity);
                parts.next().write_der(&subject);
                parts.next().write_der(request.raw_key());
                parts.next().write_tagged(Tag::context(3), |der| write_sequence(der, &extensions));
            });
        });
        let signature = signer.sign(&signed).map_err(X509Error::new)?;
        let signature = construct_der(|der| der.write_bitvec_bytes(&signature, 8 * signature.len()));
        Ok(construct_der(|der| write_sequence(der, &[signed, algorithm, signature])))
    }

    /// Encodes the extensions in the same order as Go.
    fn extensions(&self, request: &CertificateRequest, subject: &[u8], terms: &Terms) -> Vec<Vec<u8>> {
        let mut extensions = Vec::new();
        if terms.key_usage != 0 {
            extensions.push(extension(15, true, |der| write_key_usage(der, terms.key_usage)));
        }
        if !terms.extended.is_empty() {
            let usages = terms.extended.iter().map(|usage| ObjectIdentifier::from_slice(usage));
            let write = |der: DERWriter| der.write_sequence(|all| usages.for_each(|oid| all.next().write_oid(&oid)));
            extensions.push(extension(37, false, write));
        }
        extensions.push(extension(19, true, |der| write_sequence(der, &[]))); // not a CA
        let issuer = &self.certificate;
        let key_id = &issuer.extensions.subject_key_id;
        if *subject != *issuer.raw_subject && !key_id.is_empty() {
            extensions.push(extension(35, false, |der| der.write_sequence(|id| write_implicit(id.next(), 0, key_id))));
        }
        if !request.names().is_empty() {
            let has_no_subject = subject == construct_der(|der| write_sequence(der, &[]));
            extensions.push(extension(17, has_no_subject, |der| write_alternative_names(der, request)));
        }
        extensions
    }
}

/// Encodes a standard X.509 extension (2.5.29).
fn extension(number: u64, is_critical: bool, content: impl FnOnce(DERWriter)) -> Vec<u8> {
    construct_der(|der| {
        der.write_sequence(|parts| {
            parts.next().write_oid(&ObjectIdentifier::from_slice(&[2, 5, 29, number]));
            if is_critical {
                parts.next().write_bool(true);
            }
            parts.next().write_bytes(&construct_der(content));
        });
    })
}

/// Encodes Unix seconds as RFC 5280 asks: as UTCTime from 1950 to 2049, and otherwise as GeneralizedTime.
fn time(seconds: i64) -> Result<Vec<u8>, X509Error> {
    let out_of_range = || X509Error::new("the validity period is out of range");
    let time = OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| out_of_range())?;
    if let Some(time) = UTCTime::from_datetime_opt(time) {
        return Ok(construct_der(|der| der.write_utctime(&time)));
    }
    let time = GeneralizedTime::from_datetime_opt(time).ok_or_else(out_of_range)?;
    Ok(construct_der(|der| der.write_generalized_time(&time)))
}

fn write_sequence(der: DERWriter, encoded: &[Vec<u8>]) {
    der.write_sequence(|items| encoded.iter().for_each(|item| items.next().write_der(item)));
}

fn write_implicit(der: DERWriter, tag: u64, content: &[u8]) {
    der.write_tagged_implicit(Tag::context(tag), |der| der.write_bytes(content));
}

/// Writes the bits lowest first, without trailing zeros.
fn write_key_usage(der: DERWriter, bits: u16) {
    let length = (u16::BITS - bits.leading_zeros()) as usize;
    der.write_bitvec_bytes(&bits.reverse_bits().to_be_bytes()[..length.div_ceil(8)], length);
}

fn write_alternative_names(der: DERWriter, request: &CertificateRequest) {
    let names = request.names();
    let address = |ip: &IpAddr| match ip.to_canonical() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    der.write_sequence(|all| {
        names.dns.iter().for_each(|name| write_implicit(all.next(), 2, name.as_bytes()));
        names.emails.iter().for_each(|email| write_implicit(all.next(), 1, email.as_bytes()));
        names.ips.iter().for_each(|ip| write_implicit(all.next(), 7, &address(ip)));
        names.uris.iter().for_each(|uri| write_implicit(all.next(), 6, uri.as_bytes()));
    });
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::pem;
    use rcgen::{
        BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, KeyUsagePurpose, SanType,
    };

    use super::*;
    use crate::{Purpose, Roots};

    const DAY: i64 = 86_400;

    fn authority(algorithm: &'static rcgen::SignatureAlgorithm) -> (String, String) {
        let key = KeyPair::generate_for(algorithm).expect("a key");
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        (params.self_signed(&key).expect("a certificate").pem(), key.serialize_pem())
    }

    fn request() -> CertificateRequest {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
        params.distinguished_name.push(DnType::CommonName, "system:node:a*b");
        params.subject_alt_names = vec![
            SanType::DnsName("a.example".try_into().expect("a name")),
            SanType::IpAddress("10.0.0.1".parse().expect("an address")),
            SanType::IpAddress("fd00::1".parse().expect("an address")),
        ];
        let key = KeyPair::generate().expect("a key");
        let text = params.serialize_request(&key).expect("a request").pem().expect("PEM");
        CertificateRequest::parse(&pem::first(text.as_bytes()).expect("a block").0.der).expect("a request")
    }

    #[test]
    fn what_is_issued_is_believed_for_what_was_asked() {
        const NOW: i64 = 1_800_000_000;
        for algorithm in [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ED25519,
            &rcgen::PKCS_RSA_SHA256,
        ] {
            let (certificate, key) = authority(algorithm);
            let issuer = Issuer::from_pem(certificate.as_bytes(), key.as_bytes()).expect("an authority");
            let terms = Terms {
                not_before: NOW - DAY,
                not_after: NOW + DAY,
                key_usage: 0b101,
                extended: vec![&[1, 3, 6, 1, 5, 5, 7, 3, 1]],
            };
            let issued = issuer.issue(&request(), &terms).expect("a certificate");
            let issued = Certificate::parse(&issued).expect("it can be read");
            assert_eq!(issued.subject().common_name, "system:node:a*b");
            assert_eq!(issued.subject().organizations, ["system:nodes"]);
            assert_eq!(issued.validity(), (NOW - DAY, NOW + DAY));
            assert!(!issued.is_authority());
            let roots = Roots::from_pem(certificate.as_bytes()).expect("roots");
            for host in ["a.example", "10.0.0.1", "fd00::1"] {
                assert_eq!(roots.verify(&issued, &[], Purpose::Server(host), NOW).map(drop), Ok(()), "{host}");
            }
            assert!(roots.verify(&issued, &[], Purpose::Server("b.example"), NOW).is_err());
            assert!(roots.verify(&issued, &[], Purpose::Client, NOW).is_err(), "it is for servers alone");
        }
    }

    #[test]
    fn each_organization_stays_and_unknown_attributes_go() {
        let organizations = ["dev".to_owned(), "ops".to_owned(), "qa&x".to_owned()].to_vec();
        let mut subject = crate::request::Name { organizations, ..Default::default() };
        subject.common_name = "jane".to_owned();
        subject.localities = vec!["Town".to_owned()];
        let der = subject.to_der();
        let read = x509_parser::x509::X509Name::from_der(&der).expect("a name").1;
        let all: Vec<String> = read.iter_attributes().filter_map(|a| a.as_str().ok().map(str::to_owned)).collect();
        assert_eq!(all, ["Town", "dev", "ops", "qa&x", "jane"], "places come first");
        assert_eq!(read.iter_rdn().count(), 3, "all organizations are one set, as Go writes them");
    }

    #[test]
    fn values_are_encoded_as_in_go() {
        let key_usage = |bits| construct_der(|der| write_key_usage(der, bits));
        assert_eq!(key_usage(0b101), [3, 2, 5, 0xa0]);
        assert_eq!(key_usage(1 << 8), [3, 3, 7, 0, 0x80]);
        assert_eq!(time(0).expect("a time"), b"\x17\x0d700101000000Z");
        assert_eq!(time(2_524_608_000).expect("a time"), b"\x18\x0f20500101000000Z");
        assert!(time(i64::MAX).is_err());
        for (name, tag) in [("a b", 0x13), ("a?b", 0x13), ("a*b", 0x0c)] {
            let subject = crate::request::Name { common_name: name.to_owned(), ..Default::default() };
            assert!(subject.to_der().ends_with(&[&[tag, 3], name.as_bytes()].concat()), "{name}");
        }
    }

    #[test]
    fn an_authority_is_one_certificate_with_its_key() {
        let ((one, key), (two, other)) = (authority(&rcgen::PKCS_ED25519), authority(&rcgen::PKCS_ED25519));
        let check = |certificate: &str, key: &str, expect: IssuerError| {
            let why = Issuer::from_pem(certificate.as_bytes(), key.as_bytes()).expect_err("no authority");
            assert_eq!(why, expect);
        };
        let found = |count: usize| IssuerError::Certificate(format!("expected 1 certificate, found {count}"));
        check(&format!("{one}{two}"), &key, found(2));
        check("", &key, found(0));
        check(&one, &other, IssuerError::Key("private key does not match public key".to_owned()));
    }

    use x509_parser::prelude::FromDer as _;
}
