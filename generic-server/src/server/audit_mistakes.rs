//! Finds the misspellings in an audit policy that remove protection: those that put credentials into the log, and those
//! that hide requests from it. Differs: upstream accepts any name, and ignores unknown keys.

use apimachinery::{
    Value,
    config::{self, MisspelledKey, Untyped, Warning, nearest},
    fields::items,
    go_text::quote,
};

use crate::config_files::KnownResources;

/// The verbs that a request can have.
pub(super) const VERBS: [&str; 13] = [
    "get",
    "list",
    "watch",
    "create",
    "update",
    "patch",
    "delete",
    "deletecollection",
    "proxy",
    "post",
    "put",
    "head",
    "options",
];

/// The lists in a rule that select requests, apart from `resources`. None of them has wildcards.
const SELECTORS: [&str; 4] = ["users", "userGroups", "verbs", "namespaces"];

/// The keys that RBAC has where an audit rule has others, each with the audit rule's.
const RBAC_RULE_KEYS: [(&str, &str); 6] = [
    ("groups", "userGroups"),
    ("group", "userGroups"),
    ("subjects", "users"),
    ("apiGroup", "resources[].group"),
    ("apiGroups", "resources[].group"),
    ("resourceNames", "resources[].resourceNames"),
];
/// The same for an entry of `resources`.
const RBAC_ENTRY_KEYS: [(&str, &str); 2] = [("apiGroup", "group"), ("apiGroups", "group")];

/// A resource whose bodies hold credentials.
struct Sensitive {
    group: &'static str,
    resource: &'static str,
    subresource: Option<&'static str>,
    is_namespaced: bool,
    /// Whether `create` is its only verb.
    is_create_only: bool,
    /// What an error calls the bodies.
    plural: &'static str,
}

const SENSITIVE: [Sensitive; 3] = [
    Sensitive {
        group: "",
        resource: "secrets",
        subresource: None,
        is_namespaced: true,
        is_create_only: false,
        plural: "Secrets",
    },
    Sensitive {
        group: "",
        resource: "serviceaccounts",
        subresource: Some("token"),
        is_namespaced: true,
        is_create_only: true,
        plural: "TokenRequests",
    },
    Sensitive {
        group: "authentication.k8s.io",
        resource: "tokenreviews",
        subresource: None,
        is_namespaced: false,
        is_create_only: true,
        plural: "TokenReviews",
    },
];

/// Returns the first mistake that must stop the start.
pub(super) fn find(policy: &Untyped, known: &KnownResources) -> Option<Warning> {
    let rules = items(&policy.document, &["rules"]);
    let mut served = SENSITIVE.iter().filter(|sensitive| known.has(sensitive.group, sensitive.resource));
    let (path, cause) = hidden_requests(rules).or_else(|| served.find_map(|it| it.leak(rules, known)))?;
    Some(policy.warning(&path, cause))
}

/// Finds a rule of the level `None` that matches more requests than its author meant. Returns its path and the cause.
fn hidden_requests(rules: &[Value]) -> Option<(String, String)> {
    let mut silent = rules.iter().enumerate().filter(|(_, rule)| rule.str_at(&["level"]) == Some("None"));
    silent.find_map(|(index, rule)| {
        let cause = format!("{} Without that field, the rule hides other requests too", misspelled_selector(rule)?);
        Some((format!("rules[{index}]"), cause))
    })
}

/// Finds a misspelled key among those that narrow a rule.
fn misspelled_selector(rule: &Value) -> Option<MisspelledKey> {
    let entry = [config::text("group"), config::texts("resources"), config::texts("resourceNames")];
    let others = [config::texts("nonResourceURLs"), config::list("resources", config::object("entry", entry))];
    let shape = config::object("rule", SELECTORS.map(config::texts).into_iter().chain(others));

    let borrowed = |object: &Value, &(given, meant): &(&str, &str)| {
        object.get(given).map(|_| MisspelledKey { given: given.into(), meant: meant.into() })
    };
    let in_entry = |entry| RBAC_ENTRY_KEYS.iter().find_map(|keys| borrowed(entry, keys));
    config::misspelled_key(rule, &shape)
        .or_else(|| RBAC_RULE_KEYS.iter().find_map(|keys| borrowed(rule, keys)))
        .or_else(|| items(rule, &["resources"]).iter().find_map(in_entry))
}

fn records_bodies(rule: &Value) -> bool {
    matches!(rule.str_at(&["level"]), Some("Request" | "RequestResponse"))
}

fn names<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    items(value, &[key]).iter().filter_map(Value::as_str)
}

impl Sensitive {
    /// Finds a mistake because of which the bodies are recorded. Returns its path and the cause.
    fn leak(&self, rules: &[Value], known: &KnownResources) -> Option<(String, String)> {
        let decides = |rule: &Value| self.may_match(rule) && (records_bodies(rule) || self.always_matches(rule));
        let deciding = rules.iter().position(decides).filter(|index| records_bodies(&rules[*index]))?;
        if let Some(key) = misspelled_selector(&rules[deciding]) {
            let cause = format!("{key} Without that field, the rule would record the content of {}", self.plural);
            return Some((format!("rules[{deciding}]"), cause));
        }

        let mut protecting = rules.iter().enumerate().filter(|(_, rule)| !records_bodies(rule));
        protecting.find_map(|(index, rule)| {
            let (field, cause) = self.misspelled_resource(rule, known).or_else(|| self.unmatched_selector(rule))?;
            let cause = format!("{cause} Another rule would record the content of {}", self.plural);
            Some((format!("rules[{index}].{field}"), cause))
        })
    }

