//! Allocates cluster IPs with one `IPAddress` object per address, named after it. Creation is a compare-and-swap, so
//! only one server can allocate a given address. The legacy bitmap is also maintained when running alongside older
//! servers.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Instant};

use apimachinery::{
    Value,
    meta::{
        Status,
        ip::{Cidr, Family, family},
    },
    object,
};
use registry::{
    Lister, Registry,
    features::{FeatureGate, Features},
    options::DeleteOptions,
};
use storage::cache::Snapshot;

use super::{
    bitmaps::{self, AddressMap},
    metrics::{AddressMetrics, DYNAMIC, STATIC, Usage},
    range::Usable,
};

/// The label value that identifies this allocator.
pub(super) const MANAGED_BY: &str = "ipallocator.k8s.io";
/// The label key that identifies an address's allocator.
pub(super) const MANAGED_BY_LABEL: &str = "ipaddress.kubernetes.io/managed-by";
const FAMILY_LABEL: &str = "ipaddress.kubernetes.io/ip-family";
/// The number of allocated addresses to skip before yielding.
const YIELD_AFTER: usize = 1024;

/// An address allocation error.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    /// No free address remains.
    #[error("range is full")]
    Full,
    /// The address is already allocated.
    #[error("provided IP is already allocated")]
    Taken,
    /// No ready range contains the address.
    #[error("the provided network does not match the current range")]
    NoRange,
    /// The address is outside the range (in a dry run).
    #[error("the provided IP ({0}) is not in the valid range. The range of valid IPs is {1}")]
    Outside(IpAddr, String),
    /// The allocation state is not known yet.
    #[error("cannot allocate resources of type serviceipallocations at this time")]
    Early,
    /// The allocation could not be persisted.
    #[error("{}", .0.message)]
    Failed(Box<Status>),
}

impl AddressError {
    /// Returns the response if the allocation failed only because the store or a cache is unavailable. The service has
    /// not been written, so its client may safely retry.
    pub(crate) fn retry_status(&self) -> Option<Status> {
        let is_temporary = match self {
            AddressError::Failed(status) => matches!(status.code, 429 | 503 | 504),
            _ => false,
        };
        let message = || format!("failed to allocate a serviceIP: {self}");
        is_temporary.then(|| Status::service_unavailable(message()).with_retry_after(1))
    }
}

impl From<Status> for AddressError {
    fn from(status: Status) -> Self {
        AddressError::Failed(Box::new(status))
    }
}

/// How address allocations are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AllocationRecords {
    /// One object per address.
    Objects,
    /// Objects, plus bitmaps for servers that do not support the objects.
    Both,
    /// Bitmaps only.
    Bitmaps,
}

impl AllocationRecords {
    /// Selects the mode from the feature gates.
    pub(super) fn by(features: &Features) -> Self {
        match (
            features.enabled(FeatureGate::MultiCIDRServiceAllocator),
            features.enabled(FeatureGate::DisableAllocatorDualWrite),
        ) {
            (false, _) => AllocationRecords::Bitmaps,
            (true, false) => AllocationRecords::Both,
            (true, true) => AllocationRecords::Objects,
        }
    }
}

/// The service that an address belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The service's namespace.
    pub(crate) namespace: String,
    /// The service's name.
    pub(crate) name: String,
}

impl Owner {
    /// Returns the owner that identifies this service.
    pub(crate) fn of(service: &Value) -> Self {
        let text = |key| service.str_at(&["metadata", key]).unwrap_or_default().to_owned();
        Owner { namespace: text("namespace"), name: text("name") }
    }

    /// Returns an `IPAddress`'s parent service, or `None` if the parent is not a service.
    pub(super) fn named_by(address: &Value) -> Option<Self> {
        let part = |key| address.str_at(&["spec", "parentRef", key]).unwrap_or_default();
        let is_service = part("group").is_empty() && part("resource") == "services";
        is_service.then(|| Owner { namespace: part("namespace").to_owned(), name: part("name").to_owned() })
    }
}

