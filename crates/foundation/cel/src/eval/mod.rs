//! Evaluates compiled expressions and tracks their cost.

mod access;
mod charge;
mod dispatch;
mod plan;

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{Str, compatibility::Change};
use charge::{COPY, FREE_WORK, WORK_PER_COST};
pub(crate) use plan::Plan;
use plan::{Calling, Folding};

use crate::{
    cost::{LIST, MAP, STRUCT},
    library::{regex, standard, well_known},
    value::{Error, Key, Result, Value},
};

/// The values of an environment's variables.
pub trait Variables {
    /// Returns the value of the variable at this index.
    fn value(&self, place: usize) -> Result;

    /// Returns a variable's member without building the whole value, if [`Variables::has_member`] answers for it.
    /// `None` falls back to the value.
    fn member(&self, _place: usize, _name: &str) -> Option<Result> {
        None
    }

    /// Returns whether a variable has a member. `None` falls back to the value.
    fn has_member(&self, _place: usize, _name: &str) -> Option<bool> {
        None
    }
}

impl Variables for [Value] {
    fn value(&self, place: usize) -> Result {
        self.get(place).cloned().ok_or_else(|| Error::new("no such attribute"))
    }
}

/// Evaluates a plan and returns the result and cost. Fails as soon as the cost exceeds `limit`.
pub(crate) fn run(plan: &Plan, variables: &(impl Variables + ?Sized), limit: u64) -> (Result, u64) {
    let mut machine = Machine { variables: &Given(variables), locals: Vec::new(), spent: 0, work: 0, limit };
    let result = machine.run(plan);
    (result, machine.spent)
}

/// A sized wrapper around possibly unsized variables.
struct Given<'a, V: ?Sized>(&'a V);

impl<V: Variables + ?Sized> Variables for Given<'_, V> {
    fn value(&self, place: usize) -> Result {
        self.0.value(place)
    }

    fn member(&self, place: usize, name: &str) -> Option<Result> {
        self.0.member(place, name)
    }

    fn has_member(&self, place: usize, name: &str) -> Option<bool> {
        self.0.has_member(place, name)
    }
}

struct Machine<'a> {
    variables: &'a dyn Variables,
    /// The variables of active macros, innermost last. An accumulator can hold an error that a later step absorbs.
    locals: Vec<Result>,
    spent: u64,
    /// The work that upstream's costs leave out.
    work: u64,
    limit: u64,
}

