//! Decodes the options of a proxied request (exec, proxy) after a mutation. The table of built-in types lacks them.

use apimachinery::{
    Value,
    meta::{
        GroupVersionKind,
        go_text::{WrongType, quote},
    },
    object,
};

/// The fields of each kind, with their Go types.
const KINDS: [(&str, &[(&str, &str)]); 6] = [
    ("PodExecOptions", &[STDIN, STDOUT, STDERR, TTY, CONTAINER, ("command", "[]string")]),
    ("PodAttachOptions", &[STDIN, STDOUT, STDERR, TTY, CONTAINER]),
    ("PodPortForwardOptions", &[("ports", "[]int32")]),
    ("PodProxyOptions", &[PATH]),
    ("ServiceProxyOptions", &[PATH]),
    ("NodeProxyOptions", &[PATH]),
];
const STDIN: (&str, &str) = ("stdin", "bool");
const STDOUT: (&str, &str) = ("stdout", "bool");
const STDERR: (&str, &str) = ("stderr", "bool");
const TTY: (&str, &str) = ("tty", "bool");
const CONTAINER: (&str, &str) = ("container", "string");
const PATH: (&str, &str) = ("path", "string");

/// Drops empty and unknown fields, and reports the latter in `problems`. Returns `None` for any other kind.
pub(crate) fn conform(
    kind: &GroupVersionKind,
    patched: &Value,
    problems: &mut Vec<String>,
) -> Option<Result<Value, WrongType>> {
    let (name, fields) = KINDS.iter().find(|(name, _)| kind.group.is_empty() && kind.kind == *name)?;
    let mut options = object! { "kind" => *name, "apiVersion" => "v1" };
    for (key, value) in patched.as_object().into_iter().flatten() {
        match fields.iter().find(|(field, _)| key == field) {
            None if matches!(key.as_str(), "kind" | "apiVersion") => {}
            None => problems.push(format!("unknown field {}", quote(key))),
            Some(_) if value.is_null() => {}
            Some((_, go_type)) => match is_set(value, go_type) {
                Ok(true) => options.set(&[key], value.clone()),
                Ok(false) => {}
                Err((found, expected)) => return Some(Err(WrongType::of(found, format!("{name}.{key}"), expected))),
            },
        }
    }
    Some(Ok(options))
}

/// Returns whether a value is not its type's zero value, or else the part that does not fit and its type.
fn is_set<'a>(value: &'a Value, go_type: &'a str) -> Result<bool, (&'a Value, &'a str)> {
    match (value, go_type) {
        (Value::Bool(flag), "bool") => Ok(*flag),
        (Value::String(text), "string") => Ok(!text.is_empty()),
        (Value::Int(number), "int32") if i32::try_from(*number).is_ok() => Ok(*number != 0),
        (Value::Array(items), _) if let Some(of) = go_type.strip_prefix("[]") => {
            items.iter().try_for_each(|item| is_set(item, of).map(drop))?;
            Ok(!items.is_empty())
        }
        _ => Err((value, go_type)),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    #[test]
    fn options_are_decoded() {
        let kind = GroupVersionKind { group: "".into(), version: "v1".into(), kind: "PodExecOptions".into() };
        let mut problems = Vec::new();
        let patched = object! { "command" => array!["ls", ""], "tty" => false, "stdin" => true, "bar" => 1 };
        let expect = object! {
            "kind" => "PodExecOptions", "apiVersion" => "v1", "command" => array!["ls", ""], "stdin" => true,
        };
        assert_eq!(conform(&kind, &patched, &mut problems), Some(Ok(expect)));
        assert_eq!(problems, ["unknown field \"bar\""]);
        let wrong = conform(&kind, &object! { "command" => array![1] }, &mut problems);
        assert_eq!(wrong, Some(Err(WrongType::of(&Value::Int(1), "PodExecOptions.command", "string"))));
    }
}
