//! Maintains the `kubernetes` service in the `default` namespace, through which pods reach the API servers.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use apimachinery::{Value, array, meta::ip::Cidr, object};
use generic_server::tasks::{Task, TaskResult};
use registry::{Backing, Registry, options::DeleteOptions};

use super::{NetworkSettings, Reconciler, endpoint_leases::EndpointLeases, range::Usable};

const NAMESPACE: &str = "default";
const NAME: &str = "kubernetes";
const HTTPS: i64 = 443;
/// The interval between a server's heartbeats.
const PERIOD: Duration = Duration::from_secs(10);
/// The delay after the first failed heartbeat. It doubles up to [`PERIOD`], which is less than a lease lasts.
const RETRY: Duration = Duration::from_secs(1);

/// The registries used to publish the service.
#[derive(Clone)]
pub(super) struct Published {
    pub(super) services: Arc<Registry>,
    pub(super) endpoints: Arc<Registry>,
    pub(super) slices: Arc<Registry>,
}

/// Returns the task that maintains the service, and the one that lists this server in its endpoints while it is ready.
pub(super) fn tasks(published: Published, backing: &Backing, mut settings: NetworkSettings) -> (Task, Task) {
    if settings.reconciler != Reconciler::None && !is_endpoint(settings.address) {
        let address = settings.address;
        tracing::warn!(
            %address,
            "not publishing an endpoint of the kubernetes Service; set --advertise-address to a routable IP"
        );
        settings.reconciler = Reconciler::None;
    }
    let shared = Arc::new((published, EndpointLeases::new(backing), settings));
    let (of_service, has_begun) = (shared.clone(), AtomicBool::new(false));
    let service = Task::new("bootstrap-controller", move |cx| {
        let (shared, is_first_run) = (of_service.clone(), !has_begun.swap(true, Ordering::Relaxed));
        async move {
            let (published, servers, settings) = &*shared;
            for registry in [&published.services, &published.endpoints, &published.slices] {
                registry.cache().ready().await?;
            }
            if is_first_run && let Err(error) = published.withdraw_stale(servers, settings).await {
                tracing::warn!(%error, "failed to remove this server's stale endpoint from the kubernetes Service");
            }
            loop {
                published.keep_service(settings).await?;
                cx.ready();
                tokio::select! {
                    () = cx.cancelled() => return Ok(()),
                    () = tokio::time::sleep(PERIOD) => {}
                }
            }
        }
    });
    let endpoints = Task::new("kubernetes-service-endpoints", move |cx| {
        let shared = shared.clone();
        async move {
            let (published, servers, settings) = &*shared;
            let mut backoff = supervisor::Backoff::new(RETRY, PERIOD);
            loop {
                let pause = match published.join(servers, settings).await {
                    Ok(()) => {
                        backoff.reset();
                        PERIOD
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to update the endpoints of the kubernetes Service, retrying");
                        backoff.step()
                    }
                };
                cx.ready();
                tokio::select! {
                    () = cx.cancelled() => return published.leave(servers, settings).await,
                    () = tokio::time::sleep(pause) => {}
                }
            }
        }
    });
    // The address must leave the endpoints before the listener closes, so that clients move during the shutdown delay.
    let endpoints = endpoints.after("bootstrap-controller").after_readiness().ending_early();
    (service.after("start-system-namespaces-controller").best_effort(), endpoints)
}

/// Returns whether validation accepts an address as an endpoint.
fn is_endpoint(address: IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    !(is_link_local || address.is_loopback() || address.is_unspecified())
}

impl Published {
    /// Removes the address that a killed predecessor left behind, so that no client is sent here before the server is
    /// ready. The last address stays, since clients have nowhere else to go.
    async fn withdraw_stale(&self, servers: &EndpointLeases, settings: &NetworkSettings) -> TaskResult {
        let known = self.known_addresses().await?;
        match known.len() > 1 && known.contains(&settings.address.to_string()) {
            true => self.leave(servers, settings).await,
            false => Ok(()),
        }
    }

