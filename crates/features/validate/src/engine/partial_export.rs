//! What an export shows of a cluster, which may lack the parameters of its policies and the workloads in its quotas.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Str, Value,
    meta::{Meta, Quantity, refusal::QuotaExcess},
};

use super::{
    context::{Context, Source},
    order::Stage,
};

/// What `--with` shows of a cluster, without all that belongs to it.
#[derive(Default)]
pub(crate) struct PartialExport {
    /// The policies and bindings with parameters.
    policies: HashSet<Str>,
    /// The usage that quotas came with, by namespace and name.
    usage: HashMap<(Str, Str), Value>,
    /// The namespaces whose workloads are known.
    with_workloads: HashSet<Str>,
}

impl PartialExport {
    pub(super) fn of(context: &[Context], default: &str) -> Self {
        let mut export = PartialExport::default();
        for Context { value, source, .. } in context {
            let meta = Meta::of(value);
            let namespace = Str::from(if meta.namespace().is_empty() { default } else { meta.namespace() });
            match (Stage::of(value), source) {
                (Stage::BindingsWithParameters, Source::With) => {
                    export.policies.extend(value.str_at(&["spec", "policyName"]).map(Str::from))
                }
                (Stage::Limits, Source::With) => export
                    .usage
                    .extend(value.at(&["status", "used"]).map(|used| ((namespace, meta.name().into()), used.clone()))),
                (Stage::Pods, _) => drop(export.with_workloads.insert(namespace)),
                _ => {}
            }
        }
        export
    }

    pub(super) fn has_policy(&self, name: &str) -> bool {
        self.policies.contains(name)
    }

    /// Returns whether an object that seems new may be in the cluster.
    pub(super) fn may_lack(&self, object: &Value) -> bool {
        Stage::of(object) != Stage::Pods || !self.with_workloads.contains(Meta::of(object).namespace())
    }

    /// Returns whether a request fits a quota once the exported usage is taken away.
    pub(super) fn fits_without_usage(&self, namespace: &str, quota: &str, excesses: &[QuotaExcess]) -> bool {
        let Some(usage) = self.usage.get(&(namespace.into(), quota.into())) else { return false };
        excesses.iter().all(|excess| {
            let Some(Ok(exported)) = usage.get(&excess.resource).map(Quantity::from_value) else { return false };
            let mut needed = excess.requested.clone();
            needed.add(&excess.used);
            needed.sub(&exported);
            needed <= excess.hard
        })
    }
}
