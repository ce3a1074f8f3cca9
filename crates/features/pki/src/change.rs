//! Finds the clients that a start with other certificates, keys or names would cut off.

use std::{collections::BTreeSet, net::IpAddr, path::Path};

use x509::pem::Pem;

use super::{
    FRONT_PROXY_CLIENT, LOOPBACK_NAME, Options, Pki,
    authority::{common_name, has_signed},
    folder, given_serving_certificate, is_unset,
    leaf::San,
    service::names_in,
    serving_leaf,
    trust::Trust,
};

/// The certificates or public keys in a file, as DER. A file that is gone, or yet to be generated, has its path
/// instead, so that it matches only itself.
type Contents = Vec<Vec<u8>>;

/// Whether something works with the first setup, for the clients of the second.
type Condition = fn(&Setup<'_>, &Setup<'_>) -> bool;

/// What clients rely on, and the warning if it would end.
const CONDITIONS: [(Condition, &str); 6] = [
    (
        |now, last| includes(&now.pki.client_ca, &last.pki.client_ca),
        "--client-ca-file: kubeconfigs and other client certificates from a CA of the last start would be refused; \
         keep that CA in the file (the generated one is pki/ca.crt)",
    ),
    (
        |now, last| now.allows_proxies_of(last),
        "--requestheader-client-ca-file, --requestheader-allowed-names: front proxies with a CA or name of the last \
         start would be refused (the generated ones are pki/front-proxy-ca.crt and front-proxy-client)",
    ),
    (
        |now, last| last.token_keys().is_subset(&now.token_keys()),
        "--service-account-key-file, --service-account-signing-key-file: service account tokens from a key of the last \
         start would be refused; pass both keys in --service-account-key-file (the generated one is pki/sa.pub)",
    ),
    (
        |now, _| now.issues_valid_tokens(),
        "--service-account-signing-key-file: pods would get no valid service account tokens; set it to a key that \
         --service-account-key-file has too",
    ),
    (
        |now, _| trusts(&bundle(&now.pki.root_ca()), &certificates(&now.pki.server_ca)),
        "--root-ca-file: pods could not verify the server; add the CA of the serving certificate to the file",
    ),
    (
        |now, _| now.is_own_proxy_trusted(),
        "--proxy-client-cert-file: aggregated servers may refuse this server; its certificate must match \
         --requestheader-client-ca-file and --requestheader-allowed-names",
    ),
];

/// Returns a warning for each kind of client that works with the `last` start's options, and would not with the `next`.
/// `of_service` has the stored addresses of the `kubernetes` Service, if they are known. Reads files, and writes none.
pub fn change_warnings(last: &Options, next: &Options, of_service: &[IpAddr]) -> Vec<String> {
    let [last, next] = [last, next].map(Setup::new);
    let ended = CONDITIONS.iter().filter(|(holds, _)| holds(&last, &last) && !holds(&next, &last));
    let mut warnings: Vec<_> = ended.map(|(_, warning)| (*warning).to_owned()).collect();
    warnings.extend(serving_warnings(&last, &next, of_service));
    warnings
}

