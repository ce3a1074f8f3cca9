//! Matches writes against the rules and selectors of policies and bindings.

use std::sync::Arc;

use apimachinery::{
    Map, Str, Value,
    fields::strings,
    meta::{
        Meta,
        gvk::{GroupVersionKind, GroupVersionResource},
        selector::LabelSelector,
    },
};
use generic_server::table::TableEntry;
use registry::{admission::Operation, resource::Resource};

use crate::{
    attributes::{WriteAttributes, kind_through, resource_of},
    rest_mapper::RestMapper,
};

/// `matchConstraints` of a policy, `matchResources` of a binding.
#[derive(Clone, Debug)]
pub(crate) struct Matches {
    namespaces: LabelSelector,
    objects: LabelSelector,
    rules: Vec<Rule>,
    excluded: Vec<Rule>,
    /// Whether only the requested version matches.
    exact: bool,
}

/// Operations on resources, optionally limited by name. `*` matches all.
#[derive(Clone, Debug)]
struct Rule {
    operations: Vec<Str>,
    groups: Vec<Str>,
    versions: Vec<Str>,
    /// Resource and subresource.
    resources: Vec<(Str, Str)>,
    names: Vec<Str>,
    scope: Str,
}

/// The matched resource: the request's own, or an equivalent one.
#[derive(Clone)]
pub(crate) struct Matched {
    pub(crate) kind: GroupVersionKind,
    pub(crate) resource: GroupVersionResource,
    /// The conversion target; `None` if objects stay in the version of the write's row.
    pub(crate) entry: Option<Arc<TableEntry>>,
}

impl Matched {
    fn as_requested(subject: &WriteAttributes<'_>, tables: &RestMapper) -> Self {
        let resource = subject.resource.clone();
        let entry = (resource.version != subject.a.row.version).then(|| tables.resource(subject.requested())).flatten();
        Matched { kind: subject.kind.clone(), resource, entry }
    }
}

/// The matching inputs beyond the request attributes.
#[derive(Clone, Copy)]
pub(crate) struct Labelled<'a> {
    /// Null if absent.
    pub(crate) object: &'a Value,
    /// Null if absent.
    pub(crate) old: &'a Value,
    /// The namespace's labels (its own, when a namespace is written), or upstream's message for a failed lookup.
    pub(crate) namespace: Result<Option<&'a Map>, &'a str>,
}

impl Rule {
    fn of(rule: &Value) -> Self {
        let split = |text: &Str| match text.split_once('/') {
            Some((resource, subresource)) => (Str::from(resource), Str::from(subresource)),
            None => (text.clone(), Str::default()),
        };
        Rule {
            operations: strings(rule, &["operations"]),
            groups: strings(rule, &["apiGroups"]),
            versions: strings(rule, &["apiVersions"]),
            resources: strings(rule, &["resources"]).iter().map(split).collect(),
            names: strings(rule, &["resourceNames"]),
            scope: rule.str_at(&["scope"]).unwrap_or("*").into(),
        }
    }

    /// Returns whether the rule can match the write in some version of the resource; all versions share a plural.
    fn may_be_about(&self, subject: &WriteAttributes<'_>) -> bool {
        let resource = &subject.resource.resource;
        self.operations.iter().any(|o| o == "*" || o == subject.a.operation.name())
            && self.resources.iter().any(|(r, _)| r == "*" || r == resource)
    }

    fn is_about(&self, subject: &WriteAttributes<'_>, resource: &GroupVersionResource) -> bool {
        let has = |list: &[Str], item: &str| list.iter().any(|i| i == "*" || i == item);
        let is = |pattern: &str, text: &str| pattern == "*" || pattern == text;
        // Objects without a namespace, and namespaces themselves, are cluster-scoped.
        let is_core_namespaces =
            resource.group.is_empty() && resource.version == "v1" && resource.resource == "namespaces";
        let in_cluster = is_core_namespaces || subject.namespace.is_empty();
        let scope = match self.scope.as_str() {
            "Namespaced" => !in_cluster,
            "Cluster" => in_cluster,
            _ => true,
        };
        scope
            && has(&self.operations, subject.a.operation.name())
            && has(&self.groups, &resource.group)
            && has(&self.versions, &resource.version)
            && self.resources.iter().any(|(r, s)| is(r, &resource.resource) && is(s, subject.a.subresource))
    }

    fn names(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|known| known == name)
    }
}

impl Matches {
    /// Parses a `MatchResources`. Selectors were validated on write; an unparsable one matches nothing.
    pub(crate) fn of(resources: &Value) -> Self {
        Self::with(resources, &["resourceRules", "excludeResourceRules"])
    }

    /// Reads the rules and selectors of a webhook.
    pub(crate) fn of_webhook(webhook: &Value) -> Self {
        Self::with(webhook, &["rules", ""])
    }

