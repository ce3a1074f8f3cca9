//! Finds the addresses behind a Service's port, for `services/proxy`.

use apimachinery::{Str, Value, fields::items, go_text::quote, meta::status::Status};

use super::Outlets;

/// A ready address, as anyone may have written it.
pub(super) struct Backend {
    pub(super) ip: Str,
    pub(super) port: i64,
    /// The reference to the pod that is said to have the address.
    pub(super) target: Value,
    /// Whether it is outside the primary family of service addresses, and so only a last resort.
    pub(super) is_secondary: bool,
}

pub(super) fn none_for(service: &str) -> Status {
    Status::service_unavailable(format!("no endpoints available for service {}", quote(service)))
}

/// Returns the backends of a named port from the Service's Endpoints.
pub(super) async fn of_endpoints(
    outlets: &Outlets,
    namespace: &str,
    name: &str,
    port: &str,
) -> Result<Vec<Backend>, Status> {
    let endpoints =
        outlets.endpoints.get_value(namespace, name).await.map_err(|status| match status.is_not_found() {
            true => Status::not_found(&outlets.services.group_resource(), name),
            false => status,
        })?;
    if items(&endpoints, &["subsets"]).is_empty() {
        return Err(none_for(name));
    }
    let mut backends = Vec::new();
    for subset in items(&endpoints, &["subsets"]) {
        let Some(port) = port_number(subset, port) else { continue };
        backends.extend(items(subset, &["addresses"]).iter().filter_map(|address| {
            let (ip, target) = (address.str_at(&["ip"])?.into(), address.get("targetRef")?.clone());
            Some(Backend { ip, port, target, is_secondary: false })
        }));
    }
    Ok(backends)
}

/// Returns the backends of a named port from the Service's EndpointSlices.
pub(super) async fn of_slices(
    outlets: &Outlets,
    namespace: &str,
    name: &str,
    port: &str,
) -> Result<Vec<Backend>, Status> {
    let own = outlets.services.get_value("default", "kubernetes").await.unwrap_or_default();
    let primary = own.get("spec").and_then(|spec| items(spec, &["ipFamilies"]).first());
    let (snapshot, mut backends) = (outlets.slices.current_in(namespace).await?, Vec::new());
    let slices = outlets.slices.objects(&snapshot, namespace).flatten();
    for slice in slices.filter(|slice| slice.labels().get("kubernetes.io/service-name") == Some(name)) {
        let slice = outlets.slices.decode(&slice.json())?;
        // A loopback or link-local address passes validation as a domain name.
        if slice.str_at(&["addressType"]) == Some("FQDN") {
            continue;
        }
        let Some(port) = port_number(&slice, port) else { continue };
        let is_ready = |endpoint: &&Value| endpoint.at(&["conditions", "ready"]) != Some(&Value::Bool(false));
        backends.extend(items(&slice, &["endpoints"]).iter().filter(is_ready).filter_map(|endpoint| {
            let (ip, target) =
                (items(endpoint, &["addresses"]).first()?.as_str()?.into(), endpoint.get("targetRef")?.clone());
            Some(Backend { ip, port, target, is_secondary: slice.get("addressType") != primary })
        }));
    }
    Ok(backends)
}

fn port_number(holder: &Value, name: &str) -> Option<i64> {
    items(holder, &["ports"])
        .iter()
        .find(|port| port.str_at(&["name"]).unwrap_or_default() == name)?
        .get("port")?
        .as_i64()
}
