//! Parses a YAML or JSON policy and validates it with upstream's messages. Like upstream, falls back to lenient
//! decoding with a warning if only strict decoding fails.

use apimachinery::{
    Value,
    codec::json,
    config::{DocumentError, Unregistered, Untyped, Warning, field, flag, list, object, pointer, root, text, texts},
    fields::{items, strings},
    meta::{
        field_error::{self, BadValue, FieldError},
        go_text::WrongType,
        names,
    },
    schema::{Schema, Shape},
};

use super::{GroupResources, Names, Policy, Rule, Stages, Verdict};
use crate::{event::Stage, level::Level};

/// A parsed policy and any decoding warning.
#[derive(Debug)]
pub struct ReadPolicy {
    /// The policy.
    pub policy: Policy,
    /// A warning about unknown or duplicate members, which are ignored.
    pub warning: Option<String>,
}

/// An error loading a policy. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum PolicyError {
    /// The policy cannot be decoded.
    #[error("failed decoding: {0}")]
    Decoding(#[from] DecodingFault),
    /// The apiVersion or kind is missing.
    #[error("unknown group version field {GROUP}/__internal, Kind=Policy in policy")]
    NoType,
    /// Field validation errors.
    #[error("{}", field_error::aggregate(.0).unwrap_or_default())]
    Invalid(Vec<FieldError>),
    /// The policy has no rules, so it would audit nothing.
    #[error("loaded illegal policy with 0 rules")]
    NoRules,
}

