//! Allocates cluster IPs and node ports of services.

mod reclaim;

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::Arc,
};

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{
        FieldError, GroupKind, Quotes, Status,
        ip::{Family, parse_sloppy},
        names,
        refusal::{self, RefusalCause},
    },
};
use async_trait::async_trait;
use generic_server::logging::recurring_error;
use registry::{Reclaimed, Reservation, Reserve, options::DeleteOptions};
use tokio::sync::OwnedRwLockReadGuard;

use super::{dependent_fields, ip_families};
use crate::allocators::{
    AddressError, Network, Owner, PortChange, PortError,
    service::{NONE, Service, family_called, node_port},
};

/// The address and port pools for services.
pub(crate) struct Pools(pub(crate) Arc<Network>);

/// The pool changes made by one service write.
struct Taken {
    network: Arc<Network>,
    owner: Owner,
    dry_run: bool,
    addresses: Vec<IpAddr>,
    ports: Vec<i64>,
    /// Addresses to release once the service is written.
    old_addresses: Vec<IpAddr>,
    old_ports: Vec<i64>,
    /// Held from the allocation of ports until the write has ended.
    writing: Option<OwnedRwLockReadGuard<()>>,
}

impl Taken {
    fn new(network: &Arc<Network>, owner: Owner, dry_run: bool) -> Self {
        Taken {
            network: network.clone(),
            owner,
            dry_run,
            addresses: Vec::new(),
            ports: Vec::new(),
            old_addresses: Vec::new(),
            old_ports: Vec::new(),
            writing: None,
        }
    }
}

#[async_trait]
impl Reserve for Pools {
    async fn reserve(
        &self,
        new: &mut Value,
        old: Option<&Value>,
        dry_run: bool,
    ) -> Result<Box<dyn Reservation>, Status> {
        match old {
            None => dependent_fields::on_create(new),
            Some(old) => dependent_fields::on_update(new, old),
        }
        let features = &self.0.services.settings().features;
        ip_families::init(new, old, &self.0.families, features).map_err(|errors| invalid(new, errors))?;
        let owner = Owner::of(new);
        // No address can refer to a service with such a name, and validation is about to reject it.
        let is_unnamed = owner.name.is_empty() || !names::path_segment_name(&owner.name).is_empty();
        let mut taken = Box::new(Taken::new(&self.0, owner, dry_run || is_unnamed));
        let done = match taken.addresses(new, old).await {
            Ok(()) => taken.ports(new, old).await,
            Err(status) => Err(status),
        };
        match done {
            Ok(()) => Ok(taken),
            Err(status) => {
                taken.roll_back().await;
                Err(status)
            }
        }
    }

    async fn reclaim(&self, services: &[Value], dry_run: bool) -> Result<Vec<Reclaimed>, Status> {
        reclaim::reclaim(&self.0, services, dry_run).await
    }

    async fn release(&self, service: &Value) {
        let owner = Owner::of(service);
        let addresses: Vec<IpAddr> = Service(service).addresses().collect();
        let ports: Vec<i64> = Service(service).held_ports().into_iter().collect();
        release(&self.0, &owner, &addresses, &ports).await;
        if !Change::EndpointsLeftToController.applies()
            && let Err(status) = remove_endpoints(&self.0, &owner).await
        {
            tracing::warn!(
                service = ?owner,
                error = status.message,
                "failed to delete the Endpoints of a deleted Service; delete them with kubectl"
            );
        }
    }
}

#[async_trait]
impl Reservation for Taken {
    async fn commit(self: Box<Self>) {
        if !self.dry_run {
            release(&self.network, &self.owner, &self.old_addresses, &self.old_ports).await;
        }
    }

    async fn roll_back(self: Box<Self>) {
        if !self.dry_run {
            release(&self.network, &self.owner, &self.addresses, &self.ports).await;
        }
    }
}

