//! Estimates the cost of an expression before evaluation. The numbers are part of the API: they determine which rules a
//! CustomResourceDefinition may have.

mod library;
mod select;

use std::collections::HashMap;

use apimachinery::{Str, compatibility::Change};

use crate::{
    check::Checked,
    env::Env,
    syntax::{
        OPT_MAP_TARGET,
        ast::{Call, Expr, ExprKind, Fold, Literal, operator},
    },
    types::Type,
};

/// The cost of traversing one character.
pub(crate) const CHARACTER: f64 = 0.1;
/// The cost per pattern character.
pub(crate) const PATTERN_CHARACTER: f64 = 0.25;
/// The cost of creating a list, map or struct.
pub(crate) const LIST: u64 = 10;
pub(crate) const MAP: u64 = 30;
pub(crate) const STRUCT: u64 = 40;
/// The cost of an authorization check, which allows two per expression.
pub(crate) const CHECK: u64 = 350_000;

/// Returns the cost of parsing a field or label selector of this length, in which a requirement takes two characters.
pub(crate) fn selector(length: u64) -> u64 {
    let length = Cost::fixed(length);
    length.scaled(CHARACTER).plus(length.scaled(0.5).times(Cost::fixed(LIST + STRUCT))).plus(Cost::fixed(LIST)).max
}

/// The minimum and maximum of a cost or an element count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// The lower bound.
    pub min: u64,
    /// The upper bound; `u64::MAX` if unbounded.
    pub max: u64,
}

impl Cost {
    const UNKNOWN: Cost = Cost { min: 0, max: u64::MAX };

    fn fixed(n: u64) -> Cost {
        Cost { min: n, max: n }
    }

    fn plus(self, other: Cost) -> Cost {
        Cost { min: self.min.saturating_add(other.min), max: self.max.saturating_add(other.max) }
    }

    fn times(self, other: Cost) -> Cost {
        Cost { min: self.min.saturating_mul(other.min), max: self.max.saturating_mul(other.max) }
    }

    fn scaled(self, factor: f64) -> Cost {
        let scale = |n: u64| (n as f64 * factor).ceil() as u64;
        Cost { min: scale(self.min), max: scale(self.max) }
    }

    fn or(self, other: Cost) -> Cost {
        Cost { min: self.min.min(other.min), max: self.max.max(other.max) }
    }
}

/// The sizes of a list's or map's elements.
#[derive(Clone, Copy, Debug)]
struct Entries {
    map: bool,
    key: Cost,
    value: Cost,
}

impl Entries {
    fn or(self, other: Entries) -> Entries {
        Entries { map: self.map, key: self.key.or(other.key), value: self.value.or(other.value) }
    }
}

/// The estimator's information about a macro variable.
#[derive(Clone, Debug, Default)]
struct Local {
    name: Str,
    path: Vec<Str>,
    size: Option<Cost>,
    entries: Option<Entries>,
    /// The cost of a reference, if it stands for an expression that upstream repeats.
    cost: Option<Cost>,
}

/// Estimates the cost of a checked expression.
pub(crate) fn estimate(env: &Env, checked: &Checked) -> Cost {
    let mut estimator = Estimator {
        env,
        checked,
        paths: HashMap::new(),
        sizes: HashMap::new(),
        entries: HashMap::new(),
        locals: Vec::new(),
    };
    estimator.cost(&checked.expr)
}

struct Estimator<'a> {
    env: &'a Env,
    checked: &'a Checked,
    /// The path of each node's value within the variable declarations.
    paths: HashMap<u32, Vec<Str>>,
    sizes: HashMap<u32, Cost>,
    entries: HashMap<u32, Entries>,
    locals: Vec<Local>,
}

