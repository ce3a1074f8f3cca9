//! `podNetwork` in pods and pod templates, while the NetworkIsolatedPods feature gate is off.
//!
//! Unlike other gated fields, `Isolated` is never dropped, since that would connect a pod that asked for isolation.
//! Validation refuses it instead.

use apimachinery::{Value, fields::flag};
use registry::features::FeatureGate;

use crate::strategy::FeatureRules;

const GATE: FeatureGate = FeatureGate::NetworkIsolatedPods;

/// The rules for pods.
pub(crate) const OF_PODS: FeatureRules =
    FeatureRules { gate: GATE, default: |_| {}, take: |new, old| reconcile(new, old, &["spec"]) };

/// The rules for kinds with a template at `spec.template`.
pub(crate) const OF_CONTROLLERS: FeatureRules =
    FeatureRules { take: |new, old| reconcile(new, old, &["spec", "template", "spec"]), ..OF_PODS };

/// The rules for pod templates.
pub(crate) const OF_TEMPLATES: FeatureRules =
    FeatureRules { take: |new, old| reconcile(new, old, &["template", "spec"]), ..OF_PODS };

/// The rules for cron jobs.
pub(crate) const OF_CRON_JOBS: FeatureRules = FeatureRules {
    take: |new, old| reconcile(new, old, &["spec", "jobTemplate", "spec", "template", "spec"]),
    ..OF_PODS
};

fn network_of(spec: &Value) -> Option<&str> {
    spec.str_at(&["podNetwork"])
}

/// Drops a new `Default` from the pod spec at a path, and keeps a stored value that an older client's update omits.
fn reconcile(new: &mut Value, old: Option<&Value>, path: &[&str]) {
    // A spec that a patch has not touched need not be parsed.
    let holder = new.get(path[0]).and_then(Value::as_object);
    let old_holder = old.and_then(|old| old.get(path[0])).and_then(Value::as_object);
    if holder.zip(old_holder).is_some_and(|(holder, old_holder)| holder.shares(old_holder)) {
        return;
    }

    let Some(spec) = new.at(path) else { return };
    let old_spec = old.and_then(|old| old.at(path)).unwrap_or(&Value::Null);
    let sent = network_of(spec);
    let Some(stored) = network_of(old_spec) else {
        if sent == Some("Default") {
            new.at_mut(path).remove_at(&["podNetwork"]);
        }
        return;
    };

    // A pod on the host's network may not have the field, which such a client cannot remove.
    let joins_host_network = flag(spec, &["hostNetwork"]) && !flag(old_spec, &["hostNetwork"]);
    if joins_host_network && sent.is_none_or(|sent| sent == stored) {
        new.at_mut(path).remove_at(&["podNetwork"]);
    } else if sent.is_none() {
        new.at_mut(path).set(&["podNetwork"], stored);
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn isolation_is_not_lost() {
        let pod = |spec: &str| json::decode(format!(r#"{{"spec":{{{spec}}}}}"#).as_bytes()).expect("valid JSON");
        let isolated = r#""podNetwork":"Isolated""#;
        let connected = r#""podNetwork":"Default""#;
        let on_host = r#""hostNetwork":true"#;
        for (sent, stored, expect) in [
            (connected, None, ""),
            (connected, Some(""), ""),
            (isolated, None, isolated),
            ("", Some(isolated), isolated),
            (connected, Some(isolated), connected),
            (on_host, Some(isolated), on_host),
        ] {
            let mut new = pod(sent);
            (OF_PODS.take)(&mut new, stored.map(pod).as_ref());
            assert_eq!(new, pod(expect), "{sent} after {stored:?}");
        }
    }
}