    fn may_match(&self, rule: &Value) -> bool {
        // Requests without a namespace match the empty one.
        let lacks = |key, name| !items(rule, &[key]).is_empty() && names(rule, key).all(|given| given != name);
        if (self.is_create_only && lacks("verbs", "create")) || (!self.is_namespaced && lacks("namespaces", "")) {
            return false;
        }
        match items(rule, &["resources"]) {
            [] => items(rule, &["nonResourceURLs"]).is_empty(),
            entries => entries.iter().any(|entry| self.is_in(entry)),
        }
    }

    /// Returns whether a rule that [may match](Self::may_match) does so for every user, verb and object.
    fn always_matches(&self, rule: &Value) -> bool {
        let names_objects = |entry: &Value| self.is_in(entry) && !items(entry, &["resourceNames"]).is_empty();
        let narrows = |key: &&str| !items(rule, &[key]).is_empty() && !(*key == "verbs" && self.is_create_only);
        !items(rule, &["resources"]).iter().any(names_objects) && !SELECTORS.iter().any(narrows)
    }

    /// Returns whether an entry of a rule's `resources` includes this resource.
    fn is_in(&self, entry: &Value) -> bool {
        [self.group, "*"].contains(&entry.str_at(&["group"]).unwrap_or_default())
            && (items(entry, &["resources"]).is_empty() || names(entry, "resources").any(|name| self.matches(name)))
    }

    /// Returns whether a pattern, such as `secrets` or `*/token`, matches this resource in its own group.
    fn matches(&self, pattern: &str) -> bool {
        match pattern.split_once('/') {
            None => pattern == "*" || (pattern == self.resource && self.subresource.is_none()),
            Some((resource, "*")) => resource == self.resource,
            Some((resource, below)) => [self.resource, "*"].contains(&resource) && self.subresource == Some(below),
        }
    }

    /// Finds an entry that was meant to include this resource. Returns its field in the rule, and the cause.
    fn misspelled_resource(&self, rule: &Value, known: &KnownResources) -> Option<(String, String)> {
        let mut entries = items(rule, &["resources"]).iter().enumerate().filter(|(_, entry)| !self.is_in(entry));
        entries.find_map(|(index, entry)| {
            let group = entry.str_at(&["group"]).unwrap_or_default();
            let given = if items(entry, &["resources"]).is_empty() {
                self.is_meant_by(group, "*", known).then_some("*")
            } else {
                names(entry, "resources").find(|name| self.is_meant_by(group, name, known))
            }?;
            let meant = self.subresource.map_or(self.resource.to_owned(), |below| format!("{}/{below}", self.resource));
            let cause = format!(
                "{} in the group {} matches no request; did you mean {} in the group {}?",
                quote(given),
                quote(group),
                quote(&meant),
                quote(self.group)
            );
            Some((format!("resources[{index}]"), cause))
        })
    }

    /// Returns whether a name that does not match this resource is likely a mistake for it.
    fn is_meant_by(&self, group: &str, name: &str, known: &KnownResources) -> bool {
        let is_like_group = match self.group {
            "" => group.split('/').all(|part| ["", "api", "core", "v1"].contains(&part.to_lowercase().trim())),
            own => nearest(group, [own]).is_some(),
        };
        if name == "*" {
            return is_like_group;
        }

        // The group of a custom resource has a dot.
        let may_be_custom = group.contains('.') && !is_like_group && !known.has_group(group);
        let resource = name.split('/').next().unwrap_or_default();
        let is_another_resource = (resource != self.resource && known.has(group, resource))
            || SENSITIVE.iter().any(|other| other.group == group && other.matches(name));

        // As in `v1/secrets`, `secrets.v1` or `secrets, configmaps`.
        let has_part_like = |wanted| name.split(['/', '.', ',', ' ']).any(|part| nearest(part, [wanted]).is_some());
        !may_be_custom
            && !is_another_resource
            && has_part_like(self.resource)
            && self.subresource.is_none_or(has_part_like)
    }

    /// Finds a selector that matches no request, in a rule that names this resource. Returns its field and the cause.
    fn unmatched_selector(&self, rule: &Value) -> Option<(String, String)> {
        if !items(rule, &["resources"]).iter().any(|entry| self.is_in(entry)) {
            return None;
        }
        if let Some(key) = SELECTORS.into_iter().find(|key| names(rule, key).any(|name| name == "*")) {
            return Some((key.to_owned(), format!("\"*\" is no wildcard here, so omit {key} to match all.")));
        }
        names(rule, "verbs").filter(|verb| !VERBS.contains(verb)).find_map(|verb| {
            let meant = nearest(verb, VERBS)?;
            let cause = format!("no request has the verb {}; did you mean {}?", quote(verb), quote(meant));
            Some(("verbs".to_owned(), cause))
        })
    }
}
