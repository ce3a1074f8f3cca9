//! Reads certificates and keys from PEM files. Every block that is not used can be reported with its line and cause.
//!
//! Differs: byte order marks, UTF-16, CR line ends and files joined without a line break are read, where Go skips the
//! blocks that they touch. Keys are recognized by their content, whatever their label.

mod files;
mod keys;
mod scan;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
pub use files::{FileError, authorities_of, key_pair_of};
pub use keys::PrivateKey;
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;

use self::scan::{Block, Section};
use crate::{Certificate, X509Error};

/// The maximum number of skipped blocks that an error lists.
const MAX_CAUSES: usize = 3;

/// The blocks of a PEM file, and which of them have been used.
pub struct Pem {
    sections: Vec<Section>,
    /// What the file seems to be instead, if it has no blocks.
    form: &'static str,
    /// A hash of the file's content.
    version: u64,
}

/// An error finding what a file should contain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// No block is usable. The message says what was sought, and why the blocks were skipped.
    #[error("{0}")]
    Missing(String),
    /// A certificate that has to be usable cannot be parsed.
    #[error("line {line}: {why}")]
    Certificate {
        /// The line at which its block begins.
        line: usize,
        /// The parser's error.
        why: X509Error,
    },
    /// No private key belongs to the certificate.
    #[error("private key does not match public key")]
    NoMatch,
}

/// The rules for a CA bundle, which in Go depend on its consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bundle {
    /// For verifying clients: every `CERTIFICATE` block without headers must parse.
    Clients,
    /// For verifying servers: those that do not parse are skipped.
    Servers,
    /// For verifying etcd: labels and headers are ignored.
    Etcd,
}

impl Pem {
    /// Finds the blocks in a file's content, in linear time.
    pub fn parse(content: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        Pem { sections: scan::sections(content), form: scan::form(content), version: hasher.finish() }
    }

    /// Returns the certificates of a CA bundle, each with its encoding.
    ///
    /// # Errors
    /// There is none, or one is malformed and `rules` do not allow that.
    pub fn authorities(&mut self, rules: Bundle) -> Result<Vec<(CertificateDer<'static>, Certificate)>, PemError> {
        let mut malformed = None;
        let found = self.take(|line, block| {
            let is_labeled = block.label == "CERTIFICATE";
            match Certificate::parse(&block.der) {
                _ if rules != Bundle::Etcd && !is_labeled => Err(None),
                _ if rules != Bundle::Etcd && block.headers => Err(Some("the certificate has PEM headers".to_owned())),
                Ok(certificate) => Ok((CertificateDer::from(block.der.clone()), certificate)),
                Err(_) if !is_labeled => Err(None),
                Err(why) => {
                    malformed.get_or_insert_with(|| PemError::Certificate { line, why: why.clone() });
                    Err(Some(why.to_string()))
                }
            }
        });
        match malformed {
            Some(error) if rules == Bundle::Clients || found.is_empty() => Err(error),
            _ => self.some(found, "no certificate in it"),
        }
    }

    /// Returns a certificate followed by its intermediates, and the first one parsed.
    ///
    /// # Errors
    /// There is none, or the first is malformed.
    pub fn chain(&mut self) -> Result<(Vec<CertificateDer<'static>>, Certificate), PemError> {
        let found = self.take(|line, block| match block.label.as_str() {
            "CERTIFICATE" => Ok((line, CertificateDer::from(block.der.clone()))),
            _ => Err(None),
        });
        let (lines, chain): (Vec<_>, Vec<_>) = self.some(found, "no certificate in it")?.into_iter().unzip();
        let leaf = Certificate::parse(&chain[0]).map_err(|why| PemError::Certificate { line: lines[0], why })?;
        Ok((chain, leaf))
    }

    /// Returns the content of all `CERTIFICATE` blocks, without parsing or using them.
    pub fn certificates(&self) -> impl Iterator<Item = &[u8]> {
        let blocks = self.sections.iter().filter_map(|section| section.block.as_ref());
        blocks.filter(|block| block.label == "CERTIFICATE").map(|block| block.der.as_slice())
    }

    /// Returns the line and cause for each block that has not been used.
    pub(crate) fn skipped(&self) -> impl Iterator<Item = (usize, String)> {
        self.sections.iter().filter(|section| !section.used).map(|section| (section.line, section.cause()))
    }

    /// Logs a warning for each block that has not been used, unless this content of the file was reported before.
    pub fn warn(&self, flag: Option<&str>, path: &Path) {
        static REPORTED: Mutex<BTreeMap<PathBuf, u64>> = Mutex::new(BTreeMap::new());
        let before = REPORTED.lock().insert(path.to_owned(), self.version);
        if before == Some(self.version) {
            return;
        }
        let flag = flag.map(|flag| format!("--{flag}: ")).unwrap_or_default();
        for (line, cause) in self.skipped() {
            tracing::warn!("{flag}{}: line {line}: PEM block skipped: {cause}", path.display());
        }
    }

    /// Returns what `read` makes of the blocks, and marks those as used. Its errors are the causes for skipping, or
    /// `None` for a block of another kind.
    fn take<T>(&mut self, mut read: impl FnMut(usize, &Block) -> Result<T, Option<String>>) -> Vec<T> {
        let mut found = Vec::new();
        for section in &mut self.sections {
            match section.block.as_ref().map(|block| read(section.line, block)) {
                Some(Ok(value)) => {
                    section.used = true;
                    found.push(value);
                }
                Some(Err(Some(fault))) => section.fault = Some(fault),
                Some(Err(None)) | None => {}
            }
        }
        found
    }

    fn some<T>(&self, found: Vec<T>, missing: &str) -> Result<Vec<T>, PemError> {
        if found.is_empty() { Err(self.missing(missing)) } else { Ok(found) }
    }

    fn missing(&self, what: &str) -> PemError {
        let (faulty, others): (Vec<_>, Vec<_>) = self.sections.iter().partition(|section| section.fault.is_some());
        let causes = faulty.into_iter().chain(others).take(MAX_CAUSES);
        let causes: Vec<_> = causes.map(|section| format!("line {}: {}", section.line, section.cause())).collect();
        let causes = if causes.is_empty() { self.form.to_owned() } else { causes.join("; ") };
        PemError::Missing(format!("{what}: {causes}"))
    }
}

/// Encodes a certificate as PEM (RFC 7468).
pub fn encode_certificate(der: &[u8]) -> String {
    encode("CERTIFICATE", der)
}

/// Encodes a PKCS #8 private key as PEM.
pub fn encode_private_key(der: &[u8]) -> String {
    encode("PRIVATE KEY", der)
}

fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

impl PemError {
    /// Converts to the error type of rustls, which [`explain`] displays.
    pub(crate) fn into_rustls(self) -> rustls_pki_types::pem::Error {
        rustls_pki_types::pem::Error::Io(std::io::Error::new(std::io::ErrorKind::InvalidData, self))
    }
}

/// Displays an error of [`PemError::into_rustls`].
pub(crate) fn explain(error: &rustls_pki_types::pem::Error) -> String {
    match error {
        rustls_pki_types::pem::Error::Io(error) => error.to_string(),
        other => other.to_string(),
    }
}
