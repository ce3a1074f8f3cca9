//! The webhooks of all configurations, ordered by configuration name, then by position in the configuration.
//!
//! They are read from the watch cache, so a configuration takes effect on the first request after it is written. A
//! webhook keeps its connections while its configuration is unchanged.

use std::{collections::HashMap, sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    meta::{Meta, status::Status},
};
use arc_swap::ArcSwapOption;
use cel::SelectorSupport;
use generic_server::offload;
use histograms::owned::{Owner, Owners};
use outbound::WebhookUsers;
use registry::{Derived, Lister, Resolver, features::FeatureGate, resource::Resource};
use storage::cache::{Object, Snapshot};
use tokio::sync::Mutex;

use crate::{
    conditions::Conditions,
    manifest,
    manifest::{Loaded, Static, StaticOrder},
    matching::{Matches, is_configuration, is_review},
    source::agree_in,
    webhook::review::Version,
};

/// The default webhook timeout.
const TIMEOUT: Duration = Duration::from_secs(10);

/// One webhook.
pub(super) struct Hook {
    pub(super) name: Str,
    /// The configuration's name.
    pub(super) configuration: Str,
    /// The configuration name, the webhook name, and its index among webhooks of that name; prefixed with `manifest/`
    /// if loaded from a file.
    pub(super) key: String,
    pub(super) matches: Matches,
    pub(super) conditions: Conditions,
    /// Whether a failed call rejects the write.
    pub(super) fail: bool,
    /// Whether it may be called for dry runs.
    pub(super) allows_dry_run: bool,
    /// Whether it is reinvoked if others later change the object.
    pub(super) again: bool,
    pub(super) timeout: Duration,
    /// The first review version that both sides support.
    pub(super) review: Option<Version>,
    pub(super) client: outbound::Webhook,
    /// Its recent calls. A failure is a slow one.
    pub(super) latencies: histograms::recent::Outcomes,
    pub(super) crashes: super::crashes::Crashes,
    _series: Owner,
}

impl Hook {
    fn of(webhook: &Value, configuration: &str, key: String, callers: &Callers) -> Self {
        let text = |name: &str| webhook.str_at(&[name]);
        let versions = webhook.get("admissionReviewVersions").and_then(Value::as_array).unwrap_or_default();
        let seconds = webhook.get("timeoutSeconds").and_then(Value::as_i64).and_then(|s| u64::try_from(s).ok());
        let name = text("name").unwrap_or_default();
        Hook {
            name: name.into(),
            configuration: configuration.into(),
            key,
            matches: Matches::of_webhook(webhook),
            conditions: Conditions::of(webhook, false, callers.selectors),
            fail: text("failurePolicy") != Some("Ignore"),
            allows_dry_run: matches!(text("sideEffects"), Some("None" | "NoneOnDryRun")),
            again: text("reinvocationPolicy") == Some("IfNeeded"),
            timeout: seconds.map_or(TIMEOUT, Duration::from_secs),
            review: versions.iter().filter_map(Value::as_str).find_map(Version::of),
            latencies: histograms::recent::Outcomes::default(),
            crashes: Default::default(),
            client: outbound::Webhook::of_config_as(
                webhook.get("clientConfig").unwrap_or(&Value::Null),
                callers.services.clone(),
                callers.users.as_deref(),
            ),
            _series: callers.owners.add(&[name]),
        }
    }

    /// Builds the webhooks from manifests.
    pub(super) fn all_of_files(loaded: &Loaded, callers: &Callers) -> Vec<Arc<Hook>> {
        loaded.objects.iter().flat_map(|configuration| Hook::all_of(configuration, "manifest/", callers)).collect()
    }

    /// Builds the webhooks of a configuration. `place` is the key prefix for its source.
    fn all_of(configuration: &Value, place: &str, callers: &Callers) -> Vec<Arc<Hook>> {
        let name = Meta::of(configuration).name();
        let webhooks = configuration.get("webhooks").and_then(Value::as_array).unwrap_or_default();
        let mut places: HashMap<&str, usize> = HashMap::new();
        let hooks = webhooks.iter().filter_map(|webhook| {
            let own = webhook.str_at(&["name"]).unwrap_or_default();
            let number = places.entry(own).or_default();
            *number += 1;
            let key = format!("{place}{name}/{own}/{}", *number - 1);
            // A webhook without rules matches nothing.
            let has_rules = webhook.get("rules").and_then(Value::as_array).is_some_and(|rules| !rules.is_empty());
            has_rules.then(|| Arc::new(Hook::of(webhook, name, key, callers)))
        });
        hooks.collect()
    }
}

/// The dependencies for calling webhooks.
#[derive(Clone)]
pub(super) struct Callers {
    pub(super) services: Arc<Resolver>,
    /// The credentials for calling webhooks; `None` for anonymous calls.
    pub(super) users: Option<Arc<WebhookUsers>>,
    /// Whether their conditions can authorize with selectors.
    pub(super) selectors: SelectorSupport,
    /// The owners of metric series.
    pub(super) owners: Owners,
}

