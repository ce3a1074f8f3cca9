//! Validates a pod's host names, addresses, and name resolution settings.

use std::collections::HashSet;

use apimachinery::{
    Value,
    meta::{field_error::FieldError, names},
};
use registry::features::FeatureGate;

use super::scope::Scope;
use crate::validation::{Errors, Field};

/// The limits of the libc resolver.
const MAX_SERVERS: usize = 3;
const MAX_SEARCHES: usize = 32;
const MAX_SEARCH_BYTES: usize = 2048;

/// Validates an IP address, strictly unless the StrictIPCIDRValidation gate is off.
pub(super) fn address(address: &Field<'_>, errors: &mut Errors) {
    address.address_or_old(&HashSet::new(), errors);
}

/// Validates the DNS configuration.
pub(super) fn dns(config: &Field<'_>, policy: &str, scope: &Scope<'_>, errors: &mut Errors) {
    let servers = config.at("nameservers");
    if policy == "None" {
        if !config.is_set() {
            return config.required("must provide `dnsConfig` when `dnsPolicy` is None", errors);
        }
        if servers.is_empty() {
            let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return servers.required(detail, errors);
        }
    }
    if !config.is_set() {
        return;
    }
    if servers.len() > MAX_SERVERS {
        servers.invalid(format!("must not have more than {MAX_SERVERS} nameservers"), errors);
    }
    servers.each(|server| address(&server, errors));
    searches(&config.at("searches"), scope, errors);
    config.at("options").each(|option| {
        if option.at("name").is_empty() {
            option.required("must not be empty", errors);
        }
    });
}

fn searches(searches: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if searches.len() > MAX_SEARCHES {
        searches.invalid(format!("must not have more than {MAX_SEARCHES} search paths"), errors);
    }
    let mut bytes = searches.len().saturating_sub(1);
    searches.each(|search| bytes += search.text().len());
    if bytes > MAX_SEARCH_BYTES {
        let detail =
            format!("must not have more than {MAX_SEARCH_BYTES} characters (including spaces) in the search list");
        searches.invalid(detail, errors);
    }
    let relaxed = |old: &Value| {
        let searches = old.at(&["dnsConfig", "searches"]).and_then(Value::as_array).unwrap_or_default();
        searches.iter().filter_map(Value::as_str).any(|search| search == "." || search.contains('_'))
    };
    let is_relaxed = errors.enabled(FeatureGate::RelaxedDNSSearchValidation) || scope.tolerates(relaxed);
    let rule = if is_relaxed { names::dns1123_subdomain_with_underscore } else { names::dns1123_subdomain };
    searches.each(|search| {
        if is_relaxed && search.text() == "." {
            return;
        }
        let name = search.text().strip_suffix('.').unwrap_or(search.text());
        for message in rule(name) {
            search.invalid_as(name, message, errors);
        }
    });
}

/// Validates the entries for the pod's hosts file.
pub(super) fn host_aliases(aliases: &Field<'_>, errors: &mut Errors) {
    aliases.each(|alias| {
        address(&alias.at("ip"), errors);
        alias.at("hostnames").each(|name| name.check(names::dns1123_subdomain, errors));
    });
}

/// Validates that host and container ports match when host networking is used.
pub(super) fn host_network(spec: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if !scope.shares("hostNetwork") {
        return;
    }
    spec.at("containers").each(|container| {
        container.at("ports").each(|port| {
            let (host, own) = (port.at("hostPort").int_or_zero(), port.at("containerPort").int_or_zero());
            if (scope.is_pod() || host != 0) && host != own {
                let detail = "must match `containerPort` when `hostNetwork` is true";
                port.at("hostPort").invalid_as(host, detail, errors);
            }
        });
    });
}

/// The maximum hostname length on Linux.
const MAX_HOST_NAME: usize = 64;

/// Validates the hostname override.
pub(super) fn host_name(spec: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let name = spec.at("hostnameOverride");
    if !name.is_set() {
        return;
    }
    if spec.at("setHostnameAsFQDN").is_true() {
        name.forbidden("may not be specified when setHostnameAsFQDN is true", errors);
    }
    if scope.shares("hostNetwork") {
        name.forbidden("may not be specified when hostNetwork is true", errors);
    }
    if name.text().len() > MAX_HOST_NAME {
        errors.push(FieldError::too_long(name, MAX_HOST_NAME));
    }
    name.check(names::dns1123_subdomain, errors);
}
