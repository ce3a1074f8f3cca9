//! Validates defaults against their schema.

use super::{Keyword, children, parse};
use crate::{
    Value, array,
    meta::{
        BadValue, FieldError,
        field_error::{aggregate, is_full},
    },
    object,
    schema::{
        Schema,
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
pub(super) fn errors(props: &Value, at: &Path<'_>, rules: Option<RuleCheck<'_>>, pruned: bool) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let walk = Walk { rules, pruned };
    walk.node(&parse(props), props, &Surroundings { steps: Vec::new(), in_metadata: false }, true, at, &mut errors);
    errors
}

/// Returns whether any default of a structural schema has unknown fields.
pub(super) fn any_unpruned(props: &Value) -> bool {
    errors(props, &Path::ROOT, None, true).iter().any(|error| error.detail == UNKNOWN)
}

const UNKNOWN: &str = "must not have unknown fields";

struct Walk<'a> {
    rules: Option<RuleCheck<'a>>,
    pruned: bool,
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
                let mut found = in_metadata(schema, default, surroundings, &path);
                if let Some(rules) = self.rules.filter(|_| found.is_empty()) {
                    found = rules(schema, default, &path);
                }
                errors.extend(found);
            } else {
                self.plain(schema, default, embedded, &path, errors);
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

    fn plain(&self, schema: &Schema, default: &Value, embedded: bool, at: &Path<'_>, errors: &mut Vec<FieldError>) {
        let resource = Schema { embedded_resource: embedded, plain: schema.plain && !embedded, ..schema.clone() };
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
            found = validate_default(schema, default, at);
        }
        if found.is_empty()
            && let Some(rules) = self.rules
        {
            found = rules(&resource, default, at);
        }
        errors.extend(found);
    }
}

/// Checks that a default inside an object's metadata yields valid metadata.
fn in_metadata(schema: &Schema, default: &Value, surroundings: &Surroundings, at: &Path<'_>) -> Vec<FieldError> {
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
        None => validate_default(schema, default, at),
    }
}
