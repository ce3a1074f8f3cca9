//! The CEL standard library: operators, containers, sizes and strings.

use std::{cmp::Ordering, collections::BTreeMap, sync::Arc};

use apimachinery::{compatibility::Change, schema::pattern::Regex};

use super::{A, Library, args, planned};
use crate::{
    syntax::ast::operator,
    types::Type,
    value::{Error, Key, Result, Value, same_part, time},
};

const B: Type = Type::Param("B");

pub(super) fn add(library: &mut Library) {
    library.global(
        operator::EQUALS,
        "equals",
        &[A, A],
        Type::Bool,
        |a| args!(a, x, y => x.try_equals(y).map(Value::Bool)),
    );
    library.global(
        operator::NOT_EQUALS,
        "not_equals",
        &[A, A],
        Type::Bool,
        |a| args!(a, x, y => Ok(Value::Bool(!x.equals(y)))),
    );
    library.global(
        operator::NOT,
        "logical_not",
        &[Type::Bool],
        Type::Bool,
        |a| args!(a, Value::Bool(b) => Ok(Value::Bool(!b))),
    );
    library.global("dyn", "to_dyn", &[A], Type::Dyn, |a| args!(a, x => Ok(x.clone())));
    library.global("type", "type", &[A], Type::Type(Arc::new(A)), |a| args!(a, x => Ok(Value::Type(x.runtime_type()))));
    order(library);
    arithmetic(library);
    containers(library);
    text(library);
}

fn order(library: &mut Library) {
    use Type::{Bool, Bytes, Double, Duration, Int, String, Timestamp, Uint};
    /// The overload ID suffixes and operand types.
    const PAIRS: [(&str, Type, Type); 14] = [
        ("bool", Bool, Bool),
        ("int64", Int, Int),
        ("int64_double", Int, Double),
        ("int64_uint64", Int, Uint),
        ("uint64", Uint, Uint),
        ("uint64_double", Uint, Double),
        ("uint64_int64", Uint, Int),
        ("double", Double, Double),
        ("double_int64", Double, Int),
        ("double_uint64", Double, Uint),
        ("string", String, String),
        ("bytes", Bytes, Bytes),
        ("timestamp", Timestamp, Timestamp),
        ("duration", Duration, Duration),
    ];
    fn ordered(args: &[Value], holds: fn(Ordering) -> bool) -> Result {
        args!(args, x, y => match x.compare(y) {
            Some(order) => Ok(Value::Bool(holds(order))),
            None if [x, y].iter().any(|v| matches!(v, Value::Double(d) if d.is_nan())) => {
                if Change::CELNaNIsUnordered.applies() {
                    Ok(Value::Bool(false))
                } else {
                    Err(Error::new("NaN values cannot be ordered"))
                }
            }
            None => Err(Error::no_overload()),
        })
    }
    let operators: [(&'static str, &'static str, super::Call); 4] = [
        (operator::LESS, "less", |a| ordered(a, Ordering::is_lt)),
        (operator::LESS_EQUALS, "less_equals", |a| ordered(a, Ordering::is_le)),
        (operator::GREATER, "greater", |a| ordered(a, Ordering::is_gt)),
        (operator::GREATER_EQUALS, "greater_equals", |a| ordered(a, Ordering::is_ge)),
    ];
    for (name, prefix, call) in operators {
        for (suffix, left, right) in PAIRS {
            library.global(name, leaked(format!("{prefix}_{suffix}")), &[left, right], Type::Bool, call);
        }
    }
}

/// Leaks a name, which is built only once, with the library.
pub(super) fn leaked(name: String) -> &'static str {
    Box::leak(name.into_boxed_str())
}

pub(super) fn overflow() -> Error {
    Error::new("integer overflow")
}

pub(super) fn unsigned_overflow() -> Error {
    Error::new("unsigned integer overflow")
}