    /// Adds this server, or renews its lease.
    async fn join(&self, servers: &EndpointLeases, settings: &NetworkSettings) -> TaskResult {
        let own = settings.address.to_string();
        let addresses = match settings.reconciler {
            Reconciler::None => return Ok(()),
            Reconciler::Lease => {
                servers.renew(settings.address).await?;
                servers.list().await?
            }
            Reconciler::MasterCount(count) => with_own_address(self.known_addresses().await?, own, count),
        };
        self.keep_endpoints(&addresses, settings).await
    }

    /// Removes this server on shutdown, so that clients move to the others.
    async fn leave(&self, servers: &EndpointLeases, settings: &NetworkSettings) -> TaskResult {
        let own = settings.address.to_string();
        let left = match settings.reconciler {
            Reconciler::None => return Ok(()),
            Reconciler::Lease => {
                servers.remove(settings.address).await?;
                servers.list().await?
            }
            Reconciler::MasterCount(_) => {
                self.known_addresses().await?.into_iter().filter(|address| *address != own).collect()
            }
        };
        self.keep_endpoints(&left, settings).await
    }

    /// Returns the current endpoint addresses.
    async fn known_addresses(&self) -> Result<Vec<String>, apimachinery::meta::Status> {
        match self.endpoints.get_value(NAMESPACE, NAME).await {
            Ok(endpoints) => {
                let subsets = endpoints.get("subsets").and_then(Value::as_array).unwrap_or_default();
                let lists = subsets.iter().filter_map(|s| s.get("addresses")?.as_array());
                Ok(lists.flatten().filter_map(|a| a.str_at(&["ip"])).map(str::to_owned).collect())
            }
            Err(status) if status.is_not_found() => Ok(Vec::new()),
            Err(status) => Err(status),
        }
    }

    async fn keep_service(&self, settings: &NetworkSettings) -> TaskResult {
        match self.services.get_value(NAMESPACE, NAME).await {
            Ok(_) => return Ok(()),
            Err(status) if status.is_not_found() => {}
            Err(status) => return Err(status.into()),
        }
        let Some(ip) = settings.ranges.first().and_then(|range| first_address(*range)) else { return Ok(()) };
        let mut port = object! {
            "name" => "https", "port" => HTTPS, "protocol" => "TCP", "targetPort" => i64::from(settings.port),
        };
        let kind = match settings.kubernetes_node_port {
            Some(node_port) => {
                port.set(&["nodePort"], i64::from(node_port));
                "NodePort"
            }
            None => "ClusterIP",
        };
        let service = object! {
            "kind" => "Service", "apiVersion" => "v1",
            "metadata" => object! {
                "name" => NAME, "namespace" => NAMESPACE,
                "labels" => object! { "component" => "apiserver", "provider" => "kubernetes" },
            },
            "spec" => object! {
                "ports" => array![port], "clusterIP" => ip.to_string(), "sessionAffinity" => "None", "type" => kind,
                "ipFamilyPolicy" => "SingleStack",
            },
        };
        match self.services.create_as_server(service).await {
            Ok(_) => Ok(()),
            Err(status) if status.is_already_exists() => Ok(()), // another server won the race
            Err(status) => Err(status.into()),
        }
    }

    /// Publishes the servers' addresses where they are out of date.
    async fn keep_endpoints(&self, addresses: &[String], settings: &NetworkSettings) -> TaskResult {
        // One server's unusable address must not keep the others from being published.
        let addresses: Vec<&String> =
            addresses.iter().filter(|address| address.parse().is_ok_and(is_endpoint)).collect();
        let of = |address: &String| object! { "ip" => address.as_str() };
        let port = object! { "name" => "https", "port" => i64::from(settings.port), "protocol" => "TCP" };
        let subsets = if addresses.is_empty() {
            Value::from(Vec::<Value>::new())
        } else {
            array![object! {
                "addresses" => addresses.iter().copied().map(of).collect::<Vec<_>>(), "ports" => array![port.clone()],
            }]
        };
        let endpoints = object! {
            "kind" => "Endpoints", "apiVersion" => "v1",
            "metadata" => object! {
                "name" => NAME, "namespace" => NAMESPACE,
                // The slice is created below, so no mirroring is needed.
                "labels" => object! { "endpointslice.kubernetes.io/skip-mirror" => "true" },
            },
            "subsets" => subsets,
        };
        put(&self.endpoints, endpoints, &["subsets"]).await?;
        let ready = |address: &String| {
            object! {
                "addresses" => array![address.as_str()], "conditions" => object! { "ready" => true },
            }
        };
        // A slice has one family. Servers must agree on it while the cluster moves to the other: IPv4 while any has that.
        let is_v6 = |address: &&String| address.contains(':');
        let all_v6 = if addresses.is_empty() { settings.address.is_ipv6() } else { addresses.iter().all(is_v6) };
        let of_family = addresses.iter().copied().filter(|address| is_v6(address) == all_v6);
        let slice = object! {
            "kind" => "EndpointSlice", "apiVersion" => "discovery.k8s.io/v1",
            "metadata" => object! {
                "name" => NAME, "namespace" => NAMESPACE,
                "labels" => object! { "kubernetes.io/service-name" => NAME },
            },
            "addressType" => if all_v6 { "IPv6" } else { "IPv4" },
            "endpoints" => of_family.map(ready).collect::<Vec<_>>(),
            "ports" => array![port],
        };
        put(&self.slices, slice, &["endpoints", "ports"]).await
    }
}

