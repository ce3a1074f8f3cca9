//! Rebuilds the node port bitmap from the services, at startup and periodically.

use std::sync::Arc;

use generic_server::tasks::{Task, TaskResult};
use prometheus::IntCounter;
use registry::Registry;

use super::{PERIOD, all, events::RepairEvents, leaks::Leaks};
use crate::allocators::{Network, PortError, service::Service};

/// Repairs node port allocations.
pub(in crate::allocators) fn task(
    network: Arc<Network>,
    services: Arc<Registry>,
    events: Arc<Registry>,
    metrics: &prometheus::Registry,
) -> Task {
    let failures = "apiserver_nodeport_repair_reconcile_errors_total";
    let failures = IntCounter::new(failures, "Times that the map of node ports could not be made anew.");
    let failures = failures.expect("constant names are valid");
    metrics.register(Box::new(failures.clone())).expect("the name is registered once");
    Task::new("start-service-node-port-repair-controllers", move |cx| {
        let (network, services, events) = (network.clone(), services.clone(), events.clone());
        let failures = failures.clone();
        async move {
            services.cache().ready().await?;
            let mut leaks = Leaks::default();
            let mut events = RepairEvents::new(events, "portallocator-repair-controller");
            loop {
                let repaired = repair(&network, &services, &mut leaks, &mut events).await;
                repaired.inspect_err(|_| failures.inc())?;
                cx.ready();
                tokio::select! {
                    () = cx.cancelled() => return Ok(()),
                    () = tokio::time::sleep(PERIOD) => {}
                }
            }
        }
    })
}

async fn repair(network: &Network, services: &Registry, leaks: &mut Leaks, events: &mut RepairEvents) -> TaskResult {
    const ACTION: &str = "PortAllocation";
    let stored = network.ports.taken().await?;
    let mut held = network.ports.empty();
    let (services, is_complete) = all(services, |service| !Service(service).held_ports().is_empty()).await?;
    if !is_complete {
        *leaks = Leaks::default();
    }
    // A service that was created since the first read is only in this one, and a deleted one only in the first.
    let later = network.ports.taken().await?;
    for service in services {
        // A service may use one port for several protocols, but it appears only once here.
        for port in Service(&service).held_ports() {
            let (reason, note) = match held.take(port) {
                Ok(()) if stored.has(port) || later.has(port) => continue,
                Ok(()) => ("PortNotAllocated", format!("Port {port} is not allocated; repairing")),
                Err(PortError::Taken) => (
                    "PortAlreadyAllocated",
                    format!("Port {port} was assigned to multiple services; please recreate service"),
                ),
                Err(PortError::Outside(first, last)) => (
                    "PortOutOfRange",
                    format!("Port {port} is not within the port range {first}-{last}; please recreate service"),
                ),
                Err(PortError::Full) => continue, // never returned for a specific port
            };
            events.make(&service, (reason, ACTION), note).await;
        }
    }
    let mut next = Leaks::default();
    let result = network.ports.map().repair(|bits| next = leaks.mend(bits, held.bits())).await;
    *leaks = next;
    Ok(result?)
}
