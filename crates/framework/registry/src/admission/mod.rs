//! Admission control: mutates and validates writes, in addition to authorization and the kind's own validation.

mod always;
mod cleanup;
mod metrics;
mod reinvocation;
mod whole;

use std::{
    sync::{Arc, Weak},
    time::Instant,
};

pub use always::{AlwaysAdmit, AlwaysDeny};
use apimachinery::{
    Str, Value,
    meta::{
        GroupResource, Meta, names,
        status::{Cause, Quotes, Status},
    },
    object,
};
use async_trait::async_trait;
use audit::Recorder;
use auth::User;
pub use cleanup::is_cleanup;
pub use metrics::AdmissionMetrics;
use metrics::{Step, Times};
pub use reinvocation::Reinvocation;
pub use whole::{PartialVersions, WholeObjects};

use crate::{
    options::{DeleteOptions, WriteOptions},
    resource::Resource,
};

/// The operation being admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// A new object.
    Create,
    /// A changed object.
    Update,
    /// A deletion.
    Delete,
    /// A proxied request (exec, proxy).
    Connect,
}

impl Operation {
    /// Returns the name that webhooks and policies use.
    pub const fn name(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

/// The options that a write was sent with.
#[derive(Clone, Copy, Default)]
pub enum OperationOptions<'a> {
    /// No options, for proxied requests.
    #[default]
    None,
    /// The options of a create or update, whatever the verb.
    Write(&'a WriteOptions),
    /// The options of a delete.
    Delete(&'a DeleteOptions),
}

/// The attributes of a write under admission.
pub struct Attributes<'a> {
    /// The operation.
    pub operation: Operation,
    /// The row that the request came through.
    pub row: &'a Resource,
    /// The namespace; empty for cluster-scoped resources.
    pub namespace: &'a str,
    /// The object's name; empty if it has yet to be generated.
    pub name: &'a str,
    /// The subresource.
    pub subresource: &'a str,
    /// The requesting user.
    pub user: &'a User,
    /// The request's audit recorder.
    pub audit: &'a Recorder,
    /// Whether this is a dry run.
    pub dry_run: bool,
    /// The options of the request.
    pub options: OperationOptions<'a>,
    /// The object before the write.
    pub old: Option<&'a Value>,
    /// Plugin state carried from the first round to the second.
    pub rounds: Reinvocation,
}

impl Attributes<'_> {
    /// Returns the write's objects in other versions, if the resource is a library server's and has several, or if the
    /// request's version is lossy. `old` and the plugin's object are in the request's version, which may lack fields that
    /// the write keeps.
    pub fn whole_objects(&self) -> Option<Arc<WholeObjects>> {
        self.rounds.whole_objects()
    }

    /// Returns the version in the request's path. That is `row`'s, unless a library server writes through `/scale` or an
    /// update subresource: `row` and the objects are then in the storage version.
    pub fn requested_version(&self) -> Str {
        self.rounds.requested_version().unwrap_or_else(|| self.row.version.clone())
    }

    pub(crate) fn note_requested_version(&self, version: Option<&str>) {
        if let Some(version) = version {
            self.rounds.set_requested_version(version);
        }
    }

    pub(crate) fn with_whole_objects(self, whole: Option<Arc<WholeObjects>>) -> Self {
        Attributes { rounds: Reinvocation::of(whole), ..self }
    }

    /// Returns the options as webhooks and policies see them, or null if there are none.
    pub fn options_document(&self) -> Value {
        let (kind, options) = match (self.options, self.operation) {
            (OperationOptions::None, _) | (_, Operation::Connect) => return Value::Null,
            (OperationOptions::Delete(options), _) => ("DeleteOptions", options.document()),
            (OperationOptions::Write(options), Operation::Create) => ("CreateOptions", options.document()),
            (OperationOptions::Write(options), _) => ("UpdateOptions", options.document()),
        };
        let mut document = object! { "kind" => kind, "apiVersion" => "meta.k8s.io/v1" };
        for (key, value) in options.as_object().into_iter().flatten() {
            document.set(&[key], value.clone());
        }
        document
    }

    /// Builds a rejection of the object (null for a delete), identified by its generateName if it has no name yet.
    pub fn forbidden(&self, object: &Value, why: impl std::fmt::Display) -> Status {
        let meta = Meta::of(object);
        let names = [self.name, meta.name(), meta.generate_name(), "Unknown"];
        let name = names.into_iter().find(|name| !name.is_empty()).unwrap_or_default();
        Status::forbidden(&GroupResource::new(self.row.group.clone(), self.row.plural.clone()), name, why)
    }

    /// Builds the rejection of a create in a namespace that is being deleted.
    pub fn namespace_terminating(&self, object: &Value) -> Status {
        let namespace = self.namespace;
        let why = format!("unable to create new content in namespace {namespace} because it is being terminated");
        self.forbidden(object, why).quoting(Quotes::Names).with_cause(Cause {
            reason: "NamespaceTerminating".into(),
            message: format!("namespace {namespace} is being terminated"),
            field: "metadata.namespace".into(),
        })
    }

    /// Adds an audit annotation at `level` and above. Keys must be prefixed names; invalid ones are skipped.
    pub fn annotate(&self, level: audit::Level, key: impl Into<Str>, value: impl Into<Str>) {
        if self.audit.level() < level {
            return;
        }
        let key = key.into();
        if key.matches('/').count() != 1 || !names::qualified_name(&key).is_empty() {
            tracing::warn!(%key, "ignoring an audit annotation with an invalid key; use the form prefix/name");
            return;
        }
        self.audit.annotate(key.to_string(), value);
    }

    /// Returns whether the write targets this resource.
    pub fn is_of(&self, group: &str, plural: &str) -> bool {
        self.row.group == group && self.row.plural == plural
    }
}

/// The admission phases that a plugin takes part in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Steps {
    /// Neither step: the plugin exists in name only.
    Neither,
    /// The plugin mutates objects, or rejects them before they are final.
    Mutate,
    /// The plugin validates final objects.
    Validate,
    /// Both steps.
    Both,
}

