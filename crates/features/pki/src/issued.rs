//! Client certificates as revocations see them, and the record of those that `kubeconfig` has issued.

use std::{collections::HashSet, path::Path};

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use x509::{Certificate, pem::Pem};

use super::store::{Folder, PkiError};

/// The record's path in a data directory and in a backup. It has one JSON object on each line.
pub const ISSUED: &str = "pki/issued.jsonl";
/// By how many seconds this server and kube-controller-manager backdate a certificate, to allow for clock skew.
pub(super) const BACKDATE: i64 = 300;

/// The facts of a client certificate.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientCertificate {
    /// A hash of the signed part. The usual fingerprint will not do: a holder can alter an ECDSA signature without
    /// making it invalid.
    pub id: String,
    /// The SHA-256 of the whole certificate in hexadecimal, by which access reviews name it. Old records lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// The common name.
    pub user: String,
    /// The organizations.
    pub groups: Vec<String>,
    /// The first second of validity, in Unix seconds.
    pub not_before: i64,
    /// The last second of validity.
    pub not_after: i64,
    /// Whether it is a CA's own certificate.
    #[serde(skip)]
    pub is_ca: bool,
}

impl ClientCertificate {
    /// Reads a certificate, without verifying it.
    pub fn from_der(der: &[u8]) -> Option<Self> {
        // The name must be the one that authentication reads.
        let subject = Certificate::parse(der).ok()?.subject().clone();
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let hash = digest(&SHA256, parsed.tbs_certificate.as_ref());
        Some(ClientCertificate {
            id: format!("{:032x}", u128::from_be_bytes(*hash.as_ref().first_chunk()?)),
            fingerprint: Some(HEXLOWER.encode(digest(&SHA256, der).as_ref())),
            user: subject.common_name,
            groups: subject.organizations,
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            is_ca: parsed.is_ca(),
        })
    }

    /// Reads the first certificate in PEM text.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        Self::from_der(Pem::parse(pem).certificates().next()?)
    }

    /// Returns when it was issued, if its signer backdates as those of Kubernetes do.
    pub fn issued_at(&self) -> i64 {
        self.not_before.saturating_add(BACKDATE)
    }
}

/// The record of issued certificates.
#[derive(Default)]
pub struct Issued {
    /// The certificates, oldest first.
    pub certificates: Vec<ClientCertificate>,
    /// The number of lines that cannot be read.
    pub damaged: usize,
}

impl Issued {
    /// Reads the record of a data directory, which need not have one.
    pub fn load(data_dir: &Path) -> Result<Self, PkiError> {
        let text = Folder::existing(data_dir).read(ISSUED)?.unwrap_or_default();
        let mut issued = Issued::default();
        for line in text.lines().filter(|line| !line.is_empty()) {
            match serde_json::from_str(line) {
                Ok(certificate) => issued.certificates.push(certificate),
                Err(_) => issued.damaged += 1,
            }
        }
        Ok(issued)
    }

    /// Adds certificates to the record, durably.
    pub fn append(data_dir: &Path, certificates: &[ClientCertificate]) -> Result<(), PkiError> {
        if certificates.is_empty() {
            return Ok(());
        }
        let _lock = Folder::existing(&data_dir.join("pki")).lock()?;
        let folder = Folder::existing(data_dir);
        // Root may be working in another user's directory, and would hand over a copy of the link's target.
        if folder.path(ISSUED).is_symlink() {
            return Err(PkiError::new(&folder.path(ISSUED), "it is a symbolic link"));
        }
        let old = folder.read(ISSUED)?.unwrap_or_default();
        let new: Vec<_> = certificates.iter().map(|it| serde_json::to_string(it).expect("it has no maps")).collect();
        let mut seen = HashSet::new();
        let lines = old.lines().chain(new.iter().map(String::as_str)).filter(|line| seen.insert(*line));
        folder.write(ISSUED, &lines.flat_map(|line| [line, "\n"]).collect::<String>())
    }
}
