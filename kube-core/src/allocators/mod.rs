//! Service IP and port allocation, the default service range, and the API server's own service.

mod addresses;
mod bitmaps;
mod bits;
mod default_range;
mod endpoint_leases;
mod kubernetes;
mod metrics;
mod ports;
mod range;
mod repair;
pub(crate) mod service;

use std::{net::IpAddr, sync::Arc};

use addresses::AllocationRecords;
pub(crate) use addresses::{AddressError, Addresses, Owner};
use apimachinery::meta::ip::{Cidr, Family, family};
use bitmaps::AddressMap;
use generic_server::tasks::Task;
pub(crate) use ports::{NodePorts, PortChange, PortError};
use registry::{Backing, Lister, Registries, Registry};

/// Operator settings for service networking.
#[derive(Clone, Debug)]
pub struct NetworkSettings {
    /// The CIDRs of the default range: one, or two of different families, with the primary family first.
    pub ranges: Vec<Cidr>,
    /// The inclusive node port range.
    pub node_ports: (u16, u16),
    /// The address that this server advertises to the cluster.
    pub address: IpAddr,
    /// The port of this server.
    pub port: u16,
    /// The node port of the `kubernetes` service, if it has one.
    pub kubernetes_node_port: Option<u16>,
    /// The endpoint reconciler for the `kubernetes` service.
    pub reconciler: Reconciler,
}

/// The reconciler for the endpoints of the `kubernetes` service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reconciler {
    /// Each server renews a lease in the store while it runs.
    #[default]
    Lease,
    /// Each server adds itself and keeps at most this many addresses.
    MasterCount(usize),
    /// The endpoints are managed externally.
    None,
}

impl NetworkSettings {
    /// Returns the IP families available to services, primary first.
    pub(crate) fn families(&self) -> Vec<Family> {
        self.ranges.iter().map(|range| family(range.ip)).collect()
    }
}

/// The address and port allocators for services.
pub(crate) struct Network {
    /// The IP families available to services, primary first.
    pub(crate) families: Vec<Family>,
    /// The cluster IP allocator.
    pub(crate) addresses: Addresses,
    /// The node port allocator.
    pub(crate) ports: NodePorts,
    /// The registry of endpoints, which releases before 1.37 delete with their service.
    pub(crate) endpoints: Arc<Registry>,
    /// The services, which are consulted before anything is released.
    pub(crate) services: Arc<Lister>,
}

/// Builds the allocators.
pub(crate) fn network(settings: &NetworkSettings, backing: &Backing, registries: &Registries) -> Arc<Network> {
    let registry = |group: &str, plural: &str| registries.of(group, plural).clone();
    let objects = registry("networking.k8s.io", "ipaddresses");
    let ranges = registry("networking.k8s.io", "servicecidrs").lister().clone();
    let kept = AllocationRecords::by(&backing.settings.features);
    let maps = AddressMap::all(backing, &settings.ranges, kept);
    Arc::new(Network {
        families: settings.families(),
        addresses: Addresses::new(objects, ranges, kept, maps),
        ports: NodePorts::new(backing, settings.node_ports),
        endpoints: registry("", "endpoints"),
        services: registry("", "services").lister().clone(),
    })
}

/// Returns the tasks that reconcile the allocators and the `kubernetes` service.
pub(crate) fn tasks(
    settings: &NetworkSettings,
    backing: &Backing,
    network: &Arc<Network>,
    registries: &Registries,
    metrics: &prometheus::Registry,
) -> Vec<Task> {
    let registry = |group: &str, plural: &str| registries.of(group, plural).clone();
    metrics::register_all(network, metrics);
    let (services, events) = (registry("", "services"), registry("", "events"));
    let published = kubernetes::Published {
        services: services.clone(),
        endpoints: registry("", "endpoints"),
        slices: registry("discovery.k8s.io", "endpointslices"),
    };
    let (kubernetes, endpoints) = kubernetes::tasks(published, backing, settings.clone());
    let mut tasks = vec![repair::ports(network.clone(), services.clone(), events.clone(), metrics), endpoints];
    if network.addresses.kept() == AllocationRecords::Bitmaps {
        tasks.push(repair::maps(network.clone(), services, events));
        tasks.push(kubernetes.after("start-service-ip-repair-controllers"));
    } else {
        let ranges = registry("networking.k8s.io", "servicecidrs");
        tasks.push(default_range::task(ranges, settings.ranges.clone()));
        tasks.push(repair::addresses(network.clone(), services, events));
        tasks.push(kubernetes.after("start-kubernetes-service-cidr-controller"));
    }
    tasks
}
