//! Builds each component that reads files, with the function that a start uses. Unlike a start, it goes on after a
//! failure, builds them over an empty store in memory, and leaves out what would create a file.

use std::{path::Path, sync::Arc};

use admission::{Manifests, Policies, RestMapper};
use anyhow::{Context as _, Result, ensure};
use authz::config::AuthorizerType;
use generic_server::{
    metrics::Metrics,
    transport::{CertificateFiles, Tls},
};
use kube_core::{groups::rbac::Rbac, node_authorizer::NodeAuthorizer, service_accounts::KeySource};
use outbound::egress::Egress;
use prometheus::Registry;
use registry::{Backing, Lister, Listers, Placement};
use rustix::fs::{Access, access};
use storage::{Memory, encrypt::Encryption};
use tokio_util::sync::CancellationToken;

use super::report::Report;
use crate::{
    backup, chain,
    chain::{
        admission_chain, auditing, authorization, controllers::controllers, encryption, identity, remotes, stores,
    },
    config::Config,
    pki::{Pki, is_unset},
    plain_io_error,
};

/// The server's name in metrics, which nobody reads here.
const SERVER: &str = "check";

/// What reading the store needs.
pub(super) struct Opened {
    pub(super) egress: Egress,
    pub(super) encryption: Option<Arc<Encryption>>,
}

/// Runs the steps and notes their failures.
struct Steps<'a> {
    config: &'a Config,
    report: &'a mut Report,
    /// Ends the tasks that reload files.
    stop: CancellationToken,
}

/// Checks everything but the store. Returns `None` if the errors leave no way to read it.
pub(super) async fn check(config: &Config, report: &mut Report) -> Option<Opened> {
    let mut steps = Steps { config, report, stop: CancellationToken::new() };
    let (pki, errors) = Pki::inspect(config);
    errors.iter().for_each(|error| steps.report.error(error));
    steps.note(backup::refuse_interrupted_restore(&config.data_dir));
    steps.note(stores::preflight(config));
    steps.directories(&pki);
    let egress = steps.note(remotes::egress(config, &Registry::new()));
    let routes = egress.clone().unwrap_or_default();
    let encryption = steps.note(encryption::open(config, (SERVER, &Registry::new()), &steps.stop).await);
    for (name, health) in encryption.iter().flatten().flat_map(|encryption| encryption.kms_health()) {
        steps.note(health.with_context(|| format!("KMS provider {name} is unavailable; check the plugin")));
    }
    let backing = Backing {
        store: Memory::new(),
        encryption: None,
        root: config.storage.prefix.as_str().into(),
        settings: chain::settings(config, Placement::default()),
    };
    steps.certificates(&pki, &routes);
    steps.access(&backing, &routes);
    steps.tokens(&pki, &backing, &routes).await;
    steps.observers(&routes);
    steps.stop.cancel();
    Some(Opened { egress: egress?, encryption: encryption? })
}

