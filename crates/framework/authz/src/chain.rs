//! The ordered authorizer chain, built from the configuration and rebuilt when it changes.

use std::sync::Arc;

use apimachinery::{Str, compatibility::Change};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision, Mode, SystemMasters, User, UserRules, Verdict};
use cel::SelectorSupport;
use net::Dial;
use outbound::{KubeconfigError, KubeconfigWebhook};

use super::{
    Abac, AuthorizerMetrics, WebhookAuthorizer,
    config::{self, AuthorizationConfigError, AuthorizationRules, AuthorizerConfig, AuthorizerType},
    metrics::Decisions,
};

/// An error building the configured authorizers. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum AuthorizersError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] AuthorizationConfigError),
    /// An authorizer type that can only be enabled at startup.
    #[error("authorizer type {} is not allowed if it was not enabled at initial server startup", .0.name())]
    NotBegun(AuthorizerType),
    /// A webhook has no connection settings.
    #[error("a Webhook authorizer has no webhook configuration")]
    NoWebhook,
    /// A webhook's kubeconfig file is invalid.
    #[error(transparent)]
    Kubeconfig(#[from] KubeconfigError),
}

/// The authorizers and dependencies that persist across configuration reloads.
pub struct Authorizers {
    /// The Node authorizer.
    pub node: Arc<dyn Authorizer>,
    /// The RBAC authorizer.
    pub rbac: Arc<dyn Authorizer>,
    /// Receives each chain that is built, without RBAC.
    pub without_rbac: Arc<ArcSwap<SystemMasters>>,
    /// The ABAC authorizer, if there are policies.
    pub abac: Option<Arc<Abac>>,
    /// The dialer for webhooks; `None` uses the default.
    pub dial: Option<Dial>,
    /// The metrics for all authorizers.
    pub metrics: AuthorizerMetrics,
}

impl Authorizers {
    /// Builds the chain: system:masters first, then the configured authorizers.
    ///
    /// # Errors
    /// A kubeconfig file is invalid.
    pub fn build(&self, configured: &[AuthorizerConfig]) -> Result<SystemMasters, AuthorizersError> {
        let mut all: Vec<Arc<dyn Authorizer>> = Vec::new();
        let mut without_rbac = Vec::new();
        for one in configured {
            let authorizer = self.one(one)?;
            if one.of_type != AuthorizerType::Rbac {
                without_rbac.push(authorizer.clone());
            }
            all.push(Arc::new(Counted {
                authorizer,
                name: one.name.clone(),
                decisions: self.metrics.decisions(one.of_type.name(), &one.name),
            }));
        }
        self.without_rbac.store(Arc::new(SystemMasters(without_rbac)));
        Ok(SystemMasters(all))
    }

    fn one(&self, configured: &AuthorizerConfig) -> Result<Arc<dyn Authorizer>, AuthorizersError> {
        Ok(match configured.of_type {
            AuthorizerType::AlwaysAllow => Arc::new(Mode::AlwaysAllow),
            AuthorizerType::AlwaysDeny => Arc::new(Mode::AlwaysDeny),
            AuthorizerType::Node => self.node.clone(),
            AuthorizerType::Rbac => self.rbac.clone(),
            AuthorizerType::Abac => self.abac.clone().ok_or(AuthorizersError::NotBegun(AuthorizerType::Abac))?,
            AuthorizerType::Webhook => {
                let (settings, file) = configured.webhook.as_ref().ok_or(AuthorizersError::NoWebhook)?;
                let webhook = KubeconfigWebhook::load_through(file, self.dial.as_ref())?;
                Arc::new(WebhookAuthorizer::new(settings.clone(), webhook, &self.metrics))
            }
        })
    }
}

/// An authorizer whose decisions are counted, and whose reasons for having no opinion carry its name.
struct Counted {
    authorizer: Arc<dyn Authorizer>,
    name: Str,
    decisions: Decisions,
}

#[async_trait]
impl Authorizer for Counted {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let mut decision = self.authorizer.authorize(attributes).await;
        self.decisions.count(decision.verdict);
        let has_reason_to_pass = decision.verdict == Verdict::NoOpinion && !decision.reason.is_empty();
        if has_reason_to_pass && Change::NamedRefusalReasons.applies() {
            decision.reason = format!("{}: {}", self.name, decision.reason).into();
        }
        decision
    }

    async fn reconsider(&self, attributes: &Attributes<'_>) -> Option<Decision> {
        self.authorizer.reconsider(attributes).await.inspect(|decision| self.decisions.count(decision.verdict))
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        self.authorizer.rules_of(user, namespace).await
    }
}

/// An authorizer chain that is reloaded when its configuration file changes.
pub struct ReloadableAuthorizer {
    authorizers: Authorizers,
    /// The validation rules, including the startup types that must remain.
    rules: AuthorizationRules,
    current: ArcSwap<SystemMasters>,
}

