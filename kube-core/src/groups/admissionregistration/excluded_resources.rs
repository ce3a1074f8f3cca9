//! Warns of webhook rules that name a resource for which no webhook is called.

use admission::REVIEWS;
use apimachinery::{Value, fields::items};
use registry::features::{FeatureGate, Features};

pub(super) fn warn(features: &Features, configuration: &Value) -> Vec<String> {
    let mut warnings = Vec::new();
    if !features.enabled(FeatureGate::ExcludeAdmissionWebhookVirtualResources) {
        return warnings;
    }
    for (i, webhook) in items(configuration, &["webhooks"]).iter().enumerate() {
        for (j, rule) in items(webhook, &["rules"]).iter().enumerate() {
            warnings.extend(named_by(rule).into_iter().map(|name| {
                format!("webhooks[{i}].rules[{j}]: {name} is excluded from admission webhooks; this rule will have no effect")
            }));
        }
    }
    warnings
}

/// Returns the excluded resources that a rule without wildcards names, in its order.
fn named_by(rule: &Value) -> Vec<String> {
    let place = |list: &str, name: &str| items(rule, &[list]).iter().position(|item| item.as_str() == Some(name));
    if place("apiGroups", "*").or(place("resources", "*")).is_some() {
        return Vec::new();
    }
    let found = |(group, plural)| Some((place("apiGroups", group)?, place("resources", plural)?, group, plural));
    let mut named: Vec<_> = REVIEWS.into_iter().filter_map(found).collect();
    named.sort_unstable();
    named.into_iter().map(|(_, _, group, plural)| format!("{plural}.{group}")).collect()
}
