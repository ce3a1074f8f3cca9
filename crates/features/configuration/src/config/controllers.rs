//! Configuration of the in-process controllers.

use std::{path::PathBuf, time::Duration};

use flags::Parsed;
use kube_core::{
    controllers::{
        authorities::{Authorities, AuthorityFiles},
        selection::Selection,
    },
    simulated::MAX_NODES,
};

use super::Findings;
use crate::flags::FLAGS;

/// The enabled controllers and their settings.
#[derive(Clone, Debug, Default)]
pub struct Controllers {
    /// `--controllers`.
    pub selection: Selection,
    /// The flag that has turned them off, if `--controllers` does not decide.
    pub turned_off_by: Option<&'static str>,
    /// `--root-ca-file`.
    pub root_ca: Option<PathBuf>,
    /// `--cluster-signing-cert-file` and related flags; `None` when unset.
    pub authorities: Option<Authorities>,
    /// `--cluster-signing-duration`.
    pub signing_duration: Duration,
    /// The certificates that `--cluster-signing…-cert-file` name, whose expiry is watched.
    pub(super) signer_bundles: Vec<(&'static str, PathBuf)>,
}

/// Returns the flag which shows that the server is no standalone control plane. One that is runs all controllers,
/// unless `--controllers` overrides that.
///
/// Upstream requires both of these flags. A command line with either was written for a server without controllers, so a
/// drop-in replacement must not start deleting and creating objects.
fn drop_in_flag(flags: &Parsed) -> Option<&'static str> {
    if !flags.list("etcd-servers").is_empty() {
        return Some("etcd-servers");
    }
    flags.is_given("service-account-issuer").then_some("service-account-issuer")
}

impl Controllers {
    pub(super) fn from_flags(flags: &Parsed, findings: &mut Findings) -> Self {
        let simulated_nodes = findings.count(flags, "simulate-nodes");
        if simulated_nodes > u64::from(MAX_NODES) {
            findings.error(format!("--simulate-nodes can be at most {MAX_NODES}"));
        }
        if findings.file(flags, "simulation-rules-file").is_some() && simulated_nodes == 0 {
            findings.error("--simulation-rules-file needs --simulate-nodes");
        }
        let turned_off_by =
            if flags.is_given("controllers") || simulated_nodes > 0 { None } else { drop_in_flag(flags) };
        let selection = match turned_off_by {
            None => Selection::parse(&flags.list("controllers")),
            Some(_) => Ok(Selection::default()),
        };
        let selection = selection.unwrap_or_else(|unknown| {
            unknown.iter().for_each(|name| findings.error(name.to_string()));
            Selection::default()
        });
        let signing_duration = findings.duration(flags, "cluster-signing-duration");
        let authorities = authorities(flags, findings, signing_duration);
        Controllers {
            selection,
            turned_off_by,
            root_ca: findings.file(flags, "root-ca-file"),
            authorities,
            signing_duration,
            signer_bundles: signer_bundles(flags),
        }
    }
}

/// Parses the CAs for certificate signing requests: one for all signers, or separate ones for individual signers.
fn authorities(flags: &Parsed, findings: &mut Findings, duration: Duration) -> Option<Authorities> {
    let mut files = |signer: &str| {
        let (certificate, key) =
            (format!("cluster-signing{signer}-cert-file"), format!("cluster-signing{signer}-key-file"));
        let pair = findings.pair(flags, &certificate, &key);
        pair.map(|files| AuthorityFiles { certificate: files.certificate, key: files.key })
    };
    let all = files("");
    let each = Authorities {
        api_server_client: files("-kube-apiserver-client"),
        kubelet_client: files("-kubelet-client"),
        kubelet_serving: files("-kubelet-serving"),
        legacy: files("-legacy-unknown"),
        duration,
    };
    let has_each = each != Authorities { duration, ..Authorities::default() };
    match all {
        Some(_) if has_each => {
            findings.error("cannot specify default and per controller certs at the same time");
            None
        }
        Some(files) => Some(Authorities::one(files, duration)),
        None => has_each.then_some(each),
    }
}

/// Returns the certificate file of each signer, by name. That of an unset flag is empty.
fn signer_bundles(flags: &Parsed) -> Vec<(&'static str, PathBuf)> {
    let signers = FLAGS.iter().map(|flag| flag.name).filter(|flag| flag.starts_with("cluster-signing"));
    signers.filter_map(|flag| Some((flag.strip_suffix("-cert-file")?, flags.text(flag).into()))).collect()
}