/// An error decoding a policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodingFault {
    /// A malformed document.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// A value has the wrong type.
    #[error(transparent)]
    WrongType(#[from] WrongType),
    /// A different kind in this group.
    #[error("converting (v1.{0}) to (audit.Policy): unknown conversion")]
    OtherKind(String),
    /// An unregistered type.
    #[error(transparent)]
    Unregistered(#[from] Unregistered),
}

/// The source location where upstream registers this group's kinds.
const SCHEME: &str = "pkg/audit/scheme.go:30";
const GROUP: &str = "audit.k8s.io";

impl Policy {
    /// Reads a policy.
    ///
    /// # Errors
    /// The policy is invalid.
    pub fn read(text: &[u8]) -> Result<ReadPolicy, PolicyError> {
        let (file, shape) = (Untyped::parse(text).map_err(DecodingFault::from)?, shape());
        check_kind(&file)?;
        let document = file.decoded(&shape).map_err(|why| DecodingFault::from(WrongType::from_message(&why.0)))?;
        let errors = validate(&document);
        if !errors.is_empty() {
            return Err(PolicyError::Invalid(errors));
        }
        let omit = stages(&document);
        let omit_managed_fields = omits_managed_fields(&document).unwrap_or_default();
        let rules = items(&document, &["rules"]).iter().map(|value| rule(value, omit, omit_managed_fields));
        let policy = Policy { rules: rules.collect(), omit, omit_managed_fields };
        if policy.rules.is_empty() {
            return Err(PolicyError::NoRules);
        }
        Ok(ReadPolicy { policy, warning: file.strict_error(&shape).map(|error| error.to_string()) })
    }

    /// Returns all that [`read`](Self::read) ignores in a file, with lines and suggestions.
    pub fn ignored(file: &Untyped) -> Vec<Warning> {
        file.ignored(&shape())
    }
}

fn check_kind(file: &Untyped) -> Result<(), PolicyError> {
    // What is missing is taken from the decode target, whose version is not allowed in a file.
    match (file.api_version.as_str(), if file.kind.is_empty() { "Policy" } else { &file.kind }) {
        ("", _) => Err(PolicyError::NoType),
        ("audit.k8s.io/v1", "Policy") => Ok(()),
        ("audit.k8s.io/v1", kind @ ("Event" | "EventList" | "PolicyList")) => {
            Err(DecodingFault::OtherKind(kind.to_owned()).into())
        }
        (api_version, kind) => {
            let unregistered =
                Unregistered { api_version: api_version.to_owned(), kind: kind.to_owned(), registry: SCHEME };
            Err(DecodingFault::Unregistered(unregistered).into())
        }
    }
}

fn shape() -> Schema {
    let resources = object("v1.GroupResources", [text("group"), texts("resources"), texts("resourceNames")]);
    let lists = ["users", "userGroups", "verbs", "namespaces", "nonResourceURLs", "omitStages"].map(texts);
    let others =
        [text("level"), list("resources", resources), pointer("omitManagedFields", Schema::of(Shape::Boolean))];
    let rules = list("rules", object("v1.PolicyRule", lists.into_iter().chain(others)));
    root("v1.Policy", [field("metadata", Schema::default()), rules, texts("omitStages"), flag("omitManagedFields")])
}

fn stages(value: &Value) -> Stages {
    let (mut stages, names) = (Stages::default(), strings(value, &["omitStages"]));
    Stage::ALL
        .into_iter()
        .filter(|stage| names.iter().any(|name| name == stage.name()))
        .for_each(|stage| stages.add(stage));
    stages
}

fn omits_managed_fields(value: &Value) -> Option<bool> {
    value.get("omitManagedFields")?.as_bool()
}

/// Builds a validated rule, given what its policy omits.
fn rule(value: &Value, omit: Stages, omit_managed_fields: bool) -> Rule {
    let names = |value: &Value, key: &str| Names::new(strings(value, &[key]));
    let resources = |value: &Value| GroupResources {
        group: value.str_at(&["group"]).unwrap_or_default().into(),
        resources: strings(value, &["resources"]),
        names: names(value, "resourceNames"),
    };
    Rule {
        verdict: Verdict {
            level: Level::ALL
                .into_iter()
                .find(|level| Some(level.name()) == value.str_at(&["level"]))
                .unwrap_or_default(),
            omit: stages(value).union(omit),
            omit_managed_fields: omits_managed_fields(value).unwrap_or(omit_managed_fields),
        },
        users: names(value, "users"),
        groups: names(value, "userGroups"),
        verbs: names(value, "verbs"),
        namespaces: names(value, "namespaces"),
        resources: items(value, &["resources"]).iter().map(resources).collect(),
        paths: strings(value, &["nonResourceURLs"]),
    }
}

/// Validates a decoded policy.
fn validate(document: &Value) -> Vec<FieldError> {
    let mut errors = omitted_stages(document, "omitStages");
    for (i, rule) in items(document, &["rules"]).iter().enumerate() {
        rule_errors(rule, &format!("rules[{i}]"), &mut errors);
    }
    errors
}

fn rule_errors(rule: &Value, at: &str, errors: &mut Vec<FieldError>) {
    let level = rule.str_at(&["level"]).unwrap_or_default();
    if level.is_empty() {
        errors.push(FieldError::required(format!("{at}.level"), ""));
    } else if !Level::ALL.iter().any(|known| known.name() == level) {
        errors.push(FieldError::not_supported(format!("{at}.level"), level, Level::ALL.map(Level::name)));
    }
    let urls = items(rule, &["nonResourceURLs"]);
    for (i, url) in urls.iter().filter_map(Value::as_str).enumerate().filter(|(_, url)| *url != "*") {
        let at = format!("{at}.nonResourceURLs[{i}]");
        if !url.starts_with('/') {
            errors.push(FieldError::invalid(&at, url, "non-resource URL rules must begin with a '/' character"));
        }
        if url.find('*').is_some_and(|first| first + 1 < url.len()) {
            let why = "non-resource URL wildcards '*' must be the final character of the rule";
            errors.push(FieldError::invalid(&at, url, why));
        }
    }
    for resources in items(rule, &["resources"]) {
        let group = resources.str_at(&["group"]).unwrap_or_default();
        let wrong = names::name_is_dns_subdomain(group, false);
        if !group.is_empty() && group != "*" && !wrong.is_empty() {
            errors.push(FieldError::invalid(format!("{at}.resources.group"), group, wrong.join(",")));
        }
        let named = items(resources, &["resourceNames"]);
        if !named.is_empty() && items(resources, &["resources"]).is_empty() {
            let why = "using resourceNames requires at least one resource";
            errors.push(FieldError::invalid(format!("{at}.resources.resourceNames"), shown(named), why));
        }
    }
    errors.extend(omitted_stages(rule, &format!("{at}.omitStages")));
    if !urls.is_empty() && (!items(rule, &["resources"]).is_empty() || !items(rule, &["namespaces"]).is_empty()) {
        let why = "rules cannot apply to both regular resources and non-resource URLs";
        errors.push(FieldError::invalid(format!("{at}.nonResourceURLs"), shown(urls), why));
    }
}

/// Formats a list as in upstream's errors.
fn shown(items: &[Value]) -> BadValue {
    BadValue::verbatim(String::from_utf8_lossy(&json::encode(&Value::from(items.to_vec()))))
}

fn omitted_stages(value: &Value, at: &str) -> Vec<FieldError> {
    let known = Stage::ALL.map(Stage::name);
    let stages = items(value, &["omitStages"]).iter().filter_map(Value::as_str).enumerate();
    let unknown = stages.filter(|(_, stage)| !known.contains(stage));
    let why = format!("allowed stages are {}", known.join(","));
    unknown.map(|(i, stage)| FieldError::invalid(format!("{at}[{i}]"), stage, why.clone())).collect()
}