/// Verifies each name that the last start served, as its clients would.
fn serving_warnings(last: &Setup<'_>, next: &Setup<'_>, of_service: &[IpAddr]) -> Vec<String> {
    let before = last.served(last.used_names(of_service));
    let after = next.served(next.names_after_start(of_service));
    let bundles = [last.pki.server_trust(), last.pki.root_ca()].map(|trust| bundle(&trust));
    let (mut dropped, mut untrusted) = (Vec::new(), Vec::new());
    for name in before.iter().flat_map(|served| &served.names).collect::<BTreeSet<_>>() {
        match [&before, &after].map(|all| all.iter().find(|served| served.covers(name))) {
            [_, None] => dropped.push(name.to_string()),
            [Some(old), Some(new)] if bundles.iter().any(|cas| trusts(cas, &old.chain) && !trusts(cas, &new.chain)) => {
                untrusted.push(name.to_string());
            }
            _ => {}
        }
    }
    let mut warnings = Vec::new();
    if !dropped.is_empty() {
        let flag = if next.has_own_certificate { "--tls-san" } else { "the certificate in --tls-cert-file" };
        warnings.push(format!(
            "the serving certificate would no longer name {}, so kubeconfigs and pods could not verify the server \
             there; if they need to, add that to {flag}",
            dropped.join(", ")
        ));
    }
    if !untrusted.is_empty() {
        warnings.push(format!(
            "--tls-cert-file, --tls-sni-cert-key: the serving certificate would have another CA, so kubeconfigs and \
             running pods could not verify the server as {}; give them that CA first",
            untrusted.join(", ")
        ));
    }
    warnings
}

/// The files of one start. A generated CA stands in for the certificates that it would issue.
struct Setup<'a> {
    options: &'a Options,
    pki: Pki,
    has_own_certificate: bool,
}

/// A serving certificate, and the names for which it is presented.
struct Served {
    names: BTreeSet<San>,
    chain: Contents,
}

impl<'a> Setup<'a> {
    fn new(options: &'a Options) -> Self {
        let mut pki = Pki::given(options);
        let [ca, proxy_ca] = ["ca.crt", "front-proxy-ca.crt"].map(|name| folder(options).join(name));
        pki.own_ca = pki.needs_ca().then(|| ca.clone());
        let serving_dir = options.serving.certificate_dir.clone().unwrap_or_else(|| folder(options));
        for (path, generated) in [
            (&mut pki.tls.default.certificate, &serving_dir.join("apiserver.crt")),
            (&mut pki.server_ca, &ca),
            (&mut pki.client_ca, &ca),
            (&mut pki.front_proxy_ca, &proxy_ca),
            (&mut pki.proxy_client.certificate, &proxy_ca),
        ] {
            if is_unset(path) {
                path.clone_from(generated);
            }
        }
        Setup { options, pki, has_own_certificate: given_serving_certificate(options).is_none() }
    }

    /// Returns the names of the default certificate that clients may use. Pods use only the Service's stored address.
    fn used_names(&self, of_service: &[IpAddr]) -> BTreeSet<San> {
        let mut names = names(&self.pki.tls.default.certificate);
        if self.has_own_certificate {
            let of_flags = serving_leaf(self.options).sans;
            names.retain(|name| match name {
                San::Ip(address) if self.options.serving.service_addresses.contains(address) => {
                    of_service.contains(address)
                }
                // While the Service is unknown, any other address may be its own, which a start keeps.
                San::Ip(_) => !of_service.is_empty() || of_flags.contains(name),
                San::Dns(_) => true,
            });
        }
        names
    }

    fn names_after_start(&self, of_service: &[IpAddr]) -> BTreeSet<San> {
        let stored = names(&self.pki.tls.default.certificate);
        if !self.has_own_certificate {
            return stored;
        }
        let mut leaf = serving_leaf(self.options);
        leaf.sans.extend(of_service.iter().copied().map(San::address));
        if leaf.is_shared {
            leaf.sans.extend(stored);
        }
        leaf.sans
    }

    /// Returns the serving certificates. The default one, which has these names, is the last.
    fn served(&self, default_names: BTreeSet<San>) -> Vec<Served> {
        let mut all = Vec::new();
        if let Some(ca) = &self.pki.own_ca
            && ca.with_file_name("loopback.crt").exists()
        {
            all.push(Served { names: [San::parse(LOOPBACK_NAME)].into(), chain: certificates(ca) });
        }
        for sni in &self.pki.tls.sni {
            let mut selecting: BTreeSet<_> = sni.names.iter().map(|name| San::parse(name)).collect();
            if selecting.is_empty() {
                selecting.extend(names(&sni.files.certificate).into_iter().filter(|name| matches!(name, San::Dns(_))));
            }
            all.push(Served { names: selecting, chain: certificates(&sni.files.certificate) });
        }
        all.push(Served { names: default_names, chain: certificates(&self.pki.server_ca) });
        all
    }

