//! Optional values (cel-go's optional types).

use super::{Library, args, lists::items, planned};
use crate::{
    syntax::ast::operator,
    types::Type,
    value::{Error, Result, Value},
};

const K: Type = Type::Param("K");
const V: Type = Type::Param("V");

pub(super) fn add(library: &mut Library) {
    let optional = || Type::optional(V);
    library.global("optional.of", "optional_of", &[V], optional(), |a| args!(a, v => Ok(Value::some(v.clone()))));
    library.global(
        "optional.ofNonZeroValue",
        "optional_ofNonZeroValue",
        &[V],
        optional(),
        |a| args!(a, v => Ok(if is_zero(v) { Value::none() } else { Value::some(v.clone()) })),
    );
    library.global("optional.none", "optional_none", &[], optional(), |_| Ok(Value::none()));
    library.member("value", "optional_value", &[optional()], V, |a| {
        args!(a, Value::Optional(o) => match o {
            Some(value) => Ok(value.as_ref().clone()),
            None => Err(Error::new("optional.none() dereference")),
        })
    });
    library.member(
        "hasValue",
        "optional_hasValue",
        &[optional()],
        Type::Bool,
        |a| args!(a, Value::Optional(o) => Ok(Value::Bool(o.is_some()))),
    );
    library.member("or", "optional_or_optional", &[optional(), optional()], optional(), planned);
    library.member("orValue", "optional_orValue_value", &[optional(), V], V, planned);
    library.global("optional.unwrap", "optional_unwrap", &[Type::list(optional())], Type::list(V), unwrap);
    library.member("unwrapOpt", "optional_unwrapOpt", &[Type::list(optional())], Type::list(V), unwrap);
    indexes(library);
}

fn indexes(library: &mut Library) {
    let list = || Type::list(V);
    let map = || Type::map(K, V);
    let optional = || Type::optional(V);
    let rows: [(&'static str, &'static str, Type, Type); 6] = [
        (operator::OPT_INDEX, "list_optindex_optional_int", list(), Type::Int),
        (operator::OPT_INDEX, "optional_list_optindex_optional_int", Type::optional(list()), Type::Int),
        (operator::OPT_INDEX, "map_optindex_optional_value", map(), K),
        (operator::OPT_INDEX, "optional_map_optindex_optional_value", Type::optional(map()), K),
        (operator::INDEX, "optional_list_index_int", Type::optional(list()), Type::Int),
        (operator::INDEX, "optional_map_index_value", Type::optional(map()), K),
    ];
    for (name, id, of, by) in rows {
        library.global(name, id, &[of, by], optional(), planned);
    }
}

/// Returns the values that a list of optionals holds.
fn unwrap(args: &[Value]) -> Result {
    let inner = |item: Value| match item {
        Value::Optional(inner) => inner.map(|value| Ok(value.as_ref().clone())),
        _ => Some(Err(Error::no_overload())),
    };
    args!(args, list => items(list)?.into_iter().filter_map(inner).collect::<Result<_>>().map(Value::list))
}

/// Returns whether a value is its type's zero value.
fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(b) => !b,
        Value::Int(i) => *i == 0,
        Value::Uint(u) => *u == 0,
        Value::Double(d) => *d == 0.0,
        Value::Duration(d) => *d == 0,
        Value::Timestamp(t) => *t == apimachinery::meta::Timestamp::ZERO,
        Value::Optional(_) | Value::Type(_) | Value::Opaque(_) => false,
        other => other.size() == Some(0),
    }
}
