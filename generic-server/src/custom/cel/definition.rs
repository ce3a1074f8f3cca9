//! Validates the CEL rules of CRDs: they must compile, and their estimated cost must be within the limits.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::field_error::{BadValue, FieldError, is_full},
    schema::{
        ListType, Schema, Shape, structural,
        structural::{Faulty, Keyword},
    },
    value::Path,
};
use cel::{Decl, StoredExpressions};

use super::Compiled;

/// The limit on an expression's cost multiplied by the number of values it can be evaluated on.
const RULE_LIMIT: u64 = 10_000_000;
/// The total cost limit of a schema.
const SCHEMA_LIMIT: u64 = 100_000_000;
/// The number of most expensive expressions reported when the total is over the limit. Each costs at least a hundredth
/// of it.
const NAMED: usize = 4;
const DEAR: u64 = SCHEMA_LIMIT / 100;
/// The maximum request size, in bytes.
const MAX_REQUEST: u64 = 3 * 1024 * 1024;

/// Validates the rule expressions of a well-formed schema at `at`. `kept` means the schema is unchanged, which skips
/// cost checks. `faulty` holds the nodes with an invalid schema; rules at and above them are skipped.
pub fn errors(schema: &Schema, kept: bool, faulty: &Faulty, at: &Path<'_>) -> Vec<FieldError> {
    check(schema, &Value::Null, kept, None, faulty, at)
}

/// Like `definition_errors`, for a new schema as it is written, and as strict as upstream: rules cannot refer to a node
/// without a `type`, and those below a keyword that the node's type has no use for are checked too.
/// The schema takes the place of those with the `stored` expressions.
pub fn declared_errors(props: &Value, stored: &StoredExpressions, faulty: &Faulty, at: &Path<'_>) -> Vec<FieldError> {
    check(&structural::parse_declared(props), props, false, Some(stored), faulty, at)
}

fn check(
    schema: &Schema,
    props: &Value,
    kept: bool,
    stored: Option<&StoredExpressions>,
    faulty: &Faulty,
    at: &Path<'_>,
) -> Vec<FieldError> {
    let mut check = Check { kept, stored, faulty, errors: Vec::new(), total: 0, dearest: Vec::new() };
    check.node(schema, props, true, Scope { count: Some(1), uncorrelatable: None, typing: Typing::Unused }, at);
    check.sum(at);
    check.errors
}

struct Check<'a> {
    kept: bool,
    stored: Option<&'a StoredExpressions>,
    faulty: &'a Faulty,
    errors: Vec<FieldError>,
    total: u64,
    /// The most expensive expressions, as cost and path.
    dearest: Vec<(u64, String)>,
}

/// The context a node inherits from its ancestors.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The maximum number of values of the node in one object; `None` if bounded only by object size.
    count: Option<u64>,
    /// The enclosing list whose items cannot be correlated with the old object's.
    uncorrelatable: Option<&'a Path<'a>>,
    typing: Typing,
}

/// Whether a node has a CEL type. From the first node with rules down, upstream takes it from the parent's type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Typing {
    /// There are no rules this far down.
    Unused,
    Known,
    /// There is none, for the reason that the error gives.
    Failed(&'static str),
}

const NO_TYPE: &str = "internal error: failed to construct type information for x-kubernetes-validations rules: \
                       unable to convert structural schema to CEL declarations";
const NO_ELEMENT_TYPE: &str = "failed to convert to declType for CEL validation rules";

/// Returns whether [`Decl::of_schema`] converts a node below the root, without the work of converting it.
pub(super) fn has_type(schema: &Schema) -> bool {
    match &schema.shape {
        Shape::List(items) => has_type(items),
        // `additionalProperties: true` makes an object without fields.
        Shape::Map(values) => has_type(values) || matches!(values.shape, Shape::Any) && !values.preserve_unknown_fields,
        shape => !matches!(shape, Shape::Any),
    }
}

/// The same for a node as it is written, which may be invalid. A schema for an object's values overrides its properties.
fn declares_type(props: &Value) -> bool {
    let below = |key: &str| props.get(key).filter(|schema| schema.as_object().is_some());
    match props.str_at(&["type"]).unwrap_or_default() {
        _ if props.get("x-kubernetes-int-or-string") == Some(&Value::Bool(true)) => true,
        "array" => below("items").is_some_and(declares_type),
        "object" => below("additionalProperties").is_none_or(declares_type),
        other => matches!(other, "boolean" | "integer" | "number" | "string"),
    }
}

impl Scope<'_> {
    fn times(self, most: Option<i64>) -> Self {
        let count = self.count.zip(most).map(|(count, most)| count.saturating_mul(u64::try_from(most).unwrap_or(0)));
        Scope { count, ..self }
    }
}

