//! CEL validation rules for custom resources (`x-kubernetes-validations`), compiled from the schema and evaluated on
//! objects.

mod defaults;
mod definition;
mod faults;
mod metrics;
mod run;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use apimachinery::{
    Str, Value,
    schema::{Schema, Shape, structural},
    value::Segment,
};
pub use cel::StoredExpressions;
use cel::{Decl, Env, Program, Type};
pub use defaults::default_errors;
pub use definition::{declared_errors, errors as definition_errors};
pub(super) use metrics::compared;
pub use metrics::register as register_metrics;
pub use run::run;
pub(super) use run::run_with;

use crate::offload;

/// The cost limit of one evaluation (upstream's PerCallLimit).
const CALL_LIMIT: u64 = 1_000_000;
/// The cost budget of all rules for one object (upstream's RuntimeCELCostBudget).
const OBJECT_LIMIT: u64 = 10_000_000;
/// The cost above which rules run off the reactor. A cost of one million takes about 40 ms.
const LONG: u64 = 100_000;
/// The variable index of `oldSelf`; `self` comes first.
const OLD_SELF: usize = 1;

/// The rules of a schema and its descendants, omitting nodes that have none.
#[derive(Debug, Default)]
pub struct RuleTree {
    rules: Vec<Rule>,
    /// Whether any of these rules uses `oldSelf`. If none does, their messages cannot read it either.
    binds_old: bool,
    /// The type of the values. Without one, rules cannot be evaluated.
    decl: Option<Arc<Decl>>,
    /// The same under upstream's semantics, if that differs.
    upstream_decl: Option<Arc<Decl>>,
    /// Whether the semantics matter to any rule here or below.
    pub(super) depends_on_semantics: bool,
    /// The schema's declared type, shown in errors instead of values; empty if it has none.
    type_name: Str,
    fields: Vec<(Str, RuleTree)>,
    values: Option<Box<RuleTree>>,
    items: Option<Box<RuleTree>>,
    /// The shape and list type, by which values are correlated with old ones.
    schema: Schema,
    /// The worst-case cost of all rules for an object handled on the reactor.
    cost: u64,
    /// Whether the rules have been slow for some object. The worst case is rarely near what real objects cost.
    has_been_slow: AtomicBool,
}

/// A rule.
#[derive(Debug)]
struct Rule {
    text: Str,
    /// The failure message; empty if unset.
    message: Str,
    message_expression: Str,
    reason: Option<Str>,
    /// The path of the offending field, relative to the rule.
    field_path: Vec<Segment>,
    optional_old: bool,
    compiled: Compiled,
}

/// The expressions of a rule. `Err` holds the reason one cannot be evaluated.
#[derive(Debug)]
struct Compiled {
    rule: Result<Program, String>,
    message: Option<Result<Program, String>>,
}

impl Compiled {
    fn of(rule: &Value, decl: &Arc<Decl>, stored: Option<&StoredExpressions>) -> Compiled {
        let old = if is_old_optional(rule) { Type::optional(decl.to_type()) } else { decl.to_type() };
        let env = Env::new().limiting_new(stored).variable_with("self", decl);
        let env =
            if is_old_optional(rule) { env.variable_of("oldSelf", old) } else { env.variable_with("oldSelf", decl) };
        let text = |key: &str| rule.str_at(&[key]).unwrap_or_default();
        // A stored rule may have been accepted with a lower estimate, and must not block changes to its schema.
        let is_new = |key: &str| !text(key).is_empty() && stored.is_some_and(|stored| !stored.contains(text(key)));
        let env = if is_new("rule") || is_new("messageExpression") { env.with_unsized_entries() } else { env };
        let compiled = compile(&env, text("rule"), &Type::Bool, "", "cel expression must evaluate to a bool");
        let message = text("messageExpression");
        let wanted = compiled.is_ok() && !message.trim().is_empty();
        let message = wanted.then(|| {
            compile(&env, message, &Type::String, "messageExpression ", "messageExpression must evaluate to a string")
        });
        Compiled { rule: compiled, message }
    }

    /// Returns the worst-case cost.
    fn cost(&self) -> u64 {
        let programs = [Some(&self.rule), self.message.as_ref()].into_iter().flatten().flatten();
        programs.map(|program| program.cost().max).fold(0, u64::saturating_add)
    }

    /// Returns whether the rule references the old value.
    fn uses_old(&self) -> bool {
        self.rule.as_ref().is_ok_and(|program| program.uses(OLD_SELF))
    }
}

fn compile(env: &Env, text: &str, wanted: &Type, prefix: &str, otherwise: &str) -> Result<Program, String> {
    let program = env.compile(text).map_err(|issues| format!("{prefix}compilation failed: {issues}"))?;
    if program.result() != wanted {
        return Err(otherwise.to_owned());
    }
    match program.fault() {
        Some(fault) => {
            Err(format!("{prefix}{}instantiation failed: {fault}", if prefix.is_empty() { "program " } else { "" }))
        }
        None => Ok(program),
    }
}