/// The service IP allocator.
pub(crate) struct Addresses {
    objects: Arc<Registry>,
    ranges: Arc<Lister>,
    kept: AllocationRecords,
    maps: Vec<AddressMap>,
    pub(super) metrics: AddressMetrics,
}

impl Addresses {
    /// Creates the allocator. `maps` are the bitmaps of the configured ranges.
    pub(super) fn new(
        objects: Arc<Registry>,
        ranges: Arc<Lister>,
        kept: AllocationRecords,
        maps: Vec<AddressMap>,
    ) -> Self {
        Addresses { objects, ranges, kept, maps, metrics: AddressMetrics::new() }
    }

    /// Returns how allocations are recorded.
    pub(super) fn kept(&self) -> AllocationRecords {
        self.kept
    }

    /// Returns the maintained bitmaps.
    pub(super) fn maps(&self) -> &[AddressMap] {
        &self.maps
    }

    fn map(&self, wanted: Family) -> Option<&AddressMap> {
        self.maps.iter().find(|map| map.family() == wanted)
    }

    pub(super) fn objects(&self) -> &Arc<Registry> {
        &self.objects
    }

    /// Returns this family's CIDRs that are available for allocation. If the cached ones are not `enough`, the store is
    /// asked, since another server may have just added one.
    async fn ranges(&self, wanted: Family, enough: impl Fn(&[Cidr]) -> bool) -> Result<Vec<Cidr>, Status> {
        let cached = self.ranges_in(&self.ranges.synced().await?, wanted);
        if enough(&cached) {
            return Ok(cached);
        }
        let current = self.ranges.current().await?;
        let stored = self.ranges_in(&current, wanted);
        if !enough(&stored) {
            self.ranges.objects(&current, "").try_for_each(|range| range.map(drop))?;
        }
        Ok(stored)
    }

    fn ranges_in(&self, snapshot: &Snapshot, wanted: Family) -> Vec<Cidr> {
        let objects = self.ranges.objects(snapshot, "").flatten();
        let ready = objects.filter_map(|o| self.ranges.decode(&o.json()).ok()).filter(is_ready);
        let mut cidrs = Vec::new();
        for range in ready {
            let texts = range.at(&["spec", "cidrs"]).and_then(Value::as_array).unwrap_or_default();
            let parsed = texts.iter().filter_map(Value::as_str).filter_map(Cidr::parse_sloppy);
            cidrs.extend(parsed.filter(|cidr| family(cidr.ip) == wanted));
        }
        cidrs
    }

    /// Returns whether an address is in an allocatable range.
    pub(super) async fn covers(&self, ip: IpAddr) -> Result<bool, Status> {
        Ok(fits(&self.ranges(family(ip), |ranges| fits(ranges, ip)).await?, ip))
    }

    /// Returns the allocatable ranges by name, or `None` before they are loaded.
    pub(super) fn named_ranges(&self) -> Option<BTreeMap<String, Cidr>> {
        let ranges = if self.kept == AllocationRecords::Bitmaps {
            self.maps.iter().map(AddressMap::range).collect()
        } else {
            let snapshot = self.ranges.cache().synced().ok()?;
            [Family::V4, Family::V6].map(|family| self.ranges_in(&snapshot, family)).concat()
        };
        Some(ranges.into_iter().map(|cidr| (bitmaps::name(cidr), cidr)).collect())
    }

    /// Returns the usage of each allocatable range, or `None` before it is loaded.
    pub(super) fn usage(&self) -> Option<Vec<(String, Usage)>> {
        if self.kept == AllocationRecords::Bitmaps {
            return self.maps.iter().map(|map| map.map().usage()).collect();
        }
        let snapshot = self.objects.cache().synced().ok()?;
        let objects = snapshot.range(self.objects.prefix(), None).filter_map(|entry| entry.object());
        let mut taken: Vec<IpAddr> = objects.filter_map(|object| object.name().parse().ok()).collect();
        taken.sort_unstable();
        let ranges = self.named_ranges()?.into_iter().filter_map(|(name, cidr)| Some((name, Usable::of(cidr)?)));
        Some(
            ranges
                .map(|(name, usable)| (name, Usage { allocated: usable.count(&taken), size: usable.size() }))
                .collect(),
        )
    }

