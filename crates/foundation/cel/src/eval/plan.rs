//! The evaluation plan: the syntax tree with names resolved.

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::{Str, compatibility::Change, schema::pattern::Regex};

use super::access::{Access, Step};
use crate::{
    check::{Checked, Reference},
    library::Overload,
    syntax::ast::{Call, Expr, ExprKind, Fold, Literal, operator},
    value::{Key, Value},
};

/// The functions that convert a value's type.
const CONVERSIONS: [&str; 10] =
    ["bool", "bytes", "double", "duration", "dyn", "int", "string", "timestamp", "type", "uint"];

/// A node in an evaluation plan.
#[derive(Clone, Debug)]
pub(crate) enum Plan {
    Constant(Value),
    Variable(usize),
    Local(usize),
    Access(Box<Access>),
    /// `&&` (`decides`: false) and `||` (true).
    Logical {
        decides: bool,
        sides: Box<[Plan; 2]>,
    },
    Conditional(Box<[Plan; 3]>),
    NotStrictlyFalse(Box<Plan>),
    /// `optional.or(other)` or `optional.orValue(other)` (`unwraps`). The second operand is used only if the first is
    /// empty.
    Otherwise {
        unwraps: bool,
        sides: Box<[Plan; 2]>,
    },
    Call(Box<Calling>),
    /// `value in [constants]`
    Among(Box<Plan>, BTreeSet<Key>),
    List(Vec<(Plan, bool)>),
    Map(Vec<(Plan, Plan, bool)>),
    Struct(Str, Vec<(Str, Plan, bool)>),
    /// `accu + [item]`
    Append {
        accu: usize,
        item: Box<Plan>,
    },
    /// `cel.@mapInsert(accu, entry)`
    Insert {
        accu: usize,
        entry: Vec<Plan>,
    },
    Fold(Box<Folding>),
    /// A bound value and the expression that uses it.
    Bind(Box<[Plan; 2]>),
}

#[derive(Clone, Debug)]
pub(crate) struct Calling {
    pub(super) function: Str,
    pub(super) overloads: Vec<&'static Overload>,
    pub(super) args: Vec<Plan>,
    /// The overload whose cost applies; empty if there are several candidates.
    pub(super) priced_as: &'static str,
    /// The constant pattern of `matches`, `find` or `findAll`.
    pub(super) regex: Option<Regex>,
}

#[derive(Clone, Debug)]
pub(crate) struct Folding {
    pub(super) range: Plan,
    /// Whether both the index (or key) and the value are bound.
    pub(super) two: bool,
    pub(super) init: Plan,
    pub(super) condition: Plan,
    pub(super) step: Plan,
    pub(super) result: Plan,
}

impl Plan {
    /// Plans a checked expression. Returns `Err` if a pattern does not compile or a constant does not convert.
    pub(crate) fn of(checked: &Checked) -> Result<Plan, String> {
        Planner { checked, locals: Vec::new() }.plan(&checked.expr)
    }

    /// Returns the node with one more selection or index.
    fn then(self, step: Step, test: bool) -> Plan {
        match self {
            Plan::Access(mut access) if !access.test => {
                access.steps.push(step);
                access.test = test;
                Plan::Access(access)
            }
            of => Plan::Access(Box::new(Access { of, steps: vec![step], test })),
        }
    }

    fn is_constant(&self) -> bool {
        matches!(self, Plan::Constant(_))
    }

    /// Evaluates a literal or conversion whose parts are constants. As upstream, it then costs nothing.
    fn folded(self) -> Result<Plan, String> {
        let evaluate = |plan: &Plan| super::run(plan, &[][..] as &[Value], u64::MAX).0.map(Plan::Constant);
        match &self {
            Plan::List(items) if items.iter().all(|(item, _)| item.is_constant()) => {
                Ok(evaluate(&self).unwrap_or(self))
            }
            Plan::Map(entries) if entries.iter().all(|(key, value, _)| key.is_constant() && value.is_constant()) => {
                Ok(evaluate(&self).unwrap_or(self))
            }
            Plan::Call(call)
                if CONVERSIONS.contains(&call.function.as_str()) && call.args.iter().all(Plan::is_constant) =>
            {
                evaluate(&self).map_err(|error| error.to_string())
            }
            _ => Ok(self),
        }
    }
}

struct Planner<'a> {
    checked: &'a Checked,
    /// The names of the macro variables in scope, innermost last.
    locals: Vec<Str>,
}