fn is_old_optional(rule: &Value) -> bool {
    rule.get("optionalOldSelf").and_then(Value::as_bool) == Some(true)
}

impl Rule {
    fn of(rule: &Value, schema: &Schema, decl: &Arc<Decl>) -> Option<Rule> {
        let text = |key: &str| Str::from(rule.str_at(&[key]).unwrap_or_default().trim());
        if text("rule").is_empty() {
            return None;
        }
        let path = rule.str_at(&["fieldPath"]).unwrap_or_default();
        let field_path = structural::resolve_path(schema, path, true).map(|(steps, _)| steps);
        Some(Rule {
            text: text("rule"),
            message: text("message"),
            message_expression: text("messageExpression"),
            reason: rule.get("reason").and_then(Value::as_shared_str).cloned(),
            field_path: if path.is_empty() { Vec::new() } else { field_path.unwrap_or_default() },
            optional_old: is_old_optional(rule),
            compiled: Compiled::of(rule, decl, None),
        })
    }

    /// Returns the rule as shown in errors.
    fn shown(&self) -> &str {
        if self.message.is_empty() { &self.text } else { &self.message }
    }
}

impl RuleTree {
    /// Builds the rules of a schema, or `None` if there are none. `root` means the schema describes a whole object.
    pub fn of(schema: &Schema, root: bool) -> Option<RuleTree> {
        RuleTree::counted(schema, &Value::Null, root, 1)
    }

    /// Like [`RuleTree::of`], for a whole object. `props` is the schema as written, in which a node that is no list may
    /// have `items` too.
    pub fn of_object(schema: &Schema, props: &Value) -> Option<RuleTree> {
        RuleTree::counted(schema, props, true, 1)
    }

    /// Builds the tree below the `items` of a node that is no list. Its rules have no type, and reject every value.
    fn misplaced(props: &Value) -> Option<Box<RuleTree>> {
        let props = props.get("items")?;
        let written = props.get("x-kubernetes-validations").and_then(Value::as_array).unwrap_or_default();
        let (decl, schema) = (Arc::new(Decl::dynamic()), Schema::default());
        let rules: Vec<Rule> = written.iter().take(1).filter_map(|rule| Rule::of(rule, &schema, &decl)).collect();
        let items = RuleTree::misplaced(props);
        let type_name = props.str_at(&["type"]).unwrap_or_default().into();
        (!rules.is_empty() || items.is_some())
            .then(|| Box::new(RuleTree { rules, items, type_name, ..RuleTree::default() }))
    }

    /// Returns whether evaluation is expected to be slow even on a small object.
    pub(crate) fn takes_long(&self) -> bool {
        self.has_been_slow.load(Relaxed)
    }

    /// Returns whether it can be.
    fn may_take_long(&self) -> bool {
        self.cost > LONG
    }

    /// Builds the tree; `count` is the maximum number of values of the schema in a small object.
    fn counted(schema: &Schema, props: &Value, root: bool, count: u64) -> Option<RuleTree> {
        const MAX_ITEMS: u64 = offload::INLINE as u64; // one byte each
        let limits = schema.validation.as_deref();
        let below = |path: &[&str]| props.at(path).unwrap_or(&Value::Null);
        let same = |schema: &Schema, name: &str| {
            RuleTree::counted(schema, below(&["properties", name]), schema.embedded_resource, count)
        };
        let each = |schema: &Schema, key: &str, most: Option<i64>| {
            let most = most.and_then(|most| u64::try_from(most).ok()).unwrap_or(MAX_ITEMS);
            RuleTree::counted(
                schema,
                below(&[key]),
                schema.embedded_resource,
                count.saturating_mul(most).min(MAX_ITEMS),
            )
        };
        let mut fields = Vec::new();
        let (mut values, mut items) = (None, None);
        let most_values = limits.and_then(|v| v.max_properties);
        match &schema.shape {
            // Upstream compiles the rules below a node without a `type`, but never runs them.
            _ if schema.is_shape_implied() => {}
            Shape::Object(object) => {
                fields.extend(object.fields.iter().filter_map(|f| Some((f.name.clone(), same(&f.schema, &f.name)?))));
                values = object
                    .additional
                    .as_deref()
                    .and_then(|values| each(values, "additionalProperties", most_values))
                    .map(Box::new);
            }
            Shape::Map(of) => values = each(of, "additionalProperties", most_values).map(Box::new),
            Shape::List(of) => items = each(of, "items", limits.and_then(|v| v.max_items)).map(Box::new),
            _ => {}
        }
        if !matches!(schema.shape, Shape::List(_)) && !schema.is_shape_implied() {
            items = RuleTree::misplaced(props);
        }
        let written = limits.map_or(&[][..], |v| &v.rules);
        let decl = if written.is_empty() { None } else { Decl::of_schema(schema, root, "self").map(Arc::new) };
        let rules: Vec<Rule> = match &decl {
            Some(decl) => compiled(written, schema, decl),
            None => Vec::new(),
        };
        if rules.is_empty() && fields.is_empty() && values.is_none() && items.is_none() {
            return None;
        }
        let own = rules.iter().map(|rule| rule.compiled.cost()).fold(0, u64::saturating_add).saturating_mul(count);
        let below = fields.iter().map(|(_, tree)| tree).chain(values.as_deref()).chain(items.as_deref());
        let upstream_decl = decl.as_deref().and_then(Decl::with_upstream_sets).map(Arc::new);
        let depends_on_semantics = upstream_decl.is_some()
            || rules.iter().any(|rule| rule.optional_old)
            || below.clone().any(|tree| tree.depends_on_semantics);
        let cost = below.map(|tree| tree.cost).fold(own, u64::saturating_add);
        let type_name = limits.map(|v| v.type_name.clone()).unwrap_or_default();
        let schema = Schema { list_type: schema.list_type.clone(), ..Schema::of(schema.shape.clone()) };
        let has_been_slow = AtomicBool::new(false);
        let binds_old = rules.iter().any(|rule| rule.compiled.uses_old());
        Some(RuleTree {
            rules,
            binds_old,
            decl,
            upstream_decl,
            depends_on_semantics,
            type_name,
            fields,
            values,
            items,
            schema,
            cost,
            has_been_slow,
        })
    }
}