/// One admission plugin, or a chain of them.
#[async_trait]
pub trait Admission: Send + Sync {
    /// Returns the steps the plugin takes part in. It is neither called nor timed in others.
    fn steps(&self) -> Steps;

    /// The plugin's guard: returns true if the write is none of its concern. A chain then neither calls nor times it, so
    /// `mutate` and `validate` do not repeat the condition.
    #[doc(hidden)]
    fn is_noop_for(&self, _a: &Attributes<'_>) -> bool {
        false
    }

    /// Mutates or rejects the object. For a delete, `object` is null. Warnings go to the client.
    async fn mutate(
        &self,
        _a: &Attributes<'_>,
        _object: &mut Value,
        _warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Validates the final object.
    async fn validate(&self, _a: &Attributes<'_>, _object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        Ok(())
    }
}

/// An ordered chain of plugins. All mutate, a second time if one requests reinvocation, and then all validate. The
/// default is empty.
#[derive(Default)]
pub struct Chain {
    mutating: Vec<Measured>,
    validating: Vec<Measured>,
    together: Option<Times>,
}

/// A plugin and its latency metrics for one step.
struct Measured {
    name: &'static str,
    plugin: Arc<dyn Admission>,
    times: Option<Times>,
}

impl Chain {
    /// Builds a chain of named plugins, which are timed if metrics are given.
    pub fn new(plugins: Vec<(&'static str, Arc<dyn Admission>)>, metrics: Option<&AdmissionMetrics>) -> Self {
        let times = |plugin| metrics.map(|metrics| metrics.times_of(plugin));
        let of = |step: Steps| {
            let takes_part = |plugin: &dyn Admission| plugin.steps() == step || plugin.steps() == Steps::Both;
            let plugins = plugins.iter().filter(|(_, plugin)| takes_part(&**plugin));
            plugins.map(|(name, plugin)| Measured { name, plugin: plugin.clone(), times: times(Some(*name)) }).collect()
        };
        Chain { mutating: of(Steps::Mutate), validating: of(Steps::Validate), together: times(None) }
    }

    async fn mutate_once(
        &self,
        a: &Attributes<'_>,
        object: &mut Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let mut clock = Clock::start();
        for Measured { name, plugin, times } in &self.mutating {
            if plugin.is_noop_for(a) {
                continue;
            }
            let answer = plugin.mutate(a, object, warnings).await;
            clock.lap(times.as_ref(), Step::Mutate, a.operation, answer).inspect_err(|_| name_refuser(a, name))?;
        }
        Ok(())
    }

    async fn validate_once(
        &self,
        a: &Attributes<'_>,
        object: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let mut clock = Clock::start();
        for Measured { name, plugin, times } in &self.validating {
            if plugin.is_noop_for(a) {
                continue;
            }
            let answer = plugin.validate(a, object, warnings).await;
            clock.lap(times.as_ref(), Step::Validate, a.operation, answer).inspect_err(|_| name_refuser(a, name))?;
        }
        Ok(())
    }
}

/// Records that a plugin has refused a write, unless it has named one of its webhooks or policies.
fn name_refuser(a: &Attributes<'_>, plugin: &str) {
    if a.audit.refuser().is_none() {
        a.audit.refused_by("plugin", plugin);
    }
}

/// A lap timer: each measurement starts where the previous one ended.
struct Clock(Instant);

impl Clock {
    fn start() -> Self {
        Clock(Instant::now())
    }

    /// Records how long a result took.
    fn lap(
        &mut self,
        times: Option<&Times>,
        step: Step,
        operation: Operation,
        answer: Result<(), Status>,
    ) -> Result<(), Status> {
        if let Some(times) = times {
            let now = Instant::now();
            times.note(step, operation, answer.is_err(), now - self.0);
            self.0 = now;
        }
        answer
    }
}

/// A weak reference to a plugin's chain, for admitting the plugin's own writes.
#[derive(Clone)]
pub struct OwnChain(pub Weak<Chain>);

#[async_trait]
impl Admission for OwnChain {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(chain) = self.0.upgrade() else { return Err(gone()) };
        chain.mutate(a, object, warnings).await
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(chain) = self.0.upgrade() else { return Err(gone()) };
        chain.validate(a, object, warnings).await
    }
}

fn gone() -> Status {
    Status::service_unavailable("the server is going")
}

#[async_trait]
impl Admission for Chain {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let mut clock = Clock::start();
        let mut answer = self.mutate_once(a, object, warnings).await;
        if answer.is_ok() && a.rounds.begin_second() {
            answer = self.mutate_once(a, object, warnings).await;
        }
        clock.lap(self.together.as_ref(), Step::Mutate, a.operation, answer)
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let mut clock = Clock::start();
        let answer = self.validate_once(a, object, warnings).await;
        clock.lap(self.together.as_ref(), Step::Validate, a.operation, answer)
    }
}
