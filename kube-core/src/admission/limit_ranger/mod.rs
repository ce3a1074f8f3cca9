//! LimitRanger: applies the container defaults of a namespace's LimitRanges and enforces their bounds.

mod bounds;

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{Meta, MetaMut, refusal::RefusalCause, status::Status},
};
use async_trait::async_trait;
use generic_server::audit::Level;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

use super::{aggregated, parsed::Parsed};
use crate::groups::core::pods::{Amounts, amounts_in};

/// The annotation that lists the values set by this plugin.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// The audit annotation that lists the values set in a resize, which cannot change a pod's annotations.
const AUDIT_ANNOTATION: &str = "limitranger.admission.k8s.io/limit-ranger";

/// The most bytes of defaults added to one pod, which is the size of the largest request body. Every container gets every
/// default, so a small pod could otherwise grow to gigabytes.
const MAX_DEFAULTS: usize = 3 << 20;

/// The LimitRanger plugin.
pub(super) struct LimitRanger {
    ranges: Parsed<Vec<Item>>,
}

/// One item of a limit range.
struct Item {
    /// `Container`, `Pod` or `PersistentVolumeClaim`. Other types are ignored here.
    kind: Str,
    min: Amounts,
    max: Amounts,
    ratio: Amounts,
    default: Amounts,
    default_request: Amounts,
}

impl Item {
    fn all_of(range: &Value) -> Vec<Item> {
        let items = range.at(&["spec", "limits"]).and_then(Value::as_array).unwrap_or_default();
        let read = |item: &Value| Item {
            kind: item.str_at(&["type"]).unwrap_or_default().into(),
            min: amounts_in(item.get("min")),
            max: amounts_in(item.get("max")),
            ratio: amounts_in(item.get("maxLimitRequestRatio")),
            default: amounts_in(item.get("default")),
            default_request: amounts_in(item.get("defaultRequest")),
        };
        items.iter().map(read).collect()
    }
}

impl LimitRanger {
    pub(super) fn new(ranges: Arc<Lister>) -> Self {
        LimitRanger { ranges: Parsed::new(ranges, Item::all_of) }
    }
}

#[async_trait]
impl Admission for LimitRanger {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        let is_limited = match (a.operation, a.subresource) {
            (Operation::Create, "") => a.is_of("", "pods") || a.is_of("", "persistentvolumeclaims"),
            (Operation::Update, "") => a.is_of("", "persistentvolumeclaims"),
            (Operation::Update, "resize") => a.is_of("", "pods"),
            _ => false,
        };
        !is_limited || a.old.is_some_and(|old| Meta::of(old).is_terminating())
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if a.is_of("", "pods") {
            let ranges = self.ranges.in_namespace(a.namespace).await?;
            let left = ranges.iter().try_fold(MAX_DEFAULTS, |budget, range| fill(range, object, budget));
            if left.is_none() {
                return Err(a.forbidden(object, format!("LimitRange defaults exceed {MAX_DEFAULTS} bytes")));
            }
            if let Some(old) = a.old
                && Change::LimitRangerSparesUnchanged.applies()
            {
                restore_annotation(a, object, old);
            }
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let spared = if Change::LimitRangerSparesUnchanged.applies() { a.old } else { None };
        for range in self.ranges.in_namespace(a.namespace).await? {
            let found = if a.is_of("", "pods") {
                bounds::of_pod(&range, object, spared)
            } else {
                bounds::of_claim(&range, object, spared)
            };
            if !found.is_empty() {
                let (messages, violations) = found.into_iter().unzip();
                return Err(a.forbidden(object, aggregated(messages)).because(|| RefusalCause::LimitRange(violations)));
            }
        }
        Ok(())
    }
}

/// Gives a resized pod its earlier annotation back, and records the new one in the audit log.
fn restore_annotation(a: &Attributes<'_>, pod: &mut Value, old: &Value) {
    let before = Meta::of(old).annotation(ANNOTATION);
    let now = Meta::of(pod).annotation(ANNOTATION).unwrap_or_default();
    if now == before.unwrap_or_default() {
        return;
    }
    if !now.is_empty() {
        a.annotate(Level::Metadata, AUDIT_ANNOTATION, now);
    }

    if let Some(before) = before {
        MetaMut::of(pod).set_annotation(ANNOTATION, before);
    } else {
        MetaMut::of(pod).remove_annotation(ANNOTATION);
    }
}

