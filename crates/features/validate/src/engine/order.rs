//! The order in which documents are applied: what governs comes before what it governs.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Value,
    meta::{GroupKind, GroupVersionKind, LabelSelector, Meta, kind_of},
};

pub(super) const ADMISSION: &str = "admissionregistration.k8s.io";
pub(super) const RBAC: &str = "rbac.authorization.k8s.io";

/// A part of the order. Within one, documents keep the order of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Webhooks, and policies without parameters.
    Policies,
    Bindings,
    /// The parameters of policies, after what they need. They are reviewed again once their policies are in effect.
    ParameterDefinitions,
    ParameterNamespaces,
    Parameters,
    PoliciesWithParameters,
    BindingsWithParameters,
    Definitions,
    Namespaces,
    Roles,
    RoleBindings,
    Limits,
    /// What admission looks up for other objects.
    Classes,
    Others,
    Pods,
}

impl Stage {
    /// Returns the stage of a document that is no parameter.
    pub(super) fn of(object: &Value) -> Stage {
        let (kind, has) = (kind_of(object), |field| object.at(&["spec", field]).is_some_and(|value| !value.is_null()));
        match (kind.group.as_str(), kind.kind.as_str()) {
            (ADMISSION, _) if has("paramKind") => Stage::PoliciesWithParameters,
            (ADMISSION, _) if has("paramRef") => Stage::BindingsWithParameters,
            (ADMISSION, kind) if kind.ends_with("Binding") => Stage::Bindings,
            (ADMISSION, _) => Stage::Policies,
            ("apiextensions.k8s.io", _) => Stage::Definitions,
            ("", "Namespace") => Stage::Namespaces,
            (RBAC, "Role" | "ClusterRole") => Stage::Roles,
            (RBAC, _) => Stage::RoleBindings,
            ("", "ResourceQuota" | "LimitRange") => Stage::Limits,
            ("", "ServiceAccount" | "Node")
            | ("apiregistration.k8s.io" | "node.k8s.io" | "storage.k8s.io", _)
            | ("networking.k8s.io", "IngressClass" | "ServiceCIDR")
            | ("resource.k8s.io", "DeviceClass")
            | ("scheduling.k8s.io", "PriorityClass" | "Workload") => Stage::Classes,
            ("", "Pod" | "ReplicationController") | ("apps" | "batch", _) => Stage::Pods,
            _ => Stage::Others,
        }
    }

    /// Returns whether policies may come into effect after this stage's documents.
    pub(super) fn is_early(self) -> bool {
        (Stage::ParameterDefinitions..=Stage::Parameters).contains(&self)
    }
}

/// Returns whether an object is a policy, a binding or a webhook configuration.
pub(super) fn configures_admission(object: &Value) -> bool {
    let kind = kind_of(object);
    let is_known = |end: &&str| kind.kind.ends_with(*end);
    kind.group == ADMISSION
        && ["AdmissionPolicy", "AdmissionPolicyBinding", "WebhookConfiguration"].iter().any(is_known)
}

/// Returns the kind that a CRD defines.
pub(super) fn defined_kind(definition: &Value) -> GroupKind {
    let text = |path: &[&str]| definition.str_at(path).unwrap_or_default();
    GroupKind::new(text(&["spec", "group"]), text(&["spec", "names", "kind"]))
}

/// The objects that bindings refer to, by kind.
#[derive(Default)]
pub(crate) struct Parameters(HashMap<GroupKind, References>);

#[derive(Default)]
struct References {
    names: HashSet<String>,
    /// The distinct selectors, by their text.
    selectors: HashMap<String, LabelSelector>,
}

impl Parameters {
    /// Reads the policies and bindings among these objects.
    pub(crate) fn of<'a>(objects: impl Iterator<Item = &'a Value>) -> Self {
        let objects: Vec<_> = objects.filter(|object| kind_of(object).group == ADMISSION).collect();
        let (mut kinds, mut parameters) = (HashMap::new(), Parameters::default());
        for policy in &objects {
            let Some(kind) = policy.at(&["spec", "paramKind"]).map(kind_of) else { continue };
            parameters.0.entry(kind.group_kind()).or_default();
            kinds.insert((format!("{}Binding", kind_of(policy).kind), Meta::of(policy).name()), kind.group_kind());
        }
        for binding in objects {
            let policy = (kind_of(binding).kind.to_string(), binding.str_at(&["spec", "policyName"]).unwrap_or(""));
            let Some(references) = kinds.get(&policy).and_then(|kind| parameters.0.get_mut(kind)) else { continue };
            references.names.extend(binding.str_at(&["spec", "paramRef", "name"]).map(str::to_owned));
            let selector = binding.at(&["spec", "paramRef", "selector"]).filter(|selector| !selector.is_null());
            let selector = selector.and_then(|selector| LabelSelector::from_value(selector).ok());
            references.selectors.extend(selector.map(|selector| (selector.to_string(), selector)));
        }
        parameters
    }

    pub(crate) fn has(&self, kind: &GroupVersionKind, object: &Value) -> bool {
        self.0.get(&kind.group_kind()).is_some_and(|references| {
            references.names.contains(Meta::of(object).name())
                || references.selectors.values().any(|selector| selector.matches_object(object))
        })
    }

    /// Returns the stage of each object. `namespace` is that of those which name none.
    pub(super) fn stages(&self, objects: &[&Value], namespace: &str) -> Vec<Stage> {
        let is_parameter: Vec<bool> = objects.iter().map(|object| self.has(&kind_of(object), object)).collect();
        let parameters = objects.iter().zip(&is_parameter).filter(|(_, is_parameter)| **is_parameter);
        let own = parameters.map(|(object, _)| Meta::of(object).namespace());
        let namespaces: HashSet<&str> = own.map(|own| if own.is_empty() { namespace } else { own }).collect();
        let stage = |(object, is_parameter): (&&Value, bool)| match Stage::of(object) {
            Stage::Definitions if self.0.contains_key(&defined_kind(object)) => Stage::ParameterDefinitions,
            Stage::Namespaces if namespaces.contains(Meta::of(object).name()) => Stage::ParameterNamespaces,
            stage if is_parameter => stage.min(Stage::Parameters),
            stage => stage,
        };
        objects.iter().zip(is_parameter).map(stage).collect()
    }
}
