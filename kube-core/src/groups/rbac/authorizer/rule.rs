//! A role's rule, preprocessed for matching.

use std::fmt;

use apimachinery::{Str, Value, go_text::quote, request::RequestInfo};

/// The wildcard for any verb, group, resource or path.
pub(super) const ALL: &str = "*";

/// A rule: verbs on resources, or verbs on paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Rule {
    /// `verbs`.
    pub verbs: Vec<Str>,
    /// `apiGroups`.
    pub groups: Vec<Str>,
    /// `resources`.
    pub resources: Vec<Str>,
    /// `resourceNames`.
    pub names: Vec<Str>,
    /// `nonResourceURLs`.
    pub paths: Vec<Str>,
}

impl Rule {
    /// Returns a role's rules.
    pub fn all_of(role: &Value) -> Vec<Rule> {
        role.get("rules").and_then(Value::as_array).unwrap_or_default().iter().map(Rule::new).collect()
    }

    fn new(rule: &Value) -> Rule {
        let texts = |key: &str| -> Vec<Str> {
            let items = rule.get(key).and_then(Value::as_array).unwrap_or_default();
            items.iter().filter_map(Value::as_shared_str).cloned().collect()
        };
        Rule {
            verbs: texts("verbs"),
            groups: texts("apiGroups"),
            resources: texts("resources"),
            names: texts("resourceNames"),
            paths: texts("nonResourceURLs"),
        }
    }

    /// Returns whether the rule allows the request.
    pub fn allows(&self, info: &RequestInfo) -> bool {
        if !info.is_resource {
            return has(&self.verbs, &info.method) && self.paths.iter().any(|p| path_matches(p, &info.path));
        }
        has(&self.verbs, info.verb_name())
            && has(&self.groups, &info.group)
            && self.allows_resource(&info.resource, &info.subresource)
            && (self.names.is_empty() || self.names.contains(&info.name))
    }

    /// Returns whether a resource matches: `pods`, `pods/log`, `*/log` (a subresource of any resource) or `*`.
    /// The rule is compared with the joined name, because a review's resource may itself contain slashes.
    fn allows_resource(&self, resource: &str, subresource: &str) -> bool {
        let is_of = |rule: &str, parent: &str| {
            rule.strip_prefix(parent).and_then(|rest| rest.strip_prefix('/')) == Some(subresource)
        };
        self.resources.iter().any(|r| match subresource {
            _ if r == ALL => true,
            "" => r == resource,
            _ => is_of(r, resource) || is_of(r, ALL),
        })
    }

    /// Returns the number of [`Rule::parts`].
    pub fn count(&self) -> usize {
        let resources = self.groups.len().saturating_mul(self.resources.len()).saturating_mul(self.names.len().max(1));
        self.verbs.len().saturating_mul(resources.saturating_add(self.paths.len()))
    }

    /// Splits the rule into parts, each with one verb, group, resource and name, or one verb and path.
    pub fn parts(&self) -> Vec<Rule> {
        let one = |text: &Str| vec![text.clone()];
        let mut parts = Vec::new();
        for verb in &self.verbs {
            for path in &self.paths {
                parts.push(Rule { verbs: one(verb), paths: one(path), ..Rule::default() });
            }
            if self.resources.is_empty() {
                continue;
            }
            for group in &self.groups {
                for resource in &self.resources {
                    let part =
                        Rule { verbs: one(verb), groups: one(group), resources: one(resource), ..Rule::default() };
                    if self.names.is_empty() {
                        parts.push(part);
                    } else {
                        parts.extend(self.names.iter().map(|name| Rule { names: one(name), ..part.clone() }));
                    }
                }
            }
        }
        parts
    }

    /// The approximate length of the rule as text, in bytes.
    pub(crate) fn size(&self) -> usize {
        let lists = [&self.verbs, &self.groups, &self.resources, &self.names, &self.paths];
        lists.into_iter().flatten().map(|text| text.len() + 3).sum()
    }

    /// Returns whether both rules target the same resources, so their verbs can be merged.
    pub(crate) fn differs_in_verbs_only(&self, other: &Rule) -> bool {
        !self.resources.is_empty()
            && (&self.groups, &self.resources, &self.names) == (&other.groups, &other.resources, &other.names)
    }
}

impl fmt::Display for Rule {
    /// Formats the rule for rejection messages: `{APIGroups:["apps"], Resources:["deployments"], Verbs:["get"
    /// "list"]}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = [
            ("APIGroups", &self.groups),
            ("Resources", &self.resources),
            ("NonResourceURLs", &self.paths),
            ("ResourceNames", &self.names),
            ("Verbs", &self.verbs),
        ];
        f.write_str("{")?;
        let mut first = true;
        for (name, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
            if !std::mem::take(&mut first) {
                f.write_str(", ")?;
            }
            write!(f, "{name}:{}", Texts(list))?;
        }
        f.write_str("}")
    }
}