/// Gives a pod's containers what a limit range has for those that name no amounts.
/// Returns what is left of `budget`, in bytes, or `None` if the defaults exceed it.
fn fill(range: &[Item], pod: &mut Value, mut budget: usize) -> Option<usize> {
    let (mut requests, mut limits) = (Amounts::new(), Amounts::new());
    for item in range.iter().filter(|item| item.kind == "Container") {
        requests.extend(item.default_request.clone());
        limits.extend(item.default.clone());
    }
    let mut set = Vec::new();
    for (list, what) in [("containers", "container"), ("initContainers", "init container")] {
        let Some(containers) = pod.at(&["spec", list]).and_then(Value::as_array) else { continue };
        let mut containers = containers.to_vec();
        let before = set.len();
        for container in &mut containers {
            for (list, amounts, word) in [("requests", &requests, "request"), ("limits", &limits, "limit")] {
                let missing: Vec<&Str> =
                    amounts.keys().filter(|name| container.at(&["resources", list, name]).is_none()).collect();
                if missing.is_empty() {
                    continue;
                }
                let names: Vec<&str> = missing.iter().map(|name| name.as_str()).collect();
                budget = budget.checked_sub(names.iter().map(|name| name.len() + r#""":"0","#.len()).sum())?;
                let of = container.str_at(&["name"]).unwrap_or_default();
                set.push(format!("{} {word} for {what} {of}", names.join(", ")));
                let mut all =
                    container.at(&["resources", list]).and_then(Value::as_object).cloned().unwrap_or_default();
                all.extend(missing.into_iter().map(|name| (name.clone(), Value::from(&amounts[name]))));
                container.set(&["resources", list], Value::Object(all));
            }
        }
        if set.len() > before {
            pod.set(&["spec", list], containers);
        }
    }
    if !set.is_empty() {
        let text = format!("LimitRanger plugin set: {}", set.join("; "));
        MetaMut::of(pod).set_annotation(ANNOTATION, text);
    }
    Some(budget)
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    #[test]
    fn containers_that_name_no_amount_get_the_default_and_the_pod_says_so() {
        let check = |range: &str, spec: &str, expect: &str, annotation: Option<&str>| {
            let mut pod = value(&format!(r#"{{"metadata":{{}},"spec":{spec}}}"#));
            fill(&Item::all_of(&value(&format!(r#"{{"spec":{{"limits":{range}}}}}"#))), &mut pod, MAX_DEFAULTS)
                .expect("within the budget");
            assert_eq!(pod.get("spec"), Some(&value(expect)));
            assert_eq!(Meta::of(&pod).annotation(ANNOTATION), annotation);
        };
        let range = r#"[{"type":"Container","default":{"cpu":"1","memory":"1Gi"},"defaultRequest":{"cpu":"500m"}}]"#;
        check(
            range,
            r#"{"containers":[{"name":"c","resources":{"limits":{"cpu":"2"}}}],"initContainers":[{"name":"i"}]}"#,
            r#"{"containers":[{"name":"c","resources":{"limits":{"cpu":"2","memory":"1Gi"},"requests":{"cpu":"500m"}}}],
                "initContainers":[{"name":"i",
                    "resources":{"limits":{"cpu":"1","memory":"1Gi"},"requests":{"cpu":"500m"}}}]}"#,
            Some(
                "LimitRanger plugin set: cpu request for container c; memory limit for container c; cpu request for init \
                 container i; cpu, memory limit for init container i",
            ),
        );
        let full = r#"{"containers":[{"name":"c",
            "resources":{"limits":{"cpu":"2","memory":"1"},"requests":{"cpu":"1"}}}]}"#;
        check(range, full, full, None);
        check(r#"[{"type":"Pod","max":{"cpu":"1"}}]"#, r#"{"containers":[{}]}"#, r#"{"containers":[{}]}"#, None);
    }

    #[test]
    fn defaults_cannot_grow_a_pod_without_bound() {
        let defaults: Vec<String> = (0..2000).map(|i| format!(r#""a.b/{i:060}":"1""#)).collect();
        let item = format!(r#"{{"type":"Container","default":{{{}}}}}"#, defaults.join(","));
        let range = Item::all_of(&value(&format!(r#"{{"spec":{{"limits":[{item}]}}}}"#)));
        let mut pod = value("{}");
        pod.set(&["spec", "containers"], vec![value("{}"); 2000]);
        assert_eq!(fill(&range, &mut pod, MAX_DEFAULTS), None);
    }
}
