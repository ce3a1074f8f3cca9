//! Lets every admission plugin speak, where a server stops at the first that refuses.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
};

use apimachinery::{
    Value,
    meta::{Meta, Status, refusal::CauseRecorder},
};
use auth::User;
use generic_server::{async_trait, audit};
use parking_lot::Mutex;
use registry::{
    admission::{Admission, Attributes, Operation, OperationOptions, Steps},
    options::WriteOptions,
    resource::Resource,
};

/// The reason of the status that ends a write which plugins have refused. Their own are in the [`Notes`].
pub(super) const REFUSED: &str = "RefusedByPlugins";

/// The reason of the status that ends a dry run which has passed. To encode a response would only cost time.
pub(super) const ADMITTED: &str = "AdmittedByPlugins";

/// The plugins that only look at an object, and so can be asked outside a write.
const REVIEWERS: [&str; 5] = [
    "LimitRanger",
    "PodSecurity",
    "MutatingAdmissionWebhook",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
];

type Plugins = Vec<(&'static str, Arc<dyn Admission>)>;

/// Collects what the plugins say to one write at a time. The server's own writes pass without admission.
#[derive(Clone, Default)]
pub struct Collector(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The user of the current write. The address tells it from the writes that it causes.
    user: Option<Arc<User>>,
    is_judged: bool,
    notes: Notes,
    reviewers: Plugins,
    keeps_managed_fields: bool,
}

/// What the plugins have said, each with its name.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) refusals: Vec<(&'static str, Status)>,
    pub(super) warnings: Vec<(&'static str, String)>,
    /// The causes of those, and of the response.
    pub(super) recorder: CauseRecorder,
    /// The object as they last saw it.
    pub(super) object: Option<Value>,
    /// Whether it was valid, so that the validating plugins have seen it.
    pub(super) is_complete: bool,
}

impl Collector {
    /// Returns the plugins for the admission chain, in place of these.
    pub fn wrap(&self, plugins: Plugins) -> Plugins {
        let wrap = |(name, plugin)| -> (_, Arc<dyn Admission>) {
            (name, Arc::new(Wrapped { name, plugin, collector: self.clone() }))
        };
        let mut plugins: Plugins = plugins.into_iter().map(wrap).collect();
        self.0.lock().reviewers = plugins.iter().filter(|(name, _)| REVIEWERS.contains(name)).cloned().collect();
        plugins.push(("Conclusion", Arc::new(Conclusion(self.clone()))));
        plugins
    }

    /// Leaves objects their managedFields, for policies that may read them. They are otherwise dropped, because nothing
    /// else needs them and they are as large as the rest.
    pub fn keep_managed_fields(&self) {
        self.0.lock().keeps_managed_fields = true;
    }

    /// Lets go of the plugins, which hold the collector in turn.
    pub(super) fn release(&self) {
        self.0.lock().reviewers.clear();
    }

    pub(super) fn keeps_managed_fields(&self) -> bool {
        self.0.lock().keeps_managed_fields
    }

    /// Runs a write by this user. One that is not judged is mutated, but never refused.
    pub(super) async fn observe<T>(
        &self,
        user: &Arc<User>,
        is_judged: bool,
        mut write: Pin<&mut impl Future<Output = T>>,
    ) -> (T, Notes) {
        let recorder = {
            let mut state = self.0.lock();
            (state.user, state.is_judged) = (Some(user.clone()), is_judged);
            state.notes.recorder.clone()
        };
        let result = poll_fn(|context| recorder.during(|| write.as_mut().poll(context))).await;
        let mut state = self.0.lock();
        state.user = None;
        (result, std::mem::take(&mut state.notes))
    }

    /// Asks the plugins about a write that did not reach them, or that came before their configuration.
    pub(super) async fn review(&self, user: &Arc<User>, row: &Resource, object: &Value, old: Option<&Value>) -> Notes {
        let (meta, options) = (Meta::of(object), WriteOptions::default());
        let attributes = Attributes {
            operation: if old.is_some() { Operation::Update } else { Operation::Create },
            row,
            namespace: meta.namespace(),
            name: meta.name(),
            subresource: "",
            user,
            audit: audit::OFF,
            dry_run: false,
            options: OperationOptions::Write(&options),
            old,
            rounds: Default::default(),
        };
        let reviewers = self.0.lock().reviewers.clone();
        let review = async {
            for (_, plugin) in reviewers {
                // A wrapped plugin notes its refusal, and returns none.
                let _ = match plugin.steps() {
                    Steps::Mutate => plugin.mutate(&attributes, &mut object.clone(), &mut Vec::new()).await,
                    _ => plugin.validate(&attributes, object, &mut Vec::new()).await,
                };
            }
        };
        self.observe(user, true, pin!(review)).await.1
    }

    /// Returns whether a write is judged, or `None` if it is the server's own.
    fn is_judged(&self, a: &Attributes<'_>) -> Option<bool> {
        let state = self.0.lock();
        state.user.as_deref().is_some_and(|user| std::ptr::eq(user, a.user)).then_some(state.is_judged)
    }

    fn has_refusals(&self) -> bool {
        !self.0.lock().notes.refusals.is_empty()
    }

    fn note(&self, plugin: &'static str, result: Result<(), Status>, warnings: Vec<String>) {
        let notes = &mut self.0.lock().notes;
        notes.refusals.extend(result.err().map(|status| (plugin, status)));
        notes.warnings.extend(warnings.into_iter().map(|warning| (plugin, warning)));
    }
}

/// A plugin whose refusal does not end the write.
struct Wrapped {
    name: &'static str,
    plugin: Arc<dyn Admission>,
    collector: Collector,
}

#[async_trait]
impl Admission for Wrapped {
    fn steps(&self) -> Steps {
        self.plugin.steps()
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _: &mut Vec<String>) -> Result<(), Status> {
        if self.collector.is_judged(a).is_some() {
            let mut warnings = Vec::new();
            let result = self.plugin.mutate(a, object, &mut warnings).await;
            self.collector.note(self.name, result, warnings);
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _: &mut Vec<String>) -> Result<(), Status> {
        if self.collector.is_judged(a) != Some(true) {
            return Ok(());
        }
        let mut warnings = Vec::new();
        let result = match self.name {
            "ImagePolicyWebhook" => {
                let is_asked = a.is_of("", "pods");
                warnings.extend(is_asked.then(|| "the image policy webhook matches, and was not called".to_owned()));
                Ok(())
            }
            // A write that is going to be refused must not be charged.
            "ResourceQuota" if self.collector.has_refusals() => {
                let dry = Attributes { dry_run: true, rounds: Default::default(), ..*a };
                self.plugin.validate(&dry, object, &mut warnings).await
            }
            _ => self.plugin.validate(a, object, &mut warnings).await,
        };
        self.collector.note(self.name, result, warnings);
        Ok(())
    }
}

/// The last plugin, which refuses the write if any other has.
struct Conclusion(Collector);

#[async_trait]
impl Admission for Conclusion {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _: &mut Vec<String>) -> Result<(), Status> {
        if !self.0.0.lock().keeps_managed_fields {
            object.remove_at(&["metadata", "managedFields"]);
        }
        if self.0.is_judged(a).is_some() {
            self.0.0.lock().notes.object = Some(object.clone());
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _: &mut Vec<String>) -> Result<(), Status> {
        let Some(is_judged) = self.0.is_judged(a) else { return Ok(()) };
        let notes = &mut self.0.0.lock().notes;
        (notes.object, notes.is_complete) = (Some(object.clone()), true);
        if is_judged && !notes.refusals.is_empty() {
            return Err(Status::new(403, REFUSED, ""));
        }
        if a.dry_run { Err(Status::new(403, ADMITTED, "")) } else { Ok(()) }
    }
}
