//! Rebuilds the cluster IP bitmaps from the services, at startup and periodically.

use std::{collections::HashMap, sync::Arc};

use apimachinery::meta::ip::{Family, family};
use generic_server::tasks::{Task, TaskResult};
use registry::Registry;

use super::{PERIOD, all, events::RepairEvents, leaks::Leaks};
use crate::allocators::{
    Network,
    bitmaps::AddressMap,
    bits::{Bits, Refused},
    service::{Service, family_name},
};

/// Repairs the allocation bitmaps.
pub(in crate::allocators) fn task(network: Arc<Network>, services: Arc<Registry>, events: Arc<Registry>) -> Task {
    Task::new("start-service-ip-repair-controllers", move |cx| {
        let (network, services, events) = (network.clone(), services.clone(), events.clone());
        async move {
            services.cache().ready().await?;
            let mut leaks = HashMap::new();
            let mut events = RepairEvents::new(events, "ipallocator-repair-controller");
            loop {
                repair(&network, &services, &mut leaks, &mut events).await?;
                cx.ready();
                tokio::select! {
                    () = cx.cancelled() => return Ok(()),
                    () = tokio::time::sleep(PERIOD) => {}
                }
            }
        }
    })
}

async fn repair(
    network: &Network,
    services: &Registry,
    leaks: &mut HashMap<Family, Leaks>,
    events: &mut RepairEvents,
) -> TaskResult {
    let mut states: HashMap<Family, (&AddressMap, Bits, Bits)> = HashMap::new();
    for map in network.addresses.maps() {
        states.insert(map.family(), (map, map.map().read().await?, map.map().free().clone()));
    }
    let (services, is_complete) = all(services, |_| true).await?;
    if !is_complete {
        leaks.clear();
    }
    // A service that was created since the first read is only in this one, and a deleted one only in the first.
    let mut later = HashMap::new();
    for map in network.addresses.maps() {
        later.insert(map.family(), map.map().read().await?);
    }
    for service in services {
        for ip in Service(&service).addresses() {
            let of = family_name(family(ip));
            let number = AddressMap::number(ip);
            let Some((map, stored, held)) = states.get_mut(&family(ip)) else {
                let note = format!(
                    "Cluster IP {ip}({of}) is of ip family that is no longer configured on cluster; please recreate service"
                );
                events.make(&service, ("ClusterIPNotValid", "ClusterIPValidation"), note).await;
                continue;
            };
            let (reason, said) = match held.take(number) {
                Ok(()) if stored.has(number) || later[&family(ip)].has(number) => continue,
                Ok(()) => ("ClusterIPNotAllocated", "is not allocated; repairing".to_owned()),
                Err(Refused::Taken) => {
                    ("ClusterIPAlreadyAllocated", "was assigned to multiple services; please recreate service".into())
                }
                Err(Refused::Outside) => (
                    "ClusterIPOutOfRange",
                    format!("is not within the service CIDR {}; please recreate service", map.name()),
                ),
            };
            events.make(&service, (reason, "ClusterIPAllocation"), format!("Cluster IP [{of}]:{ip} {said}")).await;
        }
    }
    for (of, (map, _, held)) in &states {
        let mut next = Leaks::default();
        let before = leaks.entry(*of).or_default();
        let result = map.map().repair(|bits| next = before.mend(bits, held)).await;
        *before = next;
        result?;
    }
    Ok(())
}
