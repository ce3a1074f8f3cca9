//! Single permissions, and the roles that grant a set of them.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::{
    Str, Value, array,
    codec::{json, yaml},
    meta::GvrRef,
    object,
    request::{RequestInfo, resource_info},
};
use kube_core::groups::rbac::PolicyRule as Rule;

use crate::{names::qualified, policy::RBAC};

/// Applying a role with one of these names would fail, or replace a role that every cluster has.
const RESERVED_NAMES: [&str; 7] = ["", ".", "..", "admin", "cluster-admin", "edit", "view"];

/// One verb on one resource, name or path. It may have a rule's wildcards.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Permission {
    /// Empty for the whole cluster.
    pub(crate) namespace: Str,
    /// `None` for a path.
    pub(crate) group: Option<Str>,
    /// The resource with its subresource, or the path.
    pub(crate) target: Str,
    pub(crate) name: Option<Str>,
    pub(crate) verb: Str,
}

impl Permission {
    /// Returns the permission for a request, in the given scope.
    pub(crate) fn new(info: &RequestInfo, namespace: &str, name: Option<Str>) -> Self {
        let verb = info.verb_name().into();
        if !info.is_resource {
            return Permission { namespace: Str::default(), group: None, target: info.path.clone(), name: None, verb };
        }
        let target = qualified("", &info.resource, &info.subresource).into();
        Permission { namespace: namespace.into(), group: Some(info.group.clone()), target, name, verb }
    }

    pub(crate) fn all_of(rule: &Rule, namespace: &str) -> Vec<Self> {
        let single = |mut part: Rule| Permission {
            namespace: namespace.into(),
            group: part.groups.pop(),
            target: part.resources.pop().or(part.paths.pop()).unwrap_or_default(),
            name: part.names.pop(),
            verb: part.verbs.pop().unwrap_or_default(),
        };
        rule.parts().into_iter().map(single).collect()
    }

    /// Returns the parts of a rule that allow a request, without splitting the whole rule.
    pub(crate) fn allowing(rule: &Rule, namespace: &str, info: &RequestInfo) -> Vec<Self> {
        let matching = |list: &[Str], wanted: &str| -> Vec<Str> {
            ["*", wanted].into_iter().map(Str::from).filter(|text| list.contains(text)).collect()
        };
        let narrowed = Rule {
            verbs: matching(&rule.verbs, info.verb_name()),
            groups: matching(&rule.groups, &info.group),
            names: matching(&rule.names, &info.name),
            resources: rule.resources.clone(),
            paths: rule.paths.clone(),
        };
        Self::all_of(&narrowed, namespace).into_iter().filter(|part| part.rule().allows(info)).collect()
    }

    pub(crate) fn rule(&self) -> Rule {
        let (verbs, targets) = (vec![self.verb.clone()], vec![self.target.clone()]);
        let Some(group) = &self.group else { return Rule { verbs, paths: targets, ..Rule::default() } };
        let names = self.name.iter().cloned().collect();
        Rule { verbs, groups: vec![group.clone()], resources: targets, names, paths: Vec::new() }
    }

    /// Returns the request that a rule allows if it covers this permission.
    pub(crate) fn request(&self) -> RequestInfo {
        let namespace = self.namespace.clone();
        let Some(group) = &self.group else {
            return RequestInfo {
                namespace,
                path: self.target.clone(),
                method: self.verb.clone(),
                ..RequestInfo::default()
            };
        };
        let (resource, subresource) = self.target.split_once('/').unwrap_or((&self.target, ""));
        let (subresource, name) = (subresource.into(), self.name.clone().unwrap_or_default());
        RequestInfo { namespace, subresource, name, ..resource_info(&self.verb, GvrRef::new(group, "*", resource)) }
    }

    /// Returns a text such as `deployments.apps/scale`, `secrets named tls` or `/metrics`.
    pub(crate) fn shown_target(&self) -> String {
        let info = self.request();
        let named = self.name.as_ref().map(|name| format!(" named {name}")).unwrap_or_default();
        format!("{}{}{named}", info.path, qualified(&info.group, &info.resource, &info.subresource))
    }

    pub(crate) fn size(&self) -> usize {
        let texts = [&self.namespace, &self.target, &self.verb].into_iter().chain(&self.group).chain(&self.name);
        texts.map(|text| text.len()).sum()
    }
}

/// Returns a ClusterRole and Roles as YAML, with each rule on one line.
pub(crate) fn roles(permissions: &BTreeSet<Permission>, user: &str, description: &str) -> String {
    let name = user.rsplit([':', '/', '%']).next().unwrap_or_default();
    let name = if RESERVED_NAMES.contains(&name) { format!("proposed-{name}") } else { name.to_owned() };
    let mut roles: BTreeMap<&str, BTreeMap<_, Vec<Value>>> = BTreeMap::new();
    for Permission { namespace, group, target, name, verb } in permissions {
        // Only a ClusterRole may have paths.
        let namespace = if group.is_some() { namespace.as_str() } else { "" };
        roles.entry(namespace).or_default().entry((group, target, name)).or_default().push(verb.into());
    }
    let documents = roles.into_iter().map(|(namespace, rules)| {
        let mut head = object! { "apiVersion" => format!("{RBAC}/v1"), "kind" => "ClusterRole" };
        head.set(&["metadata", "annotations", "kubernetes.io/description"], description);
        head.set(&["metadata", "name"], name.as_str());
        if !namespace.is_empty() {
            head.set(&["kind"], "Role");
            head.set(&["metadata", "namespace"], namespace);
        }
        let mut text = [&yaml::encode(&head)[..], b"rules:\n"].concat();
        for ((group, target, name), verbs) in rules {
            let mut rule = match group {
                Some(group) => object! { "apiGroups" => array![group], "resources" => array![target] },
                None => object! { "nonResourceURLs" => array![target] },
            };
            if let Some(name) = name {
                rule.set(&["resourceNames"], array![name]);
            }
            rule.set(&["verbs"], verbs.into_iter().collect::<Value>());
            text.extend([b"- ", &json::encode(&rule)[..], b"\n"].concat());
        }
        String::from_utf8_lossy(&text).into_owned()
    });
    documents.collect::<Vec<_>>().join("---\n")
}
