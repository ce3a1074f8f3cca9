//! `includes`: whether a list has a value, or anything else equals it.

use std::sync::LazyLock;

use super::{Call, Function, Overload, args};
use crate::{
    types::Type,
    value::{Error, Result, Value},
};

/// The maximum number of values per device, which bounds the cost of a call.
pub(crate) const MAX_VALUES: u64 = 48;

/// The ID of the overload for lists of any length.
pub(crate) const GENERAL: &str = "list_includes_dyn_dyn";

/// Returns the function in its first form, which only device selectors have.
pub(crate) fn function() -> &'static Function {
    static INCLUDES: LazyLock<Function> = LazyLock::new(|| declared("dra_includes_dyn_dyn", attribute_includes));
    &INCLUDES
}

/// Returns the function for lists of any length.
pub(crate) fn general() -> &'static Function {
    static INCLUDES: LazyLock<Function> = LazyLock::new(|| declared(GENERAL, includes));
    &INCLUDES
}

fn declared(id: &'static str, call: Call) -> Function {
    Function {
        overloads: vec![Overload { id, member: true, args: vec![Type::Dyn, Type::Dyn], result: Type::Bool, call }],
    }
}

fn attribute_includes(args: &[Value]) -> Result {
    if args.first().is_some_and(|of| of.items().is_some() && of.size() > Some(MAX_VALUES)) {
        return Err(Error::Failed(format!(
            "'includes' function cannot be applied to lists longer than {MAX_VALUES} values"
        )));
    }
    includes(args)
}

fn includes(args: &[Value]) -> Result {
    args!(args, of, wanted => Ok(Value::Bool(match of.items() {
        Some(items) => items.flatten().any(|item| item.equals(wanted)),
        None => of.equals(wanted),
    })))
}
