//! Validates apiextensions.k8s.io/v1 CustomResourceDefinitions, with upstream's messages and error order.
//!
//! Upstream validates an internal form in which parts common to all versions are hoisted to the top (`spec.validation`,
//! `spec.subresources`, …), and its errors use those paths.

mod columns;
mod conversion;
mod parts;
mod status;
mod version;

use std::collections::HashMap;

use apimachinery::{
    Str, Value, go_text,
    meta::{
        field_error::{BadValue, FieldError, is_full},
        names, validation,
    },
    schema::{Semantics, structural, structural::Tolerance},
    value::Path,
};
pub(crate) use conversion::has_bad_ca_bundle;
use generic_server::custom::cel::StoredExpressions;
pub(super) use status::status;
pub(crate) use status::{Approval, approval_of, approval_problem};

use self::parts::Parts;
use super::{
    conditions::{ESTABLISHED, is_true},
    view::{Definition, Names, Version},
};

/// Validates a CRD's name, which must derive from the requested names.
pub(super) fn name(definition: &Value, name: &str, prefix: bool) -> Vec<String> {
    let mut errors = names::name_is_dns_subdomain(name, prefix);
    let asked = Definition(definition).asked_names();
    if name != format!("{}.{}", asked.plural, Definition(definition).group()) {
        errors.push("must be spec.names.plural+\".\"+spec.group".to_owned());
    }
    errors
}

/// Validates a new CRD, excluding its metadata.
pub(super) fn create(definition: &Value) -> Vec<FieldError> {
    let rules = Rules { known_review_version: true, any_ca_bundle: true, ..Rules::default() };
    let mut errors = spec(definition, &rules);
    errors.extend(status(definition));
    errors.extend(status::stored_versions(definition));
    errors.extend(status::approval(definition, None));
    errors.extend(preserves_unknown(definition, None));
    errors
}

/// Validates an update, excluding the metadata.
pub(super) fn update(new: &Value, old: &Value) -> Vec<FieldError> {
    let mut rules = Rules {
        known_review_version: conversion::knows_a_review_version(old),
        any_ca_bundle: !is_true(old, ESTABLISHED) || conversion::has_bad_ca_bundle(old),
        old: Definition(old).versions().map(|version| (version.name(), version)).collect(),
        stored: StoredExpressions::of(old),
        ..Rules::default()
    };
    let mut errors = spec(new, &rules);
    if !errors.is_empty() {
        // Values stored under laxer validation may remain.
        rules.tolerate(new, old);
        rules.semantics = version::semantics_of(old);
        errors = spec(new, &rules);
    }
    let mut fixed = |path: &[&str]| {
        let text = |d: &Value| Value::from(d.str_at(path).unwrap_or_default());
        errors.extend(validation::validate_immutable(text(new), text(old), path.join(".")));
    };
    if is_true(old, ESTABLISHED) {
        fixed(&["spec", "scope"]);
        fixed(&["spec", "names", "kind"]);
    }
    fixed(&["spec", "group"]);
    fixed(&["spec", "names", "plural"]);
    errors.extend(status(new));
    errors.extend(status::stored_versions(new));
    errors.extend(status::approval(new, Some(old)));
    errors.extend(preserves_unknown(new, Some(old)));
    errors
}

/// Validation options that depend on the old object.
#[derive(Default)]
struct Rules<'a> {
    /// Whether conversionReviewVersions must include one that this server sends.
    known_review_version: bool,
    /// Whether an unparsable caBundle is allowed.
    any_ca_bundle: bool,
    /// The versions of the object that an update replaces, by name.
    old: HashMap<Str, Version<'a>>,
    /// Its CEL expressions.
    stored: StoredExpressions,
    /// The checks that schemas are exempt from.
    tolerance: Tolerance,
    /// How their defaults are judged.
    semantics: Semantics,
    /// Whether versions may omit the schema.
    schemaless: bool,
}

impl Rules<'_> {
    /// Relaxes the checks that the old CRD also failed.
    fn tolerate(&mut self, new: &Value, old: &Value) {
        let tolerances = Definition(old).versions().filter_map(Version::schema).map(Tolerance::of);
        self.tolerance = tolerances.fold(Tolerance::default(), Tolerance::or);
        self.schemaless = Definition(old).versions().any(|version| version.schema().is_none());
        let needed = Definition(new).versions().filter_map(Version::schema).any(structural::needs_structure);
        self.tolerance.structure &= preserves_all(new) && !needed;
    }

    /// Returns whether the old CRD had the same selectable fields in a version of this name.
    fn keeps_fields(&self, version: Version<'_>) -> bool {
        self.old
            .get(&version.name())
            .is_some_and(|old| old.list("selectableFields") == version.list("selectableFields"))
    }

    /// Returns whether a version's schema is unchanged.
    fn keeps_schema(&self, version: Version<'_>) -> bool {
        self.old.get(&version.name()).is_some_and(|old| old.schema() == version.schema())
    }
}

