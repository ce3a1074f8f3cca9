//! PodGroupProtection, PodGroupWorkloadExists, and JobValidation: protect PodGroups that still have pods, require their
//! Workload to exist, and reject parallelism changes on gang-scheduled Jobs. All three belong to the GenericWorkload
//! feature gate.

use std::sync::Arc;

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{Meta, go_text::quote, status::Status},
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

const GROUP: &str = "scheduling.k8s.io";
const FINALIZER: &str = "scheduling.k8s.io/podgroup-protection";
const COMPOSITE_FINALIZER: &str = "scheduling.k8s.io/compositepodgroup-protection";

fn makes_group(a: &Attributes<'_>) -> bool {
    a.operation == Operation::Create && a.is_of(GROUP, "podgroups") && a.subresource.is_empty()
}

/// Returns the finalizer that protects the object of this write, if it is a new group.
fn finalizer_of(a: &Attributes<'_>) -> Option<&'static str> {
    if makes_group(a) {
        return Some(FINALIZER);
    }
    let makes_composite =
        a.operation == Operation::Create && a.is_of(GROUP, "compositepodgroups") && a.subresource.is_empty();
    (makes_composite && Change::CompositeGroupProtection.applies()).then_some(COMPOSITE_FINALIZER)
}

/// The PodGroupProtection plugin.
pub(super) struct Protection;

#[async_trait]
impl Admission for Protection {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, group: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(protection) = finalizer_of(a) else { return Ok(()) };
        let mut finalizers =
            group.at(&["metadata", "finalizers"]).and_then(Value::as_array).unwrap_or_default().to_vec();
        if finalizers.iter().all(|finalizer| finalizer.as_str() != Some(protection)) {
            finalizers.push(protection.into());
            group.set(&["metadata", "finalizers"], finalizers);
        }
        Ok(())
    }
}

/// The PodGroupWorkloadExists plugin.
pub(super) struct WorkloadExists(pub(super) Arc<Lister>);

#[async_trait]
impl Admission for WorkloadExists {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, group: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let reference = group.at(&["spec", "podGroupTemplateRef", "workload"]).filter(|workload| !workload.is_null());
        let Some(reference) = reference.filter(|_| makes_group(a)) else { return Ok(()) };
        let text = |member: &str| reference.str_at(&[member]).unwrap_or_default();
        let (name, template) = (text("workloadName"), text("podGroupTemplateName"));
        let rejected = |why: String| Err(a.forbidden(group, format!("PodGroup rejected: {why}")));
        let workload = match self.0.get_value(a.namespace, name).await {
            Ok(workload) => workload,
            Err(status) if status.code == 404 => return rejected(format!("Workload {} not found", quote(name))),
            Err(status) => return Err(status),
        };
        if Meta::of(&workload).is_terminating() {
            return rejected(format!("Workload {} is being deleted", quote(name)));
        }
        let templates = workload.at(&["spec", "podGroupTemplates"]).and_then(Value::as_array).unwrap_or_default();
        if templates.iter().any(|known| known.str_at(&["name"]).unwrap_or_default() == template) {
            return Ok(());
        }
        rejected(format!("PodGroupTemplate {} not found in Workload {}", quote(template), quote(name)))
    }
}

/// The JobValidation plugin.
pub(super) struct Jobs(pub(super) Arc<Lister>);

#[async_trait]
impl Admission for Jobs {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, job: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let is_update = a.operation == Operation::Update && a.is_of("batch", "jobs") && a.subresource.is_empty();
        let Some(old) = a.old.filter(|_| is_update) else { return Ok(()) };
        let parallelism = |job: &Value| job.at(&["spec", "parallelism"]).and_then(Value::as_i64);
        if parallelism(job) == parallelism(old) {
            return Ok(());
        }
        match self.gang_of(old, a.namespace).await? {
            None => Ok(()),
            Some(group) => {
                let why = "cannot change parallelism for a Job referencing gang-scheduled PodGroup";
                Err(a.forbidden(job, format!("{why} {}", quote(&group))))
            }
        }
    }
}

impl Jobs {
    /// Returns the job's gang-scheduled pod group: the one its template names, or one it controls.
    async fn gang_of(&self, job: &Value, namespace: &str) -> Result<Option<String>, Status> {
        let named = job.str_at(&["spec", "template", "spec", "schedulingGroup", "podGroupName"]);
        if let Some(name) = named {
            let group = self.0.value_in_store(namespace, name).await?;
            return Ok(group.filter(is_gang).map(|_| name.to_owned()));
        }
        let uid = Meta::of(job).uid();
        let controlled =
            |group: &Value| Meta::of(group).owner_references().any(|o| o.is_controller() && o.uid() == uid);
        let snapshot = self.0.synced().await?;
        for group in self.0.objects(&snapshot, namespace) {
            let group = self.0.decode(&group?.json())?;
            if controlled(&group) && is_gang(&group) {
                return Ok(Some(Meta::of(&group).name().to_owned()));
            }
        }
        Ok(None)
    }
}

fn is_gang(group: &Value) -> bool {
    group.at(&["spec", "schedulingPolicy", "gang"]).is_some_and(|gang| !gang.is_null())
}