impl ReloadableAuthorizer {
    /// Builds the configured authorizers. The selector setting applies to reloaded configurations.
    ///
    /// # Errors
    /// A kubeconfig file is invalid.
    pub fn new(
        authorizers: Authorizers,
        configured: &[AuthorizerConfig],
        selectors: SelectorSupport,
    ) -> Result<Self, AuthorizersError> {
        let current = ArcSwap::from_pointee(authorizers.build(configured)?);
        let mut required: Vec<AuthorizerType> = configured.iter().map(|authorizer| authorizer.of_type).collect();
        required.retain(|of_type| *of_type != AuthorizerType::Webhook);
        required.sort_by_key(|of_type| of_type.name());
        Ok(ReloadableAuthorizer { authorizers, rules: AuthorizationRules { required, selectors }, current })
    }

    /// Switches to new file contents. In-flight checks finish with the old configuration.
    ///
    /// # Errors
    /// The configuration is invalid. The old one stays in use.
    pub fn replace(&self, content: &[u8]) -> Result<(), AuthorizersError> {
        let configured = config::read(content, &self.rules)?;
        for of_type in [AuthorizerType::Node, AuthorizerType::Rbac] {
            if configured.iter().any(|one| one.of_type == of_type) && !self.rules.required.contains(&of_type) {
                return Err(AuthorizersError::NotBegun(of_type));
            }
        }
        self.current.store(Arc::new(self.authorizers.build(&configured)?));
        Ok(())
    }
}

#[async_trait]
impl Authorizer for ReloadableAuthorizer {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let current = self.current.load_full();
        current.authorize(attributes).await
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        let current = self.current.load_full();
        current.rules_of(user, namespace).await
    }
}

/// A view of a chain that stops at the first authorizer that fails, and returns its error.
///
/// A new request goes on to the next authorizer, whose denial hides the error. That denial must not end an open stream,
/// which the failing authorizer may still allow.
pub struct StopAtError(pub Arc<ReloadableAuthorizer>);

#[async_trait]
impl Authorizer for StopAtError {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let current = self.0.current.load_full();
        let strict = current.0.iter().map(|one| Arc::new(DenyOnError(one.clone())) as Arc<dyn Authorizer>);
        let chain = SystemMasters(strict.collect());
        chain.authorize(attributes).await
    }
}

/// Makes an authorizer's error end the chain, as the failure policy `Deny` does.
struct DenyOnError(Arc<dyn Authorizer>);

#[async_trait]
impl Authorizer for DenyOnError {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let mut decision = self.0.authorize(attributes).await;
        if decision.verdict == Verdict::NoOpinion && decision.error.is_some() {
            decision.verdict = Verdict::Deny;
        }
        decision
    }

    async fn reconsider(&self, attributes: &Attributes<'_>) -> Option<Decision> {
        self.0.reconsider(attributes).await
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::request::{Query, resolve};
    use prometheus::Registry;

    use super::*;

    const HEAD: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthorizationConfiguration\nauthorizers:\n";

    fn authorizers() -> Authorizers {
        Authorizers {
            dial: None,
            node: Arc::new(Mode::AlwaysDeny),
            rbac: Arc::new(Mode::AlwaysDeny),
            without_rbac: Arc::new(ArcSwap::from_pointee(SystemMasters(Vec::new()))),
            abac: None,
            metrics: AuthorizerMetrics::new(&Registry::new()),
        }
    }

    #[tokio::test]
    async fn a_wrong_file_leaves_the_old_one_in_use() {
        let begun = [AuthorizerConfig::of(AuthorizerType::Rbac)];
        let reloadable = ReloadableAuthorizer::new(authorizers(), &begun, SelectorSupport::On).expect("valid");
        let allowed = async || {
            let info = resolve("GET", "/healthz", &Query::default());
            reloadable.authorize(&Attributes { user: &User::anonymous(), info: &info }).await.is_allowed()
        };
        let replace = |lines: &str| {
            let replaced = reloadable.replace(format!("{HEAD}{lines}").as_bytes());
            replaced.map_err(|why| why.to_string())
        };
        assert!(!allowed().await);
        assert_eq!(replace("- {type: RBAC, name: rbac}\n- {type: AlwaysAllow, name: alwaysallow}"), Ok(()));
        assert!(allowed().await);
        let missing = replace("- {type: AlwaysDeny, name: alwaysdeny}");
        assert_eq!(missing, Err("missing required types: [RBAC]".to_owned()));
        let node = replace("- {type: RBAC, name: rbac}\n- {type: Node, name: node}");
        let why = "authorizer type Node is not allowed if it was not enabled at initial server startup";
        assert_eq!(node, Err(why.to_owned()));
        assert!(allowed().await);
        assert_eq!(replace("- {type: RBAC, name: rbac}"), Ok(()));
        assert!(!allowed().await);
    }
}