    /// Parses the match criteria; `keys` names the fields with the rules and the exclusion rules.
    fn with(resources: &Value, keys: &[&str; 2]) -> Self {
        let selector = |key: &str| match resources.get(key).filter(|s| !s.is_null()) {
            None => LabelSelector::everything(),
            Some(selector) => LabelSelector::from_value(selector).unwrap_or_else(|_| LabelSelector::nothing()),
        };
        let rules = |key: &str| -> Vec<Rule> {
            resources.get(key).and_then(Value::as_array).unwrap_or_default().iter().map(Rule::of).collect()
        };
        Matches {
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
            rules: rules(keys[0]),
            excluded: rules(keys[1]),
            exact: resources.str_at(&["matchPolicy"]) != Some("Equivalent"),
        }
    }

    /// Returns whether the namespace's labels must be looked up.
    pub(crate) fn asks_namespaces(&self) -> bool {
        !self.namespaces.is_everything()
    }

    /// Returns whether any rule can match the write, as a cheap check that ignores labels.
    pub(crate) fn may_match(&self, subject: &WriteAttributes<'_>) -> bool {
        self.rules.is_empty() || self.rules.iter().any(|rule| rule.may_be_about(subject))
    }

    /// Returns whether the write matches, and as which resource.
    ///
    /// # Errors
    /// Everything else matches, but the namespace lookup fails.
    pub(crate) fn matched(
        &self,
        subject: &WriteAttributes<'_>,
        labelled: &Labelled<'_>,
        tables: &RestMapper,
    ) -> Result<Option<Matched>, String> {
        let namespace = self.in_namespace(subject, labelled);
        if namespace == Ok(false) || !self.selects(labelled) {
            return Ok(None);
        }
        let mut equivalents = None;
        let mut find = |rules: &[Rule]| self.through(rules, subject, tables, &mut equivalents);
        if find(&self.excluded).is_some() {
            return Ok(None);
        }
        let matched = match self.rules.is_empty() {
            true => Some(Matched::as_requested(subject, tables)),
            false => find(&self.rules),
        };
        match matched {
            Some(matched) => namespace.map(|_| Some(matched)),
            None => Ok(None),
        }
    }

    fn in_namespace(&self, subject: &WriteAttributes<'_>, labelled: &Labelled<'_>) -> Result<bool, String> {
        // Cluster-scoped objects always match; namespaces are matched by their own labels.
        if !self.asks_namespaces() || (subject.namespace.is_empty() && !subject.is_of_namespaces()) {
            return Ok(true);
        }
        labelled.namespace.map(|labels| self.namespaces.matches(labels)).map_err(str::to_owned)
    }

    fn selects(&self, labelled: &Labelled<'_>) -> bool {
        let selects = |object: &Value| !object.is_null() && self.objects.matches(Meta::of(object).labels());
        self.objects.is_everything() || selects(labelled.object) || selects(labelled.old)
    }

    fn through(
        &self,
        rules: &[Rule],
        subject: &WriteAttributes<'_>,
        tables: &RestMapper,
        equivalents: &mut Option<Vec<Arc<TableEntry>>>,
    ) -> Option<Matched> {
        let named = |rule: &&Rule| rule.names(subject.name);
        if rules.iter().filter(named).any(|rule| rule.is_about(subject, &subject.resource)) {
            return Some(Matched::as_requested(subject, tables));
        }
        if self.exact {
            return None;
        }
        let sub = subject.a.subresource;
        let equivalents = equivalents.get_or_insert_with(|| tables.equivalents(subject.requested(), sub));
        rules.iter().filter(named).find_map(|rule| {
            let found = equivalents.iter().find(|entry| rule.is_about(subject, &resource_of(&entry.row)))?;
            Some(Matched {
                kind: kind_through(&found.row, sub, subject.a.operation),
                resource: resource_of(&found.row),
                entry: Some(found.clone()),
            })
        })
    }
}

/// Returns whether a row is an admission configuration resource.
pub(crate) fn is_configuration(row: &Resource) -> bool {
    let is_webhooks = |row: &Resource| {
        matches!(row.plural.as_str(), "mutatingwebhookconfigurations" | "validatingwebhookconfigurations")
    };
    is_of_policies(row) || (row.group == "admissionregistration.k8s.io" && is_webhooks(row))
}

/// Returns whether a row is a policy or policy binding resource.
pub(crate) fn is_of_policies(row: &Resource) -> bool {
    const POLICIES: [&str; 4] = [
        "mutatingadmissionpolicies",
        "mutatingadmissionpolicybindings",
        "validatingadmissionpolicies",
        "validatingadmissionpolicybindings",
    ];
    row.group == "admissionregistration.k8s.io" && POLICIES.contains(&row.plural.as_str())
}

/// The groups and resources that are exempt from policies of any source, and with the feature gate
/// ExcludeAdmissionWebhookVirtualResources also from webhooks.
pub const REVIEWS: [(&str, &str); 6] = [
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
];

/// Returns whether a row is one of [`REVIEWS`].
pub(crate) fn is_review(row: &Resource) -> bool {
    REVIEWS.contains(&(row.group.as_str(), row.plural.as_str()))
}

/// Returns whether a namespace write is matched by the labels in the request.
pub(crate) fn brings_namespace(subject: &WriteAttributes<'_>) -> bool {
    subject.is_of_namespaces()
        && subject.a.subresource.is_empty()
        && matches!(subject.a.operation, Operation::Create | Operation::Update)
}