/// A role's rules, with a filter that rules out unrelated requests. Most of a user's grants are unrelated to any given
/// request.
#[derive(Debug)]
pub(crate) struct Role {
    rules: Vec<Rule>,
    verbs: u16,
    resources: u64,
    paths: bool,
}

/// A request and the filter bits that a role needs to match it.
pub(crate) struct Asked<'a> {
    info: &'a RequestInfo,
    verb: u16,
    resource: u64,
}

impl Role {
    pub(crate) fn new(rules: Vec<Rule>) -> Self {
        let verbs = rules.iter().flat_map(|rule| &rule.verbs).fold(0, |bits, verb| bits | verb_bits(verb));
        let resources = rules.iter().flat_map(|rule| &rule.resources).fold(0, |bits, name| bits | resource_bits(name));
        let paths = rules.iter().any(|rule| !rule.paths.is_empty());
        Role { rules, verbs, resources, paths }
    }

    pub(crate) fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// Returns whether any rule allows the request.
    pub(crate) fn allows(&self, asked: &Asked<'_>) -> bool {
        self.may_allow(asked) && self.rules.iter().any(|rule| rule.allows(asked.info))
    }

    /// A constant-time filter: if it returns false, no rule allows the request.
    pub(crate) fn may_allow(&self, asked: &Asked<'_>) -> bool {
        match asked.info.is_resource {
            true => self.verbs & asked.verb != 0 && self.resources & asked.resource != 0,
            false => self.paths,
        }
    }
}

impl<'a> Asked<'a> {
    pub(crate) fn new(info: &'a RequestInfo) -> Self {
        Asked { info, verb: verb_bits(info.verb_name()), resource: hash_bit(first_segment(&info.resource)) }
    }
}

/// Returns a verb's bit, or all bits for the wildcard.
fn verb_bits(verb: &str) -> u16 {
    const VERBS: [&str; 8] = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"];
    if verb == ALL {
        return u16::MAX;
    }
    1 << VERBS.iter().position(|known| *known == verb).unwrap_or(VERBS.len())
}

/// Returns the bit for a rule's resource, or all bits for the wildcard.
fn resource_bits(resource: &str) -> u64 {
    match first_segment(resource) {
        ALL => u64::MAX,
        name => hash_bit(name),
    }
}

fn first_segment(resource: &str) -> &str {
    resource.split_once('/').map_or(resource, |(first, _)| first)
}

/// Selects one of 64 bits by a string's FNV-1a hash.
fn hash_bit(text: &str) -> u64 {
    1 << (apimachinery::fnv::fnv1a::<u64>(text.as_bytes()) >> 58)
}

/// Strings formatted as in Go: `["a" "b"]`.
pub(crate) struct Texts<'a>(pub(crate) &'a [Str]);

impl fmt::Display for Texts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted: Vec<String> = self.0.iter().map(|t| quote(t)).collect();
        write!(f, "[{}]", quoted.join(" "))
    }
}

fn has(list: &[Str], wanted: &str) -> bool {
    list.iter().any(|item| item == ALL || item == wanted)
}

/// Returns whether a path matches exactly, or by prefix if the pattern ends in `*`.
pub(super) fn path_matches(pattern: &str, path: &str) -> bool {
    pattern == path || pattern.ends_with('*') && path.starts_with(pattern.trim_end_matches('*'))
}

#[cfg(test)]
mod tests {
    use apimachinery::{meta::GvrRef, object, request::resource_info};

    use super::*;

    fn list(items: &[&str]) -> Value {
        Value::from(items.iter().map(|i| Value::from(*i)).collect::<Vec<_>>())
    }

    fn rule(verbs: &[&str], groups: &[&str], resources: &[&str], names: &[&str]) -> Rule {
        Rule::new(&object! {
            "verbs" => list(verbs), "apiGroups" => list(groups), "resources" => list(resources), "resourceNames" => list(names),
        })
    }

