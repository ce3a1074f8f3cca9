//! The serving and client certificates that the server issues to itself.

use std::{collections::BTreeSet, fmt, net::IpAddr, ops::Range, path::PathBuf, time::Duration};

use generic_server::transport::CertificateFiles;
use rcgen::{ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose, SanType};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use super::{
    authority::{Authority, base_params, pair, subject, validity},
    issued::ClientCertificate,
    pass::{DAY, Pass, Phase},
    revocations::Revocations,
    store::{Folder, PkiError},
};

const LIFETIME: i64 = 365 * DAY;
/// The remaining validity below which a certificate is renewed.
const RENEW_BEFORE: i64 = 30 * DAY;
/// The start of 2026. A clock that shows less has not been set.
const EARLIEST_TIME: i64 = 1_767_225_600;
/// The number of names above which a certificate drops those that this server does not need.
const MAX_KEPT_NAMES: usize = 256;

/// A subject alternative name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum San {
    Dns(String),
    Ip(IpAddr),
}

impl San {
    pub(super) fn parse(host: &str) -> Self {
        host.parse().map_or_else(|_| San::Dns(host.to_owned()), San::address)
    }

    pub(super) fn address(address: IpAddr) -> Self {
        San::Ip(address.to_canonical())
    }

    pub(super) fn of(name: &GeneralName<'_>) -> Option<Self> {
        match *name {
            GeneralName::DNSName(name) => Some(San::Dns(name.to_owned())),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(San::address)
            }
            _ => None,
        }
    }
}

impl fmt::Display for San {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            San::Dns(name) => f.write_str(name),
            San::Ip(address) => write!(f, "{address}"),
        }
    }
}

/// A certificate to be issued.
#[derive(Debug)]
pub(super) struct Leaf {
    pub(super) common_name: String,
    pub(super) organization: Option<String>,
    pub(super) sans: BTreeSet<San>,
    pub(super) usage: ExtendedKeyUsagePurpose,
    /// Whether other servers may depend on further names in it.
    pub(super) is_shared: bool,
}

/// A certificate on disk that has the expected common name, with its key.
struct Stored {
    key: KeyPair,
    sans: BTreeSet<San>,
    not_before: i64,
    not_after: i64,
    is_from_ca: bool,
}

impl Leaf {
    pub(super) fn client(common_name: &str, organization: Option<&str>) -> Self {
        Self {
            common_name: common_name.to_owned(),
            organization: organization.map(str::to_owned),
            sans: BTreeSet::new(),
            usage: ExtendedKeyUsagePurpose::ClientAuth,
            is_shared: false,
        }
    }

    pub(super) fn server(common_name: &str, sans: BTreeSet<San>) -> Self {
        Self { sans, usage: ExtendedKeyUsagePurpose::ServerAuth, ..Self::client(common_name, None) }
    }

