//! Validates the expressions of policies and webhooks.

use admission::{CompileError, Compiler, ExpectedType};
use apimachinery::meta::field_error::FieldError;
use cel::{Program, SelectorSupport, StoredExpressions};
use registry::features::FeatureGate;

use crate::validation::{Errors, Field};

/// Returns the expression compiler for a policy or webhook. `params` exposes parameters and `composes` exposes
/// variables.
pub(super) fn compiler(params: bool, composes: bool, stored: &StoredExpressions, errors: &Errors) -> Compiler {
    Compiler::new(params, composes)
        .limiting_new(stored)
        .with_selectors(SelectorSupport::of(errors.enabled(FeatureGate::AuthorizeWithSelectors)))
}

/// Validates that an expression is present and compiles.
pub(super) fn expression(field: &Field<'_>, wanted: ExpectedType, compiler: &mut Compiler, errors: &mut Errors) {
    if is_specified(field, errors) {
        expression_as(field, field.text(), compiler.compile(field.text(), wanted), errors);
    }
}

/// Reports an expression's compile error, with `text` as the value.
pub(super) fn expression_as(
    field: &Field<'_>,
    text: &str,
    compiled: Result<Program, CompileError>,
    errors: &mut Errors,
) {
    match compiled {
        Ok(_) => {}
        Err(CompileError::Invalid(why)) => field.invalid_as(text, why, errors),
        Err(CompileError::Internal(why)) => errors.push(FieldError::internal(field, why)),
    }
}

/// Validates a variable's name and expression, and declares it for later expressions.
pub(super) fn variable(variable: &Field<'_>, compiler: &mut Compiler, errors: &mut Errors) {
    let (name, expression) = (variable.at("name"), variable.at("expression"));
    if name.text().trim().is_empty() {
        name.required("name is not specified", errors);
    } else if !is_identifier(name.text()) {
        name.invalid("must be a valid CEL identifier", errors);
    }
    if is_specified(&expression, errors) {
        let compiled = compiler.variable(name.text(), expression.text());
        expression_as(&expression, expression.text(), compiled, errors);
    }
}

fn is_identifier(text: &str) -> bool {
    let is_letter = |b: u8| b == b'_' || b.is_ascii_alphabetic();
    text.bytes().next().is_some_and(is_letter)
        && text.bytes().all(|b| is_letter(b) || b.is_ascii_digit())
        && !cel::syntax::is_reserved(text)
}

fn is_specified(expression: &Field<'_>, errors: &mut Errors) -> bool {
    let is = !expression.text().trim().is_empty();
    if !is {
        expression.required("expression is not specified", errors);
    }
    is
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_are_those_of_cel() {
        for name in ["a", "_", "a1_B"] {
            assert!(is_identifier(name), "{name}");
        }
        for name in ["", "1x", "a-b", "in", "namespace", "ä"] {
            assert!(!is_identifier(name), "{name}");
        }
    }
}