/// Returns at most `count` sorted addresses, including this server's. Those following it are dropped first. Running
/// servers add themselves back, so stale addresses eventually disappear.
fn with_own_address(mut addresses: Vec<String>, own: String, count: usize) -> Vec<String> {
    addresses.retain(|address| *address != own);
    addresses.sort();
    let before = addresses.partition_point(|address| *address < own);
    addresses.rotate_left(before);
    addresses.push(own);
    let mut kept = addresses.split_off(addresses.len().saturating_sub(count));
    kept.sort();
    kept
}

/// Creates the object, or reconciles its labels and these members.
async fn put(registry: &Arc<Registry>, wanted: Value, members: &[&str]) -> TaskResult {
    let current = match registry.get_value(NAMESPACE, NAME).await {
        Ok(current) => current,
        Err(status) if status.is_not_found() => {
            return match registry.create_as_server(wanted).await {
                Err(status) if !status.is_already_exists() => Err(status.into()),
                _ => Ok(()),
            };
        }
        Err(status) => return Err(status.into()),
    };
    if current.get("addressType") != wanted.get("addressType") {
        // The address type of a slice is immutable.
        registry.delete_as_server_if(NAMESPACE, NAME, &DeleteOptions::if_unchanged(&current)).await?;
        registry.create_as_server(wanted).await?;
        return Ok(());
    }
    let same = |member: &&str| {
        let (now, then) = (current.get(member).unwrap_or(&Value::Null), wanted.get(member).unwrap_or(&Value::Null));
        now.semantic_eq(then)
    };
    let labels = wanted.at(&["metadata", "labels"]).and_then(Value::as_object).cloned().unwrap_or_default();
    let labelled = labels.iter().all(|(k, v)| current.at(&["metadata", "labels", k]) == Some(v));
    if labelled && members.iter().all(same) {
        return Ok(());
    }
    let edit = |current: &Value| {
        let mut new = current.clone();
        for member in members {
            new.set(&[member], wanted.get(member).cloned().unwrap_or_default());
        }
        for (key, value) in &labels {
            new.set(&["metadata", "labels", key], value.clone());
        }
        Ok(new)
    };
    registry.edit(NAMESPACE, NAME, "", edit).await?;
    Ok(())
}

/// Returns a network's first usable service address.
fn first_address(range: Cidr) -> Option<IpAddr> {
    let next = match range.network() {
        IpAddr::V4(v4) => IpAddr::from(std::net::Ipv4Addr::from_bits(v4.to_bits().checked_add(1)?)),
        IpAddr::V6(v6) => IpAddr::from(std::net::Ipv6Addr::from_bits(v6.to_bits().checked_add(1)?)),
    };
    Usable::of(range).is_some_and(|usable| usable.contains(next)).then_some(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surplus_addresses_after_the_own_one_give_way() {
        let kept = |own: &str, count: usize| {
            let known = ["a", "c", "d"].map(str::to_owned).to_vec();
            with_own_address(known, own.to_owned(), count).concat()
        };
        assert_eq!([kept("b", 5), kept("b", 3), kept("e", 2), kept("c", 1)], ["abcd", "abd", "de", "c"]);
    }
}
