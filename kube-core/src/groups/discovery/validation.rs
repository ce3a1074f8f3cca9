//! Validates discovery.k8s.io/v1 EndpointSlices.

use std::collections::HashSet;

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{
        FieldError, domains, ip,
        ip::{Family, IpRules, family, parse_sloppy},
        names,
    },
};
use registry::{features::Features, resource::WriteContext};

use crate::validation::{Errors, Field, Seen};

const CANONICAL: IpRules = IpRules { sloppy: false, canonical: true, family: None };
const MAX_ENDPOINTS: usize = 1000;
const MAX_ADDRESSES: usize = 100;
const MAX_PORTS: usize = 20000;
const MAX_HINTS: usize = 8;

/// Validates a slice.
pub(super) fn slice(_cx: &WriteContext<'_>, slice: &Field<'_>, errors: &mut Errors) {
    whole(slice, None, errors);
}

/// Validates a whole slice. Unchanged endpoints were already accepted and are skipped.
fn whole(slice: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let kind = slice.at("addressType");
    if !errors.enabled(Change::DeclaredRulesAlone) {
        kind.required_one_of(&["FQDN", "IPv4", "IPv6"], errors);
    }
    let all = slice.at("ports");
    if is_short(&all, MAX_PORTS, errors) {
        ports(&all, errors);
    }
    let endpoints = slice.at("endpoints");
    let is_old = old.is_some_and(|old| endpoints.same(&old.at("endpoints")));
    if !is_old && is_short(&endpoints, MAX_ENDPOINTS, errors) {
        endpoints.each(|entry| endpoint(&entry, kind.text(), errors));
    }
}

/// Validates a slice update.
pub(super) fn update(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    whole(new, Some(old), errors);
    if !errors.enabled(Change::DeclaredRulesAlone) {
        new.at("addressType").immutable(&old.at("addressType"), errors);
    }
}

/// Returns whether the list is short enough to validate, and reports it if not.
fn is_short(list: &Field<'_>, most: usize, errors: &mut Errors) -> bool {
    if list.len() > most {
        errors.push(FieldError::too_many(list, list.len(), most));
    }
    list.len() <= most
}

fn endpoint(endpoint: &Field<'_>, kind: &str, errors: &mut Errors) {
    let all = endpoint.at("addresses");
    if !errors.enabled(Change::DeclaredRulesAlone) {
        if all.is_empty() {
            all.required("must contain at least 1 address", errors);
        }
        is_short(&all, MAX_ADDRESSES, errors);
    }
    all.each(|address| match kind {
        "IPv4" => one_address(&address, &all, Family::V4, errors),
        "IPv6" => one_address(&address, &all, Family::V6, errors),
        "FQDN" => errors.extend(domains::fully_qualified_domain_name(address.text(), address.path())),
        _ => {}
    });
    let (node, host) = (endpoint.at("nodeName"), endpoint.at("hostname"));
    if node.is_set() {
        node.check(names::dns1123_subdomain, errors);
    }
    if host.is_set() {
        host.check(names::dns1123_label, errors);
    }
    let hints = endpoint.at("hints");
    hint_names(&hints.at("forZones"), names::label_value, errors);
    if hints.at("forZones").len() <= MAX_HINTS {
        hint_names(&hints.at("forNodes"), names::dns1123_subdomain, errors);
    }
}

fn one_address(address: &Field<'_>, all: &Field<'_>, wanted: Family, errors: &mut Errors) {
    let before = errors.len();
    if wanted == Family::V4 {
        address.address_or_old(&HashSet::new(), errors);
    } else {
        address.check(|text| ip::ip(text, CANONICAL), errors);
    }
    if errors.len() > before {
        return;
    }
    if parse_sloppy(address.text()).map(family) != Some(wanted) {
        let name = if wanted == Family::V4 { "IPv4" } else { "IPv6" };
        all.invalid_as(address.text(), format!("must be an {name} address"), errors);
    }
    address.check(ip::non_special_ip, errors);
}

fn hint_names(hints: &Field<'_>, rule: fn(&str) -> Vec<String>, errors: &mut Errors) {
    if !is_short(hints, MAX_HINTS, errors) {
        return;
    }
    let mut seen = Seen::default();
    hints.each_item(|hint, value| {
        let name = hint.at("name");
        if !seen.insert(value.str_at(&["name"]).unwrap_or_default()) {
            name.duplicate(errors);
        }
        name.check(rule, errors);
    });
}

fn ports(ports: &Field<'_>, errors: &mut Errors) {
    let mut seen = Seen::default();
    ports.each_item(|port, value| {
        let name = port.at("name");
        name.check_some(names::dns1123_label, errors);
        if !seen.insert(value.str_at(&["name"]).unwrap_or_default()) {
            name.duplicate_text(errors);
        }
        let protocol = port.at("protocol");
        if protocol.is_set() {
            protocol.one_of(&["SCTP", "TCP", "UDP"], errors);
        } else {
            protocol.required("", errors);
        }
        let application = port.at("appProtocol");
        if application.is_set() {
            application.check(names::qualified_name, errors);
        }
    });
}

/// Returns warnings for a slice. Addresses written by the built-in controllers are not checked.
pub(super) fn warnings(_features: &Features, slice: &Value, old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::new();
    if old.is_none() && slice.str_at(&["addressType"]) == Some("FQDN") {
        out.push("spec.addressType: FQDN endpoints are deprecated".to_owned());
    }
    let manager = slice.str_at(&["metadata", "labels", "endpointslice.kubernetes.io/managed-by"]);
    if !matches!(manager, Some("endpointslice-controller.k8s.io" | "endpointslicemirroring-controller.k8s.io")) {
        Field::root(slice).at("endpoints").each(|endpoint| {
            endpoint.at("addresses").each(|address| out.extend(ip::ip_warning(address.path(), address.text())));
        });
    }
    out
}