/// Compiles the rules of a schema.
fn compiled(written: &[Value], schema: &Schema, decl: &Arc<Decl>) -> Vec<Rule> {
    let begun = Instant::now();
    let rules = written.iter().filter_map(|rule| Rule::of(rule, schema, decl)).collect();
    metrics::compiled(begun.elapsed());
    rules
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    #[test]
    fn reordered_map_list_is_ratcheted() {
        let item = object! { "type" => "object", "properties" => object! { "name" => object! { "type" => "string" } } };
        let list = object! {
            "type" => "array", "items" => item, "x-kubernetes-validations" => array![object! { "rule" => "false" }],
            "x-kubernetes-list-type" => "map", "x-kubernetes-list-map-keys" => array!["name"],
        };
        let tree = RuleTree::of(&structural::parse(&list), false).expect("rules");
        let named = |names: [&str; 2]| names.into_iter().map(|name| object! { "name" => name }).collect::<Value>();
        let tolerated = |names: [&str; 2]| {
            let errors = run(&tree, &named(names), Some(&named(["a", "b"])), &apimachinery::value::Path::ROOT);
            errors.iter().map(|error| error.tolerated).collect::<Vec<_>>()
        };
        assert_eq!(tolerated(["b", "a"]), [true]);
        assert_eq!(tolerated(["c", "a"]), [false]);
    }

    #[test]
    fn kind_is_never_ratcheted() {
        let text = object! { "type" => "string", "x-kubernetes-validations" => array![object! { "rule" => "false" }] };
        let root = object! { "type" => "object", "properties" => object! { "kind" => text.clone(), "name" => text } };
        let tree = RuleTree::of(&structural::parse(&root), true).expect("rules");
        let thing = object! { "kind" => "Thing", "name" => "a" };
        let errors = run(&tree, &thing, Some(&thing), &apimachinery::value::Path::ROOT);
        assert_eq!(errors.iter().map(|error| error.tolerated).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn what_rules_may_cost_says_where_they_are_run() {
        let rule = |text: &str| array![object! { "rule" => text }];
        let list = |most: Option<i64>, rule: Value, of_items: Value| {
            let items = object! { "type" => "integer", "x-kubernetes-validations" => of_items };
            let mut list = object! { "type" => "array", "items" => items, "x-kubernetes-validations" => rule };
            list.set(&["maxItems"], most.map_or(Value::Null, Value::from));
            object! { "type" => "object", "properties" => object! { "list" => list } }
        };
        let check = |schema: Value, expect: Option<bool>| {
            let tree = RuleTree::of(&structural::parse(&schema), true);
            assert_eq!(tree.map(|tree| tree.may_take_long()), expect, "{schema:?}");
        };
        let none = || Value::from(Vec::<Value>::new());
        check(list(None, none(), none()), None);
        check(list(None, rule("self.size() > 1"), none()), Some(false));
        let pairs = "self.all(a, self.exists_one(b, a == b))";
        check(list(Some(10), rule(pairs), none()), Some(false));
        check(list(Some(500), rule(pairs), none()), Some(true));
        check(list(None, none(), rule("self > 1")), Some(true));
        check(list(Some(100), none(), rule("self > 1")), Some(false));

        let tree = RuleTree::of(&structural::parse(&list(Some(500), rule(pairs), none())), true).expect("rules");
        let errors = |count: i64| {
            let object = object! { "list" => (0..count).map(Value::Int).collect::<Value>() };
            run(&tree, &object, None, &apimachinery::value::Path::ROOT)
        };
        assert!(errors(10).is_empty() && !tree.takes_long());
        assert!(errors(300).is_empty() && tree.takes_long());
    }
}
