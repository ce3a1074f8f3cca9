//! `pods/binding` and `bindings`, through which a scheduler assigns a pod to a node.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{
        GroupKind, GroupResource, GvkRef, Meta, TimeForm, Timestamp,
        field_error::{FieldError, invalid_each},
        names,
        selector::validate_labels,
        status::Status,
        validation::validate_annotations,
    },
    object,
    value::Path,
};
use async_trait::async_trait;
use generic_server::{endpoint::Endpoint, request::Request, response::Response};
use registry::{
    Preconditions, Registry, Written,
    features::{FeatureGate, Features},
    resource::Resource,
};

use super::{conditions, validation::validate_bound};
use crate::{
    defaults::is_empty,
    subresources::create_only::{CreateOnlyRequest, check_name, done, plainly},
    validation::{Errors, Field},
};

/// The handler for both the pod subresource and the collection, where the body names the pod.
pub(crate) struct Binding {
    /// The row that receives the requests.
    pub(crate) row: Resource,
    pub(crate) pods: Arc<Registry>,
}

#[async_trait]
impl Endpoint for Binding {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let mut posted = CreateOnlyRequest::read(request, &self.row, GvkRef::new("", "v1", "Binding")).await?;
        let bound = self.bind(&mut posted).await;
        Ok(posted.answer(bound.map(|written| done(&self.pods, &written.bytes))))
    }
}

impl Binding {
    async fn bind(&self, posted: &mut CreateOnlyRequest) -> Result<Written, Status> {
        let below_pod = !posted.request.info.subresource.is_empty();
        let asked =
            Str::from(if below_pod { posted.request.info.name.as_str() } else { Meta::of(&posted.document).name() });
        // On the subresource, the binding's identity fields are preconditions on the pod.
        if !below_pod {
            posted.wipe();
        }
        posted.track()?;
        posted.mutate(&self.pods, &self.row, &asked).await?;
        let name = Str::from(Meta::of(&posted.document).name());
        if below_pod && name != asked {
            return Err(Status::bad_request("name in URL does not match name in Binding object"));
        }
        plainly(&validate(&posted.document, &self.pods.settings().features))
            .map_err(|error| posted.request.audit.client_error(error))?;
        posted.validate(&self.pods, &self.row, if asked.is_empty() { &name } else { &asked }).await?;
        check_name(&name)?;
        let binding = Meta::of(&posted.document);
        let wanted = Preconditions { uid: binding.uid().into(), resource_version: binding.resource_version().into() };
        let place = (posted.request.info.namespace.as_str(), name.as_str());
        let features = &self.pods.settings().features;
        let is_checked = !is_empty(posted.document.at(&["metadata", "annotations"]));
        let change = |pod: &mut Value| {
            let old = is_checked.then(|| pod.clone());
            assign(pod, &posted.document, features).map_err(|why| conflict(&name, &why))?;
            let Some(old) = old else { return Ok(()) };
            let mut errors = Errors::with(features);
            validate_bound(&Field::root(pod), &old, &mut errors);
            let errors = errors.into_vec();
            if errors.is_empty() { Ok(()) } else { Err(Status::invalid(&GroupKind::new("", "Binding"), "", errors)) }
        };
        self.pods.rewrite(place, &wanted, posted.options.dry_run, change).await
    }
}

fn conflict(name: &str, why: &str) -> Status {
    Status::conflict(&GroupResource::new("", "pods/binding"), name, why)
}

fn validate(binding: &Value, features: &Features) -> Vec<FieldError> {
    let target = |key: &str| binding.str_at(&["target", key]).unwrap_or_default();
    let mut errors = Vec::new();
    if !matches!(target("kind"), "" | "Node") {
        errors.push(FieldError::not_supported("target.kind", target("kind"), ["Node", "<empty>"]));
    }
    if target("name").is_empty() {
        errors.push(FieldError::required("target.name", ""));
    }
    if errors.is_empty() && features.enabled(Change::ValidatedBindingTarget) {
        errors.extend(invalid_each("target.name", target("name"), names::dns1123_subdomain(target("name"))));
    }

    // The pod gets the binding's annotations and labels.
    let metadata = Path::ROOT.field("metadata");
    let map = |member| binding.at(&["metadata", member]).and_then(Value::as_object);
    if let Some(annotations) = map("annotations") {
        errors.extend(validate_annotations(annotations, &metadata.field("annotations")));
    }
    if let Some(labels) = map("labels") {
        errors.extend(validate_labels(labels, &metadata.field("labels")));
    }
    errors
}

