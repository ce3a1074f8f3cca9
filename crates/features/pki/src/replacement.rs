//! What the replacement of a root key needs: a new key ahead of the other files, and the certificates under the old one.

use std::path::Path;

use generic_server::transport::CertificateFiles;

use super::{
    FRONT_PROXY_CLIENT, KUBELET_CLIENT, Options, PkiError, RootKey,
    authority::{self, Authority},
    folder, given_serving_certificate,
    pass::{Pass, Phase},
    root_keys::Role,
    store::Folder,
};

impl RootKey {
    /// Generates whichever of the key's two files is missing, unless that is only the private one of a CA.
    ///
    /// # Errors
    /// A file cannot be read or written, or has invalid contents.
    pub fn generate(&self, data_dir: &Path) -> Result<(), PkiError> {
        let folder = Folder::open(&data_dir.join("pki"))?;
        let ensure = match self.role {
            Role::Cluster => Authority::ensure_for_cluster,
            Role::FrontProxies => Authority::ensure_for_front_proxies,
            Role::Services => Authority::ensure_for_services,
            Role::Tokens => {
                authority::ensure_service_account_key(&folder)?;
                let _lock = folder.lock()?;
                authority::ensure_service_account_public_key(&folder);
                return Ok(());
            }
        };
        let _lock = folder.lock()?;
        ensure(&folder, Pass::now(Phase::Start)).map(drop)
    }

    /// Returns the names in `pki`, without `.crt` or `.key`, of the certificates that a start may issue under the key.
    pub fn issued_names(&self) -> &'static [&'static str] {
        match self.role {
            Role::Cluster => &["apiserver", "loopback", "admin", KUBELET_CLIENT],
            Role::FrontProxies => &[FRONT_PROXY_CLIENT],
            Role::Tokens | Role::Services => &[],
        }
    }

    /// Returns the certificates that every start with these options keeps issued under the key.
    pub fn issued_files(&self, options: &Options) -> Vec<CertificateFiles> {
        let own = folder(options);
        let serving = options.serving.certificate_dir.as_ref().unwrap_or(&own);
        let all = match self.role {
            Role::Cluster => vec![
                (serving, "apiserver", given_serving_certificate(options).is_none()),
                (&own, "admin", options.client_ca.is_none()),
                (&own, KUBELET_CLIENT, options.kubelet_client.is_none()),
            ],
            Role::FrontProxies => vec![(&own, FRONT_PROXY_CLIENT, options.proxy_client.is_none())],
            Role::Tokens | Role::Services => Vec::new(),
        };
        let issued = all.into_iter().filter(|(.., is_issued)| *is_issued).map(|(dir, name, _)| dir.join(name));
        issued
            .map(|stem| CertificateFiles { certificate: stem.with_extension("crt"), key: stem.with_extension("key") })
            .collect()
    }
}
