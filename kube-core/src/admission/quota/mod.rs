//! ResourceQuota: charges writes to the namespace's quotas in advance and rejects those that would exceed them.
//!
//! Usage is written to the quota status by compare-and-swap before the object is stored, so concurrent servers never
//! overcommit. The quota controller in kube-controller-manager recounts usage charged to failed writes or freed by
//! deletions.

mod charge;
mod evaluator;
mod extended_resources;
mod in_flight;
mod pods;
mod queue;
mod recount;
mod scopes;

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    meta::{Meta, field_error::FieldError, status::Status},
};
use async_trait::async_trait;
use charge::Ask;
use evaluator::Evaluator;
use extended_resources::ExtendedResources;
use in_flight::InFlight;
use queue::Queue;
pub use recount::Recount;
use registry::{
    Listers, Registry,
    admission::{Admission, Attributes, Operation, Steps},
    features::Features,
};
use scopes::Scope;

use super::{PluginConfigError, expect_kind, parsed::Parsed};
use crate::groups::core::pods::{Amounts, amounts_in};

/// The timeout for a queued write (same as upstream).
const TIMEOUT: Duration = Duration::from_secs(10);

/// A quota as it was last written.
#[derive(Clone)]
struct Quota {
    name: Str,
    resource_version: Str,
    scopes: Vec<Scope>,
    /// The limits observed by the quota controller. Limits not yet in the status are not enforced.
    hard: Amounts,
    used: Amounts,
}

impl Quota {
    fn read(quota: &Value) -> Quota {
        let meta = Meta::of(quota);
        Quota {
            name: meta.name().into(),
            resource_version: meta.resource_version().into(),
            scopes: Scope::all_of(quota.get("spec").unwrap_or(&Value::Null)),
            hard: amounts_in(quota.at(&["status", "hard"])),
            used: amounts_in(quota.at(&["status", "used"])),
        }
    }
}

/// A resource that may be consumed only if a quota covers it.
#[derive(Clone, Debug, Default)]
pub struct LimitedResource {
    /// The API group of the consuming resource.
    pub group: Str,
    /// The consuming resource.
    pub resource: Str,
    /// Substrings of the limited quota entry names.
    pub contains: Vec<Str>,
    /// The scopes in which the limit applies, in quota format (`scopeName`, `operator`, `values`).
    pub scopes: Vec<Value>,
}

impl LimitedResource {
    /// Reads a `ResourceQuotaConfiguration`.
    ///
    /// # Errors
    /// The configuration is invalid.
    pub(crate) fn all_of(config: &Value) -> Result<Vec<Self>, PluginConfigError> {
        let known = [
            ("apiserver.config.k8s.io/v1", "ResourceQuotaConfiguration"),
            ("resourcequota.admission.k8s.io/v1beta1", "Configuration"),
            ("resourcequota.admission.k8s.io/v1alpha1", "Configuration"),
        ];
        expect_kind(config, &known, "ResourceQuotaConfiguration")?;
        let list = |value: &Value, name: &str| -> Vec<Value> {
            value.get(name).and_then(Value::as_array).unwrap_or_default().to_vec()
        };
        let read = |(i, limited): (usize, &Value)| {
            let resource = limited.str_at(&["resource"]).unwrap_or_default();
            if resource.is_empty() {
                let missing = FieldError::required(format!("limitedResources[{i}].resource"), "");
                return Err(PluginConfigError::Invalid(vec![missing]));
            }
            Ok(LimitedResource {
                group: limited.str_at(&["apiGroup"]).unwrap_or_default().into(),
                resource: resource.into(),
                contains: list(limited, "matchContains").iter().filter_map(|v| v.as_shared_str().cloned()).collect(),
                scopes: list(limited, "matchScopes"),
            })
        };
        list(config, "limitedResources").iter().enumerate().map(read).collect()
    }
}

/// The ResourceQuota plugin.
pub(super) struct ResourceQuota {
    quotas: Arc<Parsed<Quota>>,
    limited: Arc<[charge::Limited]>,
    queue: Queue,
    features: Features,
    listers: Listers,
}

impl ResourceQuota {
    pub(super) fn new(quotas: Arc<Registry>, limited: &[LimitedResource], listers: &Listers) -> Self {
        let writer = quotas;
        let features = writer.settings().features.clone();
        let quotas = Arc::new(Parsed::new(writer.lister().clone(), Quota::read));
        let limited: Arc<[_]> = limited.iter().map(charge::Limited::new).collect();
        ResourceQuota {
            queue: Queue::new(quotas.clone(), writer, limited.clone()),
            quotas,
            limited,
            features,
            listers: listers.clone(),
        }
    }
}

#[async_trait]
impl Admission for ResourceQuota {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if a.namespace.is_empty() || !matches!(a.operation, Operation::Create | Operation::Update) {
            return Ok(());
        }
        if self.limited.is_empty() && self.quotas.in_namespace(a.namespace).await?.is_empty() {
            return Ok(());
        }
        let Some(mut evaluator) = Evaluator::of(a, object, &self.features) else { return Ok(()) };
        if let Evaluator::DeviceClaims(extended) = &mut evaluator {
            *extended = ExtendedResources::read(&self.listers, &self.features, a.namespace, Some(object)).await?;
        }
        a.rounds.hold(Box::new(InFlight::of_server().begin(a.namespace)));
        let ask = Ask::new(a, evaluator, object);
        match tokio::time::timeout(TIMEOUT, self.queue.decide(a.namespace, ask)).await {
            Ok(decision) => decision,
            Err(_) => Err(Status::internal_error("resource quota evaluation timed out")),
        }
    }
}
