//! Collects the settings that concern certificates and keys.

use std::path::PathBuf;

use generic_server::transport::CertificateFiles;
use pki::{Options, Serving};

use super::Config;

impl Config {
    /// Returns the options for the crate `pki`.
    pub fn pki(&self) -> Options {
        let etcd = self.storage.etcd.as_ref();
        let accounts = &self.authentication.service_accounts;
        let signer = self.controllers.authorities.as_ref().and_then(|signers| signers.api_server_client.clone());
        Options {
            data_dir: self.data_dir.clone(),
            uses_etcd: etcd.is_some(),
            serving: serving(self),
            client_ca: self.authentication.client_ca.clone(),
            client_signer: signer.map(|files| CertificateFiles { certificate: files.certificate, key: files.key }),
            request_header: self.authentication.request_header.clone(),
            proxy_client: self.proxying.certificate.clone(),
            kubelet_client: self.kubelet.certificate.clone(),
            root_ca: self.controllers.root_ca.clone(),
            service_account_signing_key: accounts.signing_key.clone(),
            service_account_keys: accounts.keys.clone(),
            has_external_signer: !accounts.signing_endpoint.is_empty(),
            etcd_client: etcd.and_then(|etcd| etcd.certificate.clone()),
            other_bundles: other_bundles(self),
        }
    }
}

fn serving(config: &Config) -> Serving {
    let serving = &config.serving;
    let external = Some(serving.external_hostname.clone()).filter(|name| !name.is_empty());
    Serving {
        certificate: serving.certificate.clone(),
        certificate_dir: serving.certificate_dir.clone(),
        sni: serving.sni.clone(),
        only_tls13: serving.only_tls13,
        cipher_suites: serving.cipher_suites.clone(),
        curves: serving.curves.clone(),
        http2: serving.http2,
        names: external.into_iter().chain(serving.sans.iter().cloned()).collect(),
        service_addresses: config.services.cluster_ip_ranges.iter().filter_map(|range| range.nth(1)).collect(),
        bind_address: serving.bind.address,
        advertise_address: serving.advertise_address,
    }
}

fn other_bundles(config: &Config) -> Vec<(&'static str, PathBuf)> {
    let by_field = [
        ("etcd-ca", config.storage.etcd.as_ref().and_then(|etcd| etcd.ca.clone())),
        ("kubelet-ca", config.kubelet.ca.clone()),
        ("peer-ca", config.peers.authorities.clone()),
    ];
    let oidc = ("oidc-ca", config.authentication.oidc_ca_file.clone().unwrap_or_default());
    let given = by_field.into_iter().filter_map(|(name, path)| Some((name, path?)));
    given.chain(config.controllers.signer_bundles.iter().cloned()).chain([oidc]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving_of(flags: &[&str]) -> Serving {
        let flags = crate::flags::parse(flags.iter().map(Into::into)).expect("they parse");
        Config::from_flags(&flags).expect("they are valid").pki().serving
    }

    #[test]
    fn the_certificates_names_follow_the_flags() {
        let ranges = "--service-cluster-ip-range=10.9.0.0/24,fd00::/112";
        let serving = serving_of(&["--tls-san=A.example,*.b.example", "--tls-san=2001:db8::5", ranges]);
        assert_eq!(serving.names, ["a.example", "*.b.example", "2001:db8::5"]);
        assert_eq!(
            serving.service_addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["10.9.0.1", "fd00::1"]
        );
        for (given, host) in
            [("192.0.2.9", "192.0.2.9"), ("192.0.2.8:443", "192.0.2.8"), ("[2001:db8::9]:443", "2001:db8::9")]
        {
            assert_eq!(serving_of(&[&format!("--external-hostname={given}")]).names, [host]);
        }
    }
}
