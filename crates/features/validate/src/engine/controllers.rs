//! What kube-controller-manager would have done by the time that a document arrives.

use std::collections::{BTreeSet, HashSet};

use apimachinery::{
    Str, Value,
    fields::items,
    meta::{GroupVersionKind, LabelSelector, Meta, Status, kind_of},
    object,
    value::Content,
};

use super::{
    cluster::{Cluster, list},
    order::RBAC,
    quotas,
};

/// The number of times that rules are passed on from one aggregated role to another.
const MAX_AGGREGATION_DEPTH: usize = 8;

/// The work that has been done, and that is due.
#[derive(Default)]
pub(super) struct Controllers {
    /// The namespaces that have their default objects.
    furnished: HashSet<Str>,
    /// The quotas that have changed since they were counted, by namespace and name.
    uncounted: BTreeSet<(Str, Str)>,
    /// Whether the aggregated roles hold the rules of all others.
    is_aggregated: bool,
}

impl Controllers {
    /// Gives a namespace the service account and the ConfigMap that each one has.
    pub(super) async fn furnish(&mut self, cluster: &Cluster, namespace: &str) -> Result<(), Status> {
        if !self.furnished.insert(namespace.into()) {
            return Ok(());
        }
        for (plural, kind, name) in
            [("serviceaccounts", "ServiceAccount", "default"), ("configmaps", "ConfigMap", "kube-root-ca.crt")]
        {
            let metadata = object! { "namespace" => namespace, "name" => name, "uid" => super::STAND_IN_UID };
            let object = object! { "apiVersion" => "v1", "kind" => kind, "metadata" => metadata };
            cluster.put(cluster.listers.of("", plural), object).await?;
        }
        Ok(())
    }

    /// Creates a namespace that no document has described.
    pub(super) async fn assume(&self, cluster: &Cluster, name: &str) -> Result<(), Status> {
        let entry = cluster.entry(&GroupVersionKind::new("", "v1", "Namespace"));
        let Some(namespaces) = entry.as_ref().and_then(|entry| entry.registry.as_ref()) else { return Ok(()) };
        if namespaces.find("", name).await?.is_none() {
            let namespace =
                object! { "apiVersion" => "v1", "kind" => "Namespace", "metadata" => object! { "name" => name } };
            namespaces.create_as_server(namespace).await?;
        }
        Ok(())
    }

    /// Notes an object that has been stored.
    pub(super) fn notice(&mut self, object: &Value) {
        let (kind, meta) = (kind_of(object), Meta::of(object));
        match (kind.group.as_str(), kind.kind.as_str()) {
            ("", "ResourceQuota") => drop(self.uncounted.insert((meta.namespace().into(), meta.name().into()))),
            (RBAC, "ClusterRole") => self.is_aggregated = false,
            _ => {}
        }
    }

    /// Puts the changed quotas into effect.
    pub(super) async fn count_quotas(&mut self, cluster: &Cluster) -> Result<(), Status> {
        for (namespace, name) in std::mem::take(&mut self.uncounted) {
            quotas::recount(cluster, &namespace, &name).await?;
        }
        Ok(())
    }

    /// Gives aggregated roles the rules of those that they select. They keep the rules that they came with.
    pub(super) async fn aggregate_roles(&mut self, cluster: &Cluster) -> Result<(), Status> {
        if std::mem::replace(&mut self.is_aggregated, true) {
            return Ok(());
        }
        let lister = cluster.listers.of(RBAC, "clusterroles");
        for _ in 0..MAX_AGGREGATION_DEPTH {
            let roles = list(lister, "").await?;
            let changed: Vec<Value> = roles.iter().filter_map(|role| aggregated(role, &roles)).collect();
            if changed.is_empty() {
                break;
            }
            for role in changed {
                cluster.put(lister, role).await?;
            }
        }
        Ok(())
    }
}

/// Returns a role with the rules that it lacks, if there are any.
fn aggregated(role: &Value, all: &[Value]) -> Option<Value> {
    let selectors = items(role, &["aggregationRule", "clusterRoleSelectors"]).iter();
    let selectors = selectors.filter_map(|selector| LabelSelector::from_value(selector).ok());
    let selected = selectors.flat_map(|selector| all.iter().filter(move |other| selector.matches_object(other)));
    let own = items(role, &["rules"]);
    let mut seen: HashSet<_> = own.iter().map(Content).collect();
    let rules = selected.flat_map(|other| items(other, &["rules"]));
    let added: Vec<Value> = rules.filter(|rule| seen.insert(Content(rule))).cloned().collect();
    let mut role = (!added.is_empty()).then(|| role.clone())?;
    role.set(&["rules"], [own, &added].concat());
    Some(role)
}
