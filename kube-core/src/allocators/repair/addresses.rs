//! Repairs IP allocations so that every service IP has an `IPAddress` referencing the service, and every such object
//! has a service. Changes are checked after a short delay, and everything is rechecked periodically.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use apimachinery::{
    Value,
    meta::{
        Status, TimeForm, Timestamp,
        ip::{Family, family, parse_sloppy},
    },
};
use generic_server::tasks::{Task, TaskContext, TaskResult};
use registry::{Lister, Registry, options::DeleteOptions};
use storage::cache::{Everything, Followed, Scope, Snapshot, WatchEvent};
use tokio::time::Instant;

use super::{PERIOD, all, delay_queue::DelayQueue, events::RepairEvents};
use crate::allocators::{
    AddressError, Network, Owner,
    addresses::{MANAGED_BY, MANAGED_BY_LABEL, is_labelled},
    service::Service,
};

/// How long a request may take between its writes of an address and of its service, in either order.
const GRACE: Duration = Duration::from_secs(60);
/// The time between the two checks that must both find an address orphaned. A deletion of its service shows meanwhile.
const CONFIRM: Duration = Duration::from_secs(5);
/// The delay before checking a change, since the matching write is often still in flight.
const SETTLE: Duration = Duration::from_secs(1);
/// The delay before an object whose check failed is checked again.
const RETRY: Duration = Duration::from_secs(5);
const OF_SERVICE: &str = "ClusterIPAllocation";
const OF_ADDRESS: &str = "IPAddressAllocation";

/// An object to check.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Key {
    /// Services sort first, because an address held by one is not orphaned.
    Service(String, String),
    Address(String),
}

/// Repairs address allocations.
pub(in crate::allocators) fn task(network: Arc<Network>, services: Arc<Registry>, events: Arc<Registry>) -> Task {
    let task = Task::new("start-service-ip-repair-controllers", move |cx| {
        let events = RepairEvents::new(events.clone(), "ipallocator-repair-controller");
        let repair = Repair {
            network: network.clone(),
            services: services.clone(),
            events,
            due: DelayQueue::new(),
            kept_until: HashMap::new(),
        };
        async move { repair.run(&cx).await }
    });
    task.after("start-kubernetes-service-cidr-controller")
}

struct Repair {
    network: Arc<Network>,
    services: Arc<Registry>,
    events: RepairEvents,
    due: DelayQueue<Key>,
    /// The earliest release of each address that may be orphaned. Each is also in `due`.
    kept_until: HashMap<String, Instant>,
}

impl Repair {
    async fn run(mut self, cx: &TaskContext) -> TaskResult {
        let addresses = self.network.addresses.objects().clone();
        let mut of_services = self.services.cache().follow(Scope::All, Arc::new(Everything));
        let mut of_addresses = addresses.cache().follow(Scope::All, Arc::new(Everything));
        // A follower's first event is the full state.
        for follower in [&mut of_services, &mut of_addresses] {
            if follower.next().await.is_none() {
                return Ok(());
            }
        }
        self.look_at_all()?;
        let mut sweep = tokio::time::interval_at(Instant::now() + PERIOD, PERIOD);
        loop {
            while let Some(key) = self.due.pop(Instant::now()) {
                tokio::task::coop::consume_budget().await; // a sweep reads only caches, and so never waits
                if let Err(error) = self.look_at(key.clone()).await {
                    tracing::warn!(?key, %error, "failed to repair a cluster IP allocation, retrying");
                    self.due.add(key, Instant::now() + RETRY);
                    // The store may be gone, and the remaining checks must not delay a shutdown.
                    if cx.cancel_token().is_cancelled() {
                        return Ok(());
                    }
                }
            }
            cx.ready();
            tokio::select! {
                () = cx.cancelled() => return Ok(()),
                () = self.due.wait() => {}
                _ = sweep.tick() => self.look_at_all()?,
                next = of_services.next() => match next {
                    Some(Followed::Event(event)) => self.note_service(&event),
                    Some(Followed::Reset(_)) => self.look_at_all()?,
                    None => return Ok(()),
                },
                next = of_addresses.next() => match next {
                    Some(Followed::Event(event)) => self.note_address(&event),
                    Some(Followed::Reset(_)) => self.look_at_all()?,
                    None => return Ok(()),
                },
            }
        }
    }