    /// Counts an allocation in the first range that has the address.
    fn count(&self, ip: IpAddr, scope: &str, succeeded: bool, started: Instant) {
        if let Some((name, _)) = self.named_ranges().into_iter().flatten().find(|(_, cidr)| fits(&[*cidr], ip)) {
            self.metrics.count(&name, scope, succeeded, started.elapsed());
        }
    }

    /// Allocates this address to the service.
    pub(crate) async fn take(&self, owner: &Owner, ip: IpAddr) -> Result<(), AddressError> {
        let started = Instant::now();
        let taken = self.take_static(owner, ip).await;
        self.count(ip, STATIC, taken.is_ok(), started);
        taken
    }

    async fn take_static(&self, owner: &Owner, ip: IpAddr) -> Result<(), AddressError> {
        let map = self.map(family(ip));
        if self.kept == AllocationRecords::Bitmaps {
            return map.ok_or(AddressError::NoRange)?.take(ip).await;
        }
        if !self.covers(ip).await? {
            return Err(AddressError::NoRange);
        }
        let map = map.filter(|map| map.contains(ip));
        if let Some(map) = map {
            map.take(ip).await?;
        }
        let noted = self.note(owner, ip).await;
        if let (Some(map), Err(AddressError::Failed(_))) = (map, &noted) {
            map.release(ip).await;
        }
        noted
    }

    /// Allocates any free address of this family to the service.
    pub(crate) async fn take_next(&self, owner: &Owner, wanted: Family) -> Result<IpAddr, AddressError> {
        let started = Instant::now();
        let taken = self.take_dynamic(owner, wanted).await;
        if let Ok(ip) = taken {
            self.count(ip, DYNAMIC, true, started);
        } else {
            for (name, _) in self.named_ranges().into_iter().flatten().filter(|(_, cidr)| family(cidr.ip) == wanted) {
                self.metrics.count(&name, DYNAMIC, false, started.elapsed());
            }
        }
        taken
    }

    async fn take_dynamic(&self, owner: &Owner, wanted: Family) -> Result<IpAddr, AddressError> {
        match (self.map(wanted), self.kept) {
            (Some(map), AllocationRecords::Bitmaps) => return map.take_next().await,
            (Some(map), _) => {
                // If the bitmap is full or cannot be updated, fall back to the other ranges.
                while let Ok(ip) = map.take_next().await {
                    let noted = match self.covers(ip).await {
                        Ok(true) => self.note(owner, ip).await,
                        Ok(false) => Err(AddressError::NoRange),
                        Err(status) => Err(status.into()),
                    };
                    match noted {
                        Err(AddressError::Taken) => {} // now marked in the bitmap
                        Err(error) => {
                            map.release(ip).await;
                            return Err(error);
                        }
                        Ok(()) => return Ok(ip),
                    }
                }
            }
            (None, _) => {}
        }
        self.take_noted(owner, wanted).await
    }

    /// Allocates any address that has no object yet.
    async fn take_noted(&self, owner: &Owner, wanted: Family) -> Result<IpAddr, AddressError> {
        let ranges = self.ranges_in(&self.ranges.synced().await?, wanted);
        match self.take_free(owner, &ranges, &self.objects.synced().await?).await {
            // Released addresses may still be in the cache, and new ranges not yet.
            Err(AddressError::Full) => {
                let ranges = self.ranges(wanted, |_| false).await?;
                self.take_free(owner, &ranges, &self.objects.current().await?).await
            }
            done => done,
        }
    }