/// Releases the addresses and ports that the stored service does not hold: a restore may have brought it back. If the
/// store cannot tell, they are left to the repair tasks.
async fn release(network: &Network, owner: &Owner, addresses: &[IpAddr], ports: &[i64]) {
    if addresses.is_empty() && ports.is_empty() {
        return;
    }
    let stored = match network.services.value_in_store(&owner.namespace, &owner.name).await {
        Ok(stored) => stored.unwrap_or_default(),
        Err(status) => {
            return tracing::warn!(
                service = ?owner,
                error = status.message,
                "failed to release cluster IPs and node ports, leaving them to the repair controller"
            );
        }
    };
    for ip in addresses {
        if !Service(&stored).addresses().any(|held| held == *ip) {
            network.addresses.release(owner, *ip).await;
        }
    }
    let held = Service(&stored).held_ports();
    let ports: Vec<i64> = ports.iter().copied().filter(|port| !held.contains(port)).collect();
    network.ports.release(&ports).await;
}

/// Deletes a deleted service's endpoints, which a later service with the same name must not inherit.
async fn remove_endpoints(network: &Network, Owner { namespace, name }: &Owner) -> Result<(), Status> {
    let Some(endpoints) = network.endpoints.value_in_store(namespace, name).await? else { return Ok(()) };
    // If that service exists already, these endpoints may be its own.
    if network.services.find_in_store(namespace, name).await?.is_some() {
        return Ok(());
    }
    let options = DeleteOptions { resource_version: None, ..DeleteOptions::if_unchanged(&endpoints) };
    match network.endpoints.delete_as_server_if(namespace, name, &options).await {
        Err(status) if !status.is_not_found() && !status.is_conflict() => Err(status),
        _ => Ok(()),
    }
}

fn invalid(service: &Value, errors: Vec<FieldError>) -> Status {
    let name = service.str_at(&["metadata", "name"]).unwrap_or_default();
    Status::invalid(&GroupKind::new("", "Service"), name, errors)
}

/// Cluster IP allocation.
impl Taken {
    async fn addresses(&mut self, new: &mut Value, old: Option<&Value>) -> Result<(), Status> {
        let Some(old) = old.map(Service) else { return self.take_all(new).await };
        let service = Service(new);
        if ip_families::keeps_preferred(service, old) {
            return Ok(());
        }
        match (old.is_external_name(), service.is_external_name()) {
            (true, false) => return self.take_all(new).await,
            _ if old.cluster_ips().first() == Some(&NONE) => return Ok(()),
            (false, true) => {
                self.old_addresses.extend(old.addresses());
                return Ok(());
            }
            _ => {}
        }
        let (before, now) = (old.families().len(), service.families().len());
        if (before, now) == (1, 2) {
            return self.take_from(new, 1).await;
        }
        if (before, now) == (2, 1) {
            self.old_addresses.extend(old.addresses().nth(1));
        }
        Ok(())
    }

    async fn take_all(&mut self, new: &mut Value) -> Result<(), Status> {
        let service = Service(new);
        if service.is_external_name() || service.cluster_ips().first() == Some(&NONE) {
            return Ok(());
        }
        self.take_from(new, 0).await
    }

    /// Allocates an address for each family from index `first` on: the requested one, or any.
    async fn take_from(&mut self, new: &mut Value, first: usize) -> Result<(), Status> {
        let service = Service(new);
        let families: Vec<Family> = service.families().into_iter().filter_map(family_called).collect();
        let mut ips: Vec<String> = service.cluster_ips().into_iter().map(str::to_owned).collect();
        ips.resize(families.len().max(ips.len()), String::new());
        for (i, family) in families.into_iter().enumerate().skip(first) {
            if ips[i].is_empty() {
                ips[i] = self.any(family).await?.to_string();
            } else if let Some(ip) = parse_sloppy(&ips[i]) {
                self.certain(ip.to_canonical()).await.map_err(|error| {
                    let shown = ip_families::list(ips.iter().map(String::as_str));
                    let why = format!("failed to allocate IP {}: {error}", ips[i]);
                    let refused = FieldError::invalid("spec.clusterIPs", shown, why);
                    if matches!(error, AddressError::Taken) {
                        refusal::record_error(&refused, || RefusalCause::Allocated);
                    }
                    error.retry_status().unwrap_or_else(|| invalid(new, vec![refused]))
                })?;
            }
        }
        if let Some(ip) = ips.first() {
            new.set(&["spec", "clusterIP"], ip.as_str());
            new.set(&["spec", "clusterIPs"], ip_families::list(ips.iter().map(String::as_str)));
        }
        Ok(())
    }