    /// Returns the keys that verify tokens. Those of an external signer are unknown.
    fn token_keys(&self) -> BTreeSet<Vec<u8>> {
        if self.options.has_external_signer {
            return BTreeSet::new();
        }
        self.pki.service_account_keys.iter().flat_map(|path| public_keys(path)).collect()
    }

    fn issues_valid_tokens(&self) -> bool {
        let signing = self.pki.service_account_signing_key.iter().flat_map(|path| public_keys(path)).collect();
        self.options.has_external_signer || !self.token_keys().is_disjoint(&signing)
    }

    /// Returns the names that front proxies may have. If there are none, any is allowed.
    fn proxy_names(&self) -> BTreeSet<&str> {
        let header = &self.options.request_header;
        if header.client_ca.is_none() && header.allowed_names.is_empty() {
            return [FRONT_PROXY_CLIENT].into();
        }
        header.allowed_names.iter().map(String::as_str).collect()
    }

    fn allows_proxies_of(&self, other: &Setup<'_>) -> bool {
        let [own, others] = [self.proxy_names(), other.proxy_names()];
        let has_names = own.is_empty() || (!others.is_empty() && others.is_subset(&own));
        has_names && includes(&self.pki.front_proxy_ca, &other.pki.front_proxy_ca)
    }

    fn is_own_proxy_trusted(&self) -> bool {
        let allowed = self.proxy_names();
        let name = self.options.proxy_client.as_ref().and_then(|given| common_name(&given.certificate));
        let is_allowed = allowed.is_empty() || name.is_none_or(|name| allowed.contains(name.as_str()));
        is_allowed && trusts(&certificates(&self.pki.front_proxy_ca), &certificates(&self.pki.proxy_client.certificate))
    }
}

impl Served {
    fn covers(&self, name: &San) -> bool {
        let wildcard = match name {
            San::Dns(name) => name.split_once('.').map(|(_, parent)| San::Dns(format!("*.{parent}"))),
            San::Ip(_) => None,
        };
        self.names.contains(name) || wildcard.is_some_and(|wildcard| self.names.contains(&wildcard))
    }
}

fn trusts(authorities: &[Vec<u8>], chain: &[Vec<u8>]) -> bool {
    authorities.iter().any(|ca| chain.iter().any(|link| link == ca || has_signed(ca, link)))
}

/// Returns whether one file of CAs trusts all that another does.
fn includes(file: &Path, other: &Path) -> bool {
    let authorities = certificates(file);
    certificates(other).into_iter().all(|ca| trusts(&authorities, &[ca]))
}

fn bundle(trust: &Trust) -> Contents {
    match trust {
        Trust::Bundle(path) => certificates(path),
        Trust::Issuers { .. } => {
            Pem::parse(trust.read().unwrap_or_default().as_bytes()).certificates().map(<[u8]>::to_vec).collect()
        }
    }
}

fn names(path: &Path) -> BTreeSet<San> {
    certificates(path).first().and_then(|leaf| names_in(leaf)).unwrap_or_default()
}

fn certificates(path: &Path) -> Contents {
    contents(path, |pem| pem.certificates().map(<[u8]>::to_vec).collect())
}

fn public_keys(path: &Path) -> Contents {
    contents(path, |mut pem| pem.token_public_keys().unwrap_or_default())
}

fn contents(path: &Path, parse: impl FnOnce(Pem) -> Contents) -> Contents {
    match std::fs::read(path) {
        Ok(content) => parse(Pem::parse(&content)),
        Err(_) => vec![path.as_os_str().as_encoded_bytes().to_vec()],
    }
}
