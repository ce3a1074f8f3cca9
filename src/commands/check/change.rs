//! Compares a command line with the last start's, and warns of what would stop working. That may be intended, so it is
//! no error.

use std::path::{Path, PathBuf};

use configuration::{
    config::{Config, StoreVersion, collect_warnings, or_authorization_mode},
    record::Record,
};
use flags::Parsed;

use super::{differences, report::Report};

/// Where a flag's values come from.
enum Values {
    Text,
    List,
    /// A path. Earlier releases recorded some as relative ones.
    File,
    /// They have a default, or depend on other flags.
    Effective(fn(&Config) -> Vec<String>),
}

use Values::{Effective, File, List, Text};

/// The flags whose values others rely on, and what follows if a value goes. `pki` compares certificates and keys.
#[rustfmt::skip]
const RELIED_ON: &[(&str, Values, &str)] = &[
    ("secure-port", Effective(|it| vec![it.serving.bind.port.to_string()]),
        "kubeconfigs with that port would not reach the server"),
    ("bind-address", Effective(|it| vec![it.serving.bind.address.to_string()]),
        "kubeconfigs and pods would not reach the server, except at the new address"),
    ("endpoint-reconciler-type", Text, "pods would not reach the server until you give the kubernetes Service endpoints"),
    ("service-cluster-ip-range", Effective(families), "writes of old and new Services may be refused"),
    ("service-account-issuer", Effective(|it| it.authentication.service_accounts.issuers.clone()),
        "its service account tokens would be refused; repeat the flag to keep it as a second issuer"),
    ("api-audiences", Effective(|it| it.authentication.service_accounts.audiences.clone()),
        "service account tokens for that audience would be refused"),
    ("service-account-signing-endpoint", Text, "its service account tokens may be refused"),
    ("token-auth-file", File, "static tokens that only that file has would be refused"),
    ("enable-bootstrap-token-auth", Effective(bootstrap), "bootstrap tokens would be refused"),
    ("oidc-issuer-url", Text, "its tokens may be refused"),
    ("oidc-client-id", Text, "tokens for that client may be refused"),
    ("authentication-config", File, "the tokens of its issuers may be refused"),
    ("authentication-token-webhook-config-file", File, "the tokens of its webhook may be refused"),
    ("authorization-mode", Effective(authorizers), "requests that no other authorizer allows would be forbidden"),
    ("requestheader-username-headers", Effective(|it| it.authentication.request_header.username_headers.clone()),
        "front proxies that send that header would be refused"),
    ("requestheader-group-headers", Effective(|it| it.authentication.request_header.group_headers.clone()),
        "the users of front proxies that send that header would lose their groups"),
    ("kubelet-client-certificate", Effective(kubelet_client),
        "kubelets that do not trust the new one would refuse logs and exec"),
    ("kubelet-certificate-authority", Effective(unverified_kubelets),
        "logs and exec would fail for kubelets that sign their own certificates; an empty value keeps them working"),
    ("controllers", Effective(|it| it.controllers.selection.enabled().map(str::to_owned).collect()),
        "that work would stop; with --service-account-issuer or --etcd-servers, no controller runs by default"),
    ("cluster-signing-cert-file", Effective(signers),
        "CertificateSigningRequests would stay unsigned, or be signed by a CA that may not be trusted"),
    ("backup-dir", File, "that directory would get no further backups"),
    ("backup-url", Text, "that destination would get no further backups"),
    ("backup-dir-recipient", List, "further backups would not be encrypted to that key"),
    ("backup-recipient", List, "further backups would not be encrypted to that key"),
];