fn arithmetic(library: &mut Library) {
    use Type::{Bytes, Double, Duration, Int, String, Timestamp, Uint};
    let mut each = |name, id: &'static str, left: Type, right: Type, result: Type, call| {
        library.global(name, id, &[left, right], result, call);
    };
    each(operator::ADD, "add_int64", Int, Int, Int, plus);
    each(operator::ADD, "add_uint64", Uint, Uint, Uint, plus);
    each(operator::ADD, "add_double", Double, Double, Double, plus);
    each(operator::ADD, "add_string", String, String, String, plus);
    each(operator::ADD, "add_bytes", Bytes, Bytes, Bytes, plus);
    each(operator::ADD, "add_list", Type::list(A), Type::list(A), Type::list(A), plus);
    each(operator::ADD, "add_timestamp_duration", Timestamp, Duration, Timestamp, plus);
    each(operator::ADD, "add_duration_timestamp", Duration, Timestamp, Timestamp, plus);
    each(operator::ADD, "add_duration_duration", Duration, Duration, Duration, plus);
    each(operator::SUBTRACT, "subtract_int64", Int, Int, Int, minus);
    each(operator::SUBTRACT, "subtract_uint64", Uint, Uint, Uint, minus);
    each(operator::SUBTRACT, "subtract_double", Double, Double, Double, minus);
    each(operator::SUBTRACT, "subtract_timestamp_timestamp", Timestamp, Timestamp, Duration, minus);
    each(operator::SUBTRACT, "subtract_timestamp_duration", Timestamp, Duration, Timestamp, minus);
    each(operator::SUBTRACT, "subtract_duration_duration", Duration, Duration, Duration, minus);
    each(operator::MULTIPLY, "multiply_int64", Int, Int, Int, times);
    each(operator::MULTIPLY, "multiply_uint64", Uint, Uint, Uint, times);
    each(operator::MULTIPLY, "multiply_double", Double, Double, Double, times);
    each(operator::DIVIDE, "divide_int64", Int, Int, Int, over);
    each(operator::DIVIDE, "divide_uint64", Uint, Uint, Uint, over);
    each(operator::DIVIDE, "divide_double", Double, Double, Double, over);
    each(operator::MODULO, "modulo_int64", Int, Int, Int, modulo);
    each(operator::MODULO, "modulo_uint64", Uint, Uint, Uint, modulo);
    library.global(operator::NEGATE, "negate_int64", &[Type::Int], Type::Int, negate);
    library.global(operator::NEGATE, "negate_double", &[Type::Double], Type::Double, negate);
}

fn plus(args: &[Value]) -> Result {
    let [left, right] = args else { return Err(Error::no_overload()) };
    match (left, right) {
        (Value::Int(a), Value::Int(b)) => a.checked_add(*b).map(Value::Int).ok_or_else(overflow),
        (Value::Uint(a), Value::Uint(b)) => a.checked_add(*b).map(Value::Uint).ok_or_else(unsigned_overflow),
        (Value::Double(a), Value::Double(b)) => Ok(Value::Double(a + b)),
        (Value::String(a), Value::String(b)) => Ok(Value::string(format!("{a}{b}"))),
        (Value::Bytes(a), Value::Bytes(b)) => Ok(Value::Bytes(a.iter().chain(b.iter()).copied().collect())),
        (Value::Duration(a), Value::Duration(b)) => a.checked_add(*b).map(Value::Duration).ok_or_else(overflow),
        (Value::Timestamp(t), Value::Duration(d)) | (Value::Duration(d), Value::Timestamp(t)) => {
            time::shifted(*t, i128::from(*d))
        }
        _ => concatenated(left, right),
    }
}

fn concatenated(left: &Value, right: &Value) -> Result {
    if let Value::Data(data) = left
        && let Some(union) = data.union(right)
    {
        return union;
    }
    match (left.items(), right.items()) {
        (Some(a), Some(b)) => Ok(Value::list(a.chain(b).collect::<Result<_>>()?)),
        _ => Err(Error::no_overload()),
    }
}

fn minus(args: &[Value]) -> Result {
    match args {
        [Value::Int(a), Value::Int(b)] => a.checked_sub(*b).map(Value::Int).ok_or_else(overflow),
        [Value::Uint(a), Value::Uint(b)] => a.checked_sub(*b).map(Value::Uint).ok_or_else(unsigned_overflow),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a - b)),
        [Value::Duration(a), Value::Duration(b)] => a.checked_sub(*b).map(Value::Duration).ok_or_else(overflow),
        [Value::Timestamp(t), Value::Duration(d)] => time::shifted(*t, -i128::from(*d)),
        [Value::Timestamp(a), Value::Timestamp(b)] => {
            i64::try_from(time::nanoseconds(*a) - time::nanoseconds(*b)).map(Value::Duration).map_err(|_| overflow())
        }
        _ => Err(Error::no_overload()),
    }
}

fn times(args: &[Value]) -> Result {
    match args {
        [Value::Int(a), Value::Int(b)] => a.checked_mul(*b).map(Value::Int).ok_or_else(overflow),
        [Value::Uint(a), Value::Uint(b)] => a.checked_mul(*b).map(Value::Uint).ok_or_else(unsigned_overflow),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a * b)),
        _ => Err(Error::no_overload()),
    }
}

fn over(args: &[Value]) -> Result {
    match args {
        [Value::Int(_), Value::Int(0)] | [Value::Uint(_), Value::Uint(0)] => Err(Error::new("division by zero")),
        [Value::Int(a), Value::Int(b)] => a.checked_div(*b).map(Value::Int).ok_or_else(overflow),
        [Value::Uint(a), Value::Uint(b)] => Ok(Value::Uint(a / b)),
        [Value::Double(a), Value::Double(b)] => Ok(Value::Double(a / b)),
        _ => Err(Error::no_overload()),
    }
}