/// The webhooks of one configuration kind.
pub(super) struct WebhookSource {
    configurations: Arc<Lister>,
    /// The webhooks from manifests.
    files: Option<Arc<Static<Arc<Hook>>>>,
    order: StaticOrder,
    callers: Callers,
    state: ArcSwapOption<State>,
    /// The parsed configurations. Held while they are read, so that each is read once.
    parsed: Mutex<Derived<Read>>,
}

type Hooks = Arc<Vec<Arc<Hook>>>;

/// A snapshot of the cache and manifests, and the webhooks built from it.
struct State {
    snapshot: Snapshot,
    files: Option<Hooks>,
    hooks: Hooks,
}

/// A parsed configuration, with the last stored object that had its webhooks.
struct Read {
    object: Arc<Object>,
    hooks: Vec<Arc<Hook>>,
}

impl WebhookSource {
    pub(super) fn new(
        configurations: Arc<Lister>,
        callers: Callers,
        files: Option<Arc<Static<Arc<Hook>>>>,
        order: StaticOrder,
    ) -> Self {
        WebhookSource { configurations, files, order, callers, state: ArcSwapOption::empty(), parsed: Mutex::default() }
    }

    /// Returns the webhooks that may apply to writes of a row, in the order of calls; `None` if there are none. Only
    /// manifest webhooks apply to admission configuration, to prevent lockout.
    ///
    /// # Errors
    /// 503 until the caches have synced, and while a configuration is unreadable.
    pub(super) async fn hooks(&self, row: &Resource) -> Result<Option<Hooks>, Status> {
        if is_review(row)
            && self.configurations.settings().features.enabled(FeatureGate::ExcludeAdmissionWebhookVirtualResources)
        {
            return Ok(None);
        }
        let files = manifest::current(self.files.as_ref());
        if is_configuration(row) {
            return Ok(files);
        }
        let snapshot = self.configurations.synced().await?;
        if snapshot.is_empty() {
            // Release the connections of deleted webhooks.
            if self.state.load().is_some() {
                self.state.store(None);
                *self.parsed.lock().await = Derived::default();
            }
            return Ok(files);
        }
        let hooks = self.of(&snapshot, files).await?;
        // Otherwise a webhook's service would seem to be missing, and a webhook that may fail would be skipped.
        let services = self.callers.services.ready().await;
        services.map_err(|error| {
            Status::service_unavailable(format!("cannot read services: {error}")).with_retry_after(1)
        })?;
        Ok((!hooks.is_empty()).then_some(hooks))
    }

    /// Returns every webhook in effect, without waiting for the cache.
    pub(super) async fn all(&self) -> Result<Hooks, Status> {
        let snapshot =
            self.configurations.cache().synced().map_err(|why| Status::service_unavailable(why.to_string()))?;
        self.of(&snapshot, manifest::current(self.files.as_ref())).await
    }

    /// Returns the kind of the configurations.
    pub(super) fn kind(&self) -> &Str {
        &self.configurations.row.kind
    }

    async fn of(&self, snapshot: &Snapshot, files: Option<Hooks>) -> Result<Hooks, Status> {
        let as_pointer = |files: &Option<Hooks>| files.as_ref().map(Arc::as_ptr);
        let shows = |state: &State| as_pointer(&state.files) == as_pointer(&files) && state.snapshot.shares(snapshot);
        if let Some(state) = &*self.state.load()
            && shows(state)
        {
            return Ok(state.hooks.clone());
        }
        let mut parsed = self.parsed.lock().await;
        if let Some(state) = self.state.load_full().filter(|state| shows(state)) {
            return Ok(state.hooks.clone());
        }
        // Estimate the work per configuration as an equivalent object size in bytes.
        let state = offload::once(snapshot.len() << 10, || self.read(&mut parsed, snapshot, files.clone()))?;
        let hooks = state.hooks.clone();
        self.state.store(Some(Arc::new(state)));
        Ok(hooks)
    }

    fn read(&self, parsed: &mut Derived<Read>, snapshot: &Snapshot, files: Option<Hooks>) -> Result<State, Status> {
        parsed.update(&self.configurations, snapshot, |object, known| {
            let hooks = match known.filter(|known| agree_in("webhooks", &known.object, object)) {
                Some(known) => known.hooks,
                None => {
                    let configuration = self.configurations.decode(&object.json())?;
                    offload::once(object.json_len(), || Hook::all_of(&configuration, "", &self.callers))
                }
            };
            Ok(Some(Read { object: object.clone(), hooks }))
        });

        let mut of_api: Vec<Arc<Hook>> = Vec::new();
        for read in parsed.values() {
            of_api.extend(read?.hooks.iter().cloned());
        }
        let of_files: &[Arc<Hook>] = files.as_deref().map(Vec::as_slice).unwrap_or_default();
        let hooks = self.order.merge(of_files, &of_api, |hook| hook.configuration.as_str());
        Ok(State { snapshot: snapshot.clone(), files, hooks: Arc::new(hooks) })
    }
}