impl Estimator<'_> {
    fn cost(&mut self, expr: &Expr) -> Cost {
        match &expr.kind {
            ExprKind::Literal(_) => Cost::fixed(0),
            ExprKind::Ident(name) => {
                let path = self.local(name).map_or_else(|| vec![name.clone()], |l| l.path.clone());
                self.paths.insert(expr.id, path);
                self.local(name).and_then(|local| local.cost).unwrap_or(Cost::fixed(1))
            }
            ExprKind::Select(select) => self.select(expr, select),
            ExprKind::Call(call) => self.call(expr, call),
            ExprKind::List(items) => {
                let mut sum = Cost::fixed(LIST);
                let mut value = if items.is_empty() { Cost::fixed(0) } else { Cost { min: u64::MAX, max: 0 } };
                for item in items {
                    sum = sum.plus(self.cost(&item.value));
                    value = value.or(self.size_or_unknown(&item.value));
                }
                self.entries.insert(expr.id, Entries { map: false, key: Cost::fixed(1), value });
                sum
            }
            ExprKind::Map(entries) => {
                let mut sum = Cost::fixed(MAP);
                let empty = if entries.is_empty() { Cost::fixed(0) } else { Cost { min: u64::MAX, max: 0 } };
                let (mut key, mut value) = (empty, empty);
                for entry in entries {
                    sum = sum.plus(self.cost(&entry.key)).plus(self.cost(&entry.value));
                    key = key.or(self.size_or_unknown(&entry.key));
                    value = value.or(self.size_or_unknown(&entry.value));
                }
                self.entries.insert(expr.id, Entries { map: true, key, value });
                sum
            }
            ExprKind::Struct(made) => {
                made.fields.iter().fold(Cost::fixed(STRUCT), |sum, f| sum.plus(self.cost(&f.value)))
            }
            ExprKind::Fold(fold) if fold.is_bind() => self.bind(expr, fold),
            ExprKind::Fold(fold) => self.fold(expr, fold),
        }
    }

    fn local(&self, name: &str) -> Option<&Local> {
        self.locals.iter().rev().find(|l| l.name == name)
    }

    fn path(&self, expr: &Expr) -> Vec<Str> {
        if let ExprKind::Ident(name) = &expr.kind
            && let Some(local) = self.local(name)
        {
            return local.path.clone();
        }
        self.paths.get(&expr.id).cloned().unwrap_or_default()
    }

    fn below(&self, expr: &Expr, step: &str) -> Vec<Str> {
        let mut path = self.path(expr);
        path.push(step.into());
        path
    }

    /// Returns the declared size at a path.
    fn declared(&self, path: &[Str]) -> Option<Cost> {
        let (variable, below) = path.split_first()?;
        let decl = self.env.decl(variable)?.at_with(below, !self.env.has_unsized_entries)?;
        Some(Cost { min: 0, max: decl.max_elements })
    }

    fn size(&mut self, expr: &Expr) -> Option<Cost> {
        if let Some(size) = self.sizes.get(&expr.id) {
            return Some(*size);
        }
        if let Some(size) = literal_size(expr) {
            return Some(Cost::fixed(size));
        }
        if let Some(size) = self.declared(&self.path(expr)) {
            self.sizes.insert(expr.id, size);
            return Some(size);
        }
        if is_scalar(self.checked.type_of(expr)) {
            return Some(Cost::fixed(1));
        }
        match &expr.kind {
            ExprKind::Ident(name) => self.local(name)?.size,
            _ => None,
        }
    }

    fn size_or_unknown(&mut self, expr: &Expr) -> Cost {
        self.size(expr).unwrap_or(Cost::UNKNOWN)
    }

    fn entries(&self, expr: &Expr) -> Option<Entries> {
        if let Some(entries) = self.entries.get(&expr.id) {
            return Some(*entries);
        }
        match &expr.kind {
            ExprKind::Ident(name) => self.local(name)?.entries,
            _ => None,
        }
    }

    fn copy_sizes(&mut self, to: &Expr, from: &Expr) {
        if let Some(size) = self.size(from) {
            self.sizes.insert(to.id, size);
        }
        if let Some(entries) = self.entries(from) {
            self.entries.insert(to.id, entries);
        }
    }

    fn bind(&mut self, expr: &Expr, fold: &Fold) -> Cost {
        let value = self.cost(&fold.init);
        let is_repeated = fold.accu == OPT_MAP_TARGET;
        let mut sum = if is_repeated { Cost::default() } else { self.cost(&fold.range).plus(value) };
        self.push_accumulator(fold, is_repeated.then_some(value));
        sum = sum.plus(self.cost(&fold.result));
        self.locals.pop();
        self.copy_sizes(expr, &fold.result);
        sum
    }

    fn push_accumulator(&mut self, fold: &Fold, cost: Option<Cost>) {
        let local = Local {
            name: fold.accu.clone(),
            path: self.path(&fold.init),
            size: self.size(&fold.init),
            entries: self.entries(&fold.init),
            cost,
        };
        self.locals.push(local);
    }

    fn fold(&mut self, expr: &Expr, fold: &Fold) -> Cost {
        let mut sum = self.cost(&fold.range).plus(self.cost(&fold.init));
        self.push_accumulator(fold, None);
        let over = self.entries(&fold.range);
        let list = over.map_or(matches!(self.checked.type_of(&fold.range), Type::List(_)), |e| !e.map);
        let (key, value) = (over.map(|e| e.key), over.map(|e| e.value));
        let vars = match (&fold.var2, list) {
            (Some(second), true) => vec![(&fold.var, "@indices", key), (second, "@items", value)],
            (Some(second), false) => vec![(&fold.var, "@keys", key), (second, "@values", value)],
            (None, true) => vec![(&fold.var, "@items", value)],
            (None, false) => vec![(&fold.var, "@keys", key)],
        };
        let depth = self.locals.len();
        for (name, step, size) in vars {
            let path = self.below(&fold.range, step);
            self.locals.push(Local { name: name.clone(), path, size, ..Local::default() });
        }
        let each = self.cost(&fold.condition).plus(self.cost(&fold.step));
        self.locals.truncate(depth);
        sum = sum.plus(self.cost(&fold.result));
        self.locals.pop();
        let count = self.size_or_unknown(&fold.range);
        match &fold.init.kind {
            ExprKind::Literal(_) => {
                if let Some(size) = self.size(&fold.init) {
                    self.sizes.insert(expr.id, size);
                }
            }
            ExprKind::List(_) | ExprKind::Map(_) => {
                self.sizes.insert(expr.id, count);
                if let Some(entries) = self.entries(&fold.step) {
                    self.entries.insert(expr.id, entries);
                }
            }
            _ => {}
        }
        sum.plus(count.times(each))
    }

    fn call(&mut self, expr: &Expr, call: &Call) -> Cost {
        if call.function == "dyn" && call.args.len() == 1 {
            let cost = self.cost(&call.args[0]).plus(Cost::fixed(1));
            self.copy_sizes(expr, &call.args[0]);
            return cost;
        }
        let args: Vec<Cost> = call.args.iter().map(|a| self.cost(a)).collect();
        let target = call.target.as_ref().map(|t| self.cost(t)).unwrap_or_default();
        let ids: Vec<&str> = match call.function.as_str() {
            operator::AND => vec!["logical_and"],
            operator::OR => vec!["logical_or"],
            operator::CONDITIONAL => vec!["conditional"],
            operator::NOT_STRICTLY_FALSE => vec!["not_strictly_false"],
            operator::OPT_SELECT => vec!["select_optional_field"],
            _ => self.checked.overloads(expr).iter().map(|o| o.id).collect(),
        };
        let mut most = Cost { min: u64::MAX, max: 0 };
        let mut size: Option<Cost> = None;
        for id in &ids {
            let (cost, result) = self.overload(expr, call, id, &args);
            most = most.or(cost);
            if let Some(result) = result {
                size = Some(size.map_or(result, |s| s.or(result)));
            }
            if let ("index_list" | "index_map", Some(of)) = (*id, call.args.first()) {
                size = self.entries(of).map(|e| e.value);
                let path = self.below(of, if *id == "index_list" { "@items" } else { "@values" });
                self.paths.insert(expr.id, path);
            }
            if size.is_none() {
                size = self.size(expr);
            }
        }
        if ids.is_empty() {
            return Cost::fixed(0);
        }
        if let Some(size) = size {
            self.sizes.insert(expr.id, size);
        }
        target.plus(most)
    }

    /// Estimates an overload's cost, including its arguments, and its result size if known.
    fn overload(&mut self, expr: &Expr, call: &Call, id: &str, args: &[Cost]) -> (Cost, Option<Cost>) {
        let sum = args.iter().fold(Cost::default(), |sum, a| sum.plus(*a));
        if let Some((cost, size)) = self.of_extension(call, id).or_else(|| self.of_kubernetes(call, id)) {
            return (cost.plus(sum), size);
        }
        let sizes: Vec<Cost> = call.args.iter().map(|a| self.size_or_unknown(a)).collect();
        let target = call.target.as_ref().map(|t| self.size_or_unknown(t));
        let (cost, size) = match (id, target, &sizes[..]) {
            ("string_format", Some(form), _) => (form.scaled(CHARACTER), None),
            ("string_to_bytes", _, [s]) => {
                (s.scaled(CHARACTER), Some(Cost { min: s.min, max: s.max.saturating_mul(4) }))
            }
            ("bytes_to_string", _, [s]) => (s.scaled(CHARACTER), Some(Cost { min: s.min / 4, max: s.max })),
            ("strings_quote", _, [s]) => {
                let size = Cost { min: s.min.saturating_add(2), max: s.max.saturating_mul(2).saturating_add(2) };
                (s.scaled(CHARACTER), Some(size))
            }
            ("starts_with_string" | "ends_with_string", _, [s]) => (s.scaled(CHARACTER), None),
            ("in_list", _, [_, list]) => (*list, None),
            ("matches_string", Some(text), [pattern]) => (matching(text, *pattern), None),
            ("matches", None, [text, pattern]) if Change::CELStringCosts.applies() => (matching(*text, *pattern), None),
            ("contains_string", Some(text), [part]) => (text.scaled(CHARACTER).times(part.scaled(CHARACTER)), None),
            ("logical_and" | "logical_or", ..) => return (Cost { min: args[0].min, max: sum.max }, None),
            ("conditional", _, [_, yes, no]) => {
                if let (Some(a), Some(b)) = (self.entries(&call.args[1]), self.entries(&call.args[2])) {
                    self.entries.insert(expr.id, a.or(b));
                }
                return (args[0].plus(args[1].or(args[2])), Some(yes.or(*no)));
            }
            ("add_string" | "add_bytes" | "add_list", _, [left, right]) => {
                if let (Some(a), Some(b)) = (self.entries(&call.args[0]), self.entries(&call.args[1])) {
                    self.entries.insert(expr.id, a.or(b));
                }
                let size = left.plus(*right);
                (if id == "add_list" { Cost::fixed(1) } else { size.scaled(CHARACTER) }, Some(size))
            }
            (_, _, [left, right]) if compares_sizes(id) => {
                let max = left.max.min(right.max);
                (Cost { min: u64::from(max > 0), max }.scaled(CHARACTER), None)
            }
            _ => (Cost::fixed(1), None),
        };
        (cost.plus(sum), size)
    }
}