/// Assigns a pod to the binding's node and copies its labels and annotations. Fails with the reason if the pod cannot
/// be bound.
fn assign(pod: &mut Value, binding: &Value, features: &Features) -> Result<(), String> {
    let name = Meta::of(pod).name();
    if Meta::of(pod).is_terminating() {
        return Err(format!("pod {name} is being deleted, cannot be assigned to a host"));
    }
    if let Some(node) = pod.str_at(&["spec", "nodeName"]).filter(|n| !n.is_empty()) {
        return Err(format!("pod {name} is already assigned to node {node:?}"));
    }
    if !is_empty(pod.at(&["spec", "schedulingGates"])) {
        return Err(format!("pod {name} has non-empty .spec.schedulingGates"));
    }
    pod.set(&["spec", "nodeName"], binding.str_at(&["target", "name"]).unwrap_or_default());
    if features.enabled(FeatureGate::ClearingNominatedNodeNameAfterBinding) {
        pod.remove_at(&["status", "nominatedNodeName"]);
    }
    let copied = if features.enabled(FeatureGate::PodTopologyLabelsAdmission) {
        &["annotations", "labels"][..]
    } else {
        &["annotations"]
    };
    for member in copied {
        let members = binding.at(&["metadata", member]).and_then(Value::as_object).into_iter().flatten();
        crate::defaults::set_all(pod, &["metadata", member], members.cloned().collect());
    }
    let now = Timestamp::now().text(TimeForm::Seconds);
    let condition = object! {
        "type" => "PodScheduled", "status" => "True", "lastProbeTime" => Value::Null, "lastTransitionTime" => now,
    };
    conditions::put(pod, condition);
    Ok(())
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    fn binding() -> Value {
        object! {
            "metadata" => object! { "name" => "p", "labels" => object! { "zone" => "z" } },
            "target" => object! { "kind" => "Node", "name" => "n" },
        }
    }

    #[test]
    fn a_pod_gets_its_node_once() {
        let mut pod = object! {
            "metadata" => object! { "name" => "p", "labels" => object! { "app" => "a" } }, "spec" => object! {},
        };
        pod.set(&["status", "nominatedNodeName"], "m");
        assign(&mut pod, &binding(), &Features::default()).expect("free");
        assert_eq!(pod.at(&["status", "nominatedNodeName"]), None);
        assert_eq!(pod.str_at(&["spec", "nodeName"]), Some("n"));
        assert_eq!(pod.at(&["metadata", "labels"]), Some(&object! { "app" => "a", "zone" => "z" }));
        let (mut alone, none) = (object! { "metadata" => object! { "name" => "p" } }, [].into_iter().collect());
        assign(&mut alone, &binding(), &none).expect("free");
        assert_eq!(alone.at(&["metadata", "labels"]), None, "labels come with a feature");
        let conditions = pod.at(&["status", "conditions"]).and_then(Value::as_array).expect("conditions");
        assert_eq!(conditions[0].str_at(&["status"]), Some("True"));
        let again = assign(&mut pod, &binding(), &Features::default());
        assert_eq!(again, Err("pod p is already assigned to node \"n\"".to_owned()));
    }

    #[test]
    fn a_gated_or_dying_pod_gets_none() {
        let gates = array![object! { "name" => "g" }];
        let mut gated = object! {
            "metadata" => object! { "name" => "p" }, "spec" => object! { "schedulingGates" => gates },
        };
        assert!(assign(&mut gated, &binding(), &Features::default()).is_err());
        let mut dying = object! {
            "metadata" => object! { "name" => "p", "deletionTimestamp" => "2026-01-01T00:00:00Z" },
        };
        assert!(assign(&mut dying, &binding(), &Features::default()).is_err());
    }

    #[test]
    fn a_binding_targets_a_node() {
        let check = |kind: &str, name: &str, expect: &[&str]| {
            let binding = object! { "target" => object! { "kind" => kind, "name" => name } };
            let texts: Vec<String> = validate(&binding, &Features::default()).iter().map(ToString::to_string).collect();
            assert_eq!(texts, expect);
        };
        check("Node", "n", &[]);
        check("", "n", &[]);
        check("Node", "", &["target.name: Required value"]);
        check("Pod", "x", &[r#"target.kind: Unsupported value: "Pod": supported values: "Node", "<empty>""#]);
    }
}
