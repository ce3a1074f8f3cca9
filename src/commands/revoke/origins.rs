//! Finds the certificates that belong to another cluster. Revoking one here leaves it working there.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use flags::Parsed;
use x509::{Certificate, Roots, pem::Pem};

use super::read_pem;

/// Returns a warning for each file whose certificate is not known to come from one of the cluster's CAs.
pub(super) fn warnings(flags: &Parsed, data_dir: &Path) -> Result<Vec<String>> {
    let given = ["client-ca-file", "requestheader-client-ca-file"].map(|flag| flags.text(flag).into());
    let generated = ["pki/ca.crt", "pki/front-proxy-ca.crt"].map(|name| data_dir.join(name));
    let read = |path: &PathBuf| Roots::from_pem(&fs::read(path).ok()?).ok();
    let authorities: Vec<Roots> = given.iter().chain(&generated).filter_map(read).collect();
    let is_client_ca_known =
        read(if flags.text("client-ca-file").is_empty() { &generated[0] } else { &given[0] }).is_some();

    let mut warnings = Vec::new();
    for path in ["kubeconfig", "certificate", "except"].into_iter().flat_map(|flag| flags.list(flag)) {
        let pem = Pem::parse(&read_pem(path.as_ref())?);
        let chain: Vec<_> = pem.certificates().filter_map(|der| Certificate::parse(der).ok()).collect();
        if authorities.iter().any(|roots| roots.is_origin_of(&chain)) {
            continue;
        }
        warnings.push(if is_client_ca_known {
            format!(
                "no CA of this cluster has signed the certificate in {path}, and this call has no effect on any other \
                 cluster; check the file, --data-dir and --etcd-servers"
            )
        } else {
            format!("cannot check that the certificate in {path} is this cluster's; pass a readable --client-ca-file")
        });
    }
    Ok(warnings)
}
