//! Service IP and port allocation, the default service range, and the API server's own service.

mod addresses;
mod bitmaps;
mod bits;
mod default_range;
mod endpoint_leases;
mod kubernetes;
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
use registry::{Backing, Registries, Registry};

/// Operator settings for service networking.
#[derive(Clone, Debug)]
pub struct NetworkSettings {
    /// The networks of the default range: one, or two of different families. The first is of the preferred family.
    pub ranges: Vec<Cidr>,
    /// The ports that nodes keep for services, both ends included.
    pub node_ports: (u16, u16),
    /// Where the members of the cluster reach this server.
    pub address: IpAddr,
    /// The port of this server.
    pub port: u16,
    /// The node port of the `kubernetes` service, if it has one.
    pub kubernetes_node_port: Option<u16>,
    /// Who keeps the addresses of the `kubernetes` service.
    pub reconciler: Reconciler,
}

/// The reconciler for the endpoints of the `kubernetes` service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reconciler {
    /// The servers, each of which renews a lease in the store as long as it runs.
    #[default]
    Lease,
    /// The servers, each of which adds itself and keeps no more than this many addresses.
    MasterCount(usize),
    /// Somebody else.
    None,
}

impl NetworkSettings {
    /// The families that services can have addresses of; the preferred one first.
    pub(crate) fn families(&self) -> Vec<Family> {
        self.ranges.iter().map(|range| family(range.ip)).collect()
    }
}

/// What services take their addresses and ports from.
pub(crate) struct Network {
    /// The families that services can have addresses of; the preferred one first.
    pub(crate) families: Vec<Family>,
    /// The addresses.
    pub(crate) addresses: Addresses,
    /// The ports.
    pub(crate) ports: NodePorts,
    /// The endpoints, which go with their service.
    pub(crate) endpoints: Arc<Registry>,
}

/// Sets the pools up.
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
    })
}

/// What keeps the pools and the `kubernetes` service right.
pub(crate) fn tasks(
    settings: &NetworkSettings,
    backing: &Backing,
    network: &Arc<Network>,
    registries: &Registries,
    metrics: &prometheus::Registry,
) -> Vec<Task> {
    let registry = |group: &str, plural: &str| registries.of(group, plural).clone();
    let (services, events) = (registry("", "services"), registry("", "events"));
    let published = kubernetes::Published {
        services: services.clone(),
        endpoints: registry("", "endpoints"),
        slices: registry("discovery.k8s.io", "endpointslices"),
    };
    let kubernetes = kubernetes::task(published, backing, settings.clone());
    let mut tasks = vec![repair::ports(network.clone(), services.clone(), events.clone(), metrics)];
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
