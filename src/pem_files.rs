//! Checks the certificates and keys that flags name. Their consumers do not know the flags, and some parse the files
//! only at their first connection.

use std::path::Path;

use anyhow::{Result, bail};
use x509::{CertifiedKeyError, Roots};

use crate::flags::Parsed;

/// The flags that name a CA bundle.
const BUNDLES: [&str; 7] = [
    "client-ca-file",
    "etcd-cafile",
    "kubelet-certificate-authority",
    "oidc-ca-file",
    "peer-ca-file",
    "requestheader-client-ca-file",
    "root-ca-file",
];

/// The flags that name a certificate and its key.
const PAIRS: [[&str; 2]; 9] = [
    ["cluster-signing-cert-file", "cluster-signing-key-file"],
    ["cluster-signing-kube-apiserver-client-cert-file", "cluster-signing-kube-apiserver-client-key-file"],
    ["cluster-signing-kubelet-client-cert-file", "cluster-signing-kubelet-client-key-file"],
    ["cluster-signing-kubelet-serving-cert-file", "cluster-signing-kubelet-serving-key-file"],
    ["cluster-signing-legacy-unknown-cert-file", "cluster-signing-legacy-unknown-key-file"],
    ["etcd-certfile", "etcd-keyfile"],
    ["kubelet-client-certificate", "kubelet-client-key"],
    ["proxy-client-cert-file", "proxy-client-key-file"],
    ["tls-cert-file", "tls-private-key-file"],
];

/// Reports the first file with unusable content. Files that cannot be opened are reported with the configuration.
pub(crate) fn check(flags: &Parsed) -> Result<()> {
    for flag in BUNDLES {
        let path = flags.text(flag);
        // An empty bundle for an identity provider selects the system roots.
        let pem = read(&path).filter(|pem| !pem.is_empty() || flag != "oidc-ca-file");
        if let Some(why) = pem.and_then(|pem| Roots::from_bundle(&pem).err()) {
            bail!("--{flag}: {path}: {why}");
        }
    }
    for names in PAIRS {
        check_pair(names, &flags.text(names[0]), &flags.text(names[1]))?;
    }
    for pair in flags.pairs("tls-sni-cert-key") {
        check_pair(["tls-sni-cert-key"; 2], &pair.certificate, &pair.key)?;
    }
    Ok(())
}

fn check_pair([certificate_flag, key_flag]: [&str; 2], certificate: &str, key: &str) -> Result<()> {
    let (Some(certificate_pem), Some(key_pem)) = (read(certificate), read(key)) else { return Ok(()) };
    match x509::certified_key(&certificate_pem, &key_pem, &rustls::crypto::aws_lc_rs::default_provider()) {
        Ok(_) => Ok(()),
        Err(CertifiedKeyError::Certificate(why)) => bail!("--{certificate_flag}: {certificate}: {why}"),
        Err(CertifiedKeyError::Key(why)) => bail!("--{key_flag}: {key}: {why}"),
    }
}

/// Reads a regular file. A pipe can be read only once, so it is left to its consumer.
fn read(path: &str) -> Option<Vec<u8>> {
    if Path::new(path).is_file() { std::fs::read(path).ok() } else { None }
}
