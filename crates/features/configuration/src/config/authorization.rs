//! Configuration of authorizers.

use std::{path::PathBuf, time::Duration};

use apimachinery::go_text::quote;
use auth::Verdict;
use authz::{
    Conditions, ReviewVersion, WebhookSettings,
    config::{self, AuthorizationRules, AuthorizerConfig, AuthorizerType},
};
use cel::SelectorSupport;
use flags::Parsed;
use registry::features::{FeatureGate, GateState};

use super::{Findings, values};

/// Authorization settings.
#[derive(Clone, Debug)]
pub struct Authorization {
    /// The authorizers, in evaluation order; never empty in a valid configuration.
    pub authorizers: Vec<AuthorizerConfig>,
    /// `--authorization-config` and its content, if used instead of flags.
    pub file: Option<(PathBuf, Vec<u8>)>,
    /// `--authorization-policy-file`: the ABAC policy.
    pub policies: Option<PathBuf>,
    /// Whether authorizers receive selectors.
    pub selectors: SelectorSupport,
}

/// Flags that cannot be combined with a configuration file.
const FLAGS: [&str; 5] = [
    "authorization-mode",
    "authorization-webhook-config-file",
    "authorization-webhook-version",
    "authorization-webhook-cache-authorized-ttl",
    "authorization-webhook-cache-unauthorized-ttl",
];

/// Timeout for a webhook configured by flags.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// Adds this `--authorization-mode` to a command line that chooses no authorizer.
pub fn or_authorization_mode(flags: &Parsed, mode: &str) -> Parsed {
    let has_chosen = flags.is_given("authorization-mode") || !flags.text("authorization-config").is_empty();
    flags.with_arguments(flags.arguments().chain((!has_chosen).then_some(("authorization-mode", mode))))
}

impl Authorization {
    pub(super) fn from_flags(flags: &Parsed, features: &GateState, findings: &mut Findings) -> Self {
        let policies = findings.file(flags, "authorization-policy-file");
        let selectors = SelectorSupport::of(features.enabled(FeatureGate::AuthorizeWithSelectors));
        let authorization = match findings.file(flags, "authorization-config") {
            Some(path) => Self::from_file(path, flags, selectors, findings),
            None => {
                let authorizers = from_modes(flags, policies.is_some(), findings);
                Self { authorizers, file: None, policies: None, selectors }
            }
        };
        if authorization.has(AuthorizerType::Abac) && authorization.file.is_some() && policies.is_none() {
            findings.error("authorization-mode ABAC's authorization policy file not passed");
        }
        Self { policies, ..authorization }
    }

    /// Returns whether there is an authorizer of this type.
    pub(crate) fn has(&self, of_type: AuthorizerType) -> bool {
        self.authorizers.iter().any(|authorizer| authorizer.of_type == of_type)
    }

    fn from_file(path: PathBuf, flags: &Parsed, selectors: SelectorSupport, findings: &mut Findings) -> Self {
        if FLAGS.iter().any(|flag| flags.is_given(flag)) {
            findings.error(
                "--authorization-config can not be specified when --authorization-mode or --authorization-webhook-* flags are \
                 defined",
            );
        }
        let content = reload::read(&path).unwrap_or_default(); // open errors are already reported
        generic_server::config_files::warn_of_skipped(&path, &content);
        let rules = AuthorizationRules { selectors, ..AuthorizationRules::default() };
        let authorizers = config::read(&content, &rules).unwrap_or_else(|why| {
            findings.error(format!("--authorization-config: {}: {why}", path.display()));
            Vec::new()
        });
        Self { authorizers, file: Some((path, content)), policies: None, selectors }
    }
}

/// Returns the distinct authorizers in `--authorization-mode`.
fn from_modes(flags: &Parsed, has_policies: bool, findings: &mut Findings) -> Vec<AuthorizerConfig> {
    let names = flags.list("authorization-mode");
    let kubeconfig = findings.file(flags, "authorization-webhook-config-file");
    let has = |mode: AuthorizerType| names.iter().any(|name| name == mode.name());
    let mut authorizers = Vec::new();
    for (at, name) in names.iter().enumerate() {
        if names[..at].contains(name) {
            findings
                .error(format!("authorization-mode {names:?} has mode specified more than once").replace(", ", " "));
            continue;
        }
        match AuthorizerType::of_name(name) {
            None => findings.error(format!("authorization-mode {} is not a valid mode", quote(name))),
            Some(AuthorizerType::Webhook) => authorizers.extend(webhook(flags, kubeconfig.clone(), findings)),
            Some(of_type) => authorizers.push(AuthorizerConfig::of(of_type)),
        }
    }
    if names.is_empty() && flags.is_given("authorization-mode") {
        findings.error("at least one authorization-mode must be passed");
    }
    match (has(AuthorizerType::Abac), has_policies) {
        (true, false) => findings.error("authorization-mode ABAC's authorization policy file not passed"),
        (false, true) => findings.error("cannot specify --authorization-policy-file without mode ABAC"),
        _ => {}
    }
    if kubeconfig.is_some() && !has(AuthorizerType::Webhook) {
        findings.error("cannot specify --authorization-webhook-config-file without mode Webhook");
    }
    authorizers
}

/// Returns the webhook configured by flags.
fn webhook(flags: &Parsed, kubeconfig: Option<PathBuf>, findings: &mut Findings) -> Option<AuthorizerConfig> {
    let name = flags.text("authorization-webhook-version");
    let version = ReviewVersion::of_name(&name);
    if version.is_none() {
        findings.error(format!(
            "unsupported webhook authorizer version {}, supported versions are \"v1\", \"v1beta1\"",
            quote(&name)
        ));
    }
    if kubeconfig.is_none() {
        findings.error("authorization-mode Webhook's authorization config file not passed");
    }
    let (authorized_ttl, unauthorized_ttl) = values::authorization_ttls(flags, findings);
    let settings = WebhookSettings {
        name: "default".into(),
        authorized_ttl,
        unauthorized_ttl,
        timeout: WEBHOOK_TIMEOUT,
        version: version?,
        on_failure: Verdict::NoOpinion,
        conditions: Conditions::default(),
    };
    let webhook = Some((settings, kubeconfig?));
    Some(AuthorizerConfig { of_type: AuthorizerType::Webhook, name: "default".into(), webhook })
}