    async fn any(&mut self, family: Family) -> Result<IpAddr, Status> {
        let pool = &self.network.addresses;
        let ip = if self.dry_run { pool.look_next(family).await } else { pool.take_next(&self.owner, family).await };
        let ip = ip.map_err(|error| {
            if matches!(error, AddressError::Full) {
                recurring_error("the Service IP range is full; delete Services, or add a ServiceCIDR");
            }
            error.retry_status().unwrap_or_else(|| {
                Status::internal_error(format!("failed to allocate a serviceIP: {error}")).quoting(Quotes::Names)
            })
        })?;
        self.addresses.push(ip);
        Ok(ip)
    }

    async fn certain(&mut self, ip: IpAddr) -> Result<(), AddressError> {
        let pool = &self.network.addresses;
        if self.dry_run { pool.look(ip).await } else { pool.take(&self.owner, ip).await }?;
        self.addresses.push(ip);
        Ok(())
    }
}

/// Node port allocation.
impl Taken {
    async fn ports(&mut self, new: &mut Value, old: Option<&Value>) -> Result<(), Status> {
        let involved = |service: Service<'_>| service.has_node_ports() || service.needs_health_check();
        if !involved(Service(new)) && !old.is_some_and(|old| involved(Service(old))) {
            return Ok(());
        }
        if let Some(old) = old
            && Service(new).node_ports() == Service(old).node_ports()
            && Service(new).health_check_port() == Service(old).health_check_port()
            && Service(new).has_node_ports() == Service(old).has_node_ports()
            && Service(new).ports().iter().all(|port| node_port(port) != 0)
            && Service(new).needs_health_check() == Service(old).needs_health_check()
        {
            return Ok(());
        }
        let plan = |ports: &mut PortChange| {
            let mut service = new.clone();
            match old {
                None => create_ports(&mut service, ports)?,
                Some(old) => update_ports(&mut service, Service(old), ports)?,
            }
            Ok(service)
        };
        self.writing = Some(self.network.ports.writes.clone().read_owned().await);
        let (service, change) = self.network.ports.change(self.dry_run, plan).await?;
        *new = service;
        self.ports = change.taken;
        self.old_ports = change.released;
        Ok(())
    }
}

fn refused(service: &Value, index: usize, port: i64, error: &PortError) -> Status {
    let field = format!("spec.ports[{index}].nodePort");
    let refused = FieldError::invalid(field, port, error.to_string());
    if *error == PortError::Taken {
        refusal::record_error(&refused, || RefusalCause::Allocated);
    }
    invalid(service, vec![refused])
}

fn any_port(ports: &mut PortChange) -> Result<i64, Status> {
    ports.take_next().map_err(|error| no_free_port("nodePort", &error))
}

fn no_free_port(what: &str, error: &PortError) -> Status {
    recurring_error("the node port range is full; delete Services, or widen --service-node-port-range");
    Status::internal_error(format!("failed to allocate a {what}: {error}")).quoting(Quotes::Names)
}

fn set_node_port(service: &mut Value, index: usize, port: i64) {
    let ports = service.at_mut(&["spec", "ports"]).as_array_mut();
    if let Some(item) = ports.and_then(|ports| ports.get_mut(index)) {
        item.set(&["nodePort"], port);
    }
}