fn matching(text: Cost, pattern: Cost) -> Cost {
    text.plus(Cost::fixed(1)).scaled(CHARACTER).times(pattern.scaled(PATTERN_CHARACTER))
}

/// Returns whether a comparison's cost depends on operand sizes.
pub(crate) fn compares_sizes(id: &str) -> bool {
    matches!(id, "equals" | "not_equals")
        || ["less_", "greater_"].iter().any(|p| id.starts_with(p))
            && ["string", "bytes"].iter().any(|s| id.ends_with(s))
}

fn literal_size(expr: &Expr) -> Option<u64> {
    Some(match &expr.kind {
        ExprKind::Literal(Literal::String(s)) => s.chars().count() as u64,
        ExprKind::Literal(Literal::Bytes(b)) => b.len() as u64,
        ExprKind::Literal(_) => 1,
        ExprKind::List(items) => items.len() as u64,
        ExprKind::Map(entries) => entries.len() as u64,
        _ => return None,
    })
}

fn is_scalar(of: &Type) -> bool {
    match of {
        Type::Bool | Type::Double | Type::Duration | Type::Int | Type::Timestamp | Type::Uint => true,
        Type::Type(_) => Change::CELTypeAndURLSizes.applies(),
        other => other.optional_of().is_some_and(is_scalar),
    }
}
