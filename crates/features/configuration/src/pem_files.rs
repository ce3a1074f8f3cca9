//! Checks the certificates and keys that flags name, so that errors and warnings can name the flag. Their consumers do
//! not know the flags, and a file may serve several of them.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Result, anyhow};
use flags::Parsed;
use jiff::Timestamp;
use rustls::pki_types::CertificateDer;
use x509::pem::{Bundle, Pem, PemError};
use x509_parser::parse_x509_certificate;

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

/// The remaining validity below which a certificate is warned of, in seconds.
const EXPIRES_SOON: i64 = 30 * 24 * 3600;

/// The files that flags name, and what is wrong with them.
#[derive(Default)]
pub struct PemFiles {
    /// The parsed files by path, each with the first flag that names it.
    files: BTreeMap<String, (&'static str, Pem)>,
    /// Unusable content, which stops a start.
    pub errors: Vec<String>,
    /// Certificates that no peer accepts at this time. A server starts with them, as upstream does.
    pub invalid: Vec<String>,
    warnings: Vec<String>,
}

impl PemFiles {
    /// Reports the first file with unusable content. Files that cannot be opened are reported with the configuration.
    pub fn check(flags: &Parsed) -> Result<Self> {
        let files = Self::read(flags);
        match files.errors.first() {
            Some(error) => Err(anyhow!("{error}")),
            None => Ok(files),
        }
    }

    /// Reads all files.
    pub fn read(flags: &Parsed) -> Self {
        let mut files = PemFiles::default();
        for (flag, rules) in BUNDLES {
            let path = flags.text(flag);
            // An empty bundle for an identity provider selects the system roots.
            if (flag != "oidc-ca-file" || std::fs::metadata(&path).is_ok_and(|file| file.len() > 0))
                && let Some(found) = files.find(flag, &path, |pem| pem.authorities(rules))
            {
                files.check_validity(flag, &path, &found.into_iter().map(|(der, _)| der).collect::<Vec<_>>());
            }
        }
        for names in PAIRS {
            files.pair(names, &flags.text(names[0]), &flags.text(names[1]));
        }
        for pair in flags.pairs("tls-sni-cert-key") {
            files.pair(["tls-sni-cert-key"; 2], &pair.certificate, &pair.key);
        }
        let signing = "service-account-signing-key-file";
        files.find(signing, &flags.text(signing), Pem::token_signing_key);
        for path in flags.list("service-account-key-file") {
            files.find("service-account-key-file", &path, Pem::token_public_keys);
        }
        files
    }

    /// Logs a warning for each block that no flag has a use for, and each certificate near or past its expiry.
    pub fn warn(self) {
        for (path, (flag, pem)) in self.files {
            if !self.errors.iter().any(|error| error.contains(&path)) {
                pem.warn(Some(flag), Path::new(&path));
            }
        }
        for warning in self.invalid.iter().chain(&self.warnings) {
            tracing::warn!("{warning}");
        }
    }

    fn pair(&mut self, [certificate_flag, key_flag]: [&'static str; 2], certificate: &str, key: &str) {
        if let Some((chain, leaf)) = self.find(certificate_flag, certificate, Pem::chain) {
            self.check_validity(certificate_flag, certificate, &chain[..1]);
            self.find(key_flag, key, |pem| pem.key_for(&leaf, &x509::provider()));
        }
    }

    /// Notes the certificates that are not valid now or expire soon. A file is of use while any of them is valid.
    fn check_validity(&mut self, flag: &str, path: &str, certificates: &[CertificateDer<'_>]) {
        let now = Timestamp::now().as_second();
        let (mut invalid, mut has_valid) = (Vec::new(), false);
        for (_, certificate) in certificates.iter().filter_map(|der| parse_x509_certificate(der).ok()) {
            let (from, until) = (certificate.validity().not_before, certificate.validity().not_after);
            let (from, until) = (from.timestamp(), until.timestamp());
            let note = |what: &str, time: i64, advice: &str| {
                let (subject, time) = (certificate.subject().to_string(), Timestamp::from_second(time));
                format!("--{flag}: {path}: certificate {subject:?} {what} {}; {advice}", time.unwrap_or(Timestamp::MAX))
            };
            if until < now {
                invalid.push(note("expired at", until, "renew it"));
            } else if from > now {
                invalid.push(note("is not valid before", from, "check the system clock"));
            } else {
                has_valid = true;
                self.warnings.extend((until - now < EXPIRES_SOON).then(|| note("expires at", until, "renew it soon")));
            }
        }
        if has_valid { self.warnings.extend(invalid) } else { self.invalid.extend(invalid) }
    }

    /// Finds something in a regular file. A pipe can be read only once, so it is left to its consumer.
    fn find<T>(
        &mut self,
        flag: &'static str,
        path: &str,
        find: impl FnOnce(&mut Pem) -> Result<T, PemError>,
    ) -> Option<T> {
        if !self.files.contains_key(path)
            && Path::new(path).is_file()
            && let Ok(content) = std::fs::read(path)
        {
            self.files.insert(path.to_owned(), (flag, Pem::parse(&content)));
        }
        let found = find(&mut self.files.get_mut(path)?.1);
        found.map_err(|why| self.errors.push(format!("--{flag}: {path}: {why}"))).ok()
    }
}
