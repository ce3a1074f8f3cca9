//! Validates `podNetwork`, which only an object that was stored with it may have.

use apimachinery::{
    Value,
    fields::{has, text},
};

use super::scope::{Scope, each_container};
use crate::validation::{Errors, Field};

/// Returns whether a spec asks for no network.
pub(super) fn is_isolated(spec: &Value) -> bool {
    text(spec, &["podNetwork"]) == "Isolated"
}

/// Validates a spec's `podNetwork` against the rest of the spec.
pub(super) fn pod_network(spec: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let network = spec.at("podNetwork");
    if !network.is_set() {
        return;
    }

    if !scope.tolerates(|old| has(old, &["podNetwork"])) {
        network.forbidden("the NetworkIsolatedPods feature gate is disabled", errors);
    }
    if scope.shares("hostNetwork") {
        network.forbidden("may not be set when hostNetwork is true", errors);
    }
    if is_isolated(spec.value()) {
        each_container(spec, |container, _| unreachable_container(container, errors));
    }
}

/// Validates that the node need not connect to a container.
fn unreachable_container(container: &Field<'_>, errors: &mut Errors) {
    const DETAIL: &str = r#"may not be set when podNetwork is "Isolated""#;

    for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
        for action in ["httpGet", "tcpSocket", "grpc"] {
            container.at(probe).at(action).forbid(DETAIL, errors);
        }
    }
    for hook in ["postStart", "preStop"] {
        for action in ["httpGet", "tcpSocket"] {
            container.at("lifecycle").at(hook).at(action).forbid(DETAIL, errors);
        }
    }
    container.at("ports").each(|port| {
        if port.at("hostPort").int_or_zero() > 0 {
            port.at("hostPort").forbidden(DETAIL, errors);
        }
    });
}

/// Validates that an isolated pod's status has no address, which would show that its kubelet connected it.
pub(super) fn no_addresses(status: &Field<'_>, errors: &mut Errors) {
    for member in ["podIP", "podIPs"] {
        if !status.at(member).is_empty() {
            status.at(member).forbidden(r#"must be unset when spec.podNetwork is "Isolated""#, errors);
        }
    }
}