fn modulo(args: &[Value]) -> Result {
    match args {
        [Value::Int(_), Value::Int(0)] | [Value::Uint(_), Value::Uint(0)] => Err(Error::new("modulus by zero")),
        [Value::Int(a), Value::Int(b)] => a.checked_rem(*b).map(Value::Int).ok_or_else(overflow),
        [Value::Uint(a), Value::Uint(b)] => Ok(Value::Uint(a % b)),
        _ => Err(Error::no_overload()),
    }
}

fn negate(args: &[Value]) -> Result {
    match args {
        [Value::Int(a)] => a.checked_neg().map(Value::Int).ok_or_else(overflow),
        [Value::Double(a)] => Ok(Value::Double(-a)),
        _ => Err(Error::no_overload()),
    }
}

fn containers(library: &mut Library) {
    let map = || Type::map(A, B);
    library.global(operator::IN, "in_list", &[A, Type::list(A)], Type::Bool, contains);
    library.global(operator::IN, "in_map", &[A, map()], Type::Bool, contains);
    library.global(operator::INDEX, "index_list", &[Type::list(A), Type::Int], A, planned);
    library.global(operator::INDEX, "index_map", &[map(), A], B, planned);
    for (id, of) in
        [("size_string", Type::String), ("size_bytes", Type::Bytes), ("size_list", Type::list(A)), ("size_map", map())]
    {
        library.global("size", id, std::slice::from_ref(&of), Type::Int, size);
        library.member("size", leaked(format!("{}_size", &id[5..])), &[of], Type::Int, size);
    }
    library.global(
        "cel.@mapInsert",
        "@mapInsert_map_map",
        &[map(), map()],
        map(),
        |a| args!(a, into, rest => map_insert(into.clone(), std::slice::from_ref(rest))),
    );
    library.global(
        "cel.@mapInsert",
        "@mapInsert_map_key_value",
        &[map(), A, B],
        map(),
        |a| args!(a, into, key, value => map_insert(into.clone(), &[key.clone(), value.clone()])),
    );
}

/// Inserts a key and value, or all entries of another map. An unshared map is not copied.
pub(crate) fn map_insert(into: Value, entry: &[Value]) -> Result {
    let Value::Map(mut map) = into else { return Err(Error::no_overload()) };
    match entry {
        [key, value] => insert(&mut map, Key::of(key)?, value.clone())?,
        [from] => {
            for key in from.keys().ok_or_else(Error::no_overload)? {
                let value = from.entry(&key).ok_or_else(|| Error::no_key(&key))??;
                insert(&mut map, key, value)?;
            }
        }
        _ => return Err(Error::no_overload()),
    }
    Ok(Value::Map(map))
}

fn insert(map: &mut Arc<BTreeMap<Key, Value>>, key: Key, value: Value) -> Result<()> {
    if map.contains_key(&key) {
        return Err(Error::Failed(format!("insert failed: key {key} already exists")));
    }
    Arc::make_mut(map).insert(key, value);
    Ok(())
}

fn contains(args: &[Value]) -> Result {
    let [wanted, within] = args else { return Err(Error::no_overload()) };
    if let Some(mut items) = within.items() {
        let mut failed = None;
        let found = items.any(|item| {
            same_part(item, Ok(wanted.clone())).unwrap_or_else(|error| {
                failed.get_or_insert(error);
                false
            })
        });
        return match failed {
            Some(e) if !found => Err(e),
            _ => Ok(Value::Bool(found)),
        };
    }
    if !within.is_keyed() {
        return Err(Error::no_overload());
    }
    let entry = Key::of(wanted).ok().and_then(|key| within.entry(&key));
    Ok(Value::Bool(entry.transpose()?.is_some()))
}

fn size(args: &[Value]) -> Result {
    let size = |of: &Value| of.size().map(|size| Value::Int(size as i64)).ok_or_else(Error::no_overload);
    args!(args, of => size(of))
}

fn text(library: &mut Library) {
    use Type::{Bool, String};
    library.member(
        "contains",
        "contains_string",
        &[String, String],
        Bool,
        |a| args!(a, Value::String(s), Value::String(part) => Ok(Value::Bool(s.contains(part.as_str())))),
    );
    library.member(
        "startsWith",
        "starts_with_string",
        &[String, String],
        Bool,
        |a| args!(a, Value::String(s), Value::String(start) => Ok(Value::Bool(s.starts_with(start.as_str())))),
    );
    library.member(
        "endsWith",
        "ends_with_string",
        &[String, String],
        Bool,
        |a| args!(a, Value::String(s), Value::String(end) => Ok(Value::Bool(s.ends_with(end.as_str())))),
    );
    library.member("matches", "matches_string", &[String, String], Bool, matches);
    library.global("matches", "matches", &[String, String], Bool, matches);
}

fn matches(args: &[Value]) -> Result {
    args!(args, Value::String(text), Value::String(pattern) => {
        let regex = Regex::new(pattern).map_err(|e| Error::new(e.to_string()))?;
        Ok(Value::Bool(regex.is_match(text)))
    })
}
