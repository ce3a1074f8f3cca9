//! Priority: sets a pod's priority from its PriorityClass.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{refusal::RefusalCause, status::Status},
    object,
};
use async_trait::async_trait;
use generic_server::tasks::Task;
use parking_lot::Mutex;
use registry::{
    Derived, Lister, Registry,
    admission::{Admission, Attributes, Operation, Steps},
    features::FeatureGate,
};

/// The built-in priority classes for cluster-critical and node-critical pods.
const SYSTEM: [(&str, i64, &str); 2] = [
    (
        "system-node-critical",
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
    (
        "system-cluster-critical",
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
    ),
];

/// The Priority plugin.
pub(super) struct Priority {
    pub(super) classes: Arc<Lister>,
    /// The classes that are marked as the default.
    pub(super) defaults: Mutex<Derived<Value>>,
    /// Whether pod groups also have a priority.
    pub(super) groups: bool,
}

#[async_trait]
impl Admission for Priority {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        let is_class = a.is_of("scheduling.k8s.io", "priorityclasses");
        let is_group =
            self.groups && ["podgroups", "compositepodgroups"].iter().any(|of| a.is_of("scheduling.k8s.io", of));
        !match (a.operation, a.subresource) {
            (Operation::Create, "") => a.is_of("", "pods") || is_class || is_group,
            (Operation::Update, "") => a.is_of("", "pods") || is_class,
            _ => false,
        }
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        match (a.row.plural.as_str(), a.old) {
            ("pods", None) => self.resolve(a, object).await?,
            ("podgroups", _) => self.resolve_group(a, object, "pod group").await?,
            ("compositepodgroups", _) => self.resolve_group(a, object, "composite pod group").await?,
            ("pods", Some(old)) => {
                // Preserve values set by admission even if the client omits them.
                for member in ["priority", "preemptionPolicy"] {
                    if let (None, Some(value)) = (object.at(&["spec", member]), old.at(&["spec", member])) {
                        object.set(&["spec", member], value.clone());
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if a.row.plural != "priorityclasses" || !is_default(object) {
            return Ok(());
        }
        match self.default_class().await? {
            Some(other) if other.str_at(&["metadata", "name"]) != Some(a.name) => {
                let name = other.str_at(&["metadata", "name"]).unwrap_or("");
                let why = format!("PriorityClass {name} is already marked as default. Only one default can exist");
                Err(a.forbidden(object, why))
            }
            _ => Ok(()),
        }
    }
}

fn is_default(class: &Value) -> bool {
    class.get("globalDefault").and_then(Value::as_bool).unwrap_or(false)
}

/// Gives a pod or a group the preemption policy of its class. `noun` names the object in errors.
fn set_preemption_policy(
    a: &Attributes<'_>,
    object: &mut Value,
    class: Option<&Value>,
    noun: &str,
) -> Result<(), Status> {
    let policy = class.and_then(|class| class.str_at(&["preemptionPolicy"])).unwrap_or("PreemptLowerPriority");
    if let Some(asked) = object.str_at(&["spec", "preemptionPolicy"]).filter(|asked| *asked != policy) {
        let why = format!(
            "the string value of PreemptionPolicy ({asked}) must not be provided in {noun} spec; priority admission \
             controller computed {policy} from the given PriorityClass name"
        );
        return Err(a.forbidden(object, why));
    }
    object.set(&["spec", "preemptionPolicy"], policy);
    Ok(())
}

impl Priority {
    async fn resolve(&self, a: &Attributes<'_>, pod: &mut Value) -> Result<(), Status> {
        let (priority, class) = self.established(a, pod).await?;
        if let Some(asked) = pod.at(&["spec", "priority"]).and_then(Value::as_i64)
            && asked != priority
        {
            return Err(a.forbidden(
                pod,
                format!(
                    "the integer value of priority ({asked}) must not be provided in pod spec; priority admission \
                     controller computed {priority} from the given PriorityClass name"
                ),
            ));
        }
        pod.set(&["spec", "priority"], priority);
        set_preemption_policy(a, pod, class.as_ref(), "pod")
    }

    /// Resolves a pod group's priority from its class.
    async fn resolve_group(&self, a: &Attributes<'_>, group: &mut Value, noun: &str) -> Result<(), Status> {
        let (priority, class) = self.established(a, group).await?;
        if let Some(asked) = group.at(&["spec", "priority"]).and_then(Value::as_i64)
            && asked != priority
        {
            let why = format!(
                "priority set in the {noun} ({asked}) must match the priority computed ({priority}) based on the priority \
                 class set in the spec"
            );
            return Err(a.forbidden(group, why));
        }
        group.set(&["spec", "priority"], priority);
        if self.classes.settings().features.enabled(FeatureGate::PodGroupPreemptionPolicy) {
            set_preemption_policy(a, group, class.as_ref(), noun)?;
        }
        Ok(())
    }

    /// Returns the object's priority and class. If it names no class, the default class is used, if any.
    async fn established(&self, a: &Attributes<'_>, object: &mut Value) -> Result<(i64, Option<Value>), Status> {
        let name = object.str_at(&["spec", "priorityClassName"]).unwrap_or("").to_owned();
        let class = if name.is_empty() {
            self.default_class().await?
        } else {
            let found = self.class(&name).await?;
            let missing = || a.forbidden(object, format!("no PriorityClass with name {name} was found"));
            Some(found.ok_or_else(|| missing().because(|| RefusalCause::MissingReference(name.clone())))?)
        };
        if let (true, Some(class)) = (name.is_empty(), &class) {
            object.set(&["spec", "priorityClassName"], class.str_at(&["metadata", "name"]).unwrap_or(""));
        }
        let value = class.as_ref().and_then(|class| class.get("value")).and_then(Value::as_i64);
        Ok((value.unwrap_or(0), class))
    }

    async fn class(&self, name: &str) -> Result<Option<Value>, Status> {
        let found = self.classes.find("", name).await?;
        found.map(|class| self.classes.decode(&class.json())).transpose()
    }

    /// Returns the default class. If there are several, the lowest value wins.
    async fn default_class(&self) -> Result<Option<Value>, Status> {
        let snapshot = self.classes.synced().await?;
        let mut defaults = self.defaults.lock();
        defaults.update(&self.classes, &snapshot, |class, _| {
            Ok(Some(self.classes.decode(&class.json())?).filter(is_default))
        });
        let defaults: Vec<&Value> = defaults.values().collect::<Result<_, _>>()?;
        Ok(defaults.into_iter().min_by_key(|class| class.get("value").and_then(Value::as_i64).unwrap_or(0)).cloned())
    }
}

/// Creates any missing system priority classes.
pub(crate) fn system_classes(classes: Arc<Registry>) -> Task {
    Task::new("scheduling/bootstrap-system-priority-classes", move |cx| {
        let classes = classes.clone();
        async move {
            classes.cache().ready().await?;
            for (name, value, description) in SYSTEM {
                if classes.cache().synced()?.get(&classes.key("", name)).is_some() {
                    continue;
                }
                let class = object! {
                    "kind" => "PriorityClass", "apiVersion" => "scheduling.k8s.io/v1",
                    "metadata" => object! { "name" => name }, "value" => value, "description" => description,
                };
                match classes.create_as_server(class).await {
                    Ok(_) => {}
                    Err(status) if status.is_already_exists() => {} // another server won the race
                    Err(status) => return Err(status.into()),
                }
            }
            cx.ready();
            Ok(())
        }
    })
}