    fn look_at_all(&mut self) -> TaskResult {
        let now = Instant::now();
        let names = |registry: &Registry, snapshot: &Snapshot| -> Vec<(String, String)> {
            let objects = snapshot.range(registry.prefix(), None).filter_map(|entry| entry.object());
            objects.map(|o| (o.namespace().unwrap_or_default().to_owned(), o.name().to_owned())).collect()
        };
        for (namespace, name) in names(&self.services, &self.services.cache().synced()?) {
            self.due.add(Key::Service(namespace, name), now);
        }
        let addresses = self.network.addresses.objects();
        for (_, name) in names(addresses, &addresses.cache().synced()?) {
            self.due.add(Key::Address(name), now);
        }
        Ok(())
    }

    fn note_service(&mut self, event: &WatchEvent) {
        let WatchEvent::Object { object, .. } = event else { return };
        let at = Instant::now() + SETTLE;
        self.due.add(Key::Service(object.namespace().unwrap_or_default().to_owned(), object.name().to_owned()), at);
        // A deleted service may have leaked its addresses, but its request may also be about to release them.
        if let Ok(service) = self.services.decode(&object.json()) {
            for ip in Service(&service).addresses() {
                self.due.add(Key::Address(ip.to_string()), at);
                self.kept_until.insert(ip.to_string(), at + GRACE);
            }
        }
    }

    fn note_address(&mut self, event: &WatchEvent) {
        let WatchEvent::Object { object, .. } = event else { return };
        let at = Instant::now() + SETTLE;
        self.due.add(Key::Address(object.name().to_owned()), at);
        if let Ok(address) = self.network.addresses.objects().decode(&object.json())
            && let Some(owner) = Owner::named_by(&address)
        {
            self.due.add(Key::Service(owner.namespace, owner.name), at);
        }
    }

    async fn look_at(&mut self, key: Key) -> TaskResult {
        match key {
            Key::Service(namespace, name) => self.look_at_service(&Owner { namespace, name }).await,
            Key::Address(name) => {
                self.look_at_address(&name).await?;
                if !self.due.contains(&Key::Address(name.clone())) {
                    self.kept_until.remove(&name);
                }
                Ok(())
            }
        }
    }

    /// Returns the cached service. That it is missing proves nothing; see [`Self::still_holds`].
    async fn service(&self, owner: &Owner) -> Result<Option<Value>, Status> {
        cached(&self.services, &owner.namespace, &owner.name).await
    }

    /// Returns the cached object for an address.
    async fn address(&self, name: &str) -> Result<Option<Value>, Status> {
        cached(self.network.addresses.objects(), "", name).await
    }

    async fn look_at_service(&mut self, owner: &Owner) -> TaskResult {
        let Some(service) = self.service(owner).await? else { return Ok(()) };
        for ip in Service(&service).addresses() {
            self.look_at_held(&service, owner, ip).await?;
        }
        Ok(())
    }

    /// Checks an address that a service holds.
    async fn look_at_held(&mut self, service: &Value, owner: &Owner, ip: IpAddr) -> TaskResult {
        let of = match family(ip) {
            Family::V4 => "IPv4",
            Family::V6 => "IPv6",
        };
        if !self.network.addresses.covers(ip).await? {
            let note =
                format!("Cluster IP [{of}]: {ip} is not within any configured Service CIDR; please recreate service");
            self.events.make(service, ("ClusterIPOutOfRange", OF_SERVICE), note).await;
            return Ok(());
        }
        let Some(address) = self.address(&ip.to_string()).await? else {
            // The cache may be stale: a service is deleted before its address is released.
            if !self.still_holds(owner, ip).await? {
                return Ok(());
            }
            let done = self.note(owner, ip).await?;
            if done {
                let note = format!("Cluster IP [{of}]: {ip} is not allocated; repairing");
                self.events.make(service, ("ClusterIPNotAllocated", OF_SERVICE), note).await;
            }
            return Ok(());
        };
        let named = Owner::named_by(&address);
        if named.as_ref() == Some(owner) {
            if !is_labelled(&address) && self.remove(&address).await? {
                self.note(owner, ip).await?;
            }
            return Ok(());
        }
        if !self.still_holds(owner, ip).await? {
            return Ok(());
        }
        if let Some(other) = &named
            && self.still_holds(other, ip).await?
        {
            let note = format!("Cluster IP [{of}]:{ip} was assigned to multiple services; please recreate service");
            self.events.make(service, ("ClusterIPAlreadyAllocated", OF_SERVICE), note).await;
            return Ok(());
        }
        let note = format!(
            "the ClusterIP [{of}]: {ip} for Service {}/{} has a wrong reference; repairing",
            owner.namespace, owner.name
        );
        if self.remove(&address).await? {
            self.note(owner, ip).await?;
            self.events.make(service, ("ClusterIPNotAllocated", OF_SERVICE), note).await;
        }
        Ok(())
    }

