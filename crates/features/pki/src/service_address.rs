//! The generated serving certificate names the stored address of the `kubernetes` Service, by which pods verify it.
//!
//! That address outlives a change of `--service-cluster-ip-range`. It is unknown until the store is open, so a start
//! first keeps all addresses of the certificate, and drops the obsolete ones afterward.

use std::{collections::BTreeSet, net::IpAddr};

use x509::pem::Pem;

use super::{
    Options, Pki, PkiError, folder, given_serving_certificate,
    leaf::San,
    pass::{Pass, Phase},
    service::names_in,
    serving_leaf, store,
};

/// The IP addresses in a server's generated serving certificate. The methods block, and leave an operator's own
/// certificate alone.
#[derive(Clone, Debug)]
pub struct ServingAddresses {
    options: Options,
}

impl ServingAddresses {
    /// Takes the options that the flags give.
    pub fn new(options: Options) -> Self {
        Self { options }
    }

    /// Returns options with which a start drops no address.
    pub fn keeping_all(self) -> Options {
        // On etcd, the certificate keeps all of its names anyway.
        if self.options.uses_etcd {
            return self.options;
        }
        self.options_with(self.certified().into_iter().flatten())
    }

    /// Makes the certificate name the Service's addresses and those of the flags, and no others. Call it before serving.
    pub fn set(&self, of_service: &[IpAddr]) -> Result<(), PkiError> {
        let options = self.options_with(of_service.iter().copied());
        if self.certified().is_some_and(|certified| certified != addresses(serving_leaf(&options).sans)) {
            Pki::ensure(&options)?;
        }
        Ok(())
    }

    /// Adds the Service's addresses while the server runs. Returns whether none is missing now.
    pub fn add(&self, of_service: &[IpAddr]) -> Result<bool, PkiError> {
        let has_all =
            || self.certified().is_none_or(|all| of_service.iter().all(|it| all.contains(&it.to_canonical())));
        if has_all() {
            return Ok(true);
        }
        let options = self.options_with(of_service.iter().copied());
        Pki::given(&options).generate_missing(&options, Pass::now(Phase::Running))?;
        Ok(has_all())
    }

    fn options_with(&self, addresses: impl Iterator<Item = IpAddr>) -> Options {
        let mut options = self.options.clone();
        options.serving.service_addresses.extend(addresses);
        options
    }

    fn certified(&self) -> Option<BTreeSet<IpAddr>> {
        if given_serving_certificate(&self.options).is_some() {
            return None;
        }
        let dir = self.options.serving.certificate_dir.clone().unwrap_or_else(|| folder(&self.options));
        let (chain, _) = Pem::parse(&store::read(&dir.join("apiserver.crt")).ok()?).chain().ok()?;
        names_in(chain.first()?).map(addresses)
    }
}

fn addresses(names: BTreeSet<San>) -> BTreeSet<IpAddr> {
    let address = |name| match name {
        San::Ip(address) => Some(address),
        San::Dns(_) => None,
    };
    names.into_iter().filter_map(address).collect()
}
