//! Checks the certificates and keys that flags name, so that errors and warnings can name the flag. Their consumers do
//! not know the flags, and a file may serve several of them.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Result, anyhow};
use x509::pem::{Bundle, Pem, PemError};

use crate::flags::Parsed;

/// The flags that name a CA bundle.
const BUNDLES: [(&str, Bundle); 7] = [
    ("client-ca-file", Bundle::Clients),
    ("etcd-cafile", Bundle::Etcd),
    ("kubelet-certificate-authority", Bundle::Servers),
    ("oidc-ca-file", Bundle::Clients),
    ("peer-ca-file", Bundle::Servers),
    ("requestheader-client-ca-file", Bundle::Clients),
    ("root-ca-file", Bundle::Servers),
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

/// The parsed files by path, each with the first flag that names it.
#[derive(Default)]
pub(crate) struct PemFiles(BTreeMap<String, (&'static str, Pem)>);

impl PemFiles {
    /// Reports the first file with unusable content. Files that cannot be opened are reported with the configuration.
    pub(crate) fn check(flags: &Parsed) -> Result<Self> {
        let mut files = PemFiles::default();
        for (flag, rules) in BUNDLES {
            let path = flags.text(flag);
            // An empty bundle for an identity provider selects the system roots.
            if flag != "oidc-ca-file" || std::fs::metadata(&path).is_ok_and(|file| file.len() > 0) {
                files.find(flag, &path, |pem| pem.authorities(rules))?;
            }
        }
        for names in PAIRS {
            files.pair(names, &flags.text(names[0]), &flags.text(names[1]))?;
        }
        for pair in flags.pairs("tls-sni-cert-key") {
            files.pair(["tls-sni-cert-key"; 2], &pair.certificate, &pair.key)?;
        }
        let signing = "service-account-signing-key-file";
        files.find(signing, &flags.text(signing), Pem::token_signing_key)?;
        for path in flags.list("service-account-key-file") {
            files.find("service-account-key-file", &path, Pem::token_public_keys)?;
        }
        Ok(files)
    }

    /// Logs a warning for each block that no flag has a use for.
    pub(crate) fn warn(self) {
        for (path, (flag, pem)) in self.0 {
            pem.warn(Some(flag), Path::new(&path));
        }
    }

    fn pair(&mut self, [certificate_flag, key_flag]: [&'static str; 2], certificate: &str, key: &str) -> Result<()> {
        if let Some((_, leaf)) = self.find(certificate_flag, certificate, Pem::chain)? {
            self.find(key_flag, key, |pem| pem.key_for(&leaf, &x509::provider()))?;
        }
        Ok(())
    }

    /// Finds something in a regular file. A pipe can be read only once, so it is left to its consumer.
    fn find<T>(
        &mut self,
        flag: &'static str,
        path: &str,
        find: impl FnOnce(&mut Pem) -> Result<T, PemError>,
    ) -> Result<Option<T>> {
        if !self.0.contains_key(path)
            && Path::new(path).is_file()
            && let Ok(content) = std::fs::read(path)
        {
            self.0.insert(path.to_owned(), (flag, Pem::parse(&content)));
        }
        self.0.get_mut(path).map(|(_, pem)| find(pem)).transpose().map_err(|why| anyhow!("--{flag}: {path}: {why}"))
    }
}
