//! What exists only for programs that were written against a release.
#![allow(deprecated, reason = "these items use each other")]

use std::sync::Arc;

use admission::RestMapper;
use apimachinery::Value;
use auth::Authorizer;
use generic_server::server::GenericServer;
use registry::{
    Listers,
    admission::{Admission, OwnChain},
    features::Features,
};

use crate::{
    admission::{
        EventLimit, ImagePolicySettings, LimitedResource, NodeSelectorSettings, PluginConfigError, PluginContext,
        PluginOptions, PodSecuritySettings, TolerationSettings, build_plugin,
    },
    groups::apiserverinternal::StorageVersionPublisher,
    server::{BuildError, CoreOptions, KubeCore, Reloads, build_with_authorities},
};

/// Builds the server.
///
/// # Errors
/// See [`BuildError`].
#[deprecated(note = "use `build_with_authorities`")]
pub fn build(options: CoreOptions<'_>) -> Result<KubeCore, BuildError> {
    build_reloading(options, Reloads::default())
}

/// Builds the server, which follows changes of CAs.
///
/// # Errors
/// See [`BuildError`].
#[deprecated(note = "use `build_with_authorities`")]
pub fn build_reloading(options: CoreOptions<'_>, reloads: Reloads<'_>) -> Result<KubeCore, BuildError> {
    build_with_authorities(options, reloads, None)
}

impl StorageVersionPublisher {
    /// Returns a server that answers 503 to writes of a resource whose version is not published yet, and passes all
    /// else to `delegate`.
    #[deprecated(note = "use `guarding`")]
    pub fn guard(&self, delegate: Arc<GenericServer>) -> Arc<GenericServer> {
        self.guarding(delegate).build()
    }
}

/// The settings of the admission plugins.
#[derive(Clone, Debug, Default)]
#[deprecated(note = "use `PluginOptions`")]
pub struct PluginSettings {
    /// How long pods stay on a node that is not ready, in seconds.
    pub not_ready_toleration_seconds: i64,
    /// How long pods stay on a node that cannot be reached, in seconds.
    pub unreachable_toleration_seconds: i64,
    /// Resources that may only be consumed under a covering quota.
    pub limited_resources: Vec<LimitedResource>,
    /// Pod security defaults for namespaces that specify none.
    pub pod_security: PodSecuritySettings,
    /// The node selectors for each namespace's pods.
    pub node_selectors: NodeSelectorSettings,
    /// Toleration defaults for namespaces that specify none.
    pub tolerations: TolerationSettings,
    /// Event rate limits, required by EventRateLimit.
    pub event_limits: Option<Vec<EventLimit>>,
    /// The image policy backend, required by ImagePolicyWebhook.
    pub image_policy: Option<ImagePolicySettings>,
    /// The feature gates.
    pub features: Features,
}

impl PluginSettings {
    /// Like [`PluginOptions::configure`].
    ///
    /// # Errors
    /// The configuration is invalid.
    pub fn configure(&mut self, plugin: &str, config: &Value) -> Result<bool, PluginConfigError> {
        let mut options = PluginOptions::from(self.clone());
        let is_used = options.configure(plugin, config)?;
        *self = options.into();
        Ok(is_used)
    }
}

impl From<PluginOptions> for PluginSettings {
    fn from(options: PluginOptions) -> Self {
        Self {
            not_ready_toleration_seconds: options.not_ready_toleration_seconds,
            unreachable_toleration_seconds: options.unreachable_toleration_seconds,
            limited_resources: options.limited_resources,
            pod_security: options.pod_security,
            node_selectors: options.node_selectors,
            tolerations: options.tolerations,
            event_limits: options.event_limits,
            image_policy: options.image_policy,
            features: options.features,
        }
    }
}

impl From<PluginSettings> for PluginOptions {
    fn from(settings: PluginSettings) -> Self {
        Self {
            not_ready_toleration_seconds: settings.not_ready_toleration_seconds,
            unreachable_toleration_seconds: settings.unreachable_toleration_seconds,
            limited_resources: settings.limited_resources,
            pod_security: settings.pod_security,
            node_selectors: settings.node_selectors,
            tolerations: settings.tolerations,
            event_limits: settings.event_limits,
            image_policy: settings.image_policy,
            features: settings.features,
        }
    }
}

/// The dependencies of the admission plugins.
#[deprecated(note = "use `PluginContext`")]
pub struct Surroundings<'a> {
    /// The listers that plugins read from.
    pub listers: &'a Listers,
    /// The admission chain that the plugins will belong to, used for their own writes.
    pub chain: OwnChain,
    /// The authorizer for permission checks.
    pub authorizer: &'a Arc<dyn Authorizer>,
    /// All served resources.
    pub tables: &'a RestMapper,
    /// The plugin configuration.
    pub settings: &'a PluginSettings,
}

/// Like [`build_plugin`].
#[deprecated(note = "use `build_plugin`")]
pub fn plugin(name: &str, surroundings: &Surroundings<'_>) -> Option<Arc<dyn Admission>> {
    let Surroundings { listers, chain, authorizer, tables, settings } = surroundings;
    let options = PluginOptions::from((*settings).clone());
    build_plugin(name, &PluginContext::new(listers, chain.clone(), authorizer, tables, &options))
}