    /// Allocates an address of these ranges that is not in `known`.
    async fn take_free(&self, owner: &Owner, ranges: &[Cidr], known: &Snapshot) -> Result<IpAddr, AddressError> {
        for usable in ranges.iter().filter_map(|cidr| Usable::of(*cidr)) {
            for (tried, ip) in usable.from(rand::random()).enumerate() {
                if tried % YIELD_AFTER == YIELD_AFTER - 1 {
                    tokio::task::yield_now().await;
                }
                if known.get(&self.objects.key("", &ip.to_string())).is_some() {
                    continue;
                }
                match self.note(owner, ip).await {
                    Ok(()) => return Ok(ip),
                    Err(AddressError::Taken) => {} // by another server, or since the check
                    Err(error) => return Err(error),
                }
            }
        }
        Err(AddressError::Full)
    }

    /// Checks that an address may be requested, without allocating it.
    pub(crate) async fn look(&self, ip: IpAddr) -> Result<(), AddressError> {
        if self.kept == AllocationRecords::Bitmaps {
            return self.map(family(ip)).ok_or(AddressError::NoRange)?.look(ip);
        }
        let ranges = self.ranges(family(ip), |ranges| fits(ranges, ip)).await?;
        match ranges.first() {
            None => Err(AddressError::NoRange),
            Some(_) if fits(&ranges, ip) => Ok(()),
            Some(first) => Err(AddressError::Outside(ip, format!("{}/{}", first.network(), first.prefix))),
        }
    }

    /// Returns the placeholder address for a dry run.
    pub(crate) async fn look_next(&self, wanted: Family) -> Result<IpAddr, AddressError> {
        if self.kept == AllocationRecords::Bitmaps {
            return self.map(wanted).map(AddressMap::network).ok_or(AddressError::Full);
        }
        let ranges = self.ranges(wanted, |ranges| !ranges.is_empty()).await?;
        ranges.first().map(|cidr| cidr.network()).ok_or(AddressError::Full)
    }

    /// Records the address's owner.
    pub(super) async fn note(&self, owner: &Owner, ip: IpAddr) -> Result<(), AddressError> {
        let object = object! {
            "kind" => "IPAddress", "apiVersion" => "networking.k8s.io/v1",
            "metadata" => object! {
                "name" => ip.to_string(),
                "labels" => object! { FAMILY_LABEL => family_label(ip), MANAGED_BY_LABEL => MANAGED_BY },
            },
            "spec" => object! { "parentRef" => object! {
                "resource" => "services", "namespace" => owner.namespace.as_str(), "name" => owner.name.as_str(),
            } },
        };
        match self.objects.create_as_server(object).await {
            Ok(_) => Ok(()),
            Err(status) if status.is_already_exists() => Err(AddressError::Taken),
            Err(status) => Err(status.into()),
        }
    }

    /// Returns whether an address's object names this service, or `None` if it has no object.
    pub(crate) async fn is_owned_by(&self, owner: &Owner, ip: IpAddr) -> Result<Option<bool>, AddressError> {
        if self.kept == AllocationRecords::Bitmaps {
            return Ok(None);
        }
        let object = self.objects.value_in_store("", &ip.to_string()).await?;
        Ok(object.map(|object| Owner::named_by(&object).as_ref() == Some(owner)))
    }

    /// Releases the service's address. An address with another owner is left alone.
    pub(crate) async fn release(&self, owner: &Owner, ip: IpAddr) {
        if let Some(map) = self.map(family(ip)).filter(|map| map.contains(ip)) {
            map.release(ip).await;
        }
        if self.kept != AllocationRecords::Bitmaps {
            self.remove(owner, ip).await;
        }
    }

    /// Deletes an address's object if the service owns it.
    async fn remove(&self, owner: &Owner, ip: IpAddr) {
        let name = ip.to_string();
        let object = match self.objects.get_value("", &name).await {
            Ok(object) if Owner::named_by(&object).as_ref() == Some(owner) => object,
            Ok(_) => return,
            Err(status) if status.is_not_found() => return,
            Err(status) => {
                tracing::warn!(
                    ip = name,
                    error = status.message,
                    "failed to release a cluster IP, leaving it to the repair controller"
                );
                return;
            }
        };
        // The address may be reallocated before the delete takes effect.
        let options = DeleteOptions::if_unchanged(&object);
        match self.objects.delete_as_server_if("", &name, &options).await {
            Ok(_) => {}
            Err(status) if status.is_not_found() => {}
            // The repair controller will clean it up.
            Err(status) => tracing::warn!(
                ip = name,
                error = status.message,
                "failed to release a cluster IP, leaving it to the repair controller"
            ),
        }
    }
}