/// Notes the differences and warns of their consequences, or says why it cannot.
pub(super) fn check(config: &Config, report: &mut Report) {
    const UNCOMPARED: &str = "the flags and their files were not compared with the last start's";
    let data_dir = &config.data_dir;
    if config.is_read_only {
        return report.difference(format!("{UNCOMPARED}, because a read-only server runs beside that one"));
    }
    let Ok(Some(record)) = Record::load(data_dir) else {
        let place = data_dir.display();
        return report.difference(format!(
            "{UNCOMPARED}, because {place} has no record of one. If a server has run before, compare them yourself: a \
             change can lock out its clients"
        ));
    };
    let [last, next] = [&record, &config.record].map(|record| record.moved(data_dir, |_, _| None));
    differences::list(&last, &next, report);
    // The embedded store knows its keys, and a start's own warnings cover them.
    let left_out = if config.storage.etcd.is_some() { "directories or generated keys" } else { "directories" };
    report.note(format!(
        "The comparison with the last start covers flags and the files that they name, but no {left_out}."
    ));
    let [Some(last), Some(next)] = [&last, &next].map(|record| Start::of(record, data_dir, config.versions.binary()))
    else {
        return report.difference("the effects of changes were not checked, because a flag names a pipe or a device");
    };
    for (flag, source, consequence) in RELIED_ON.iter().filter(|(flag, ..)| !next.suits_all(flag)) {
        let [mut lost, kept] = [&last, &next].map(|start| start.values(flag, source));
        lost.retain(|value| !value.is_empty() && !kept.contains(value));
        let lost = match lost.as_slice() {
            [] => continue,
            [_] | [_, _] => lost.join(" and "),
            [first, rest @ ..] => format!("{first} and {} more", rest.len()),
        };
        report.warning(format!("--{flag}: without the last start's {lost}, {consequence}"));
    }
    // What is wrong with the files themselves is in the report already.
    let (warnings, _) =
        collect_warnings(|| pki::change_warnings(&last.config.pki(), &next.config.pki(), &report.service_addresses));
    warnings.iter().for_each(|warning| report.warning(warning));
}

/// A command line, with absolute paths.
struct Start {
    flags: Parsed,
    config: Config,
}

impl Start {
    /// Returns `None` if a file cannot be read a second time. `release` applies unless the flags name a version.
    fn of(record: &Record, data_dir: &Path, release: u32) -> Option<Self> {
        if record.files().iter().any(|(_, path)| path.exists() && !path.is_file() && !path.is_dir()) {
            return None;
        }
        // A start records its authorizers. One that did not was of a release whose default was AlwaysAllow.
        let flags = or_authorization_mode(&record.parsed(), "AlwaysAllow");
        let (mut config, _) = Config::for_store(&flags, StoreVersion::Unread(release));
        config.data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
        Some(Start { flags, config })
    }

    /// Returns whether a flag's value serves everyone whom another would.
    fn suits_all(&self, flag: &str) -> bool {
        match flag {
            "bind-address" => self.config.serving.bind.address.is_unspecified(),
            "endpoint-reconciler-type" => self.flags.text(flag) != "none",
            "authorization-mode" => authorizers(&self.config).iter().any(|mode| mode == "AlwaysAllow"),
            _ => false,
        }
    }

    fn values(&self, flag: &str, source: &Values) -> Vec<String> {
        match source {
            Text => vec![self.flags.text(flag)],
            List => self.flags.list(flag),
            File => {
                let path = std::path::absolute(self.flags.text(flag)).unwrap_or_default();
                vec![path.components().collect::<PathBuf>().display().to_string()]
            }
            Effective(read) => read(&self.config),
        }
    }
}

/// The stored ServiceCIDR outlives another range, but not another IP family.
fn families(config: &Config) -> Vec<String> {
    let ranges = ["primary", "secondary"].into_iter().zip(&config.services.cluster_ip_ranges);
    ranges.map(|(rank, range)| format!("{rank} IPv{} range", if range.network.is_ipv4() { 4 } else { 6 })).collect()
}

fn bootstrap(config: &Config) -> Vec<String> {
    if config.authentication.bootstrap_tokens { vec!["setting".to_owned()] } else { Vec::new() }
}

fn authorizers(config: &Config) -> Vec<String> {
    config.authorization.authorizers.iter().map(|authorizer| authorizer.of_type.name().to_owned()).collect()
}

fn kubelet_client(config: &Config) -> Vec<String> {
    let given = config.kubelet.certificate.as_ref().map(|files| files.certificate.display().to_string());
    vec![given.unwrap_or_else(|| "generated certificate".to_owned())]
}

fn unverified_kubelets(config: &Config) -> Vec<String> {
    let is_verified = config.kubelet.ca.is_some() || config.kubelet.uses_client_ca;
    if is_verified { Vec::new() } else { vec!["trust in any kubelet".to_owned()] }
}

/// Returns the CA of each signer that has one.
fn signers(config: &Config) -> Vec<String> {
    let files = match &config.controllers.authorities {
        Some(given) => [&given.api_server_client, &given.kubelet_client, &given.kubelet_serving, &given.legacy]
            .map(|files| files.as_ref().map(|files| files.certificate.clone())),
        None if config.authentication.client_ca.is_none() => [(); 4].map(|()| Some(config.data_dir.join("pki/ca.crt"))),
        None => return Vec::new(),
    };
    let names = ["kube-apiserver-client", "kubelet-client", "kubelet-serving", "legacy-unknown"];
    names.into_iter().zip(files).filter_map(|(name, file)| Some(format!("{name} CA {}", file?.display()))).collect()
}
