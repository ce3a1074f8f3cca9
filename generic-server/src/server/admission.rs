//! The admission chain of the groups' resources.

use std::sync::Arc;

use apimachinery::request::{Verb, Verbs};
use arc_swap::ArcSwap;
use auth::Authorizer;
use outbound::ClusterClient;
use registry::{
    admission::{Admission, AdmissionMetrics, Chain},
    resource::Resource,
};

use super::{ServerError, builder::Front};
use crate::{
    delegated::{self, DelegationError, NamespaceLifecycle},
    options::Options,
    table::ResourceTable,
    tasks::Task,
};

/// The verbs that go through admission.
const WRITES: [Verb; 4] = [Verb::Create, Verb::Update, Verb::Patch, Verb::Delete];

/// Admission plugins that need the server's cluster, and so are built when the server starts. `admission::FromCluster`
/// is such a set.
pub trait PluginSet: Send + Sync {
    /// Returns the names of the plugins, as the flags have them.
    fn names(&self) -> Vec<&'static str>;

    /// Builds the enabled plugins. It is not called if there are none.
    fn start(&self, context: PluginContext<'_>) -> StartedPlugins;
}

/// The choice that the cluster's admission policies and webhooks do not apply to a server's resources.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoClusterPolicies;

impl PluginSet for NoClusterPolicies {
    fn names(&self) -> Vec<&'static str> {
        Vec::new()
    }

    fn start(&self, _context: PluginContext<'_>) -> StartedPlugins {
        StartedPlugins::default()
    }
}

/// What a [`PluginSet`] starts with.
#[non_exhaustive]
pub struct PluginContext<'a> {
    /// The names of its plugins that are not disabled.
    pub enabled: Vec<&'static str>,
    /// A client of the cluster, as the server's own user.
    pub cluster: ClusterClient,
    /// The authorizer of the server's requests.
    pub authorizer: Arc<dyn Authorizer>,
    /// The resources of each server in the chain. They are filled before the first request.
    #[doc(hidden)]
    pub tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    /// The server's metrics.
    pub registry: &'a prometheus::Registry,
}

/// What a [`PluginSet`] adds to a server.
#[derive(Default)]
#[non_exhaustive]
pub struct StartedPlugins {
    /// The plugins by name, in the order in which they run.
    pub plugins: Vec<(&'static str, Arc<dyn Admission>)>,
    /// Background tasks, which `/readyz` waits for.
    pub tasks: Vec<Task>,
}

impl Front {
    /// Checks that a server which asks a cluster about its callers does not skip that cluster's policies by omission.
    pub(super) fn check_policy_choice<'a>(
        &self,
        mut rows: impl Iterator<Item = &'a Resource>,
    ) -> Result<(), ServerError> {
        let delegates = self.authorizer.is_none() || self.authentication.is_none() && self.authenticators.is_empty();
        if !delegates || self.plugin_set.is_some() {
            return Ok(());
        }
        let writes = |verbs: Verbs| WRITES.into_iter().any(|verb| verbs.contains(verb));
        match rows.find(|row| writes(row.verbs) || row.subresources.iter().any(|sub| writes(sub.verbs))) {
            Some(row) => Err(ServerError::PoliciesNotChosen { resource: row.qualified().to_string() }),
            None => Ok(()),
        }
    }

    /// Returns the chain and its tasks. NamespaceLifecycle is in it if any resource `needs_namespaces`.
    pub(super) fn take_admission(
        &mut self,
        needs_namespaces: bool,
        authorizer: &Arc<dyn Authorizer>,
        tables: &[Arc<ArcSwap<ResourceTable>>],
        registry: &prometheus::Registry,
    ) -> Result<(Arc<dyn Admission>, Vec<Task>), ServerError> {
        let (mut plugins, set, options) = (std::mem::take(&mut self.admission), self.plugin_set.take(), &self.options);
        let mut enabled = set.as_ref().map(|set| set.names()).unwrap_or_default();
        let own = plugins.iter().map(|(name, _)| *name);
        check_names(options, &own.chain(enabled.clone()).chain([NamespaceLifecycle::NAME]).collect::<Vec<_>>())?;
        let is_enabled = |name: &str| !options.disabled_admission_plugins.iter().any(|disabled| disabled == name);
        plugins.retain(|(name, _)| is_enabled(name));
        enabled.retain(|name| is_enabled(name));

        let connect = || delegated::connect("kubeconfig", options.kubeconfig.as_ref());
        let mut tasks = Vec::new();
        if let Some(set) = set.filter(|_| !enabled.is_empty()) {
            let cluster = connect().map_err(|error| match error {
                DelegationError::NoCluster(_) => DelegationError::NoClusterForPlugins(enabled.join(", ")),
                error => error,
            })?;
            let (authorizer, tables) = (authorizer.clone(), tables.to_vec());
            let started = set.start(PluginContext { enabled, cluster, authorizer, tables, registry });
            plugins.extend(started.plugins);
            tasks = started.tasks;
        }
        if needs_namespaces && is_enabled(NamespaceLifecycle::NAME) {
            plugins.insert(0, (NamespaceLifecycle::NAME, Arc::new(NamespaceLifecycle(connect()?))));
        }
        let metrics = (!plugins.is_empty()).then(|| AdmissionMetrics::new(registry));
        Ok((Arc::new(Chain::new(plugins, metrics.as_ref())), tasks))
    }
}

/// Checks that the flags name only these plugins, and none of them in both.
fn check_names(options: &Options, known: &[&str]) -> Result<(), ServerError> {
    let (enabled, disabled) = (&options.enabled_admission_plugins, &options.disabled_admission_plugins);
    if let Some(unknown) = disabled.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(ServerError::UnknownPlugin(unknown.clone()));
    }
    enabled.iter().try_for_each(|name| {
        let reason = match () {
            () if !known.contains(&name.as_str()) => "this server has no such plugin",
            () if disabled.contains(name) => "--disable-admission-plugins names it too",
            () => return Ok(()),
        };
        Err(ServerError::CannotEnablePlugin { name: name.clone(), reason })
    })
}
