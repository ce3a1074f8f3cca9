//! Devices that are also extended resources (KEP-5004): a quota on such a resource bounds claims as well as pods.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{Quantity, status::Status},
};
use registry::{
    Lister, Listers,
    features::{FeatureGate, Features},
};

use super::{
    evaluator::{DEVICES, Evaluator},
    pods::CLASS_RESOURCE,
};
use crate::groups::core::pods::Amounts;

const GROUP: &str = "resource.k8s.io";
/// The annotation on a claim that the scheduler created for a pod's extended resources.
const MARK: [&str; 3] = ["metadata", "annotations", "resource.kubernetes.io/extended-resource-claim"];

/// The data needed to count one namespace's claims as extended resources.
#[derive(Debug)]
pub(super) struct ExtendedResources {
    /// The quota entries that each class's devices count toward.
    entries: BTreeMap<Str, Vec<Str>>,
    /// The usage already charged to each claim's pod, by claim name.
    prepaid: BTreeMap<Str, Amounts>,
}

impl ExtendedResources {
    /// Loads the data for the claim being written, or else for all stored claims. Returns `None` if the feature is
    /// disabled.
    pub(super) async fn read(
        listers: &Listers,
        features: &Features,
        namespace: &str,
        written: Option<&Value>,
    ) -> Result<Option<Arc<Self>>, Status> {
        if !features.enabled(FeatureGate::DRAExtendedResource) {
            return Ok(None);
        }
        let (Some(classes), Some(claims)) = (listers.get(GROUP, "deviceclasses"), listers.get(GROUP, "resourceclaims"))
        else {
            return Ok(None);
        };
        let entries = cached(classes, "", &["metadata"]).await?.iter().map(entries_of).collect();
        let mut found = ExtendedResources { entries, prepaid: BTreeMap::new() };
        let only = written.map(owner);
        if only == Some(None) {
            return Ok(Some(Arc::new(found)));
        }
        let mut marked = cached(claims, namespace, &MARK).await?;
        marked.retain(|claim| only.is_none_or(|only| owner(claim) == only));
        marked.sort_by_cached_key(|claim| claim.str_at(&["metadata", "creationTimestamp"]).map(str::to_owned));
        marked.extend(written.cloned());
        let pods = listers.of("", "pods");
        let oldest = oldest_by_owner(&marked);
        for claim in &marked {
            let Some((pod_name, uid)) = owner(claim) else { continue };
            let Some(pod) = pods.find(namespace, pod_name).await? else { continue };
            let pod = pods.decode(&pod.json())?;
            // A pod covers only one claim: the one in its status or, until that is set, its oldest.
            let named = pod.str_at(&["status", "extendedResourceClaimStatus", "resourceClaimName"]);
            let paid = named.or(oldest.get(uid).copied());
            if pod.str_at(&["metadata", "uid"]) == Some(uid) && paid == Some(name(claim)) {
                found.prepaid.insert(name(claim).into(), Evaluator::pods(features).usage(&pod));
            }
        }
        Ok(Some(Arc::new(found)))
    }

    /// Returns whether a quota entry counts the devices of any class.
    pub(super) fn counts(&self, entry: &str) -> bool {
        self.entries.values().flatten().any(|known| known.as_str() == entry)
    }

    /// Returns a claim's extended resource usage, given its usage by device class.
    pub(super) fn usage(&self, claim: &Value, by_class: &Amounts) -> Amounts {
        let mut usage = Amounts::new();
        for (entry, devices) in by_class {
            let Some(class) = entry.strip_suffix(DEVICES) else { continue };
            for entry in self.entries.get(class).cloned().unwrap_or_else(|| vec![implicit_entry(class)]) {
                usage.entry(entry).and_modify(|sum: &mut Quantity| sum.add(devices)).or_insert_with(|| devices.clone());
            }
        }
        for (entry, paid) in self.prepaid.get(name(claim)).into_iter().flatten() {
            if let Some(amount) = usage.get_mut(entry) {
                amount.sub(paid);
            }
        }
        usage.retain(|_, amount| amount.sign() > 0);
        usage
    }
}

/// Returns a namespace's cached objects that have the field, ordered by name.
async fn cached(lister: &Lister, namespace: &str, field: &[&str]) -> Result<Vec<Value>, Status> {
    let snapshot = lister.synced().await?;
    let objects: Vec<_> = lister.objects(&snapshot, namespace).collect::<Result<_, _>>()?;
    objects
        .into_iter()
        .filter(|object| scan::field(&object.json(), field).is_some())
        .map(|object| lister.decode(&object.json()))
        .collect()
}

fn name(object: &Value) -> &str {
    object.str_at(&["metadata", "name"]).unwrap_or_default()
}

fn implicit_entry(class: &str) -> Str {
    format!("requests.{CLASS_RESOURCE}{class}").into()
}

/// Returns a device class's name and quota entries.
fn entries_of(class: &Value) -> (Str, Vec<Str>) {
    let mut entries = vec![implicit_entry(name(class))];
    entries.extend(class.str_at(&["spec", "extendedResourceName"]).map(|name| Str::from(format!("requests.{name}"))));
    (name(class).into(), entries)
}

/// Returns the name and UID of the pod that owns an extended resource claim.
fn owner(claim: &Value) -> Option<(&str, &str)> {
    let references = claim.at(&["metadata", "ownerReferences"])?.as_array()?;
    let owner = references.iter().find(|owner| owner.get("controller").and_then(Value::as_bool) == Some(true))?;
    let is_pod = owner.str_at(&["apiVersion"]) == Some("v1") && owner.str_at(&["kind"]) == Some("Pod");
    owner.str_at(&["name"]).zip(owner.str_at(&["uid"])).filter(|_| is_pod && claim.str_at(&MARK) == Some("true"))
}

/// Maps each pod's UID to the name of its first claim.
fn oldest_by_owner(claims: &[Value]) -> BTreeMap<&str, &str> {
    let mut oldest = BTreeMap::new();
    for claim in claims {
        if let Some((_, uid)) = owner(claim) {
            oldest.entry(uid).or_insert(name(claim));
        }
    }
    oldest
}