    #[test]
    fn resources_subresources_and_names() {
        let check = |rule: &Rule, verb: &str, what: &str, name: &str, expect: bool| {
            let (resource, sub) = what.split_once('/').unwrap_or((what, ""));
            let info = RequestInfo {
                name: name.into(),
                subresource: sub.into(),
                ..resource_info(verb, GvrRef::new("", "v1", resource))
            };
            assert_eq!(rule.allows(&info), expect, "{rule} {verb} {what} {name}");
        };
        let pods = rule(&["get", "list"], &[""], &["pods"], &[]);
        check(&pods, "get", "pods", "a", true);
        check(&pods, "delete", "pods", "a", false);
        check(&pods, "get", "pods/log", "a", false);
        check(&rule(&["get"], &["apps"], &["pods"], &[]), "get", "pods", "a", false);
        check(&rule(&["*"], &["*"], &["*"], &[]), "bind", "pods/log", "a", true);
        let logs = rule(&["get"], &[""], &["*/log"], &[]);
        check(&logs, "get", "pods/log", "a", true);
        check(&logs, "get", "pods", "a", false);
        let one = rule(&["get", "list"], &[""], &["pods"], &["a"]);
        check(&one, "get", "pods", "a", true);
        check(&one, "get", "pods", "b", false);
        check(&one, "list", "pods", "", false);
    }

    #[test]
    fn a_role_allows_what_one_of_its_rules_allows() {
        let role = Role::new(vec![
            rule(&["get"], &[""], &["pods", "services/*"], &[]),
            rule(&["*"], &["apps"], &["*/scale"], &[]),
            rule(&["use"], &[""], &["podsecuritypolicies"], &[]),
        ]);
        let check = |verb: &str, group: &str, what: &str, expect: bool| {
            let (resource, sub) = what.split_once('/').unwrap_or((what, ""));
            let info =
                RequestInfo { subresource: sub.into(), ..resource_info(verb, GvrRef::new(group, "v1", resource)) };
            assert_eq!(role.allows(&Asked::new(&info)), expect, "{verb} {group} {what}");
            assert_eq!(role.rules().iter().any(|rule| rule.allows(&info)), expect, "{verb} {group} {what}");
        };
        check("get", "", "pods", true);
        check("list", "", "pods", false);
        check("get", "", "secrets", false);
        check("patch", "apps", "deployments/scale", true);
        check("use", "", "podsecuritypolicies", true);
        check("impersonate", "", "users", false);
        let info = RequestInfo { path: "/metrics".into(), method: "get".into(), ..RequestInfo::default() };
        assert!(!role.allows(&Asked::new(&info)));
        let paths = Rule { verbs: vec!["get".into()], paths: vec!["/metrics".into()], ..Rule::default() };
        assert!(Role::new(vec![paths]).allows(&Asked::new(&info)));
    }

    #[test]
    fn resources_match_by_joined_name() {
        let check = |granted: &str, resource: &str, subresource: &str, expect: bool| {
            let role = Role::new(vec![rule(&["get"], &[""], &[granted], &[])]);
            let info = resource_info("get", GvrRef::new("", "v1", resource));
            let info = RequestInfo { subresource: subresource.into(), ..info };
            assert_eq!(role.allows(&Asked::new(&info)), expect, "{granted} {resource} {subresource}");
        };
        check("pods/exec", "pods/exec", "", true);
        check("https://vault.test/a", "https://vault.test/a", "", true);
        check("a/b/c", "a/b", "c", true);
        check("userextras/example.com/key", "userextras", "example.com/key", true);
        check("*/c", "a/b", "c", true);
        check("*/exec", "pods/exec", "", false);
        check("pods", "pods/exec", "", false);
        check("pods/exec", "pods", "", false);
        check("pods/*", "pods", "exec", false);
    }

    #[test]
    fn paths() {
        let urls =
            Rule { verbs: vec!["get".into()], paths: vec!["/metrics".into(), "/api/*".into()], ..Rule::default() };
        let check = |verb: &str, path: &str, expect: bool| {
            let info = RequestInfo { path: path.into(), method: verb.into(), ..RequestInfo::default() };
            assert_eq!(urls.allows(&info), expect, "{verb} {path}");
        };
        check("get", "/metrics", true);
        check("get", "/metrics/slis", false);
        check("get", "/api/v1", true);
        check("post", "/api/v1", false);
        assert!(path_matches("/api/**", "/api/v1"));
    }

    #[test]
    fn rules_are_shown_as_refusals_do() {
        let shown = rule(&["get", "list"], &["apps"], &["deployments"], &["a"]).to_string();
        assert_eq!(
            shown,
            r#"{APIGroups:["apps"], Resources:["deployments"], ResourceNames:["a"], Verbs:["get" "list"]}"#
        );
    }

    #[test]
    fn a_rule_without_resources_or_paths_has_no_parts() {
        let many = vec!["a"; 100_000];
        assert!(rule(&many, &many, &[], &[]).parts().is_empty());
    }
}
