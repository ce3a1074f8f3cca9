//! Field selections, indexes and presence tests: `a.b[c]`, `a.?b[c]`, `has(a.b)`.

use super::{Machine, Plan};
use crate::value::{Error, Key, Result, Value};

/// A chain of selections and indexes on one operand.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    pub(super) of: Plan,
    pub(super) steps: Vec<Step>,
    /// Whether the result is only whether the last step finds a value.
    pub(super) test: bool,
}

/// A selection or index.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// The field name, key or position.
    pub(super) by: Plan,
    /// Whether this step, and so every later one, yields an empty optional in place of an error if it finds nothing.
    pub(super) optional: bool,
}

impl Machine<'_> {
    /// Evaluates a chain. Each step costs 1, except an optional one that finds nothing.
    pub(super) fn access(&mut self, access: &Access) -> Result {
        let absent = || Ok(if access.test { Value::Bool(false) } else { Value::none() });
        let (mut steps, mut optional) = (&access.steps[..], false);
        let mut here = match self.lazy_member(access) {
            Some((_, _, has)) if access.test && steps.len() == 1 => return self.charge(1).map(|()| Value::Bool(has)),
            Some((_, _, false)) if steps[0].optional => return absent(),
            Some((place, name, _)) => {
                (optional, steps) = (steps[0].optional, &steps[1..]);
                self.charge(1)?;
                self.variables.member(place, name).unwrap_or_else(|| self.member_of_value(place, name))?
            }
            None => match self.operand(&access.of)? {
                Value::Optional(None) => return absent(),
                Value::Optional(Some(inner)) => {
                    optional = true;
                    inner.as_ref().clone()
                }
                plain => plain,
            },
        };
        for (i, step) in steps.iter().enumerate() {
            optional |= step.optional;
            let by = match &step.by {
                Plan::Constant(name) => name,
                computed => &self.operand(computed)?,
            };
            let found = find(&here, by);
            let is_test = access.test && i + 1 == steps.len();
            self.charge(u64::from(is_test || !optional || matches!(found, Ok(Some(_)))))?;
            here = match found? {
                found if is_test => return Ok(Value::Bool(found.is_some())),
                Some(value) => value,
                None if optional => return absent(),
                None if here.items().is_some() => {
                    return Err(Error::Failed(format!("index out of bounds: {}", by.shown())));
                }
                None => return Err(Error::no_key(by.shown())),
            };
        }
        Ok(if optional { Value::some(here) } else { here })
    }

    /// Returns the variable and the name that a chain starts with, and whether there is such a member, if the variable
    /// supplies its members one by one.
    fn lazy_member<'p>(&self, access: &'p Access) -> Option<(usize, &'p str, bool)> {
        let (Plan::Variable(place), Plan::Constant(Value::String(name))) = (&access.of, &access.steps.first()?.by)
        else {
            return None;
        };
        Some((*place, name, self.variables.has_member(*place, name)?))
    }

    fn member_of_value(&self, place: usize, name: &str) -> Result {
        find(&self.variables.value(place)?, &Value::string(name))?.ok_or_else(|| Error::no_key(name))
    }
}

/// Looks up an item, entry or field. Null and scalars have none.
fn find(of: &Value, by: &Value) -> Result<Option<Value>> {
    if of.items().is_some() {
        return usize::try_from(position(by)?).ok().and_then(|i| of.item(i)).transpose();
    }
    match (of, by) {
        (Value::Data(data), Value::String(name)) => data.entry(name).transpose(),
        (Value::Opaque(opaque), Value::String(name)) => opaque.member(name).transpose(),
        (_, Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::Double(_) | Value::String(_)) => {
            Key::of(by).ok().and_then(|key| of.entry(&key)).transpose()
        }
        _ => Err(Error::Failed(format!("invalid qualifier type: {}", by.type_name()))),
    }
}

/// Converts a whole number of any type to a list index.
fn position(index: &Value) -> Result<i64> {
    let unsupported = || Error::Failed(format!("unsupported index value {} in list", index.shown()));
    match index {
        Value::Int(i) => Ok(*i),
        Value::Uint(u) => i64::try_from(*u).map_err(|_| unsupported()),
        Value::Double(d) if d.fract() == 0.0 => Ok(*d as i64),
        Value::Double(_) => Err(unsupported()),
        other => Err(Error::Failed(format!("unsupported index type '{}' in list", other.type_name()))),
    }
}
