//! Matches a Job's `podFailurePolicy` and `successPolicy`.

use apimachinery::Value;

use super::indexes::Indexes;
use crate::workloads::{
    fields::Fields,
    pod::{Pod, containers},
};

/// Returns the action of the first rule that matches a failed pod, and a message that says why.
pub(super) fn on_failure<'a>(job: &'a Value, pod: &Pod) -> Option<(&'a str, String)> {
    let (namespace, name) = (job.text(&["metadata", "namespace"]), &pod.name);
    job.items(&["spec", "podFailurePolicy", "rules"]).iter().enumerate().find_map(|(position, rule)| {
        let cause = match rule.get("onExitCodes") {
            Some(codes) => containers(&pod.failure).find_map(|container| {
                let code = container.int(&["state", "terminated", "exitCode"]);
                let container = container.text(&["name"]);
                let is_listed = codes.items(&["values"]).contains(&Value::Int(code));
                let is_named = ["", container].contains(&codes.text(&["containerName"]));
                let matches = code != 0 && is_named && is_listed == (codes.text(&["operator"]) == "In");
                matches
                    .then(|| format!("Container {container} for pod {namespace}/{name} failed with exit code {code}"))
            }),
            None => pod.failure.items(&["conditions"]).iter().find_map(|condition| {
                let is_same =
                    |wanted: &Value| ["type", "status"].iter().all(|key| wanted.get(key) == condition.get(key));
                let matches = rule.items(&["onPodConditions"]).iter().any(is_same);
                matches.then(|| format!("Pod {namespace}/{name} has condition {}", condition.text(&["type"])))
            }),
        }?;
        let action = rule.text(&["action"]);
        Some((action, format!("{cause} matching {action} rule at index {position}")))
    })
}

/// Returns the position of the first rule by which these indexes make the Job a success.
pub(super) fn on_success(job: &Value, succeeded: &Indexes) -> Option<usize> {
    job.items(&["spec", "successPolicy", "rules"]).iter().position(|rule| {
        let needed = rule.number(&["succeededCount"]);
        let Some(named) = rule.str_at(&["succeededIndexes"]) else {
            return needed.is_some_and(|needed| succeeded.count() >= needed);
        };
        let named = Indexes::parse(named, job.int(&["spec", "completions"]));
        let common = named.count() + succeeded.count() - named.with(succeeded.ranges()).count();
        common > 0 && common >= needed.unwrap_or(i64::MAX).min(named.count())
    })
}