    /// Returns the certificate stored under this name. Issues it first if it is missing, due for renewal, revoked, from
    /// another CA, or has other names; a dry run then returns empty paths.
    pub(super) fn ensure(
        &self,
        folder: &Folder,
        file: &str,
        ca: &Authority,
        pass: Pass,
    ) -> Result<CertificateFiles, PkiError> {
        let names = (format!("{file}.crt"), format!("{file}.key"));
        let files = CertificateFiles { certificate: folder.path(&names.0), key: folder.path(&names.1) };
        let read = |name: &str| match folder.read(name) {
            // A file that the disk cannot read is replaced like any damaged one.
            Err(error) if !error.is_read_only => Ok(Some(String::new())),
            read => read,
        };
        let found = read(&names.0)?.zip(read(&names.1)?);
        let stored = found.as_ref().and_then(|(pem, key)| self.parse(pem, key, ca));
        if stored.is_none() && pass.phase == Phase::Running {
            return Ok(files);
        }
        // Whoever enforces the list reports its damage.
        let revocations = Revocations::read(folder).unwrap_or_default();
        let revoked = |pem: &str| ClientCertificate::from_pem(pem.as_bytes()).filter(|it| revocations.covers(it));
        let is_revoked = found.as_ref().is_some_and(|(pem, _)| revoked(pem).is_some());
        if stored.is_none() && found.is_some_and(|(pem, key)| pair(&pem, &key).is_err()) {
            tracing::warn!("{} or {} is damaged; a start issues both anew", files.certificate.display(), names.1);
        }
        let stored = stored.filter(|stored| stored.is_from_ca);
        let sans = self.sans_after(stored.as_ref(), pass);
        let current = stored.as_ref().filter(|stored| !stored.is_due(pass) && !is_revoked);
        if current.is_some_and(|current| current.sans == sans) {
            return Ok(files);
        }
        let failed = |error: rcgen::Error| PkiError::new(&files.certificate, error);
        let not_after = pass.now + LIFETIME;
        let issue = || -> Result<(), PkiError> {
            let issuer = ca.issuer().ok_or_else(|| ca.missing_key())?;
            // If only names change, the key stays, so that a replica that is starting never reads a mismatched pair.
            if let Some(current) = current {
                return folder.write(&names.0, &self.sign(&sans, &current.key, issuer, 0..not_after).map_err(failed)?);
            }
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
            let certificate = self.sign(&sans, &key, issuer, 0..not_after).map_err(failed)?;
            // It is valid from 1970, so it looks older than any revocation of its user.
            if let Some(new) = revoked(&certificate) {
                Revocations::edit(folder, |list| list.exempt(&new))?;
            }
            folder.write_all(&[(&names.1, &key.serialize_pem()), (&names.0, &certificate)])
        };
        let is_usable =
            stored.as_ref().is_some_and(|stored| (stored.not_before..=stored.not_after).contains(&pass.now));
        if pass.phase == Phase::ReadOnly && is_usable {
            return Ok(files);
        }
        match issue() {
            Ok(()) if !pass.writes() => {
                return Ok(CertificateFiles { certificate: PathBuf::new(), key: PathBuf::new() });
            }
            Ok(()) if stored.is_some() => {
                tracing::info!(path = %files.certificate.display(), "reissued the certificate")
            }
            Err(error) if is_usable => {
                tracing::warn!(%error, "cannot reissue {}, the old certificate stays in use", names.0);
            }
            issued => issued?,
        }
        Ok(files)
    }

    fn parse(&self, certificate: &str, key: &str, ca: &Authority) -> Option<Stored> {
        let (der, key) = pair(certificate, key).ok()?;
        let (_, x509) = parse_x509_certificate(&der).ok()?;
        let common_name = x509.subject().iter_common_name().next()?.as_str().ok()?;
        let alternatives = x509.subject_alternative_name().ok()?;
        let sans = alternatives.iter().flat_map(|names| &names.value.general_names).filter_map(San::of).collect();
        let (not_before, not_after) = validity(&x509);
        (common_name == self.common_name).then(|| Stored {
            key,
            sans,
            not_before,
            not_after,
            is_from_ca: ca.has_issued(&der),
        })
    }

    /// Returns the names that the certificate should have. A running server drops none, since it may have published
    /// an address that the machine has lost for the moment.
    fn sans_after(&self, stored: Option<&Stored>, pass: Pass) -> BTreeSet<San> {
        let keeps_names = self.is_shared || pass.phase == Phase::Running;
        let kept = stored.map(|stored| &stored.sans).filter(|sans| keeps_names && sans.len() <= MAX_KEPT_NAMES);
        kept.into_iter().flatten().chain(&self.sans).cloned().collect()
    }

    /// Signs a certificate that is valid between two times, in Unix seconds.
    pub(super) fn sign(
        &self,
        sans: &BTreeSet<San>,
        key: &KeyPair,
        issuer: &Issuer<'_, KeyPair>,
        valid: Range<i64>,
    ) -> Result<String, rcgen::Error> {
        let mut params = base_params(subject(&self.common_name, self.organization.as_deref()), valid.end);
        params.not_before += Duration::from_secs(valid.start.max(0).unsigned_abs());
        for san in sans {
            params.subject_alt_names.push(match san {
                San::Dns(name) => SanType::DnsName(name.as_str().try_into()?),
                San::Ip(address) => SanType::IpAddress(*address),
            });
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![self.usage.clone()];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, issuer)?.pem())
    }
}

impl Stored {
    fn is_due(&self, pass: Pass) -> bool {
        let left = self.not_after - pass.now;
        // It was issued under a clock that was ahead. Only a start corrects that, so that replicas whose clocks
        // disagree do not take turns.
        let lasts_too_long =
            left > LIFETIME + RENEW_BEFORE && pass.now >= EARLIEST_TIME && pass.phase != Phase::Running;
        pass.now < self.not_before || left <= RENEW_BEFORE || lasts_too_long
    }
}
