//! The service fields that endpoints depend on.

use apimachinery::{
    Map, Value,
    fields::{items, text},
    meta::{
        Meta, Timestamp,
        ip::{self, Family},
    },
};

use super::trigger_time;

/// A service.
pub(super) struct Service(pub(super) Value);

impl Service {
    pub(super) fn meta(&self) -> Meta<'_> {
        Meta::of(&self.0)
    }

    /// Returns the pod selector, if any. An empty selector counts as absent, as in the protobuf that
    /// kube-controller-manager reads.
    pub(super) fn selector(&self) -> Option<&Map> {
        selector(&self.0)
    }

    /// Returns whether this server's controllers manage the service's endpoints.
    pub(super) fn is_served(&self) -> bool {
        text(&self.0, &["spec", "type"]) != "ExternalName" && self.selector().is_some()
    }

    pub(super) fn publishes_not_ready(&self) -> bool {
        self.0.at(&["spec", "publishNotReadyAddresses"]).and_then(Value::as_bool).unwrap_or(false)
    }

    pub(super) fn cluster_ip(&self) -> &str {
        text(&self.0, &["spec", "clusterIP"])
    }

    /// Returns whether the service is explicitly headless.
    pub(super) fn is_headless(&self) -> bool {
        self.cluster_ip() == "None"
    }

    /// Returns whether the service has a cluster IP.
    pub(super) fn has_ip(&self) -> bool {
        !matches!(self.cluster_ip(), "" | "None")
    }

    pub(super) fn ports(&self) -> &[Value] {
        items(&self.0, &["spec", "ports"])
    }

    /// Returns the service's IP families, primary first, or an empty list if unspecified.
    pub(super) fn families(&self) -> Vec<Family> {
        let family = |text: &Value| match text.as_str() {
            Some("IPv4") => Some(Family::V4),
            Some("IPv6") => Some(Family::V6),
            _ => None,
        };
        items(&self.0, &["spec", "ipFamilies"]).iter().filter_map(family).collect()
    }

    /// Returns the IP family of the cluster IP.
    pub(super) fn family_of_ip(&self) -> Option<Family> {
        ip::parse_sloppy(self.cluster_ip()).map(ip::family)
    }

    pub(super) fn made_at(&self) -> Option<Timestamp> {
        self.meta().creation_timestamp().and_then(trigger_time::parse)
    }
}

/// Returns a service's pod selector.
pub(super) fn selector(service: &Value) -> Option<&Map> {
    service.at(&["spec", "selector"]).and_then(Value::as_object).filter(|selector| !selector.is_empty())
}
