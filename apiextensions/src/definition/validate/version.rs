//! Validates the versions of a CRD and the fields they share.

use apimachinery::{
    Value,
    meta::{
        field_error::{FieldError, FieldErrorKind},
        go_text,
    },
    schema::{
        Schema, Semantics, structural,
        structural::{CheckOptions, Checked},
    },
    value::Path,
};
use generic_server::custom::cel as cel_rules;

use super::{Rules, columns, parts::Parts};
use crate::definition::view::{Definition, Version};

/// Validates a version's deprecation.
pub(super) fn deprecation(version: Version<'_>, at: &Path<'_>) -> Vec<FieldError> {
    let Some(warning) = version.deprecation_warning() else { return Vec::new() };
    let mut problems = Vec::new();
    if version.is_deprecated() {
        if warning.len() > 256 {
            problems.push("must be <= 256 characters long".to_owned());
        }
        if warning.is_empty() {
            problems.push("must not be an empty string".to_owned());
        }
        if let Some((i, _)) = warning.char_indices().find(|(_, c)| !go_text::is_print(*c)) {
            problems.push(format!(
                "must only contain printable UTF-8 characters; non-printable character found at index {i}"
            ));
        }
    } else {
        problems.push("can only be set for deprecated versions".to_owned());
    }
    let at = at.field("deprecationWarning");
    problems.into_iter().map(|why| FieldError::invalid(at, warning, why)).collect()
}

/// Validates the parts that a version does not share with the others.
pub(super) fn own_parts(
    version: Version<'_>,
    has_status: bool,
    parts: &Parts<'_>,
    rules: &Rules<'_>,
    at: &Path<'_>,
) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let own = |key: &str| parts.own(version.0, key);
    if let Some(schema) = own("schema") {
        let judged = Judged { status_subresource: has_status, kept: rules.keeps_schema(version) };
        errors.extend(schema_errors(schema, judged, rules, &at.field("schema")));
    }
    if let Some(subresources) = own("subresources") {
        errors.extend(columns::subresources(subresources, &at.field("subresources")));
    }
    if let Some(columns) = own("additionalPrinterColumns") {
        errors.extend(columns::columns(columns, &at.field("additionalPrinterColumns")));
    }
    if let Some(fields) = own("selectableFields") {
        let schema = own("schema").and(version.schema());
        let missing = "may only be set when `version.schema.openAPIV3Schema` is not included";
        errors.extend(field_errors(fields, schema, missing, rules.keeps_fields(version), at));
    }
    errors
}

/// Validates the parts that all versions share.
pub(super) fn common_parts(definition: &Value, parts: &Parts<'_>, rules: &Rules<'_>, at: &Path<'_>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if let Some(schema) = parts.schema {
        let mut versions = Definition(definition).versions();
        // The first version decides, so that another one can be added with the schema that is stored.
        let kept = versions.clone().next().is_some_and(|version| rules.keeps_schema(version));
        let judged = Judged { status_subresource: versions.any(Version::has_status), kept };
        errors.extend(schema_errors(schema, judged, rules, &at.field("validation")));
    }
    if let Some(subresources) = parts.subresources {
        errors.extend(columns::subresources(subresources, &at.field("subresources")));
    }
    if let Some(columns) = parts.columns {
        errors.extend(columns::columns(columns, &at.field("additionalPrinterColumns")));
    }
    if let Some(fields) = parts.fields {
        let missing = "may only be set when validations.schema is included";
        let schema = parts.schema.map(|schema| schema.get("openAPIV3Schema").unwrap_or(&Value::Null));
        let kept = Definition(definition).versions().all(|version| rules.keeps_fields(version));
        errors.extend(field_errors(fields, schema, missing, kept, at));
    }
    errors
}

/// The context for validating a schema.
struct Judged {
    status_subresource: bool,
    /// Whether the schema is unchanged.
    kept: bool,
}

/// Validates a `schema` (a CustomResourceValidation).
fn schema_errors(schema: &Value, judged: Judged, rules: &Rules<'_>, at: &Path<'_>) -> Vec<FieldError> {
    let Some(props) = schema.get("openAPIV3Schema").filter(|s| s.as_object().is_some()) else { return Vec::new() };
    let at = at.field("openAPIV3Schema");
    let options =
        CheckOptions { status_subresource: judged.status_subresource, default_rules: None, tolerance: rules.tolerance };
    let Checked { mut errors, faulty, sound } = check(props, &at, options, rules.semantics);
    if sound {
        errors.extend(match judged.kept {
            true => cel_rules::definition_errors(&structural::parse(props), true, &faulty, &at),
            false => cel_rules::declared_errors(props, &rules.stored, &faulty, &at),
        });
    }
    errors
}

/// Validates a schema, apart from the expressions of its rules.
fn check(props: &Value, at: &Path<'_>, options: CheckOptions<'_>, semantics: Semantics) -> Checked {
    let rules =
        |schema: &Schema, default: &Value, at: &Path<'_>| cel_rules::default_errors(semantics, schema, default, at);
    structural::check_with(props, at, CheckOptions { default_rules: Some(&rules), ..options }, semantics)
}

/// Returns the semantics that the defaults of a stored CRD need.
pub(super) fn semantics_of(definition: &Value) -> Semantics {
    let needs_exact = Definition(definition).versions().filter_map(|version| version.schema()).any(|props| {
        let is_sound = |semantics| check(props, &Path::ROOT, CheckOptions::default(), semantics).sound;
        !is_sound(Semantics::Upstream) && is_sound(Semantics::Exact)
    });
    if needs_exact { Semantics::Exact } else { Semantics::Upstream }
}

/// Validates selectableFields against the schema they refer to. If they are `kept`, there may be any number.
fn field_errors(
    fields: &Value,
    props: Option<&Value>,
    missing: &str,
    kept: bool,
    parent: &Path<'_>,
) -> Vec<FieldError> {
    let at = &parent.field("selectableFields");
    let Some(props) = props else { return vec![FieldError::invalid(at, "", missing)] };
    let mut errors = columns::selectable_fields(fields, props, at);
    errors.retain(|error| !(kept && error.kind == FieldErrorKind::TooMany));
    if let Err(member) = structural::violations(props, parent) {
        let why = match member {
            "items" => "OpenAPIV3Schema 'items' must be a schema, but is an array".to_owned(),
            "x-kubernetes-preserve-unknown-fields" => format!("internal error: '{member}' must be true or undefined"),
            _ => format!("OpenAPIV3Schema '{member}' is not supported"),
        };
        errors.insert(0, FieldError::invalid(parent.field("schema.openAPIV3Schema"), "", why));
    }
    errors
}