/// Allocates a new service's node ports. Ports with the same number and different protocols share one.
fn create_ports(service: &mut Value, ports: &mut PortChange) -> Result<(), Status> {
    if Service(service).has_node_ports() {
        let mut shared: HashMap<i64, i64> = HashMap::new();
        let all = Service(service).ports().to_vec();
        let number = |port: &Value| port.get("port").and_then(Value::as_i64).unwrap_or(0);
        // A later port with the same number may request a specific node port; the first such request wins.
        let mut wanted: HashMap<i64, i64> = HashMap::new();
        for port in all.iter().filter(|port| node_port(port) != 0) {
            wanted.entry(number(port)).or_insert(node_port(port));
        }
        for (i, port) in all.iter().enumerate() {
            let asked = node_port(port);
            if asked == 0 && !Service(service).wants_node_ports() {
                continue;
            }
            let known = shared.get(&number(port)).copied();
            let node = match known {
                Some(node) if asked == 0 || asked == node => node,
                Some(_) => {
                    ports.take(asked).map_err(|error| refused(service, i, asked, &error))?;
                    asked
                }
                None => {
                    let node = match wanted.get(&number(port)).copied() {
                        Some(node) => {
                            ports.take(node).map_err(|error| refused(service, i, node, &error))?;
                            node
                        }
                        None => any_port(ports)?,
                    };
                    shared.insert(number(port), node);
                    node
                }
            };
            set_node_port(service, i, node);
        }
    }
    if Service(service).needs_health_check() {
        take_health_check_port(service, ports)?;
    }
    Ok(())
}

fn take_health_check_port(service: &mut Value, ports: &mut PortChange) -> Result<(), Status> {
    let asked = Service(service).health_check_port();
    if asked != 0 {
        return ports.take(asked).map_err(|error| {
            let status =
                Status::internal_error(format!("failed to allocate requested HealthCheck NodePort {asked}: {error}"));
            if error == PortError::Taken { status.because(|| RefusalCause::Allocated) } else { status }
        });
    }
    let port = ports.take_next().map_err(|error| no_free_port("HealthCheck NodePort 0", &error))?;
    service.set(&["spec", "healthCheckNodePort"], port);
    Ok(())
}

fn update_ports(service: &mut Value, old: Service<'_>, ports: &mut PortChange) -> Result<(), Status> {
    if old.has_node_ports() && matches!(Service(service).kind(), "ExternalName" | "ClusterIP") {
        old.node_ports().into_iter().for_each(|port| ports.release(port));
    }
    if Service(service).has_node_ports() {
        change_ports(service, old, ports)?;
    }
    match (old.needs_health_check(), Service(service).needs_health_check()) {
        (false, true) => take_health_check_port(service, ports)?,
        (true, false) => ports.release(old.health_check_port()),
        _ => {}
    }
    Ok(())
}

fn change_ports(service: &mut Value, old: Service<'_>, ports: &mut PortChange) -> Result<(), Status> {
    let before: HashSet<i64> = old.node_ports().into_iter().collect();
    let mut seen: HashSet<(String, i64)> = HashSet::new();
    let mut taken: HashSet<i64> = HashSet::new();
    for (i, port) in Service(service).ports().to_vec().iter().enumerate() {
        let asked = node_port(port);
        if asked == 0 && !Service(service).wants_node_ports() {
            continue;
        }
        let node = if asked == 0 { any_port(ports)? } else { asked };
        if asked != 0 && !before.contains(&asked) && !taken.contains(&asked) {
            ports.take(asked).map_err(|error| refused(service, i, asked, &error))?;
            taken.insert(asked);
        }
        set_node_port(service, i, node);
        let protocol = port.str_at(&["protocol"]).unwrap_or_default().to_owned();
        if !seen.insert((protocol.clone(), node)) {
            return Err(Status::unknown_error(format!("duplicate nodePort: {{{protocol} {node}}}")));
        }
    }
    let now: HashSet<i64> = Service(service).node_ports().into_iter().collect();
    old.node_ports().into_iter().filter(|port| !now.contains(port)).for_each(|port| ports.release(port));
    Ok(())
}