impl Machine<'_> {
    fn charge(&mut self, cost: u64) -> Result<()> {
        self.spent = self.spent.saturating_add(cost);
        if self.spent > self.limit { Err(Error::CostLimit) } else { Ok(()) }
    }

    /// Counts work, and charges for it beyond the free amount.
    fn work(&mut self, work: u64) -> Result<()> {
        let cost = |work: u64| work.saturating_sub(FREE_WORK) / WORK_PER_COST;
        let before = cost(self.work);
        self.work = self.work.saturating_add(work);
        self.charge(cost(self.work) - before)
    }

    /// Returns an amount of work beyond which the limit is certain to be exceeded.
    fn affordable(&self) -> u64 {
        let left = self.limit.saturating_sub(self.spent).saturating_add(1);
        left.saturating_mul(WORK_PER_COST).saturating_add(FREE_WORK)
    }

    /// Evaluates a node. A reference to a variable, or a chain of selections as a whole, costs 1.
    fn run(&mut self, plan: &Plan) -> Result {
        match plan {
            Plan::Variable(_) | Plan::Local(_) => self.charge(1)?,
            Plan::Access(access) if !access.test && !matches!(access.of, Plan::Conditional(_)) => self.charge(1)?,
            _ => {}
        }
        self.operand(plan)
    }

    /// Evaluates a node where a reference is free: in a chain of selections, or as a branch of a conditional.
    fn operand(&mut self, plan: &Plan) -> Result {
        match plan {
            Plan::Constant(value) => Ok(value.clone()),
            Plan::Variable(place) => self.variables.value(*place),
            Plan::Local(place) => self.locals[*place].clone(),
            Plan::Access(access) => self.access(access),
            Plan::Logical { decides, sides } => self.logical(*decides, sides),
            Plan::Conditional(parts) => match self.run(&parts[0])? {
                Value::Bool(yes) => self.operand(&parts[if yes { 1 } else { 2 }]),
                _ => Err(Error::no_overload()),
            },
            Plan::NotStrictlyFalse(of) => {
                let is_false = matches!(self.run(of), Ok(Value::Bool(false)));
                self.charge(1).map(|()| Value::Bool(!is_false))
            }
            Plan::Otherwise { unwraps, sides } => self.otherwise(*unwraps, sides),
            Plan::Among(wanted, set) => {
                Ok(Value::Bool(Key::of(&self.run(wanted)?).is_ok_and(|key| set.contains(&key.signed()))))
            }
            Plan::Call(calling) => self.call(calling),
            Plan::List(items) => self.list(items),
            Plan::Map(entries) => self.map(entries),
            Plan::Struct(name, fields) => self.structure(name, fields),
            Plan::Append { accu, item } => self.append(*accu, item),
            Plan::Insert { accu, entry } => self.insert(*accu, entry),
            Plan::Fold(folding) => self.fold(folding),
            Plan::Bind(bound) => self.bind(bound),
        }
    }

    /// Binds a value. Its error counts only where the name is used.
    fn bind(&mut self, [value, within]: &[Plan; 2]) -> Result {
        let value = self.run(value);
        self.charge(0)?;
        self.locals.push(value);
        let result = self.run(within);
        self.locals.pop();
        result
    }

    /// Evaluates `&&` or `||`. A decisive operand absorbs the other's error.
    fn logical(&mut self, decides: bool, sides: &[Plan; 2]) -> Result {
        let left = self.run(&sides[0]);
        match left {
            Ok(Value::Bool(b)) if b == decides => return left,
            Err(Error::CostLimit) => return left,
            _ => {}
        }
        let right = self.run(&sides[1]);
        match (&left, &right) {
            (_, Ok(Value::Bool(b))) if *b == decides => right,
            (_, Err(Error::CostLimit)) => right,
            (Err(_), _) => left,
            (_, Err(_)) => right,
            (Ok(Value::Bool(_)), Ok(Value::Bool(_))) => Ok(Value::Bool(!decides)),
            _ => Err(Error::no_overload()),
        }
    }

    fn otherwise(&mut self, unwraps: bool, sides: &[Plan; 2]) -> Result {
        match self.run(&sides[0])? {
            Value::Optional(None) => self.run(&sides[1]),
            Value::Optional(Some(value)) if unwraps => Ok(value.as_ref().clone()),
            first if matches!(first, Value::Optional(_)) || !Change::CELCheckedArguments.applies() => Ok(first),
            _ => Err(Error::no_overload()),
        }
    }

    /// Evaluates a call, which is paid for before it runs.
    fn call(&mut self, calling: &Calling) -> Result {
        let args: &[Value] = match &calling.args[..] {
            [only] => &[self.run(only)?],
            [left, right] => &[self.run(left)?, self.run(right)?],
            all => &all.iter().map(|arg| self.run(arg)).collect::<Result<Vec<_>>>()?,
        };
        self.work(charge::work(&calling.function, args, self.affordable()))?;
        self.charge(charge::cost(&calling.function, calling.priced_as, args))?;
        match &calling.regex {
            Some(regex) => regex::with(regex, &calling.function, args),
            None => calling.apply(calling.choose(args)?, args),
        }
    }

    fn list(&mut self, items: &[(Plan, bool)]) -> Result {
        let mut list = Vec::with_capacity(items.len());
        for (item, optional) in items {
            list.extend(given(self.run(item)?, *optional, || "list element".into())?);
        }
        self.charge(LIST)?;
        Ok(Value::list(list))
    }

    /// Builds a map. Of entries with the same key, the last counts.
    fn map(&mut self, entries: &[(Plan, Plan, bool)]) -> Result {
        let mut map = BTreeMap::new();
        for (key, value, optional) in entries {
            let key = Key::of(&self.run(key)?)?;
            match given(self.run(value)?, *optional, || format!("entry '{key}'"))? {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
        self.charge(MAP)?;
        Ok(Value::Map(Arc::new(map)))
    }

    fn structure(&mut self, name: &Str, fields: &[(Str, Plan, bool)]) -> Result {
        let mut made = BTreeMap::new();
        for (field, value, optional) in fields {
            if let Some(value) = given(self.run(value)?, *optional, || format!("entry '{field}'"))? {
                made.insert(field.clone(), value);
            }
        }
        self.charge(STRUCT)?;
        let message = name.trim_start_matches('.');
        if well_known::message(message).is_some() {
            let most = self.affordable();
            self.work(made.values().map(|value| value.weight(u64::MAX, most)).sum::<u64>().saturating_mul(COPY))?;
        }
        well_known::value(message, &made).unwrap_or_else(|| Ok(Value::Struct(Arc::new((name.clone(), made)))))
    }

    /// Appends an item to the accumulator, moving it out to avoid a copy.
    fn append(&mut self, accu: usize, item: &Plan) -> Result {
        self.charge(if matches!(item, Plan::Constant(_)) { 2 } else { LIST + 2 })?;
        let item = self.run(item)?;
        match self.taken(accu)? {
            Value::List(mut list) => {
                Arc::make_mut(&mut list).push(item);
                Ok(Value::List(list))
            }
            _ => Err(Error::no_overload()),
        }
    }

    /// Takes the accumulator, which is about to be replaced.
    fn taken(&mut self, accu: usize) -> Result {
        std::mem::replace(&mut self.locals[accu], Ok(Value::Null))
    }

    fn insert(&mut self, accu: usize, entry: &[Plan]) -> Result {
        let mut args = Vec::with_capacity(2);
        for part in entry {
            args.push(self.run(part)?);
        }
        self.charge(2)?;
        if let [entries] = &args[..] {
            self.work(entries.size().unwrap_or(0).saturating_mul(WORK_PER_COST / 10))?;
        }
        standard::map_insert(self.taken(accu)?, &args)
    }

    fn fold(&mut self, folding: &Folding) -> Result {
        let range = self.run(&folding.range)?;
        let accu = self.run(&folding.init)?;
        let depth = self.locals.len();
        self.locals.push(Ok(accu));
        let result = self.steps(folding, &range, depth);
        self.locals.truncate(depth + 1);
        let result = result.and_then(|()| self.run(&folding.result));
        self.locals.truncate(depth);
        result
    }

    fn steps(&mut self, folding: &Folding, range: &Value, accu: usize) -> Result<()> {
        if let Some(items) = range.items() {
            for (i, item) in items.enumerate() {
                let vars = if folding.two { [Some(Ok(Value::Int(i as i64))), Some(item)] } else { [Some(item), None] };
                if !self.step(folding, vars, accu)? {
                    break;
                }
            }
            return Ok(());
        }
        let keys = range.keys().ok_or_else(|| not_iterable(range, folding.two))?;
        self.work(keys.len() as u64)?;
        for key in keys {
            let value = folding.two.then(|| range.entry(&key)).flatten();
            if !self.step(folding, [Some(Ok(key.value())), value], accu)? {
                break;
            }
        }
        Ok(())
    }

    /// Runs one iteration and returns whether to continue. A variable's error counts only where it is used.
    fn step(&mut self, folding: &Folding, vars: [Option<Result>; 2], accu: usize) -> Result<bool> {
        let before = self.spent;
        self.locals.extend(vars.into_iter().flatten());
        let next = match self.run(&folding.condition) {
            Ok(Value::Bool(false)) => None,
            Ok(_) => Some(self.run(&folding.step)),
            Err(e) => Some(Err(e)),
        };
        self.locals.truncate(accu + 1);
        if self.spent == before {
            self.work(WORK_PER_COST / 10)?;
        }
        match next {
            None => Ok(false),
            Some(Err(Error::CostLimit)) => Err(Error::CostLimit),
            Some(next) => {
                // An error can be absorbed only if the condition reads the accumulator.
                let goes_on = next.is_ok() || !matches!(folding.condition, Plan::Constant(_));
                self.locals[accu] = next;
                Ok(goes_on)
            }
        }
    }
}

/// Unwraps an element that is marked optional and so may be omitted. `what` describes it in errors.
fn given(value: Value, optional: bool, what: impl FnOnce() -> String) -> Result<Option<Value>> {
    match (optional, value) {
        (false, value) => Ok(Some(value)),
        (true, Value::Optional(inner)) => Ok(inner.map(|v| v.as_ref().clone())),
        (true, other) => Err(Error::Failed(format!(
            "cannot initialize optional {} from non-optional value {}",
            what(),
            other.shown()
        ))),
    }
}

/// Returns the error for a macro over a value that is neither a list nor a map. It names the Go type.
fn not_iterable(range: &Value, two: bool) -> Error {
    let name = match range {
        Value::Null => "types.Null",
        Value::Bool(_) => "types.Bool",
        Value::Int(_) => "types.Int",
        Value::Uint(_) => "types.Uint",
        Value::Double(_) => "types.Double",
        Value::String(_) => "types.String",
        Value::Bytes(_) => "types.Bytes",
        Value::Optional(_) => "*types.Optional",
        _ => return Error::no_overload(),
    };
    Error::Failed(match two {
        true => format!("unsupported comprehension range type: {name}"),
        false => format!("got '{name}', expected iterable type"),
    })
}