impl Steps<'_> {
    /// Reports a failure, unless it repeats an earlier one.
    fn note<T>(&mut self, result: Result<T>) -> Option<T> {
        let error = result.as_ref().err().map(|error| format!("{error:#}"));
        if let Some(error) = error.filter(|error| !self.is_known(error)) {
            self.report.error(error);
        }
        result.ok()
    }

    /// Returns whether an earlier error is about the same flag or, if this one names none, about the same file.
    fn is_known(&self, error: &str) -> bool {
        if let Some((flag, _)) = error.split_once(": ").filter(|_| error.starts_with("--")) {
            return self.report.mentions(&format!("{flag}: "));
        }
        self.config.flags.iter().any(|(flag, value)| {
            let mut paths = value.split(['[', ']', ',', ';']).filter(|path| !path.is_empty());
            paths.any(|path| error.contains(path) && self.report.mentions(&format!("--{flag}: {path}: ")))
        })
    }

    /// Checks that what a start creates can be created.
    fn directories(&mut self, pki: &Pki) {
        let config = self.config;
        let accounts = &config.authentication.service_accounts;
        let lacks_certificate = is_unset(&pki.tls.default.certificate);
        if config.storage.etcd.is_none() {
            self.note(writable(&config.data_dir.join("store"), true).context("--data-dir"));
        }
        if lacks_certificate || accounts.signing_endpoint.is_empty() && lacks_token_key(config, pki) {
            self.note(writable(&config.data_dir.join("pki"), true).context("--data-dir"));
        }
        if let Some(dir) = config.serving.certificate_dir.as_ref().filter(|_| lacks_certificate) {
            self.note(writable(dir, true).context("--cert-dir"));
        }
        if let Some(log) = config.audit.log.as_ref().and_then(|log| log.file.as_ref()) {
            self.note(writable(&log.path, false).context("--audit-log-path"));
        }
        if let Some(socket) = &config.debug_socket {
            let dir = socket.parent().filter(|dir| !is_unset(dir)).unwrap_or(Path::new("."));
            let exists = dir.metadata().with_context(|| dir.display().to_string());
            self.note(exists.and_then(|_| writable(dir, true)).context("--debug-socket-path"));
        }
        if let Some(dir) = config.flags.get("backup-dir").filter(|dir| !dir.is_empty()) {
            self.note(writable(Path::new(dir), true).context("--backup-dir"));
        }
    }

    fn certificates(&mut self, pki: &Pki, egress: &Egress) {
        let config = self.config;
        let has = |files: &CertificateFiles| !is_unset(&files.certificate);
        if has(&pki.tls.default) {
            self.note(Tls::load(pki.tls.clone()).context("TLS"));
        }
        self.note(identity::authorities(config, pki, &self.stop));
        self.note(remotes::kubelets(config, pki, egress, &Registry::new()));
        self.note(remotes::proxy_client(pki));
    }

    /// Builds the authorizers and the admission plugins.
    fn access(&mut self, backing: &Backing, egress: &Egress) {
        let (config, stop, registry) = (self.config, self.stop.clone(), Registry::new());
        let listers = listers(backing);
        let rbac = Arc::new(Rbac::new(&listers));
        let nodes = Arc::new(NodeAuthorizer::new(&listers, &backing.settings.features));
        let build = |config: &Config| {
            authorization::authorizer(config, &rbac, &nodes, &Registry::new(), (SERVER, egress), &stop)
        };
        if !config.authorization.authorizers.is_empty() && self.note(build(config)).is_none() {
            // An error in the ABAC policy hides those of the webhooks.
            let mut others = config.clone();
            others.authorization.policies = None;
            others.authorization.authorizers.retain(|authorizer| authorizer.of_type != AuthorizerType::Abac);
            if others.authorization.has(AuthorizerType::Webhook) {
                self.note(build(&others));
            }
        }
        let (authorizer, mapper): (Arc<dyn auth::Authorizer>, _) = (rbac.clone(), RestMapper(Vec::new()));
        let resolver = listers.services(false, egress.clone());
        let policies = Policies::new(&listers, RestMapper(Vec::new()), authorizer.clone(), resolver);
        // A chain reports only its first broken plugin.
        for configured in &config.admission.configs {
            let manifests = Manifests::new(
                vec![configured.clone()],
                kube_core::resources(),
                &Registry::new(),
                SERVER,
                stop.clone(),
            );
            let plugin = policies.plugin(configured.0, &manifests);
            self.note(plugin.map_err(|why| anyhow::anyhow!("admission plugin {:?}: {why}", configured.0)));
        }
        let manifests = Manifests::new(Vec::new(), Vec::new(), &registry, SERVER, stop.clone());
        let plugins = (&policies, &manifests);
        self.note(admission_chain::chain(config, &listers, &mapper, plugins, (rbac.clone(), &authorizer), &registry));
    }

    /// Builds the token authenticators, the service account keys, and the controllers, which sign with CAs.
    async fn tokens(&mut self, pki: &Pki, backing: &Backing, egress: &Egress) {
        let config = self.config;
        self.note(identity::bearer_tokens(config, &Metrics::new(), (SERVER, egress), &self.stop));
        let is_external = !config.authentication.service_accounts.signing_endpoint.is_empty();
        if is_external || !lacks_token_key(config, pki) {
            self.note(identity::service_accounts(config, pki, &Metrics::new()).await);
        }
        let definitions = Lister::start(apiextensions::row(), backing);
        let (sources, keys) = ((&listers(backing), &definitions, Vec::new()), KeySource::Files(Arc::default()));
        self.note(controllers(config, pki, sources, keys, &Registry::new()));
    }

    /// Builds auditing and tracing.
    fn observers(&mut self, egress: &Egress) {
        let config = self.config;
        if let Some(policy) = &config.audit.policy_file {
            self.note(auditing::read_policy(policy));
            self.note(config.audit.webhook.as_ref().map(|hook| auditing::read_webhook(&hook.file, egress)).transpose());
        } else if config.audit.log.is_some() || config.audit.webhook.is_some() {
            self.report.warning("no requests are audited; set --audit-policy-file");
        }
        self.note(chain::tracing(config, SERVER, egress, &Registry::new()));
    }
}

fn listers(backing: &Backing) -> Listers {
    Listers::idle(&kube_core::resources_as(&backing.settings), backing)
}

/// Returns whether a start would generate the service account signing key.
fn lacks_token_key(config: &Config, pki: &Pki) -> bool {
    let is_given = config.authentication.service_accounts.signing_key.is_some();
    !is_given && pki.service_account_signing_key.as_ref().is_some_and(|key| !key.exists())
}

/// Checks that this user may write a directory or file, or create it with its missing parents.
fn writable(path: &Path, is_directory: bool) -> Result<()> {
    let path = std::path::absolute(path)?;
    let existing = path.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(&path);
    let (shown, is_directory) = (existing.display(), is_directory || existing != path);
    ensure!(existing.is_dir() == is_directory, "{shown} is {}a directory", if is_directory { "not " } else { "" });
    let needed = if is_directory { Access::WRITE_OK | Access::EXEC_OK } else { Access::WRITE_OK };
    access(existing, needed).map_err(|errno| anyhow::anyhow!("cannot write {shown}: {}", plain_io_error(&errno.into())))
}
