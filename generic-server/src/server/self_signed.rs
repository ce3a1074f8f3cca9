//! The certificate of a server that was given none.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
};

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use x509::pem::{encode_certificate, encode_private_key};

use crate::transport::CertificateFiles;

/// Returns `apiserver.crt` and `apiserver.key` in a directory. Unless both exist, it creates them, for localhost.
pub(super) fn ensure(directory: &Path) -> io::Result<CertificateFiles> {
    let files = CertificateFiles { certificate: directory.join("apiserver.crt"), key: directory.join("apiserver.key") };
    // The key is written first. A certificate without one is somebody else's, and loading it says what is missing.
    if files.certificate.exists() {
        return Ok(files);
    }
    fs::create_dir_all(directory)?;
    let names = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?;
    let certificate = CertificateParams::new(names).and_then(|it| it.self_signed(&key)).map_err(io::Error::other)?;
    let key = encode_private_key(key.serialized_der());
    for (path, pem) in [(&files.key, key), (&files.certificate, encode_certificate(certificate.der()))] {
        let mut file = tempfile::NamedTempFile::new_in(directory)?; // mode 0600
        file.write_all(pem.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
    }
    tracing::info!(file = %files.certificate.display(), "created a self-signed certificate");
    Ok(files)
}
