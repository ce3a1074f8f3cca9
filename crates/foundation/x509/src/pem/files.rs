//! Reads the content of named files, so that errors and warnings can say which file they concern.

use std::path::{Path, PathBuf};

use rustls::sign::CertifiedKey;

use super::{Bundle, Pem, PemError};
use crate::Roots;

/// An unusable file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {why}", path.display())]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// The problem with its content.
    pub why: PemError,
}

/// Parses a CA bundle, and warns of the blocks that are skipped.
///
/// # Errors
/// See [`Pem::authorities`].
pub fn authorities_of(path: &Path, content: &[u8], rules: Bundle) -> Result<Roots, FileError> {
    let mut pem = Pem::parse(content);
    let found = pem.authorities(rules).map_err(|why| FileError { path: path.to_owned(), why })?;
    pem.warn(None, path);
    Ok(Roots::of_found(found))
}

/// Parses a certificate chain and its key, which may share a file, and warns of the blocks that are skipped.
///
/// # Errors
/// See [`Pem::chain`] and [`Pem::key_for`].
pub fn key_pair_of(certificate: (&Path, &[u8]), key: (&Path, &[u8])) -> Result<CertifiedKey, FileError> {
    let mut pem = Pem::parse(certificate.1);
    let chain = pem.chain().map_err(|why| FileError { path: certificate.0.to_owned(), why })?;
    if key != certificate {
        pem.warn(None, certificate.0);
        pem = Pem::parse(key.1);
    }
    let pair = pem.certified(chain, &crate::provider()).map_err(|why| FileError { path: key.0.to_owned(), why })?;
    pem.warn(None, key.0);
    Ok(pair)
}
