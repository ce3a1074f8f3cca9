//! The server's own CAs. A CA's key is generated once and never replaced; its certificate is renewed under that key, so
//! that what it issued stays valid.
//!
//! Keys are ECDSA P-256, which take 0.1 ms to generate; RSA key generation would dominate the first startup.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, anyhow, ensure};
use generic_server::transport::CertificateFiles;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_RSA_SHA256, RsaKeySize, SerialNumber, date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use x509::pem::{Pem, encode_certificate};
use x509_parser::{asn1_rs::Tag, certificate::X509Certificate, extensions::ParsedExtension, parse_x509_certificate};

use super::{
    pass::{DAY, Pass, Phase},
    store::{Folder, PkiError},
};

const LIFETIME: i64 = 3650 * DAY;
/// The remaining validity below which a CA is renewed. A kubeconfig holds a copy of the CA, which then outlasts its
/// client certificate.
const RENEW_BEFORE: i64 = 395 * DAY;
/// The lifetime of the CA for Services. Nothing would carry a renewed certificate into the `caBundle`s.
const SERVICE_CA_LIFETIME: i64 = 10 * LIFETIME;

const PUT_BACK: &str = "put the file back, or run `kube-apiserver repair` with --from-backup";

/// File name of the service account signing key.
pub(super) const SERVICE_ACCOUNT_KEY: &str = "sa.key";
const SERVICE_ACCOUNT_PUBLIC_KEY: &str = "sa.pub";

/// A CA in the data directory.
pub(super) struct Authority {
    files: CertificateFiles,
    der: CertificateDer<'static>,
    /// `None` if the key is kept elsewhere.
    issuer: Option<Issuer<'static, KeyPair>>,
}

impl Authority {
    /// Loads the CA stored under this name. Creates what is missing, and renews a certificate that nears its end or is
    /// not valid yet.
    pub(super) fn ensure(folder: &Folder, file: &str, common_name: &str, pass: Pass) -> Result<Self, PkiError> {
        Self::ensure_as(folder, file, &params(subject(common_name, None), pass.now + LIFETIME), pass)
    }

    /// Like [`Authority::ensure`], for the cluster's CA.
    pub(super) fn ensure_for_cluster(folder: &Folder, pass: Pass) -> Result<Self, PkiError> {
        Self::ensure(folder, "ca", "kubernetes", pass)
    }

    /// Like [`Authority::ensure`], for the CA of front proxies.
    pub(super) fn ensure_for_front_proxies(folder: &Folder, pass: Pass) -> Result<Self, PkiError> {
        Self::ensure(folder, "front-proxy-ca", "front-proxy-ca", pass)
    }

    /// Like [`Authority::ensure`], for the CA of Services, which can vouch only for servers.
    pub(super) fn ensure_for_services(folder: &Folder, pass: Pass) -> Result<Self, PkiError> {
        let mut params = params(subject(x509::SERVICE_CA_NAME, None), pass.now + SERVICE_CA_LIFETIME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        Self::ensure_as(folder, "service-ca", &params, pass)
    }

    fn ensure_as(folder: &Folder, file: &str, params: &CertificateParams, pass: Pass) -> Result<Self, PkiError> {
        let names = (format!("{file}.crt"), format!("{file}.key"));
        let files = CertificateFiles { certificate: folder.path(&names.0), key: folder.path(&names.1) };
        let wrong = |error: anyhow::Error| PkiError::new(&files.certificate, format!("{error:#}"));
        let (pem, key) = match (folder.read(&names.0)?, folder.read(&names.1)?) {
            (Some(pem), key) => (pem, key),
            (None, _) if pass.phase == Phase::Running => return Err(wrong(anyhow!("the file is gone; restore it"))),
            (None, key) => {
                let key = key.map_or_else(|| create_key(folder, &names.1), Ok)?;
                let pair = KeyPair::from_pem(&key).map_err(|error| PkiError::new(&files.key, error))?;
                let made = params.self_signed(&pair);
                let pem = made.map_err(|error| wrong(error.into()))?.pem();
                folder.write(&names.0, &pem)?;
                (pem, Some(key))
            }
        };
        let (chain, _) = Pem::parse(pem.as_bytes()).chain().map_err(|error| wrong(anyhow!("{error}; {PUT_BACK}")))?;
        if is_altered(&chain[0]) {
            return Err(wrong(anyhow!("it is damaged: its signature does not match; {PUT_BACK}")));
        }
        let key = key.map(|key| pair(&pem, &key).map(|(_, key)| key)).transpose();
        let key = key.map_err(|error| wrong(anyhow!("{error:#} ({}); {PUT_BACK}", files.key.display())))?;
        let path = files.certificate.display();
        let renewal = renewed(&chain, key.as_ref(), pass.now)
            .and_then(|pem| Ok(pem.map(|pem| folder.write(&names.0, &pem)).transpose()?));
        match renewal {
            Ok(Some(())) if pass.writes() => {
                tracing::info!(%path, "renewed the CA certificate with its existing key")
            }
            // A running server checks every minute, and has a metric for this.
            Err(error) if pass.phase != Phase::Running => {
                tracing::warn!(%path, "cannot renew the CA certificate, which expires soon or is invalid: {error:#}");
            }
            _ => {}
        }
        let issuer = key.map(|key| Issuer::from_ca_cert_der(&chain[0], key)).transpose();
        let issuer = issuer.map_err(|error| wrong(error.into()))?;
        Ok(Self { files, der: chain[0].clone(), issuer })
    }

    /// Returns the path of the CA certificate, which is empty if a dry run did not create it.
    pub(super) fn certificate_path(&self) -> PathBuf {
        Some(&self.files.certificate).filter(|path| path.exists()).cloned().unwrap_or_default()
    }

    /// Returns the CA's files, if they can sign.
    pub(super) fn signer(&self) -> Option<CertificateFiles> {
        (self.files.certificate.exists() && self.files.key.exists()).then(|| self.files.clone())
    }

    pub(super) fn pem(&self) -> String {
        encode_certificate(&self.der)
    }

    pub(super) fn issuer(&self) -> Option<&Issuer<'static, KeyPair>> {
        self.issuer.as_ref()
    }

