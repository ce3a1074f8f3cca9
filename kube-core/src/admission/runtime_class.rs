//! RuntimeClass: applies the class's overhead and scheduling constraints to a pod.

use std::sync::Arc;

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{Quantity, refusal::RefusalCause, status::Status},
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Steps},
};

use super::{creates, toleration_coverage::merged};
use crate::defaults::is_empty;

/// The RuntimeClass plugin.
pub(super) struct RuntimeClass {
    pub(super) classes: Arc<Lister>,
}

#[async_trait]
impl Admission for RuntimeClass {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        !creates(a, "pods")
    }

    async fn mutate(&self, a: &Attributes<'_>, pod: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(class) = self.class_of(a, pod).await? else { return Ok(()) };
        if let Some(fixed) = fixed(&class) {
            match pod.at(&["spec", "overhead"]).filter(|own| !is_empty(Some(own))) {
                Some(own) if !same_amounts(own, fixed) => return Err(a.forbidden(pod, MISMATCH)),
                _ => pod.set(&["spec", "overhead"], fixed.clone()),
            }
        }
        if let Some(scheduling) = class.get("scheduling").filter(|s| !s.is_null())
            && let Err(why) = schedule(scheduling, pod)
        {
            return Err(a.forbidden(pod, why));
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, pod: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let class = self.class_of(a, pod).await?;
        let empty_is_none = Change::EmptyRuntimeClassAdmitted.applies();
        let counts = |overhead: &&Value| !(empty_is_none && is_empty(Some(*overhead)));
        let own = pod.at(&["spec", "overhead"]).filter(|own| !own.is_null());
        match (class.as_ref().and_then(fixed).filter(counts), own.filter(counts)) {
            (Some(fixed), own) if !same_amounts(own.unwrap_or(&Value::Null), fixed) => Err(a.forbidden(pod, MISMATCH)),
            (None, Some(_)) => Err(
                a.forbidden(pod, "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead")
            ),
            _ => Ok(()),
        }
    }
}

const MISMATCH: &str = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";

impl RuntimeClass {
    async fn class_of(&self, a: &Attributes<'_>, pod: &Value) -> Result<Option<Value>, Status> {
        let Some(name) = pod.str_at(&["spec", "runtimeClassName"]) else { return Ok(None) };
        if name.is_empty() && Change::EmptyRuntimeClassAdmitted.applies() {
            return Ok(None); // validation refuses the name
        }
        if let Some(why) = apimachinery::meta::names::unaskable_name(name) {
            return Err(a.audit.client_error(Status::unknown_error(why)));
        }
        let Some(class) = self.classes.find("", name).await? else {
            let shown = apimachinery::meta::go_text::quote(name);
            let status = a.forbidden(pod, format!("pod rejected: RuntimeClass {shown} not found"));
            return Err(status.because(|| RefusalCause::MissingReference(name.to_owned())));
        };
        self.classes.decode(&class.json()).map(Some)
    }
}

/// Returns the class's fixed per-pod overhead.
fn fixed(class: &Value) -> Option<&Value> {
    class.get("overhead").filter(|overhead| !overhead.is_null()).map(|o| o.get("podFixed").unwrap_or(&Value::Null))
}

/// Returns whether two resource lists hold equal quantities.
fn same_amounts(a: &Value, b: &Value) -> bool {
    let entries = |v: &Value| v.as_object().cloned().unwrap_or_default();
    let (a, b) = (entries(a), entries(b));
    let quantity = |v: &Value| Quantity::from_value(v).ok();
    a.len() == b.len() && a.iter().all(|(name, v)| b.get(name).is_some_and(|w| quantity(v) == quantity(w)))
}

/// Merges the class's scheduling constraints into the pod.
fn schedule(scheduling: &Value, pod: &mut Value) -> Result<(), String> {
    let selector = pod.at(&["spec", "nodeSelector"]);
    let mut added = Vec::new();
    for (key, value) in scheduling.get("nodeSelector").and_then(Value::as_object).into_iter().flatten() {
        match selector.and_then(|selector| selector.get(key)) {
            Some(own) if own != value => {
                let (theirs, own) = (value.as_str().unwrap_or_default(), own.as_str().unwrap_or_default());
                return Err(format!(
                    "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {theirs}; pod.spec.nodeSelector[{key}] = {own}"
                ));
            }
            Some(_) => {}
            None => added.push((key.clone(), value.clone())),
        }
    }
    crate::defaults::set_all(pod, &["spec", "nodeSelector"], added);
    let list = |v: Option<&Value>| v.and_then(Value::as_array).unwrap_or_default().to_vec();
    let mut all = list(pod.at(&["spec", "tolerations"]));
    all.extend(list(scheduling.get("tolerations")));
    if !all.is_empty() {
        pod.set(&["spec", "tolerations"], merged(all));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    #[test]
    fn a_toleration_that_another_one_includes_is_left_out() {
        let all = object! { "operator" => "Exists" };
        let one = object! { "key" => "a", "operator" => "Exists" };
        let equal = object! { "key" => "a", "operator" => "Equal", "value" => "x" };
        let check = |given: Vec<&Value>, expect: Vec<&Value>| {
            assert_eq!(merged(given.into_iter().cloned().collect()).iter().collect::<Vec<_>>(), expect);
        };
        check(vec![&one, &equal], vec![&one]);
        check(vec![&equal, &one], vec![&one]);
        check(vec![&one, &one], vec![&one]);
        check(vec![&one, &all], vec![&all]);
    }

    #[test]
    fn the_class_adds_to_the_selector_and_never_changes_it() {
        let scheduling = object! { "nodeSelector" => object! { "a" => "b" }, "tolerations" => array![] };
        let mut pod = object! { "spec" => object! { "nodeSelector" => object! { "c" => "d" } } };
        schedule(&scheduling, &mut pod).expect("no conflict");
        assert_eq!(pod.at(&["spec", "nodeSelector"]), Some(&object! { "a" => "b", "c" => "d" }));
        pod.set(&["spec", "nodeSelector", "a"], "x");
        let why = schedule(&scheduling, &mut pod).expect_err("a conflict");
        assert_eq!(why, "conflict: runtimeClass.scheduling.nodeSelector[a] = b; pod.spec.nodeSelector[a] = x");
    }
}
