//! Formats values like Go's `%v`, which some upstream error messages use to show a patch.

use std::fmt::Write;

use crate::{Value, go_text};

/// Formats a value as `map[a:1 b:[x y] c:<nil>]`, with sorted keys. The output is for humans and stops growing at `MAX`
/// bytes.
pub fn go_format(value: &Value) -> String {
    let mut out = String::new();
    write(&mut out, value);
    out
}

/// Formats a value like Go's `%s`, which flags non-strings (`%!s(int64=7)`).
pub(super) fn go_format_verb_s(value: &Value) -> String {
    match value {
        Value::Null => "%!s(<nil>)".into(),
        Value::Bool(_) => format!("%!s(bool={})", go_format(value)),
        Value::Int(_) => format!("%!s(int64={})", go_format(value)),
        Value::Float(_) => format!("%!s(float64={})", go_format(value)),
        other => go_format(other),
    }
}

/// The length in bytes at which output is truncated, to keep a Status small.
const MAX: usize = 64 * 1024;

fn write(out: &mut String, value: &Value) {
    if out.len() > MAX {
        return;
    }
    match value {
        Value::Null => out.push_str("<nil>"),
        Value::Bool(b) => out.push_str(if *b { "true" } else { "false" }),
        Value::Int(i) => {
            let _ = write!(out, "{i}"); // writing to a String cannot fail
        }
        Value::Float(f) => out.push_str(&go_text::float(*f)),
        Value::String(s) => out.push_str(s),
        Value::Array(items) => {
            out.push('[');
            for (i, v) in items.iter().enumerate() {
                if i > 0 {
                    out.push(' ');
                }
                write(out, v);
            }
            out.push(']');
        }
        Value::Object(members) => {
            out.push_str("map[");
            for (i, (k, v)) in members.iter().enumerate() {
                if i > 0 {
                    out.push(' ');
                }
                out.push_str(k);
                out.push(':');
                write(out, v);
            }
            out.push(']');
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Value, array, object};

    #[test]
    fn values_read_like_gos() {
        let check = |v: Value, want: &str| assert_eq!(super::go_format(&v), want);
        check(
            object! { "b" => array!["x", 1, true], "a" => object! { "n" => Value::Null } },
            "map[a:map[n:<nil>] b:[x 1 true]]",
        );
        check(Value::Float(2.5), "2.5");
        check(Value::Float(0.00001), "1e-05");
        check(Value::Float(999_999.5), "999999.5");
        check(Value::Float(1_234_567.5), "1.2345675e+06");
        check(Value::Float(1e21), "1e+21");
        check(object! {}, "map[]");
    }
}