    /// Returns the error for work that needs the key while it is missing.
    pub(super) fn missing_key(&self) -> PkiError {
        let certificate = self.files.certificate.display();
        let advice = "restore it, or remove that certificate to create a new CA, which invalidates all kubeconfigs";
        PkiError::new(&self.files.key, format!("the key of {certificate} is missing; {advice}"))
    }

    pub(super) fn has_issued(&self, certificate: &[u8]) -> bool {
        has_signed(&self.der, certificate)
    }
}

fn create_key(folder: &Folder, name: &str) -> Result<String, PkiError> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(|error| PkiError::new(&folder.path(name), error))?
        .serialize_pem();
    folder.write(name, &key)?;
    Ok(key)
}

fn params(name: DistinguishedName, not_after: i64) -> CertificateParams {
    let mut params = base_params(name, not_after);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::CrlSign];
    params
}

/// Returns the CA's file with its first certificate renewed, if that is due. The validity only ever grows, so a renewal
/// under a wrong clock takes nothing away.
fn renewed(chain: &[CertificateDer<'_>], key: Option<&KeyPair>, now: i64) -> anyhow::Result<Option<String>> {
    let (_, old) = parse_x509_certificate(&chain[0])?;
    let (not_before, not_after) = validity(&old);
    if not_before <= now && not_after - now > RENEW_BEFORE {
        return Ok(None);
    }
    let key = key.context("its key is missing")?;
    ensure!(has_signed(&chain[0], &chain[0]), "another CA issued it");
    let mut params = params(name_of(&old)?, not_after.max(now + LIFETIME));
    for extension in old.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => {
                params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec())
            }
            ParsedExtension::BasicConstraints(basic) => {
                if let Some(length) = basic.path_len_constraint {
                    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(length.try_into()?));
                }
            }
            ParsedExtension::KeyUsage(_)
            | ParsedExtension::AuthorityKeyIdentifier(_)
            | ParsedExtension::SubjectAlternativeName(_) => {}
            // It may restrict the CA.
            _ => anyhow::bail!("it has the extension {}", extension.oid),
        }
    }
    let made = params.self_signed(key)?;
    ensure!(has_signed(made.der(), &chain[0]), "its subject cannot be reproduced");
    Ok(Some([made.der()].into_iter().chain(&chain[1..]).map(|der| encode_certificate(der)).collect()))
}

/// Copies a subject with its string types, because issuers are compared by their encoding.
fn name_of(certificate: &X509Certificate<'_>) -> anyhow::Result<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in certificate.subject().iter_attributes() {
        let oid: Vec<u64> = attribute.attr_type().iter().into_iter().flatten().collect();
        let text = attribute.as_str()?;
        let value = match attribute.attr_value().tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into()?),
            _ => DnValue::Utf8String(text.to_owned()),
        };
        name.push(DnType::from_oid(&oid), value);
    }
    Ok(name)
}

/// Returns the parameters that all generated certificates share. They are valid from 1970, so that one made under a
/// clock that is ahead also works once the clock is right, and so that a clock that is behind accepts them.
pub(super) fn base_params(name: DistinguishedName, not_after: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name;
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = params.not_before + Duration::from_secs(not_after.unsigned_abs());
    // The default serial number derives from the key, which a renewal may keep.
    let mut serial = [0; 16];
    params.serial_number = aws_lc_rs::rand::fill(&mut serial).ok().map(|()| SerialNumber::from_slice(&serial));
    params
}

pub(super) fn subject(common_name: &str, organization: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    if let Some(organization) = organization {
        name.push(DnType::OrganizationName, organization);
    }
    name.push(DnType::CommonName, common_name);
    name
}

/// Returns the first and last second of validity, in Unix seconds.
pub(super) fn validity(certificate: &X509Certificate<'_>) -> (i64, i64) {
    (certificate.validity().not_before.timestamp(), certificate.validity().not_after.timestamp())
}

