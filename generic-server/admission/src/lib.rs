//! User-defined admission control: CEL admission policies and admission webhooks.
//!
//! [`Compiler`] turns an expression into a program, or says what is wrong with it in upstream's words; validation of the kinds
//! and evaluation use the same one.
//!
//! The plugins ValidatingAdmissionPolicy and MutatingAdmissionPolicy ([`Policies`]) share an engine. A `source` holds the
//! policies that have bindings, compiled. For a write, the `engine` finds those that are about it (`matching`), their
//! parameters (`params`) and the objects in the version that has matched; then `conditions` are judged and expressions
//! evaluated (`activation`). What an expression asks the authorizer goes through `authz_cache`. The plugins that call
//! webhooks (`webhook`) match writes with the same engine. Both may stand in files, too (`manifest`).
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
mod compile;
mod conditions;
mod declarations;
mod engine;
mod manifest;
mod matching;
mod params;
mod patch;
mod policy;
mod rest_mapper;
mod source;
mod webhook;

use std::{collections::HashMap, sync::Arc};

use auth::Authorizer;
pub use compile::{CompileError, Compiler, ExpectedType};
use engine::Engine;
pub use manifest::{
    ClientFault, ManifestError, ManifestFault, Manifests, ObjectFault, PluginConfig, SUFFIX as STATIC_SUFFIX,
};
use outbound::Resolver;
use policy::metrics::Metrics;
use registry::{Lister, Listers, admission::Admission};
pub use rest_mapper::RestMapper;
use source::{Hook, PolicySource};

/// The shared dependencies of the policy and webhook plugins.
pub struct Policies {
    engine: Arc<Engine>,
    listers: HashMap<&'static str, Arc<Lister>>,
    services: Arc<Resolver>,
    validating: Metrics,
    mutating: Metrics,
    webhooks: webhook::Metrics,
}

/// The plurals of the kinds that policies and webhooks are made of.
const KINDS: [&str; 6] = [
    "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
    "mutatingadmissionpolicies",
    "mutatingadmissionpolicybindings",
    "validatingwebhookconfigurations",
    "mutatingwebhookconfigurations",
];

impl Policies {
    /// With the listers of the built-in groups, the tables of all servers, who is asked what users
    /// may do, and who knows where services are.
    pub fn new(
        listers: &Listers,
        tables: RestMapper,
        authorizer: Arc<dyn Authorizer>,
        services: Arc<Resolver>,
    ) -> Self {
        let own = KINDS.map(|plural| (plural, listers.of("admissionregistration.k8s.io", plural).clone()));
        Policies {
            engine: Arc::new(Engine { tables, namespaces: listers.of("", "namespaces").clone(), authorizer }),
            listers: HashMap::from(own),
            services,
            webhooks: webhook::Metrics::new(),
            validating: Metrics::new("validating"),
            mutating: Metrics::new("mutating"),
        }
    }

    /// Adds what is counted to what the server shows.
    pub fn register(&self, registry: &prometheus::Registry) {
        self.validating.register(registry);
        self.mutating.register(registry);
        self.webhooks.register(registry);
    }

    /// The plugin called `name`, with what it reads of `manifests`; `None` if it is none of these.
    ///
    /// # Errors
    /// What is wrong with a manifest.
    pub fn plugin(&self, name: &str, manifests: &Manifests) -> Result<Option<Arc<dyn Admission>>, ManifestError> {
        let lister = |plural: &str| self.listers[plural].clone();
        let selectors = source::selector_support(&self.listers[KINDS[0]]);
        Ok(Some(match name {
            "ValidatingAdmissionPolicy" => Arc::new(policy::validating::Validating {
                source: PolicySource::new(
                    lister("validatingadmissionpolicies"),
                    lister("validatingadmissionpolicybindings"),
                    manifests.of("ValidatingAdmissionPolicy", move |loaded| Hook::all_of(loaded, selectors))?,
                ),
                engine: self.engine.clone(),
                metrics: self.validating.clone(),
            }),
            "MutatingAdmissionPolicy" => Arc::new(policy::mutating::Mutating {
                source: PolicySource::new(
                    lister("mutatingadmissionpolicies"),
                    lister("mutatingadmissionpolicybindings"),
                    manifests.of("MutatingAdmissionPolicy", move |loaded| Hook::all_of(loaded, selectors))?,
                ),
                engine: self.engine.clone(),
                metrics: self.mutating.clone(),
            }),
            name => {
                let parts = (&self.engine, &self.services, &self.webhooks);
                return webhook::plugin(name, parts, lister, manifests);
            }
        }))
    }
}
