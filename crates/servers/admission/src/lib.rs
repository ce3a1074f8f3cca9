//! User-defined admission control: CEL admission policies and admission webhooks.
//!
//! [`Compiler`] turns an expression into a program, or reports upstream's error message. API validation and evaluation
//! use the same compiler.
//!
//! The ValidatingAdmissionPolicy and MutatingAdmissionPolicy plugins ([`Policies`]) share an engine. A `source` holds
//! the compiled policies that have bindings. For each write, the `engine` finds the applicable policies (`matching`),
//! their parameters (`params`) and the objects in the matched version, then evaluates `conditions` and expressions
//! (`activation`). Authorizer checks in expressions go through `authz_cache`. The webhook plugins (`webhook`) match
//! writes with the same engine. Policies and webhooks can also be loaded from files (`manifest`).
//!
//! [`FromCluster`] gives the same plugins to an aggregated API server, which reads its cluster through `mirror`.
//!
//! ```
//! use admission::{Compiler, ExpectedType};
//!
//! let mut compiler = Compiler::new(false, true);
//! compiler.variable("replicas", "object.spec.replicas").unwrap();
//! compiler.compile("variables.replicas <= 5", ExpectedType::Condition).unwrap();
//! let wrong = compiler.compile("variables.replicas", ExpectedType::Message).unwrap_err();
//! assert_eq!(wrong.to_string(), "must evaluate to string but got dyn");
//! ```

mod activation;
mod attributes;
mod authz_cache;
mod cluster;
mod compile;
mod conditions;
mod connect_options;
mod declarations;
mod engine;
mod manifest;
mod matching;
mod mirror;
mod params;
mod patch;
mod policy;
mod rest_mapper;
mod source;
mod webhook;

use std::{collections::HashMap, sync::Arc};

use auth::Authorizer;
pub use cluster::FromCluster;
pub use compile::{CompileError, Compiler, ExpectedType};
use engine::Engine;
pub use manifest::{
    ClientFault, ManifestError, ManifestFault, Manifests, ObjectFault, PluginConfig, SUFFIX as STATIC_SUFFIX,
    StaticOrder,
};
pub use matching::REVIEWS;
use policy::metrics::Metrics;
use registry::{Lister, Listers, Resolver, admission::Admission};
pub use rest_mapper::RestMapper;
use source::{Hook, PolicySource};
pub use webhook::{WebhookInventory, WebhookState};

/// The shared dependencies of the policy and webhook plugins.
pub struct Policies {
    engine: Arc<Engine>,
    listers: HashMap<&'static str, Arc<Lister>>,
    services: Arc<Resolver>,
    validating: Metrics,
    mutating: Metrics,
    webhooks: webhook::Metrics,
    inventory: WebhookInventory,
}

/// The plurals of the kinds that configure policies and webhooks.
const KINDS: [&str; 6] = [
    "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
    "mutatingadmissionpolicies",
    "mutatingadmissionpolicybindings",
    "validatingwebhookconfigurations",
    "mutatingwebhookconfigurations",
];

impl Policies {
    /// Creates the plugins from the built-in groups' listers, all servers' tables, an authorizer and a service
    /// resolver.
    pub fn new(
        listers: &Listers,
        tables: RestMapper,
        authorizer: Arc<dyn Authorizer>,
        services: Arc<Resolver>,
    ) -> Self {
        let own = KINDS.map(|plural| (plural, listers.of("admissionregistration.k8s.io", plural).clone()));
        let namespaces = listers.of("", "namespaces").clone();
        let engine = Engine { tables, cluster: None, namespaces, authorizer, is_offline: false };
        Self::of(engine, HashMap::from(own), services)
    }

    /// Makes the plugins built from now on check manifests in place of serving a cluster. No webhook is called: each
    /// one that matches adds a warning with its name. A refusal by validating policies has a cause for each failure.
    #[doc(hidden)]
    #[must_use]
    pub fn offline(self) -> Self {
        Policies { engine: Arc::new(Engine { is_offline: true, ..Engine::clone(&self.engine) }), ..self }
    }

    /// Creates the plugins whose configuration `listers` has, by plural.
    fn of(engine: Engine, listers: HashMap<&'static str, Arc<Lister>>, services: Arc<Resolver>) -> Self {
        Policies {
            engine: Arc::new(engine),
            listers,
            services,
            webhooks: webhook::Metrics::new(),
            inventory: WebhookInventory::default(),
            validating: Metrics::new("validating"),
            mutating: Metrics::new("mutating"),
        }
    }

    /// Returns the webhooks of the plugins, also of those that are built later.
    pub fn webhook_inventory(&self) -> WebhookInventory {
        self.inventory.clone()
    }

    /// Registers the metrics with the server.
    pub fn register(&self, registry: &prometheus::Registry) {
        self.validating.register(registry);
        self.mutating.register(registry);
        self.webhooks.register(registry);
    }

    /// Builds the plugin `name` with its part of `manifests`; `None` if the name is unknown.
    ///
    /// # Errors
    /// A manifest is invalid.
    pub fn plugin(&self, name: &str, manifests: &Manifests) -> Result<Option<Arc<dyn Admission>>, ManifestError> {
        let lister = |plural: &str| self.listers[plural].clone();
        let selectors = source::selector_support(&self.engine.namespaces);
        let (validating, mutating) = (self.validating.owners.clone(), self.mutating.owners.clone());
        Ok(Some(match name {
            "ValidatingAdmissionPolicy" => Arc::new(policy::validating::Validating {
                source: PolicySource::new(
                    lister("validatingadmissionpolicies"),
                    lister("validatingadmissionpolicybindings"),
                    manifests
                        .of("ValidatingAdmissionPolicy", move |loaded| Hook::all_of(loaded, selectors, &validating))?,
                    self.validating.owners.clone(),
                ),
                engine: self.engine.clone(),
                metrics: self.validating.clone(),
            }),
            "MutatingAdmissionPolicy" => Arc::new(policy::mutating::Mutating {
                source: PolicySource::new(
                    lister("mutatingadmissionpolicies"),
                    lister("mutatingadmissionpolicybindings"),
                    manifests
                        .of("MutatingAdmissionPolicy", move |loaded| Hook::all_of(loaded, selectors, &mutating))?,
                    self.mutating.owners.clone(),
                ),
                engine: self.engine.clone(),
                metrics: self.mutating.clone(),
            }),
            name => {
                let parts = (&self.engine, &self.services, &self.webhooks);
                return webhook::plugin(name, parts, lister, manifests, &self.inventory);
            }
        }))
    }
}