impl Planner<'_> {
    fn plan(&mut self, expr: &Expr) -> Result<Plan, String> {
        let plan = match &expr.kind {
            ExprKind::Literal(literal) => Plan::Constant(constant(literal)),
            ExprKind::Ident(name) => match &self.checked.refs[expr.id as usize] {
                Reference::Variable(place) => Plan::Variable(*place),
                Reference::Constant(value) => Plan::Constant(value.clone()),
                _ => Plan::Local(self.local(name)),
            },
            ExprKind::Select(select) => {
                let by = Plan::Constant(Value::String(select.field.clone()));
                self.plan(&select.operand)?.then(Step { by, optional: false }, select.test)
            }
            ExprKind::Call(call) => self.call(expr, call)?,
            ExprKind::List(items) => {
                Plan::List(items.iter().map(|i| Ok((self.plan(&i.value)?, i.optional))).collect::<Result<_, String>>()?)
            }
            ExprKind::Map(entries) => {
                let entry =
                    |e: &crate::syntax::ast::MapEntry| Ok((self.plan(&e.key)?, self.plan(&e.value)?, e.optional));
                Plan::Map(entries.iter().map(entry).collect::<Result<_, String>>()?)
            }
            ExprKind::Struct(made) => {
                let field = |f: &crate::syntax::ast::Member| Ok((f.name.clone(), self.plan(&f.value)?, f.optional));
                Plan::Struct(made.name.clone(), made.fields.iter().map(field).collect::<Result<_, String>>()?)
            }
            ExprKind::Fold(fold) => self.fold(fold)?,
        };
        plan.folded()
    }

    fn local(&self, name: &str) -> usize {
        self.locals.iter().rposition(|n| n == name).expect("the checker has found every name")
    }

    fn call(&mut self, expr: &Expr, call: &Call) -> Result<Plan, String> {
        if let Some(plan) = self.accumulate(call)? {
            return Ok(plan);
        }
        let args = call.target.iter().chain(&call.args).map(|a| self.plan(a)).collect::<Result<Vec<_>, _>>()?;
        let overloads = self.checked.overloads(expr);
        let regex = match (call.function.as_str(), args.get(1)) {
            ("matches" | "find" | "findAll", Some(Plan::Constant(Value::String(pattern)))) => {
                Some(Regex::new(pattern).map_err(|e| e.to_string())?)
            }
            _ => None,
        };
        let priced_as = match overloads {
            _ if matches!(call.function.as_str(), "startsWith" | "endsWith") && Change::CELStringCosts.applies() => {
                super::charge::AFFIX
            }
            _ if call.function == "matches" => "matches_string",
            [only] => only.id,
            _ => "",
        };
        let among = if priced_as == "in_list" { set_of(&args[1]) } else { None };
        let mut parts = args.into_iter();
        let mut next = || Box::new(parts.next().expect("operators have their operands"));
        if let Some(set) = among {
            return Ok(if set.is_empty() { Plan::Constant(Value::Bool(false)) } else { Plan::Among(next(), set) });
        }
        Ok(match call.function.as_str() {
            operator::AND => Plan::Logical { decides: false, sides: Box::new([*next(), *next()]) },
            operator::OR => Plan::Logical { decides: true, sides: Box::new([*next(), *next()]) },
            operator::CONDITIONAL => Plan::Conditional(Box::new([*next(), *next(), *next()])),
            operator::NOT_STRICTLY_FALSE => Plan::NotStrictlyFalse(next()),
            name @ ("or" | "orValue") if call.target.is_some() && call.args.len() == 1 => {
                Plan::Otherwise { unwraps: name == "orValue", sides: Box::new([*next(), *next()]) }
            }
            name @ (operator::INDEX | operator::OPT_INDEX | operator::OPT_SELECT) => {
                next().then(Step { by: *next(), optional: name != operator::INDEX }, false)
            }
            _ => {
                let (function, overloads) = (call.function.clone(), overloads.to_vec());
                Plan::Call(Box::new(Calling { function, overloads, args: parts.collect(), priced_as, regex }))
            }
        })
    }

    /// Plans the step of a macro that builds a list or map.
    fn accumulate(&mut self, call: &Call) -> Result<Option<Plan>, String> {
        let accu = match call.args.first().map(|a| &a.kind) {
            Some(ExprKind::Ident(name)) if name.starts_with('@') => self.local(name),
            _ => return Ok(None),
        };
        Ok(match (call.function.as_str(), &call.args[1..]) {
            (operator::ADD, [Expr { kind: ExprKind::List(items), .. }]) if items.len() == 1 && !items[0].optional => {
                Some(Plan::Append { accu, item: Box::new(self.plan(&items[0].value)?) })
            }
            ("cel.@mapInsert", entry) => {
                Some(Plan::Insert { accu, entry: entry.iter().map(|e| self.plan(e)).collect::<Result<_, _>>()? })
            }
            _ => None,
        })
    }

    fn fold(&mut self, fold: &Fold) -> Result<Plan, String> {
        let depth = self.locals.len();
        if fold.is_bind() {
            let value = self.plan(&fold.init)?;
            self.locals.push(fold.accu.clone());
            let within = self.plan(&fold.result)?;
            self.locals.truncate(depth);
            return Ok(Plan::Bind(Box::new([value, within])));
        }
        let range = self.plan(&fold.range)?;
        let init = self.plan(&fold.init)?;
        self.locals.push(fold.accu.clone());
        self.locals.push(fold.var.clone());
        self.locals.extend(fold.var2.clone());
        let condition = self.plan(&fold.condition)?;
        let step = self.plan(&fold.step)?;
        self.locals.truncate(depth + 1);
        let result = self.plan(&fold.result)?;
        self.locals.truncate(depth);
        Ok(Plan::Fold(Box::new(Folding { range, two: fold.var2.is_some(), init, condition, step, result })))
    }
}

/// Returns the items of a constant list, if all can be keys.
fn set_of(list: &Plan) -> Option<BTreeSet<Key>> {
    let Plan::Constant(Value::List(items)) = list else { return None };
    items.iter().map(|item| Key::of(item).ok().map(Key::signed)).collect()
}

fn constant(literal: &Literal) -> Value {
    match literal {
        Literal::Null => Value::Null,
        Literal::Bool(b) => Value::Bool(*b),
        Literal::Int(i) => Value::Int(*i),
        Literal::Uint(u) => Value::Uint(*u),
        Literal::Double(d) => Value::Double(*d),
        Literal::String(s) => Value::String(s.clone()),
        Literal::Bytes(b) => Value::Bytes(Arc::from(b.as_slice())),
    }
}
