//! Compares the permissions that a user needed with those that RBAC gives it.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::{
    Str, Value, array,
    codec::{json, yaml},
    meta::Meta,
    object,
    request::RequestInfo,
};
use auth::User;
use kube_core::groups::rbac::PolicyRule as Rule;
use registry::fields::items;
use storage::cache::Snapshot;

use crate::report::{ClientActivity, UnusedGrant};

pub(crate) const RBAC: &str = "rbac.authorization.k8s.io";
/// The resources of a [`Policy`].
pub(crate) const POLICY: [&str; 4] = ["clusterroles", "roles", "clusterrolebindings", "rolebindings"];
/// What is bound to these groups is not an operator's to drop.
const COMMON_GROUPS: [&str; 3] = ["system:authenticated", "system:serviceaccounts", User::MASTERS];
/// The number of different permissions that are kept for a user, and the number of its grants that are compared.
const MAX_PERMISSIONS: usize = 10_000;
/// The number of object names that are kept for a permission. With more, it counts as needed for any name.
const MAX_NAMES: usize = 16;
/// The length in bytes of the longest request path that is kept.
const MAX_PATH: usize = 1024;

/// The roles and bindings at one time.
pub(crate) type Policy = Vec<Snapshot>;

/// The permissions that a user has needed.
#[derive(Clone, Default)]
pub(crate) struct Needs {
    /// By group, resource or path, subresource, verb and namespace.
    kept: BTreeMap<[Str; 5], Need>,
    is_incomplete: bool,
}

#[derive(Clone)]
struct Need {
    /// The first request.
    info: RequestInfo,
    names: BTreeSet<Str>,
}

/// A rule of one verb and one resource, name or path.
struct Grant {
    rule: Rule,
    role: String,
    /// Empty for the whole cluster.
    namespace: Str,
}

impl Needs {
    pub(crate) fn add(&mut self, info: &RequestInfo) {
        let target = if info.is_resource { &info.resource } else { &info.path };
        let key = [&info.group, target, &info.subresource, &info.verb_name().into(), &info.namespace].map(Str::clone);
        let is_long = key.iter().chain([&info.path, &info.name, &info.version]).any(|text| text.len() > MAX_PATH);
        if is_long || self.kept.len() >= MAX_PERMISSIONS && !self.kept.contains_key(&key) {
            self.is_incomplete = true;
            return;
        }
        let bare = || RequestInfo { field_selector: Vec::new(), label_selector: Vec::new(), ..info.clone() };
        let need = self.kept.entry(key).or_insert_with(|| Need { info: bare(), names: BTreeSet::new() });
        if need.names.len() <= MAX_NAMES {
            need.names.insert(info.name.clone());
        }
    }

    /// Fills in the part of a report that is about permissions.
    pub(crate) fn compare(&self, user: &User, policy: &Policy, report: &mut ClientActivity) {
        let (grants, has_more) = grants_of(user, policy);
        let (mut is_used, mut roles) = (vec![false; grants.len()], Roles::default());
        for need in self.kept.values() {
            let mut allowing = Vec::new();
            for (grant, is_used) in grants.iter().zip(&mut is_used).filter(|(grant, _)| grant.allows(need)) {
                *is_used = true;
                allowing.push(grant);
            }
            // The roles keep the scope that the author chose, since a test's namespaces and names are not the users'.
            let unnamed = allowing.iter().filter(|grant| grant.rule.names.is_empty());
            match unnamed.map(|grant| &grant.namespace).max() {
                Some(namespace) => roles.add(namespace, &need.info, None),
                None if need.info.is_resource && user.groups.iter().any(|group| group == User::MASTERS) => {
                    roles.add("", &need.info, None);
                }
                None => {
                    allowing.iter().for_each(|grant| roles.add(&grant.namespace, &need.info, grant.rule.names.first()))
                }
            }
        }
        report.grants = grants.len();
        report.unused_grants =
            grants.iter().zip(is_used).filter(|(_, is_used)| !is_used).map(|(grant, _)| grant.shown()).collect();
        report.unused_grants.sort();
        report.sufficient_roles = roles.yaml(user.name.rsplit([':', '/', '%']).next().unwrap_or_default());
        if self.is_incomplete || has_more {
            report
                .caveats
                .push("It has or needed more permissions than are kept, so both lists are incomplete.".to_owned());
        }
        if self
            .kept
            .keys()
            .any(|[group, _, _, verb, _]| group == RBAC && ["create", "update", "patch"].contains(&verb.as_str()))
        {
            report.caveats.push("It writes roles or bindings, so it must also hold all that they grant.".to_owned());
        }
    }
}

impl Grant {
    fn allows(&self, Need { info, names }: &Need) -> bool {
        (self.namespace.is_empty() || self.namespace == info.namespace)
            && match self.rule.names.first() {
                None => self.rule.allows(info),
                Some(name) => {
                    (names.contains(name) || names.len() > MAX_NAMES)
                        && self.rule.allows(&RequestInfo { name: name.clone(), ..info.clone() })
                }
            }
    }