fn fits(ranges: &[Cidr], ip: IpAddr) -> bool {
    ranges.iter().any(|cidr| Usable::of(*cidr).is_some_and(|usable| usable.contains(ip)))
}

fn family_label(ip: IpAddr) -> &'static str {
    match family(ip) {
        Family::V4 => "IPv4",
        Family::V6 => "IPv6",
    }
}

/// Returns whether an address still has the labels set at allocation.
pub(super) fn is_labelled(address: &Value) -> bool {
    let label = |key| address.str_at(&["metadata", "labels", key]);
    let ip = address.str_at(&["metadata", "name"]).and_then(|name| name.parse().ok());
    label(MANAGED_BY_LABEL) == Some(MANAGED_BY) && label(FAMILY_LABEL) == ip.map(family_label)
}

/// Returns whether a range is allocatable: neither terminating nor marked as not ready.
fn is_ready(range: &Value) -> bool {
    let deleting = range.at(&["metadata", "deletionTimestamp"]).is_some_and(|t| !t.is_null());
    let conditions = range.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default();
    let ready = conditions.iter().find(|c| c.str_at(&["type"]) == Some("Ready"));
    !deleting && ready.is_none_or(|c| c.str_at(&["status"]) == Some("True"))
}

#[cfg(test)]
mod tests {
    use registry::{Backing, RegistrySettings, admission::Chain};
    use storage::Memory;

    use super::*;
    use crate::late;

    async fn registry(store: &Arc<late::Late>, plural: &str) -> Arc<Registry> {
        let rows = crate::resources();
        let row = rows.into_iter().find(|row| row.group == "networking.k8s.io" && row.plural == plural);
        let settings = RegistrySettings::default();
        let backing = Backing { store: store.clone(), encryption: None, root: "/registry".into(), settings };
        let lister = Lister::start(row.expect("a row"), &backing);
        let registry = Arc::new(Registry::new(lister, Arc::new(Chain::default())));
        registry.ready().await.expect("it fills");
        registry
    }

    async fn server(store: &Arc<late::Late>) -> (Addresses, Arc<Registry>) {
        let ranges = registry(store, "servicecidrs").await;
        let objects = registry(store, "ipaddresses").await;
        (Addresses::new(objects, ranges.lister().clone(), AllocationRecords::Objects, Vec::new()), ranges)
    }

    #[tokio::test]
    async fn an_address_that_was_given_back_is_found_whatever_the_cache_says() {
        let memory = Memory::new();
        let stores = [late::Late::new(&memory, 0), late::Late::new(&memory, 0)];
        let [(one, ranges), (other, _)] = [server(&stores[0]).await, server(&stores[1]).await];
        let range = object! {
            "kind" => "ServiceCIDR", "apiVersion" => "networking.k8s.io/v1",
            "metadata" => object! { "name" => "kubernetes" },
            "spec" => object! { "cidrs" => apimachinery::array!["10.0.0.0/30"] },
        };
        ranges.create_as_server(range).await.expect("made");
        let service = |name: &str| Owner { namespace: "default".into(), name: name.into() };
        let first = one.take_next(&service("a"), Family::V4).await.expect("free");
        one.take_next(&service("b"), Family::V4).await.expect("free");
        assert!(matches!(one.take_next(&service("c"), Family::V4).await, Err(AddressError::Full)));

        stores[0].hold();
        other.release(&service("a"), first).await;
        // A lagging server neither reads every address, nor says that the range is full.
        let undecided = one.take_next(&service("c"), Family::V4).await;
        assert!(matches!(undecided, Err(AddressError::Failed(status)) if status.code == 503));
        stores[0].release();
        assert_eq!(one.take_next(&service("c"), Family::V4).await.expect("the one that was given back"), first);
    }
}
