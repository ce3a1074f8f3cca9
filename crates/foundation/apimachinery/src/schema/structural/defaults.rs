//! Validates defaults against their schema.

use super::{Keyword, Mode, children, invariants, node, parse};
use crate::{
    Value, array,
    meta::{
        BadValue, FieldError,
        field_error::{aggregate, is_full},
    },
    object,
    schema::{
        Schema, Semantics,
        embedded::{check_resource, coerce, own_metadata},
        prune_part,
        validate::validate_default,
        validate_embedded,
    },
    value::{Path, Segment},
};

/// A callback that evaluates the `x-kubernetes-validations` rules of a node and its descendants on a value.
pub type RuleCheck<'a> = &'a dyn Fn(&Schema, &Value, &Path<'_>) -> Vec<FieldError>;

/// Validates the defaults of a structural schema. If `pruned`, they must not have unknown fields.
pub(super) fn errors(
    props: &Value,
    at: &Path<'_>,
    rules: Option<RuleCheck<'_>>,
    pruned: bool,
    semantics: Semantics,
) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let walk = Walk { rules, pruned, semantics };
    walk.node(&parse(props), props, &Surroundings { steps: Vec::new(), in_metadata: false }, true, at, &mut errors);
    errors
}

/// Returns whether any default of a structural schema has unknown fields.
pub(super) fn any_unpruned(props: &Value) -> bool {
    errors(props, &Path::ROOT, None, true, Semantics::Exact).iter().any(|error| error.detail == UNKNOWN)
}

/// Returns a schema whose defaults hold embedded resources as upstream stores them: without unknown or empty fields in
/// their metadata. Returns `None` if nothing changes.
pub fn with_coerced_defaults(props: &Value) -> Option<Value> {
    let mut changed: Option<Value> = None;
    let mut set = |path: &[&str], value: Option<Value>| {
        if let Some(value) = value {
            changed.get_or_insert_with(|| props.clone()).set(path, value);
        }
    };
    set(&["default"], coerced_default(props));
    set(&["items"], invariants::schema(props, "items").and_then(with_coerced_defaults));
    for (name, property) in invariants::properties(props) {
        set(&["properties", name], with_coerced_defaults(property));
    }
    changed
}

fn coerced_default(props: &Value) -> Option<Value> {
    let default = props.get("default").filter(|default| has_metadata(default))?;
    let (schema, mut coerced) = (parse(props), default.clone());
    coerce(&schema, schema.embedded_resource, &mut coerced, &Path::ROOT, &mut Vec::new()).ok()?;
    (coerced != *default).then_some(coerced)
}

fn has_metadata(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.contains_key("metadata") || members.values().any(has_metadata),
        Value::Array(items) => items.iter().any(has_metadata),
        _ => false,
    }
}

const UNKNOWN: &str = "must not have unknown fields";

struct Walk<'a> {
    rules: Option<RuleCheck<'a>>,
    pruned: bool,
    semantics: Semantics,
}

/// The position of a node within its object.
#[derive(Clone)]
struct Surroundings {
    steps: Vec<Segment>,
    in_metadata: bool,
}

impl Surroundings {
    fn step(&self, step: Segment, in_metadata: bool) -> Self {
        let mut steps = self.steps.clone();
        steps.push(step);
        Surroundings { steps, in_metadata: self.in_metadata || in_metadata }
    }

    /// Builds an object with the value at this position.
    fn object(&self, value: Value) -> Value {
        let inner = self.steps.iter().rev().fold(value, |value, step| match step {
            Segment::Field(name) | Segment::Key(name) => object! { name.clone() => value },
            Segment::Index(_) => array![value],
        });
        let mut out = object! { "apiVersion" => "validation/v1", "kind" => "Validation" };
        if let (Some(members), Value::Object(inner)) = (out.as_object_mut(), inner) {
            members.extend(inner.into_entries());
        }
        out
    }
}

impl Walk<'_> {
    fn node(
        &self,
        schema: &Schema,
        props: &Value,
        surroundings: &Surroundings,
        root: bool,
        at: &Path<'_>,
        errors: &mut Vec<FieldError>,
    ) {
        if is_full(errors) {
            return;
        }
        let embedded = root || schema.embedded_resource;
        let fresh = Surroundings { steps: Vec::new(), in_metadata: false };
        let surroundings = if embedded { &fresh } else { surroundings };
        if let Some(default) = &schema.default {
            let path = at.field("default");
            if surroundings.in_metadata {
                let mut found = in_metadata(schema, default, surroundings, &path, self.semantics);
                if let Some(rules) = self.rules.filter(|_| found.is_empty()) {
                    found = rules(schema, default, &path);
                }
                errors.extend(found);
            } else {
                self.plain(schema, props, default, embedded, &path, errors);
            }
        }
        for child in children(schema, props, parse) {
            let inner = match child.keyword {
                // Upstream does not look at these defaults.
                Keyword::Values => continue,
                Keyword::Property(name) => {
                    let own = embedded && matches!(name, "metadata" | "apiVersion" | "kind");
                    surroundings.step(Segment::Field(name.into()), own)
                }
                Keyword::Items => surroundings.step(Segment::Index(0), false),
            };
            child.keyword.below(at, |at| self.node(&child.schema, child.props, &inner, false, at, errors));
        }
    }

    fn plain(
        &self,
        declared: &Schema,
        props: &Value,
        default: &Value,
        embedded: bool,
        at: &Path<'_>,
        errors: &mut Vec<FieldError>,
    ) {
        let as_resource = |schema: &Schema| Schema {
            embedded_resource: embedded,
            plain: schema.plain && !embedded,
            ..schema.clone()
        };
        let resource = as_resource(&node(props, Mode::Keywords));
        if self.pruned && !prune_part(&resource, &mut default.clone()).is_empty() {
            errors.push(FieldError::invalid(at, default, UNKNOWN));
        }
        let mut coerced = default.clone();
        if let Err(error) = coerce(&resource, embedded, &mut coerced, at, &mut Vec::new()) {
            errors.push(error);
            return;
        }
        let mut found = validate_embedded(&resource, &coerced, at);
        if found.is_empty() {
            found = validate_default(&resource, default, at, self.semantics);
        }
        if found.is_empty()
            && let Some(rules) = self.rules
        {
            found = rules(&as_resource(declared), default, at);
        }
        errors.extend(found);
    }
}

/// Checks that a default inside an object's metadata yields valid metadata.
fn in_metadata(
    schema: &Schema,
    default: &Value,
    surroundings: &Surroundings,
    at: &Path<'_>,
    semantics: Semantics,
) -> Vec<FieldError> {
    let mut object = surroundings.object(default.clone());
    let invalid = |detail: String| {
        let detail = format!("must result in valid metadata: {detail}");
        vec![FieldError::invalid(at, BadValue::from(default), detail)]
    };
    let Some(members) = object.as_object_mut() else { return Vec::new() };
    if let Err(error) = own_metadata(members, &Path::ROOT, &mut Vec::new()) {
        return invalid(error.to_string());
    }
    match aggregate(&check_resource(members, &Path::ROOT)) {
        Some(errors) => invalid(errors),
        None => validate_default(schema, default, at, semantics),
    }
}