/// Returns whether one certificate names the other as its issuer and bears its signature, whatever their dates.
pub(super) fn has_signed(issuer: &[u8], certificate: &[u8]) -> bool {
    let (Ok((_, issuer)), Ok((_, certificate))) = (parse_x509_certificate(issuer), parse_x509_certificate(certificate))
    else {
        return false;
    };
    certificate.issuer().as_raw() == issuer.subject().as_raw()
        && match certificate.verify_signature(Some(issuer.public_key())) {
            Err(x509_parser::error::X509Error::SignatureUnsupportedAlgorithm) => true,
            verified => verified.is_ok(),
        }
}

/// Returns whether a certificate has the form of a generated CA's, and does not bear its own signature.
pub(super) fn is_altered(der: &[u8]) -> bool {
    /// The length of a P-256 public key in PKIX.
    const GENERATED_KEY: usize = 91;
    /// The length of the shortest identifier of an ECDSA signature algorithm.
    const ALGORITHM: usize = 11;
    let Ok((_, certificate)) = parse_x509_certificate(der) else { return false };
    let (issuer, subject) = (certificate.issuer().as_raw(), certificate.subject().as_raw());
    // The damage may be in one of the names. A character of PEM spans two bytes.
    let differences = issuer.iter().zip(subject).filter(|(one, other)| one != other).count();
    let lacks_name = [certificate.issuer(), certificate.subject()].iter().any(|name| name.iter().next().is_none());
    let is_self_issued = issuer.len() == subject.len() && differences <= 2 || lacks_name;
    let mut extensions = certificate.extensions().iter().map(|extension| extension.parsed_extension());
    let names_signer = extensions.any(|extension| matches!(extension, ParsedExtension::AuthorityKeyIdentifier(_)));
    // The signature does not cover the second copy of its algorithm, which precedes its own three bytes of header.
    let before_signature = &der[..der.len().saturating_sub(certificate.signature_value.data.len() + 3)];
    let mut signed = certificate.tbs_certificate.as_ref().windows(ALGORITHM);
    // Nor does it cover its own count of unused bits, which parses whenever the signature happens to end in zeros.
    let is_signed = signed.any(|algorithm| before_signature.ends_with(algorithm))
        && certificate.signature_value.unused_bits == 0
        && has_signed(der, der);
    is_self_issued && !names_signer && certificate.public_key().raw.len() == GENERATED_KEY && !is_signed
}

/// Parses a certificate and its key.
pub(super) fn pair(certificate: &str, key: &str) -> anyhow::Result<(CertificateDer<'static>, KeyPair)> {
    let (mut chain, leaf) = Pem::parse(certificate.as_bytes()).chain()?;
    let key = Pem::parse(key.as_bytes()).key_for(&leaf, &x509::provider());
    let key = key.map_err(|error| anyhow!("cannot load its private key: {error}"))?;
    Ok((chain.swap_remove(0), KeyPair::try_from(&key.der)?))
}

/// Generates the service account signing key if it is missing. It is never renewed, because tokens outlive
/// certificates.
pub(super) fn ensure_service_account_key(folder: &Folder) -> Result<(), PkiError> {
    if folder.read(SERVICE_ACCOUNT_KEY)?.is_some() {
        return Ok(());
    }
    let made = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048);
    let pair = made.map_err(|error| PkiError::new(&folder.path(SERVICE_ACCOUNT_KEY), error))?;
    store_service_account_key(folder, &pair)
}

/// Writes the service account signing key, unless there is one.
pub(super) fn store_service_account_key(folder: &Folder, pair: &KeyPair) -> Result<(), PkiError> {
    let _lock = folder.lock()?;
    // Another replica may have been faster.
    if folder.read(SERVICE_ACCOUNT_KEY)?.is_none() {
        // In this order, a public key on its own proves that the private one was lost.
        let (private, public) = (pair.serialize_pem(), pair.public_key_pem());
        folder.write_all(&[(SERVICE_ACCOUNT_KEY, &private), (SERVICE_ACCOUNT_PUBLIC_KEY, &public)])?;
    }
    Ok(())
}

/// Derives a missing `sa.pub` from its key, if that is possible. Only other programs need the file.
pub(super) fn ensure_service_account_public_key(folder: &Folder) {
    if !folder.path(SERVICE_ACCOUNT_PUBLIC_KEY).exists()
        && let Ok(Some(key)) = folder.read(SERVICE_ACCOUNT_KEY)
        && let Ok(pair) = KeyPair::from_pem(&key)
    {
        let _ = folder.write(SERVICE_ACCOUNT_PUBLIC_KEY, &pair.public_key_pem());
    }
}

/// Returns the common name of a file's first certificate (empty if it has none); `None` if there is no certificate.
pub(super) fn common_name(file: &Path) -> Option<String> {
    let (_, certificate) = Pem::parse(&std::fs::read(file).ok()?).chain().ok()?;
    Some(certificate.subject().common_name.clone())
}
