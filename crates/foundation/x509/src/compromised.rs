//! Keys that anyone can sign with. No chain may contain one, whatever the roots trust.

use std::sync::LazyLock;

use rustls_pki_types::{SubjectPublicKeyInfoDer, pem::PemObject as _};
use x509_parser::{prelude::FromDer as _, x509::SubjectPublicKeyInfo};

use super::{Certificate, X509Error, signature::PublicKey};

/// The keys as PEM blocks. All are on the curve P-384.
pub(super) const KEYS: &[u8] = include_bytes!("compromised.txt");

static PARSED: LazyLock<Vec<PublicKey>> = LazyLock::new(|| {
    let parse = |der: SubjectPublicKeyInfoDer<'_>| {
        PublicKey::of(&SubjectPublicKeyInfo::from_der(&der).expect("the list has valid keys").1)
    };
    SubjectPublicKeyInfoDer::pem_slice_iter(KEYS).map(|der| parse(der.expect("the list is PEM"))).collect()
});

/// Fails if the certificate's key is compromised.
pub(super) fn check(certificate: &Certificate) -> Result<(), X509Error> {
    if let Some(x) = certificate.key.p384_x()
        && PARSED.iter().any(|key| key.p384_x() == Some(x))
    {
        return Err(X509Error::new("certificate has a key that is known to be compromised (CVE-2026-111943)"));
    }
    Ok(())
}