fn spec(definition: &Value, rules: &Rules<'_>) -> Vec<FieldError> {
    let at = Path::ROOT.field("spec");
    let mut errors = group(definition, &at);
    errors.extend(one_of(definition.str_at(&["spec", "scope"]), &["Cluster", "Namespaced"], &at.field("scope")));
    let parts = Parts::of(definition);
    let versions = at.field("versions");
    for (i, version) in Definition(definition).versions().enumerate().filter(|(_, v)| v.schema().is_none()) {
        if is_full(&errors) {
            break;
        }
        let why = match rules.schemaless {
            false => "",
            true if version.is_served() && !preserves_all(definition) => "because otherwise all fields are pruned",
            true => continue,
        };
        errors.push(FieldError::required(versions.index(i).field("schema").field("openAPIV3Schema"), why));
    }
    if preserves_all(definition)
        && Definition(definition).versions().filter_map(Version::schema).any(structural::has_default)
    {
        let why = "must be false in order to use defaults in the schema";
        errors.push(FieldError::invalid(at.field("preserveUnknownFields"), true, why));
    }
    // Of versions with the same name, the first decides whether there is a status subresource.
    let mut has_status = HashMap::new();
    let (mut stored, mut unique) = (0, true);
    for (i, version) in Definition(definition).versions().enumerate() {
        let here = versions.index(i);
        stored += usize::from(version.is_storage());
        let name = version.name();
        unique &= !has_status.contains_key(&name);
        let has_status = *has_status.entry(name.clone()).or_insert(version.has_status());
        let problems = names::dns1035_label(&name);
        if !problems.is_empty() && !is_full(&errors) {
            errors.push(FieldError::invalid(here.field("name"), &name, problems.join(",")));
        }
        if is_full(&errors) {
            continue;
        }
        errors.extend(version::deprecation(version, &here));
        errors.extend(version::own_parts(version, has_status, &parts, rules, &here));
    }
    let shown = || BadValue::verbatim(parts.versions_text(definition));
    if !unique {
        errors.push(FieldError::invalid(versions, shown(), "must contain unique version names"));
    }
    if stored != 1 {
        errors.push(FieldError::invalid(versions, shown(), "must have exactly one version marked as storage version"));
    }
    // The internal form still has the legacy single version field, set to the first version.
    if let Some(first) = Definition(definition).versions().next().map(|v| v.name()).filter(|v| !v.is_empty()) {
        let problems = names::dns1035_label(&first);
        if !problems.is_empty() {
            errors.push(FieldError::invalid(at.field("version"), &first, problems.join(",")));
        }
    }
    errors.extend(asked_names(&Definition(definition).asked_names(), &at.field("names")));
    errors.extend(version::common_parts(definition, &parts, rules, &at));
    errors.extend(conversion::errors(definition, rules, &at.field("conversion")));
    errors
}

fn group(definition: &Value, at: &Path<'_>) -> Vec<FieldError> {
    let group = Definition(definition).group();
    let at = at.field("group");
    if group.is_empty() {
        return vec![FieldError::required(at, "")];
    }
    let problems = names::dns1123_subdomain(&group);
    if !problems.is_empty() {
        return vec![FieldError::invalid(at, &group, problems.join(","))];
    }
    if !group.contains('.') {
        return vec![FieldError::invalid(at, &group, "should be a domain with at least one dot")];
    }
    Vec::new()
}

/// Validates that a string is present and one of the allowed values.
fn one_of(value: Option<&str>, allowed: &[&str], at: &Path<'_>) -> Option<FieldError> {
    match value.unwrap_or_default() {
        "" => Some(FieldError::required(at, "")),
        value if !allowed.contains(&value) => Some(FieldError::not_supported(at, value, allowed)),
        _ => None,
    }
}

fn asked_names(names: &Names, at: &Path<'_>) -> Vec<FieldError> {
    let required = [
        ("plural", &names.plural),
        ("singular", &names.singular),
        ("kind", &names.kind),
        ("listKind", &names.list_kind),
    ];
    let missing = required.into_iter().filter(|(_, name)| name.is_empty());
    let mut errors: Vec<FieldError> = missing.map(|(key, _)| FieldError::required(at.field(key), "")).collect();
    errors.extend(well_formed(names, at));
    errors
}

/// Validates the syntax of names, skipping empty ones.
fn well_formed(names: &Names, at: &Path<'_>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut label = |place: String, name: &str, mixed_case: bool| {
        let problems =
            if mixed_case { names::dns1035_label(&go_text::to_lower(name)) } else { names::dns1035_label(name) };
        if !problems.is_empty() && !is_full(&errors) {
            let prefix = if mixed_case { "may have mixed case, but should otherwise match: " } else { "" };
            errors.push(FieldError::invalid(place, name, format!("{prefix}{}", problems.join(","))));
        }
    };
    for (key, name, mixed) in [
        ("plural", &names.plural, false),
        ("singular", &names.singular, false),
        ("kind", &names.kind, true),
        ("listKind", &names.list_kind, true),
    ] {
        if !name.is_empty() {
            label(at.field(key).to_string(), name, mixed);
        }
    }
    for (i, name) in names.short_names.iter().enumerate() {
        label(at.field("shortNames").index(i).to_string(), name, false);
    }
    if !names.kind.is_empty() && names.kind == names.list_kind {
        let why = "kind and listKind may not be the same";
        errors.push(FieldError::invalid(at.field("listKind"), &names.list_kind, why));
    }
    for (i, name) in names.categories.iter().enumerate() {
        if is_full(&errors) {
            break;
        }
        let problems = names::dns1035_label(name);
        if !problems.is_empty() {
            errors.push(FieldError::invalid(at.field("categories").index(i), name, problems.join(",")));
        }
    }
    errors
}

fn preserves_all(definition: &Value) -> bool {
    Definition(definition).preserves_unknown_fields()
}

fn preserves_unknown(new: &Value, old: Option<&Value>) -> Option<FieldError> {
    if !preserves_all(new) || old.is_some_and(preserves_all) {
        return None;
    }
    let why = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
    Some(FieldError::invalid("spec.preserveUnknownFields", true, why))
}

#[cfg(test)]
mod tests;
