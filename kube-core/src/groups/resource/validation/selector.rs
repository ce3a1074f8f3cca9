//! Validates CEL device selectors.

use std::sync::{Arc, LazyLock};

use apimachinery::{codec::json, compatibility::Change, meta::field_error::FieldError, schema::structural};
use cel::{Decl, DeclKind, Env, StoredExpressions, Type};
use registry::features::FeatureGate;

use crate::validation::{Errors, Field};

const MAX_EXPRESSION: usize = 10 * 1024;
/// Maximum cost of evaluating an expression.
pub(super) const MAX_COST: u64 = 1_000_000;

/// The device schema that expressions see. Attribute and capacity types are known only at evaluation time.
const DEVICE: &str = r#"{"type":"object","properties":{
    "driver":{"type":"string","maxLength":63},
    "attributes":{"type":"object","maxProperties":32,"additionalProperties":{
        "type":"object","maxProperties":32,"additionalProperties":{"x-kubernetes-int-or-string":true,"maxLength":64}}},
    "capacity":{"type":"object","maxProperties":32,"additionalProperties":{
        "type":"object","maxProperties":32,"additionalProperties":{"x-kubernetes-int-or-string":true,"maxLength":64}}},
    "allowMultipleAllocations":{"type":"boolean"}}}"#;

/// The shapes of a device, indexed by the two arguments of [`shape`].
static SHAPES: LazyLock<[[Arc<Decl>; 2]; 2]> =
    LazyLock::new(|| [false, true].map(|capacity| [false, true].map(|lists| shape(capacity, lists))));

fn shape(consumable_capacity: bool, list_attributes: bool) -> Arc<Decl> {
    let mut device = json::decode(DEVICE.as_bytes()).expect("a constant");
    if !consumable_capacity {
        device.remove_at(&["properties", "allowMultipleAllocations"]);
    }
    let schema = structural::parse(&device);
    let mut device = Decl::of_schema(&schema, false, "kubernetes.DRADevice").expect("an object");
    if !list_attributes {
        forbid_iteration_over_attributes(&mut device);
    }
    Arc::new(device)
}

fn forbid_iteration_over_attributes(device: &mut Decl) {
    if let DeclKind::Object(fields) = &mut device.kind
        && let Some(attributes) = fields.iter_mut().find(|field| field.name.as_str() == "attributes")
        && let DeclKind::Map(domain) = &mut Arc::make_mut(&mut attributes.decl).kind
        && let DeclKind::Map(attribute) = &mut Arc::make_mut(domain).kind
    {
        Arc::make_mut(attribute).kind = DeclKind::Made(Type::Any);
    }
}

/// The expression is not too long, compiles to a truth value, and cannot cost too much.
/// A `stored` expression may use features that have since been disabled.
pub(super) fn expression(expression: &Field<'_>, stored: bool, errors: &mut Errors) {
    let is_boolean = |result: &Type| {
        matches!(result, Type::Bool | Type::Dyn | Type::Any).then_some(()).ok_or("bool or the unknown type")
    };
    typed(expression, stored, is_boolean, errors);
}

/// Like [`expression`], with a check of the result that says what it expected. Returns the estimated cost.
pub(super) fn typed(
    expression: &Field<'_>,
    stored: bool,
    result: fn(&Type) -> Result<(), &'static str>,
    errors: &mut Errors,
) -> u64 {
    let text = expression.text();
    if text.len() > MAX_EXPRESSION {
        errors.push(FieldError::too_long(expression, MAX_EXPRESSION));
        return 0;
    }
    let has_capacity = stored || errors.enabled(FeatureGate::DRAConsumableCapacity);
    let has_lists = stored || errors.enabled(FeatureGate::DRAListTypeAttributes);
    let device = &SHAPES[usize::from(has_capacity)][usize::from(has_lists)];
    let env = Env::new().with_bindings().variable_with("device", device);
    let env = if has_lists && !errors.enabled(Change::DeviceIncludesFromBase) { env.with_includes() } else { env };
    let env = env.limiting_new((!stored).then(StoredExpressions::default).as_ref());
    match env.compile(text) {
        Err(issues) => expression.invalid_text(format!("compilation failed: {issues}"), errors),
        Ok(program) if let Err(expected) = result(program.result()) => {
            expression
                .invalid_text(format!("must evaluate to {expected}, not {}", program.result().full_name()), errors);
        }
        Ok(program) => {
            if program.cost().max > MAX_COST {
                expression.forbidden("too complex, exceeds cost limit", errors);
            }
            return program.cost().max;
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use apimachinery::Value;

    use super::*;

    fn check(text: &str, expect: &[&str]) {
        let value = Value::from(text);
        let mut errors = Errors::default();
        expression(&Field::root(&value), false, &mut errors);
        let found: Vec<String> = errors.into_vec().iter().map(|error| error.detail.clone()).collect();
        assert_eq!(found, expect, "{text}");
    }

    #[test]
    fn an_expression_is_about_a_device_and_true_or_false() {
        check("device.driver == 'gpu.test' && device.attributes['gpu.test'].model == 'x1'", &[]);
        check("device.capacity['gpu.test'].memory.compareTo(quantity('8Gi')) >= 0", &[]);
        check("device.attributes['gpu.test'].fast", &[]);
        check("cel.bind(gpu, device.attributes['gpu.test'], gpu.fast && gpu.model == 'x1')", &[]);
        check("1", &["must evaluate to bool or the unknown type, not int"]);
        check("[null]", &["must evaluate to bool or the unknown type, not list(null_type)"]);
        let unknown = "compilation failed: ERROR: <input>:1:1: undeclared reference to 'gadget' (in container '')\n | \
                       gadget.driver == 'x'\n | ^";
        check("gadget.driver == 'x'", &[unknown]);
        let sum = "device.attributes.all(a, device.attributes.all(b, device.attributes.all(c, device.attributes.all(d, \
                   device.attributes.all(e, a + b + c + d + e != '')))))";
        check(sum, &["too complex, exceeds cost limit"]);
    }

    #[test]
    fn iteration_needs_list_attributes() {
        let value = Value::from("device.attributes['gpu.test'].ids.exists(id, id == 1)");
        let details = |gates: &[&'static str], stored: bool| -> Vec<String> {
            let mut errors = Errors::with(&gates.iter().copied().collect());
            expression(&Field::root(&value), stored, &mut errors);
            errors.into_vec().into_iter().map(|error| error.detail).collect()
        };
        assert!(details(&[], false)[0].contains("expression of type 'any' cannot be range of a comprehension"));
        assert_eq!(details(&[], true), [""; 0]);
        assert_eq!(details(&["DRAListTypeAttributes"], false), [""; 0]);
        check("device.attributes['gpu.test'].exists(name, device.attributes['gpu.test'][name] in [1, 2])", &[]);
    }

    #[test]
    fn only_stored_expressions_may_use_disabled_features() {
        let text = "device.allowMultipleAllocations";
        check(text, &[]);
        let value = Value::from(text);
        let mut errors = Errors::with(&std::iter::empty::<&str>().collect());
        expression(&Field::root(&value), true, &mut errors);
        assert_eq!(errors.len(), 0);
        expression(&Field::root(&value), false, &mut errors);
        assert!(errors.into_vec()[0].detail.contains("1:7: undefined field 'allowMultipleAllocations'"));
    }
}
