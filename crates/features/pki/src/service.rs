//! Serving certificates for webhooks and aggregated servers. Their CA is in none of the server's own bundles, so it is
//! trusted only where a `caBundle` names it.

use std::{
    collections::BTreeSet,
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use rcgen::KeyPair;
use tempfile::NamedTempFile;
use x509::pem::Pem;
use x509_parser::parse_x509_certificate;

use super::{
    authority::Authority,
    issued::BACKDATE,
    leaf::{Leaf, San},
    pass::{Pass, Phase},
    root_keys::SERVICE_CA,
    store::{Folder, PkiError, read, sync_dir},
};

const CA: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// The names and lifetime of a Service's certificate.
pub struct Service {
    leaf: Leaf,
    lifetime: Duration,
}

/// A certificate that was issued for a Service.
pub struct ServiceCertificate {
    /// The CA's certificate, as PEM.
    pub ca: String,
    /// Whether the CA was made for this certificate.
    pub is_ca_new: bool,
    /// The expiry, in Unix seconds.
    pub not_after: i64,
    certificate: String,
    key: String,
}

impl ServiceCertificate {
    /// Returns the entries of a TLS Secret, as names and PEM.
    pub fn files(&self) -> [(&'static str, &str); 3] {
        [(CA, &self.ca), (CERTIFICATE, &self.certificate), (KEY, &self.key)]
    }
}

impl Service {
    /// Describes a certificate for `NAME.NAMESPACE.svc` and further DNS names or addresses, which must be valid.
    pub fn new(name: &str, namespace: &str, hosts: &[String], lifetime: Duration) -> Self {
        let hosts = hosts.iter().map(|host| San::parse(&host.to_ascii_lowercase()));
        let sans = hosts.chain([San::Dns(format!("{name}.{namespace}.svc"))]).collect();
        Self { leaf: Leaf::server(name, sans), lifetime }
    }

    /// Issues a certificate with a new key. The first call makes the CA in the data directory.
    pub fn issue(&self, data_dir: &Path) -> Result<ServiceCertificate> {
        let (folder, pass) = (Folder::existing(&pki_dir(data_dir)?), Pass::now(Phase::Start));
        let _lock = folder.lock()?;
        let is_ca_new = !has_ca(data_dir);
        let ca = Authority::ensure_for_services(&folder, pass)?;
        let issuer = ca.issuer().with_context(|| {
            format!(
                "{} is missing; put it back from a backup, or remove {} to make a new CA, which changes every caBundle",
                data_dir.join(SERVICE_CA.private).display(),
                data_dir.join(SERVICE_CA.public).display()
            )
        })?;
        let not_after = pass.now.saturating_add_unsigned(self.lifetime.as_secs());
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        // The warning before its expiry goes by its lifetime, so that cannot begin in 1970.
        let not_before = pass.now - BACKDATE;
        let certificate = self.leaf.sign(&self.leaf.sans, &key, issuer, not_before..not_after)?;
        Ok(ServiceCertificate { ca: ca.pem(), is_ca_new, not_after, certificate, key: key.serialize_pem() })
    }

    /// Like [`Service::issue`], and writes the files to `dir`. Existing files are replaced only if every client that
    /// accepts them also accepts the new ones.
    pub fn issue_into(&self, data_dir: &Path, dir: &Path) -> Result<ServiceCertificate> {
        let own = pki_dir(data_dir)?.canonicalize()?;
        let _lock = Folder::open(dir)?.lock()?;
        // A `ca.crt` there would be trusted for clients.
        ensure!(dir.canonicalize()? != own, "{} holds the server's own keys; choose another directory", dir.display());
        self.check_renewal(data_dir, dir)?;
        let issued = self.issue(data_dir)?;
        // On a full disk, no file changes.
        let mut staged = Vec::new();
        for (name, text) in issued.files() {
            let path = dir.join(name);
            staged.push((stage(dir, name, text).map_err(|error| PkiError::io(&path, &error))?, path));
        }
        for (file, path) in staged {
            file.persist(&path).map_err(|failed| PkiError::io(&path, &failed.error))?;
        }
        sync_dir(dir).map_err(|error| PkiError::io(dir, &error))?;
        Ok(issued)
    }

    /// Fails unless the files in `dir`, if any, are from the same CA and have no further names.
    fn check_renewal(&self, data_dir: &Path, dir: &Path) -> Result<()> {
        let folder = Folder::existing(&pki_dir(data_dir)?);
        let _lock = folder.lock()?;
        let load = || Authority::ensure_for_services(&folder, Pass::now(Phase::Start));
        let ca = has_ca(data_dir).then(load).transpose()?;
        let mut is_ours = false;
        for name in [CA, CERTIFICATE, KEY] {
            let path = dir.join(name);
            let Ok(found) = path.symlink_metadata() else { continue };
            ensure!(found.is_file(), "{} is not a regular file; choose another directory", path.display());
            let mut names = BTreeSet::new();
            // The key is judged by the certificates, since it does not fit them after an interrupted run.
            if name != KEY {
                let der = Pem::parse(&read(&path)?).chain().map(|(chain, _)| chain[0].to_vec()).unwrap_or_default();
                is_ours = ca.as_ref().is_some_and(|ca| ca.has_issued(&der));
                names = names_in(&der).unwrap_or_default();
            }
            ensure!(
                is_ours,
                "{} is not from the CA in {}; check --data-dir, or choose an empty directory",
                path.display(),
                data_dir.join(SERVICE_CA.public).display()
            );
            if let Some(host) = names.difference(&self.leaf.sans).next() {
                bail!(
                    "{} is valid for {host}, and the new certificate would not be; pass the same --service, \
                     --namespace and --host as before, or remove that file",
                    path.display()
                );
            }
        }
        Ok(())
    }
}

/// Returns the directory of the CA. It must exist, so that a mistyped path does not yield a second CA.
fn pki_dir(data_dir: &Path) -> Result<PathBuf> {
    let dir = data_dir.join("pki");
    ensure!(
        dir.try_exists().map_err(|error| PkiError::io(&dir, &error))?,
        "{} does not exist; pass the server's --data-dir, or create that directory if the server has not",
        dir.display()
    );
    Ok(dir)
}

fn has_ca(data_dir: &Path) -> bool {
    [SERVICE_CA.private, SERVICE_CA.public].iter().any(|name| data_dir.join(name).exists())
}

pub(super) fn names_in(der: &[u8]) -> Option<BTreeSet<San>> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    Some(names.value.general_names.iter().filter_map(San::of).collect())
}

/// Writes a file's successor with its owner and mode, so that whoever serves it can still read it. A first file has
/// mode 0600, and root gives it to the owner of the directory.
fn stage(dir: &Path, name: &str, text: &str) -> io::Result<NamedTempFile> {
    let mut staged = NamedTempFile::new_in(dir)?;
    let file = staged.as_file_mut();
    if let Some(old) = dir.join(name).symlink_metadata().ok().filter(fs::Metadata::is_file) {
        fchown(&*file, Some(old.uid()), Some(old.gid()))?;
        file.set_permissions(Permissions::from_mode(old.mode() & 0o777))?;
    } else if platform::is_root() {
        let parent = dir.metadata()?;
        fchown(&*file, Some(parent.uid()), Some(parent.gid()))?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    Ok(staged)
}
