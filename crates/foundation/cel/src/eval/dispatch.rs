//! Chooses among a call's overloads by the values of its arguments.

use super::plan::Calling;
use crate::{
    library::{self, Overload},
    syntax::ast::operator,
    types::Type,
    value::{Error, Result, Value},
};

impl Calling {
    /// Returns the overload for these arguments. A sole candidate rejects wrong arguments itself.
    pub(super) fn choose(&self, args: &[Value]) -> Result<&'static Overload> {
        match &self.overloads[..] {
            [only] => Ok(only),
            several => several.iter().copied().find(|o| takes(o, args)).ok_or_else(|| self.mismatch(args)),
        }
    }

    /// Calls an overload.
    pub(super) fn apply(&self, overload: &Overload, args: &[Value]) -> Result {
        (overload.call)(args).map_err(|error| match error == Error::no_overload() && !takes(overload, args) {
            true => self.mismatch(args),
            false => error,
        })
    }

    /// Returns the error for arguments that no overload takes. Operators, and the functions that are as basic, name at
    /// most themselves.
    fn mismatch(&self, args: &[Value]) -> Error {
        let name = self.function.as_str();
        if matches!(name, operator::IN | operator::NOT | "contains" | "startsWith" | "endsWith") {
            return Error::no_overload();
        }
        if name.starts_with(char::is_alphabetic) && !matches!(name, "size" | "matches") {
            let types: Vec<String> = args.iter().map(Value::type_name).collect();
            return Error::Failed(format!("no such overload: {name}({})", types.join(", ")));
        }
        let overloads = library::function(name).map_or(&[][..], |function| &function.overloads);
        let has_methods = matches!(args[0], Value::String(_) | Value::Duration(_) | Value::Timestamp(_));
        if has_methods || overloads.iter().any(|overload| args[0].is_a(&overload.args[0])) {
            return Error::no_overload();
        }
        Error::Failed(format!("no such overload: {name}"))
    }
}

/// Returns whether the arguments have an overload's types. A list is judged by its first item.
fn takes(overload: &Overload, args: &[Value]) -> bool {
    overload.args.iter().zip(args).all(|(wanted, arg)| {
        arg.is_a(wanted)
            && match wanted {
                Type::List(item) if !matches!(**item, Type::Param(_) | Type::Dyn) => {
                    arg.item(0).and_then(Result::ok).is_none_or(|first| first.is_a(item))
                }
                _ => true,
            }
    })
}