    /// Returns whether the service holds the address according to the store.
    async fn still_holds(&self, owner: &Owner, ip: IpAddr) -> Result<bool, Status> {
        let service = self.services.value_in_store(&owner.namespace, &owner.name).await?;
        Ok(service.is_some_and(|service| Service(&service).addresses().any(|held| held == ip)))
    }

    /// Records the address's owner. Returns false if another server won the race.
    async fn note(&self, owner: &Owner, ip: IpAddr) -> Result<bool, AddressError> {
        match self.network.addresses.note(owner, ip).await {
            Ok(()) => Ok(true),
            Err(AddressError::Taken) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes an address's object unless it has changed since it was read. Only a deletion shows that the cached
    /// object was current, so events come after it.
    async fn remove(&self, address: &Value) -> Result<bool, Status> {
        let name = address.str_at(&["metadata", "name"]).unwrap_or_default();
        match self.network.addresses.objects().delete_admitted("", name, &DeleteOptions::if_unchanged(address)).await {
            Ok(_) => Ok(true),
            Err(status) if status.is_not_found() || status.code == 409 => Ok(false),
            Err(status) => Err(status),
        }
    }

    /// Checks that an address allocated for a service still belongs to one.
    async fn look_at_address(&mut self, name: &str) -> TaskResult {
        let Some(address) = self.address(name).await?.filter(is_ours) else { return Ok(()) };
        let Some(owner) = Owner::named_by(&address) else {
            let named = address.at(&["spec", "parentRef"]).map(apimachinery::patch::go_format).unwrap_or_default();
            let note = format!(
                "IPAddress {name} appears to have been modified, not referencing a Service {named}: cleaning up"
            );
            if self.remove(&address).await? {
                self.events.make(&address, ("IPAddressNotAllocated", OF_ADDRESS), note).await;
            }
            return Ok(());
        };
        let Some(ip) = parse_sloppy(name) else { return Ok(()) };
        let service = self.service(&owner).await?;
        if service.as_ref().is_some_and(|service| Service(service).addresses().any(|held| held == ip)) {
            return Ok(());
        }
        let holds = move |service: &Value| Service(service).addresses().any(|held| held == ip);
        let (holders, is_complete) = all(&self.services, holds).await?;
        if let Some(holder) = holders.into_iter().next() {
            return self.look_at_held(&holder, &Owner::of(&holder), ip).await;
        }
        let age = age(&address);
        if age <= GRACE {
            self.due.add(Key::Address(name.to_owned()), Instant::now() + (GRACE - age) + SETTLE);
            return Ok(());
        }
        let kept_until = *self.kept_until.entry(name.to_owned()).or_insert_with(|| Instant::now() + CONFIRM);
        if Instant::now() < kept_until {
            self.due.add(Key::Address(name.to_owned()), kept_until);
            return Ok(());
        }
        if self.still_holds(&owner, ip).await? {
            return Ok(());
        }
        if !is_complete {
            return Ok(()); // checked again in the next sweep
        }
        let of = format!("IPAddress: {name} for Service {}/{}", owner.namespace, owner.name);
        let (reason, note) = match service {
            None => ("IPAddressNotAllocated", format!("{of} appears to have leaked: cleaning up")),
            Some(_) => ("IPAddressWrongReference", format!("{of} has a wrong reference; cleaning up")),
        };
        if self.remove(&address).await? {
            self.events.make(&address, (reason, OF_ADDRESS), note).await;
        }
        Ok(())
    }
}

async fn cached(lister: &Lister, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
    let snapshot = lister.synced().await?;
    snapshot.get(&lister.key(namespace, name)).map(|entry| lister.decode(&lister.readable(entry)?.json())).transpose()
}

/// Returns whether an address was allocated for a service.
fn is_ours(address: &Value) -> bool {
    address.str_at(&["metadata", "labels", MANAGED_BY_LABEL]) == Some(MANAGED_BY)
}

fn age(object: &Value) -> Duration {
    let created = object.str_at(&["metadata", "creationTimestamp"]).unwrap_or_default();
    let created = Timestamp::parse(created, TimeForm::Seconds).map_or(i64::MIN, Timestamp::seconds);
    Duration::from_secs(u64::try_from(Timestamp::now().seconds().saturating_sub(created)).unwrap_or(0))
}
