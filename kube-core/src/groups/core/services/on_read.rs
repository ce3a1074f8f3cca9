//! Completes services that were stored before dual stack. A write fills these members in when it allocates.

use apimachinery::{Value, array, meta::ip::Family};

use crate::{
    allocators::service::{Service, family_name, family_of},
    defaults::is_empty,
};

/// Derives a stored service's cluster IPs and families. `primary` is the family of the first service range.
pub(super) fn service(service: &mut Value, primary: Family) {
    let ip = Service(service).cluster_ip();
    if !ip.is_empty() && is_empty(service.at(&["spec", "clusterIPs"])) {
        let ips = array![ip];
        service.set(&["spec", "clusterIPs"], ips);
    }
    let read = Service(service);
    if read.is_external_name() {
        service.remove_at(&["spec", "internalTrafficPolicy"]);
        return;
    }
    if !is_empty(read.spec("ipFamilies")) {
        return;
    }
    let families = match (read.cluster_ip() == "None", read.has_selector(), primary) {
        (true, true, _) => vec![primary],
        // Nothing is known about endpoints that a user maintains.
        (true, false, Family::V4) => vec![Family::V4, Family::V6],
        (true, false, Family::V6) => vec![Family::V6, Family::V4],
        (false, ..) => read.cluster_ips().iter().map(|ip| family_of(ip).unwrap_or(Family::V4)).collect(),
    };
    match families.len() {
        0 => return,
        1 => service.set(&["spec", "ipFamilyPolicy"], "SingleStack"),
        _ => service.set(&["spec", "ipFamilyPolicy"], "RequireDualStack"),
    }
    service.set(&["spec", "ipFamilies"], families.into_iter().map(family_name).map(Value::from).collect::<Value>());
}
