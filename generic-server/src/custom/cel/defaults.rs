//! Evaluates CEL validation rules on the defaults of a schema.

use apimachinery::{
    Value,
    meta::field_error::{FieldError, is_full},
    schema::{Schema, Semantics, Shape},
    value::Path,
};

use super::{
    RuleTree,
    definition::has_type,
    run::{UNTYPED, run_with},
};

/// Evaluates the rules on a default: in an update that keeps it, and then in a create.
pub fn default_errors(semantics: Semantics, schema: &Schema, default: &Value, at: &Path<'_>) -> Vec<FieldError> {
    if semantics == Semantics::Upstream && (schema.is_shape_implied() || !has_type(schema)) {
        let mut errors = Vec::new();
        refuse_untyped(schema, default, at, &mut errors);
        return errors;
    }
    let Some(tree) = RuleTree::of(schema, schema.embedded_resource) else { return Vec::new() };
    let mut errors = run_with(semantics, &tree, default, Some(default), at);
    errors.iter_mut().for_each(|error| error.tolerated = false);
    if errors.is_empty() { run_with(semantics, &tree, default, None, at) } else { errors }
}

/// Reports the rules of a node without a CEL type, and those of its elements, which take their type from it.
fn refuse_untyped(schema: &Schema, value: &Value, at: &Path<'_>, errors: &mut Vec<FieldError>) {
    if value.is_null() || is_full(errors) {
        return;
    }
    if let Some(validation) = schema.validation.as_deref().filter(|validation| !validation.rules.is_empty()) {
        errors.push(FieldError::invalid(at, validation.type_name.as_str(), UNTYPED));
    }
    match (&schema.shape, value) {
        (Shape::List(of), Value::Array(items)) => {
            items.iter().enumerate().for_each(|(i, item)| refuse_untyped(of, item, &at.index(i), errors));
        }
        (Shape::Map(of), Value::Object(members)) => {
            members.iter().for_each(|(key, member)| refuse_untyped(of, member, &at.key(key), errors));
        }
        _ => {}
    }
}
