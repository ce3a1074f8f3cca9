//! Warnings about v1 ResourceQuotas.

use apimachinery::{Value, meta::Quantity};
use registry::features::Features;

/// Resources that have both a request and a limit.
const RESOURCES: [&str; 4] = ["cpu", "memory", "storage", "ephemeral-storage"];

/// Warns about a new quota whose requests exceed its limits. Updates are not checked.
pub(super) fn warnings(_features: &Features, quota: &Value, old: Option<&Value>) -> Vec<String> {
    if old.is_some() {
        return Vec::new();
    }
    let amount = |name: &str| Quantity::from_value(quota.at(&["spec", "hard", name])?).ok();
    let mut warnings = Vec::new();
    for resource in RESOURCES {
        let limited = format!("limits.{resource}");
        let Some(limit) = amount(&limited) else { continue };
        // The bare resource name applies if there is no explicit requests entry.
        let asked = [format!("requests.{resource}"), resource.to_owned()];
        // Only CPU and memory can be requested under their bare names.
        let spellings = if matches!(resource, "cpu" | "memory") { 2 } else { 1 };
        let request = asked[..spellings].iter().find_map(|name| Some((name, amount(name)?)));
        if let Some((asked, request)) = request.filter(|(_, request)| *request > limit) {
            warnings.push(format!("ResourceQuota {asked} ({request}) should be less than {limited} ({limit})"));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn requests_above_their_limits_are_told_in_order() {
        let hard = object! {
            "requests.memory" => "3Gi", "limits.memory" => "2Gi", "cpu" => "2", "limits.cpu" => "1",
            "requests.ephemeral-storage" => "1", "limits.ephemeral-storage" => "1", "requests.storage" => "1",
        };
        let quota = object! { "spec" => object! { "hard" => hard } };
        let want = [
            "ResourceQuota cpu (2) should be less than limits.cpu (1)",
            "ResourceQuota requests.memory (3Gi) should be less than limits.memory (2Gi)",
        ];
        assert_eq!(warnings(&Features::default(), &quota, None), want);
        assert!(warnings(&Features::default(), &quota, Some(&quota)).is_empty());
    }
}
