//! Keeps the status of quotas, as their controller would, and charges them for the replicas of workloads.

use apimachinery::{
    Value,
    meta::{GroupResource, Meta, Quantity, Status},
    object,
};
use kube_core::admission::Recount;

use super::cluster::{Cluster, find, list};

/// The resources that quotas count without naming them.
const EVALUATED: [(&str, &str); 4] =
    [("", "pods"), ("", "services"), ("", "persistentvolumeclaims"), ("resource.k8s.io", "resourceclaims")];

/// Counts a quota's usage. What its status already shows is the least, because the objects of a real cluster may be
/// missing here.
pub(super) async fn recount(cluster: &Cluster, namespace: &str, name: &str) -> Result<(), Status> {
    let quotas = cluster.listers.of("", "resourcequotas");
    let Some(mut quota) = find(quotas, namespace, name).await? else { return Ok(()) };
    let hard = quota.at(&["spec", "hard"]).cloned().unwrap_or_else(Value::object);
    let mut count = counter(cluster, &quota);
    count.read_extended_resources(&cluster.listers, namespace).await?;
    let mut resources = Recount::counted_by_name(members(&hard).map(|(name, _)| name));
    resources.extend(EVALUATED.map(|(group, plural)| GroupResource::new(group, plural)));
    for GroupResource { group, resource } in resources {
        let entry = cluster.versions(&group, &resource).into_iter().find(|entry| entry.row.namespaced);
        if let Some(registry) = entry.and_then(|entry| entry.registry.clone())
            && count.counts(&group, &resource)
        {
            list(&registry, namespace).await?.iter().for_each(|object| count.add(&group, &resource, object));
        }
    }
    let mut used = Value::object();
    for (name, counted) in members(&count.used()) {
        used.set(&[name], &counted.max(amount(&quota, "used", name)));
    }
    quota.set(&["status"], object! { "hard" => hard, "used" => used });
    cluster.put(quotas, quota).await
}

/// Returns whether a namespace has a quota.
pub(super) async fn exist(cluster: &Cluster, namespace: &str) -> Result<bool, Status> {
    let quotas = cluster.listers.of("", "resourcequotas");
    Ok(quotas.objects(&quotas.current().await?, namespace).next().is_some())
}

/// Charges for as many copies of an admitted object of the core group as fit, up to `wanted`, and returns their number.
/// A negative number gives usage back.
pub(super) async fn charge(cluster: &Cluster, plural: &str, object: &Value, wanted: i64) -> Result<i64, Status> {
    let lister = cluster.listers.of("", "resourcequotas");
    let with_usage = |quota: Value| {
        let mut count = counter(cluster, &quota);
        count.add("", plural, object);
        (quota, count.used())
    };
    let quotas: Vec<_> = list(lister, Meta::of(object).namespace()).await?.into_iter().map(with_usage).collect();
    let fits = |copies: i64| {
        quotas.iter().all(|(quota, usage)| {
            let mut used = members(usage).filter(|(_, each)| !each.is_zero());
            used.all(|(name, each)| total(quota, name, each, copies) <= amount(quota, "hard", name))
        })
    };
    let (mut copies, mut most) = (wanted.min(0), wanted);
    while copies < most {
        let middle = most - (most - copies) / 2;
        if fits(middle) { copies = middle } else { most = middle - 1 }
    }
    for (mut quota, usage) in quotas {
        for (name, each) in members(&usage) {
            let used = total(&quota, name, each, copies).max(Quantity::default());
            quota.set(&["status", "used", name], &used);
        }
        cluster.put(lister, quota).await?;
    }
    Ok(copies)
}

fn counter(cluster: &Cluster, quota: &Value) -> Recount {
    let features = &cluster.listers.of("", "resourcequotas").settings().features;
    Recount::new(quota.get("spec").unwrap_or(&Value::Null), features)
}

/// Returns what a quota would show as used after so many more copies.
fn total(quota: &Value, name: &str, mut each: Quantity, copies: i64) -> Quantity {
    let mut used = amount(quota, "used", name);
    each.mul(copies);
    used.add(&each);
    used
}

fn amount(quota: &Value, part: &str, name: &str) -> Quantity {
    quota.at(&["status", part, name]).and_then(|amount| Quantity::from_value(amount).ok()).unwrap_or_default()
}

fn members(amounts: &Value) -> impl Iterator<Item = (&str, Quantity)> {
    let members = amounts.as_object().into_iter().flatten();
    members.map(|(name, amount)| (name.as_str(), Quantity::from_value(amount).unwrap_or_default()))
}