    fn shown(&self) -> UnusedGrant {
        let Rule { verbs, groups, resources, names, paths } = &self.rule;
        let joined = resources.concat();
        let (resource, subresource) = joined.split_once('/').unwrap_or((&joined, ""));
        let named = names.first().map(|name| format!(" named {name}")).unwrap_or_default();
        let resource = paths.concat() + &qualified(&groups.concat(), resource, subresource) + &named;
        UnusedGrant { role: self.role.clone(), namespace: self.namespace.to_string(), resource, verb: verbs.concat() }
    }
}

/// Returns a name such as `deployments.apps/scale`.
pub(crate) fn qualified(group: &str, resource: &str, subresource: &str) -> String {
    let parts = [["", resource], [".", group], ["/", subresource]];
    parts.into_iter().filter(|[_, part]| !part.is_empty()).flatten().collect()
}

/// Returns a user's own grants, and whether some were left out.
fn grants_of(user: &User, policy: &Policy) -> (Vec<Grant>, bool) {
    let (roles, bindings) = policy.split_at(policy.len() / 2);
    let [roles, bindings] =
        [roles, bindings].map(|of| of.iter().flat_map(|all| all.range("", None)).filter_map(|entry| entry.object()));
    let roles: BTreeMap<_, _> = roles.map(|role| ((role.namespace().unwrap_or_default(), role.name()), role)).collect();
    let (mut grants, mut has_more) = (Vec::new(), false);
    for binding in bindings.filter_map(|binding| json::decode(&binding.json()).ok()) {
        let namespace = Meta::of(&binding).namespace();
        if !items(&binding, &["subjects"]).iter().any(|subject| is_subject(user, subject, namespace)) {
            continue;
        }
        let [kind, name] = ["kind", "name"].map(|member| binding.str_at(&["roleRef", member]).unwrap_or_default());
        let role = roles.get(&(if kind == "Role" { namespace } else { "" }, name));
        for rule in Rule::all_of(&role.and_then(|role| json::decode(&role.json()).ok()).unwrap_or_default()) {
            if rule.count() > MAX_PERMISSIONS - grants.len() {
                has_more = true;
                continue;
            }
            grants.extend(rule.parts().into_iter().map(|rule| Grant {
                rule,
                role: format!("{kind} {name}"),
                namespace: namespace.into(),
            }));
        }
    }
    (grants, has_more)
}

fn is_subject(user: &User, subject: &Value, namespace: &str) -> bool {
    let name = subject.str_at(&["name"]).unwrap_or_default();
    match subject.str_at(&["kind"]) {
        Some("Group") => !COMMON_GROUPS.contains(&name) && user.groups.iter().any(|group| group == name),
        Some("User") => user.name == name,
        _ => {
            user.name == format!("system:serviceaccount:{}:{name}", subject.str_at(&["namespace"]).unwrap_or(namespace))
        }
    }
}

/// What a rule is about: a group, a resource and perhaps a name, or without a group, a path.
type Target = (Option<Str>, String, Option<Str>);

/// Verbs, by namespace and target.
#[derive(Default)]
struct Roles(BTreeMap<Str, BTreeMap<Target, BTreeSet<Str>>>);

impl Roles {
    fn add(&mut self, namespace: &str, info: &RequestInfo, name: Option<&Str>) {
        let target = match info.is_resource {
            true => (Some(info.group.clone()), qualified("", &info.resource, &info.subresource), name.cloned()),
            false => (None, info.path.to_string(), None),
        };
        self.0.entry(namespace.into()).or_default().entry(target).or_default().insert(info.verb_name().into());
    }

    /// Writes each rule on one line.
    fn yaml(&self, name: &str) -> String {
        let documents = self.0.iter().map(|(namespace, rules)| {
            let mut head = object! { "apiVersion" => format!("{RBAC}/v1"), "kind" => "ClusterRole" };
            head.set(&["metadata", "name"], name);
            if !namespace.is_empty() {
                head.set(&["kind"], "Role");
                head.set(&["metadata", "namespace"], namespace);
            }
            let mut text = [&yaml::encode(&head)[..], b"rules:\n"].concat();
            for ((group, target, name), verbs) in rules {
                let mut rule = match group {
                    Some(group) => object! { "apiGroups" => array![group], "resources" => array![target.as_str()] },
                    None => object! { "nonResourceURLs" => array![target.as_str()] },
                };
                name.iter().for_each(|name| rule.set(&["resourceNames"], array![name]));
                rule.set(&["verbs"], verbs.iter().map(Value::from).collect::<Value>());
                text.extend([b"- ", &json::encode(&rule)[..], b"\n"].concat());
            }
            String::from_utf8_lossy(&text).into_owned()
        });
        documents.collect::<Vec<_>>().join("---\n")
    }
}
