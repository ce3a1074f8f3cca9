//! Keeps the verdict on a Service independent of this control plane's address range, and of chance.

use std::{
    collections::{BTreeSet, HashSet},
    net::IpAddr,
    sync::Arc,
};

use apimachinery::{
    Value, array,
    fields::items,
    meta::{
        GroupVersionKind, Meta, Status,
        ip::{Cidr, parse_sloppy},
        kind_of,
    },
    object,
};
use registry::Registry;

use super::cluster::Cluster;

/// The namespace of the Services that hold node ports. It is never created.
const HOLDERS: &str = "validate-held-node-ports";

/// What has been set up for the Services of the input.
#[derive(Default)]
pub(super) struct Services {
    /// The node ports that documents ask for, and that are held so that no other Service gets one at random.
    held: BTreeSet<i64>,
    ranges: HashSet<Cidr>,
    /// Whether the real cluster's address range is known. Otherwise it is assumed to hold whatever is asked for.
    pub(super) knows_range: bool,
}

impl Services {
    /// Returns whether an object would replace one that has this control plane's own addresses, not the real cluster's.
    pub(super) fn replaces_stand_in(&self, object: &Value) -> bool {
        let meta = Meta::of(object);
        let is_of_range = kind_of(object).kind == "ServiceCIDR" || is_service(object) && meta.namespace() == "default";
        !self.knows_range && meta.name() == "kubernetes" && is_of_range
    }

    /// Holds the node ports that these objects ask for.
    pub(super) async fn hold<'a>(&mut self, cluster: &Cluster, objects: impl Iterator<Item = &'a Value>) {
        let Some(registry) = registry(cluster) else { return };
        let ports: BTreeSet<i64> = objects.filter(|object| is_service(object)).flat_map(node_ports).collect();
        for port in ports {
            let holder = object! {
                "apiVersion" => "v1", "kind" => "Service",
                "metadata" => object! { "namespace" => HOLDERS, "name" => format!("port-{port}") },
                "spec" => object! { "type" => "NodePort", "ports" => array![object! { "port" => 1, "nodePort" => port }] },
            };
            // The document that asks for a port outside the range is told so.
            self.held.extend(registry.create_as_server(holder).await.ok().map(|_| port));
        }
    }

    /// Makes the node ports and addresses available that an object asks for, if it is a Service.
    pub(super) async fn prepare(&mut self, cluster: &Cluster, object: &Value) -> Result<(), Status> {
        let Some(registry) = is_service(object).then(|| registry(cluster)).flatten() else { return Ok(()) };
        for port in node_ports(object) {
            if self.held.remove(&port) {
                registry.delete_as_server(HOLDERS, &format!("port-{port}")).await?;
            }
        }
        let addresses = items(object, &["spec", "clusterIPs"]).iter().take(2).chain(object.at(&["spec", "clusterIP"]));
        for address in addresses.filter_map(Value::as_str).filter_map(parse_sloppy) {
            let range = range_around(address);
            if !self.knows_range && self.ranges.insert(range) {
                let cidr = format!("{}/{}", range.ip, range.prefix);
                let assumed = object! {
                    "apiVersion" => "networking.k8s.io/v1", "kind" => "ServiceCIDR",
                    // Free addresses come from the first range by name.
                    "metadata" => object! { "name" => format!("validate-{}", self.ranges.len()) },
                    "spec" => object! { "cidrs" => array![cidr] },
                };
                cluster.put(cluster.listers.of("networking.k8s.io", "servicecidrs"), assumed).await?;
            }
        }
        Ok(())
    }
}

fn registry(cluster: &Cluster) -> Option<Arc<Registry>> {
    cluster.entry(&GroupVersionKind::new("", "v1", "Service"))?.registry.clone()
}

pub(super) fn is_service(object: &Value) -> bool {
    let kind = kind_of(object);
    kind.group.is_empty() && kind.kind == "Service"
}

pub(super) fn node_ports(service: &Value) -> impl Iterator<Item = i64> {
    let ports = items(service, &["spec", "ports"]).iter().filter_map(|port| port.get("nodePort"));
    let ports = ports.chain(service.at(&["spec", "healthCheckNodePort"]));
    ports.filter_map(Value::as_i64).filter(|port| (1..=i64::from(u16::MAX)).contains(port))
}

/// Returns a range so large that few are ever needed.
fn range_around(ip: IpAddr) -> Cidr {
    Cidr { ip: Cidr { ip, prefix: 4 }.network(), prefix: 4 }
}
