//! Where a call to a Service goes. No proxy stands behind a cluster IP, and nothing listens at a simulated pod's
//! address, but both may belong to someone on the developer's network.

use std::{net::Ipv4Addr, sync::Arc};

use apimachinery::{
    Value,
    fields::{int, items},
    meta::Meta,
};
use kube_core::simulated::{LOCAL_PORTS_ADVICE, has_simulated_containers, is_simulated, local_port};
use registry::{Lister, Listers};

use crate::{addresses, controller::peek};

/// Does for the server's own calls what kube-proxy would do.
pub struct Routes {
    pods: Arc<Lister>,
    nodes: Arc<Lister>,
}

impl Routes {
    /// Creates the routes of a server, and lets its annotations lead to local ports.
    pub fn new(listers: &Listers) -> Self {
        kube_core::simulated::allow_local_ports();
        Routes { pods: listers.of("", "pods").clone(), nodes: listers.of("", "nodes").clone() }
    }

    /// Returns the host and port for one of a Service's ports: a local port that the Service or a ready pod of it
    /// names, or an endpoint that is real.
    ///
    /// # Errors
    /// There is none. The message says what to do.
    pub fn find(&self, service: &Value, port: &Value, slices: &[Value]) -> Result<(String, u16), String> {
        let (meta, number, name) = (Meta::of(service), int(port, &["port"]), port.str_at(&["name"]));
        if let Some(local) = local_port(service, number, name)? {
            return Ok((Ipv4Addr::LOCALHOST.to_string(), local));
        }
        let mut why = "has no ready endpoint";
        for slice in slices {
            let is_named = |port: &&Value| port.str_at(&["name"]).unwrap_or_default() == name.unwrap_or_default();
            let target = items(slice, &["ports"]).iter().find(is_named);
            let Some(target) = target.and_then(|port| u16::try_from(port.get("port")?.as_i64()?).ok()) else {
                continue;
            };
            let is_ready = |endpoint: &&Value| endpoint.at(&["conditions", "ready"]) != Some(&false.into());
            for endpoint in items(slice, &["endpoints"]).iter().filter(is_ready) {
                if let Some(found) = self.reach(meta.namespace(), endpoint, target)? {
                    return Ok(found);
                }
                why = "leads to no process";
            }
        }
        let (namespace, name) = (meta.namespace(), meta.name());
        Err(format!(
            "port {number} of service {namespace}/{name} is simulated (--simulate-nodes) and {why}; {LOCAL_PORTS_ADVICE}"
        ))
    }

    fn reach(&self, namespace: &str, endpoint: &Value, port: u16) -> Result<Option<(String, u16)>, String> {
        let Some(address) = items(endpoint, &["addresses"]).first().and_then(Value::as_str) else { return Ok(None) };
        let is_real = match endpoint.get("targetRef").filter(|target| target.str_at(&["kind"]) == Some("Pod")) {
            None => !address.parse().is_ok_and(addresses::is_made_up),
            Some(target) => {
                let pod = peek(&self.pods, namespace, target.str_at(&["name"]).unwrap_or_default()).unwrap_or_default();
                if let Some(local) = local_port(&pod, port.into(), None)? {
                    return Ok(Some((Ipv4Addr::LOCALHOST.to_string(), local)));
                }
                let node = pod.str_at(&["spec", "nodeName"]).and_then(|name| peek(&self.nodes, "", name));
                node.is_some_and(|node| !is_simulated(&node)) && !has_simulated_containers(&pod)
            }
        };
        Ok(is_real.then(|| (address.to_owned(), port)))
    }
}