impl Check<'_> {
    fn node(&mut self, schema: &Schema, props: &Value, root: bool, scope: Scope<'_>, at: &Path<'_>) {
        let rules = schema.validation.as_deref().map_or(&[][..], |v| &v.rules);
        let is_typed = || if props.is_null() { root || has_type(schema) } else { declares_type(props) };
        let typing = match scope.typing {
            Typing::Unused if rules.is_empty() => Typing::Unused,
            Typing::Unused | Typing::Known if is_typed() => Typing::Known,
            Typing::Unused | Typing::Known => Typing::Failed(NO_TYPE),
            failed => failed,
        };
        let scope = Scope { typing, ..scope };
        self.children(schema, props, scope, at);
        if !rules.is_empty() && !self.faulty.within(at) {
            self.rules(schema, rules, root, scope, &at.field("x-kubernetes-validations"));
        }
    }

    fn children(&mut self, schema: &Schema, props: &Value, scope: Scope<'_>, at: &Path<'_>) {
        let limits = schema.validation.as_deref();
        let (scope, has_elements) = match &schema.shape {
            Shape::List(_) => (scope.times(limits.and_then(|v| v.max_items)), true),
            Shape::Map(_) => (scope.times(limits.and_then(|v| v.max_properties)), true),
            // Upstream counts the named members of an open object as it counts the values of a map.
            Shape::Object(_) if props.get("additionalProperties").is_some() => {
                (scope.times(limits.and_then(|v| v.max_properties)), true)
            }
            _ => (scope, false),
        };
        let is_unknown_map = self.faulty.is_unknown_map(at);
        for child in structural::children(schema, props, structural::parse_declared) {
            let mut scope = scope;
            let (is_element, is_uncorrelatable) = match child.keyword {
                Keyword::Values => (true, false),
                Keyword::Property(_) => (false, is_unknown_map),
                Keyword::Items => (true, !matches!(schema.list_type, ListType::Map(_))),
            };
            if is_uncorrelatable {
                scope.uncorrelatable = Some(scope.uncorrelatable.unwrap_or(at));
            }
            if is_element && !has_elements && scope.typing == Typing::Known {
                scope.typing = Typing::Failed(NO_ELEMENT_TYPE);
            }
            let root = child.schema.embedded_resource;
            child.keyword.below(at, |at| self.node(&child.schema, child.props, root, scope, at));
        }
    }

    fn rules(&mut self, schema: &Schema, rules: &[Value], root: bool, scope: Scope<'_>, at: &Path<'_>) {
        let decl = match scope.typing {
            Typing::Failed(why) => Err(why),
            _ => Decl::of_schema(schema, root, "self").map(Arc::new).ok_or(NO_TYPE),
        };
        let decl = match decl {
            Ok(decl) => decl,
            Err(why) => return self.errors.push(FieldError::internal(at, why)),
        };
        for (i, rule) in rules.iter().enumerate() {
            if is_full(&self.errors) {
                break;
            }
            self.rule(rule, &decl, scope, &at.index(i));
        }
    }

    fn rule(&mut self, rule: &Value, decl: &Arc<Decl>, scope: Scope<'_>, at: &Path<'_>) {
        if rule.str_at(&["rule"]).unwrap_or_default().trim().is_empty() {
            return;
        }
        let compiled = Compiled::of(rule, decl, self.stored);
        let shown = || BadValue::verbatim(structural::rule_text(rule));
        let here = at.field("rule");
        match &compiled.rule {
            Ok(program) => {
                let count = scope.count.unwrap_or_else(|| MAX_REQUEST / (decl.min_size() + 1));
                self.observe("estimated rule cost", program.cost().max.saturating_mul(count), &here);
            }
            Err(why) => self.errors.push(FieldError::invalid(here, shown(), why)),
        }
        let here = at.field("messageExpression");
        match &compiled.message {
            Some(Ok(program)) => self.observe("estimated messageExpression cost", program.cost().max, &here),
            Some(Err(why)) => self.errors.push(FieldError::invalid(here, shown(), why)),
            None => {}
        }
        if compiled.uses_old() {
            if let Some(list) = scope.uncorrelatable {
                let why = format!("oldSelf cannot be used on the uncorrelatable portion of the schema within {list}");
                self.errors.push(FieldError::invalid(
                    at.field("rule"),
                    rule.str_at(&["rule"]).unwrap_or_default(),
                    why,
                ));
            }
        } else if let Some(optional) = rule.get("optionalOldSelf").and_then(Value::as_bool) {
            let why = "may not be set if oldSelf is not used in rule";
            self.errors.push(FieldError::invalid(at.field("optionalOldSelf"), optional, why));
        }
    }

    /// Records an expression's cost and reports an error if it is over the limit.
    fn observe(&mut self, what: &str, cost: u64, at: &Path<'_>) {
        if cost > RULE_LIMIT && !self.kept {
            self.errors.push(FieldError::forbidden(at, too_much(what, cost, RULE_LIMIT)));
        }
        self.total = self.total.saturating_add(cost);
        if cost < DEAR {
            return;
        }
        let place = self.dearest.partition_point(|(other, _)| *other >= cost);
        if place < NAMED {
            self.dearest.insert(place, (cost, at.to_string()));
            self.dearest.truncate(NAMED);
        }
    }

    fn sum(&mut self, at: &Path<'_>) {
        if self.total <= SCHEMA_LIMIT || self.kept {
            return;
        }
        for (_, place) in &self.dearest {
            let why = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
            self.errors.push(FieldError::forbidden(place, why));
        }
        let what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        self.errors.push(FieldError::forbidden(at, too_much(what, self.total, SCHEMA_LIMIT)));
    }
}

fn too_much(what: &str, cost: u64, limit: u64) -> String {
    let factor = cost as f64 / limit as f64;
    let factor = if factor > 100.0 {
        "more than 100x".to_owned()
    } else if factor < 1.5 {
        format!("{factor:.6}x")
    } else {
        format!("{factor:.1}x")
    };
    format!(
        "{what} exceeds budget by factor of {factor} (try simplifying the rule, or adding maxItems, maxProperties, and maxLength \
         where arrays, maps, and strings are declared)"
    )
}
