//! `find` and `findAll`.

use apimachinery::schema::pattern::Regex;

use super::{Library, args};
use crate::{
    types::Type,
    value::{Error, Result, Value},
};

pub(super) fn add(library: &mut Library) {
    use Type::{Int, String};
    library.member(
        "find",
        "string_find_string",
        &[String, String],
        String,
        |a| args!(a, Value::String(_), Value::String(pattern) => with(&compiled(pattern)?, "find", a)),
    );
    for (id, args) in
        [("string_find_all_string", vec![String, String]), ("string_find_all_string_int", vec![String, String, Int])]
    {
        library.member("findAll", id, &args, Type::list(String), |a| match a {
            [Value::String(_), Value::String(pattern), ..] => with(&compiled(pattern)?, "findAll", a),
            _ => Err(Error::no_overload()),
        });
    }
}

/// Compiles a pattern.
pub(crate) fn compiled(pattern: &str) -> Result<Regex> {
    Regex::new(pattern).map_err(|e| Error::Failed(format!("Illegal regex: {e}")))
}

/// Runs `matches`, `find` or `findAll` with a compiled pattern.
pub(crate) fn with(regex: &Regex, function: &str, args: &[Value]) -> Result {
    let Some(Value::String(text)) = args.first() else { return Err(Error::no_overload()) };
    Ok(match function {
        "matches" => Value::Bool(regex.is_match(text)),
        "find" => Value::string(regex.find_all(text, 1).pop().unwrap_or_default()),
        _ => {
            let most = match args.get(2) {
                Some(Value::Int(most)) => usize::try_from(*most).unwrap_or(usize::MAX),
                _ => usize::MAX,
            };
            Value::list(regex.find_all(text, most).into_iter().map(Value::string).collect())
        }
    })
}
