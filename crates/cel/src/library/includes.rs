//! `includes`: whether a device attribute, be it a list or a single value, has a value.

use std::sync::LazyLock;

use super::{Function, Overload, args, lists::items};
use crate::{
    types::Type,
    value::{Error, Result, Value},
};

/// The maximum number of values per device, which bounds the cost of a call.
pub(crate) const MAX_VALUES: u64 = 48;

/// Returns the function, which is available only to device selectors.
pub(crate) fn function() -> &'static Function {
    static INCLUDES: LazyLock<Function> = LazyLock::new(|| Function {
        overloads: vec![Overload {
            id: "dra_includes_dyn_dyn",
            member: true,
            args: vec![Type::Dyn, Type::Dyn],
            result: Type::Bool,
            call: |a| args!(a, attribute, wanted => includes(attribute, wanted)),
        }],
    });
    &INCLUDES
}

fn includes(attribute: &Value, wanted: &Value) -> Result {
    let Ok(values) = items(attribute) else { return Ok(Value::Bool(attribute.equals(wanted))) };
    if values.len() as u64 > MAX_VALUES {
        return Err(Error::Failed(format!(
            "'includes' function cannot be applied to lists longer than {MAX_VALUES} values"
        )));
    }
    Ok(Value::Bool(values.iter().any(|value| value.equals(wanted))))
}
