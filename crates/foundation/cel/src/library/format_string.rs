//! `'%s: %d'.format([…])`, with en-US number formatting.

use std::{iter::Peekable, str::Chars};

use apimachinery::meta::go_text::quote;
use data_encoding::HEXLOWER;

use super::conversions::plain_text;
use crate::{
    types::Type,
    value::{Error, Result, Value, time},
};

/// The default number of fractional digits.
const DIGITS: usize = 6;
/// The maximum number of fractional digits.
const MAX_DIGITS: usize = 1000;

/// Expands a format string.
pub(super) fn format(form: &str, items: &[Value]) -> Result<String> {
    expand(form, items.len(), |verb, digits, i| clause(verb, digits, &items[i])).map(|(text, _)| text)
}

/// Validates a format string for a number of arguments at compile time. `argument` checks one against its verb.
pub(crate) fn check(form: &str, count: usize, mut argument: impl FnMut(char, usize) -> Result<()>) -> Result<()> {
    let (_, used) = expand(form, count, |verb, _, i| argument(verb, i).map(|()| String::new()))?;
    if used < count {
        let message = format!("too many arguments supplied to string.format (expected {used}, got {count})");
        return Err(Error::Failed(message));
    }
    Ok(())
}

/// Replaces each clause with the text for its verb, precision and argument index. Also returns the number of clauses.
fn expand(
    form: &str,
    count: usize,
    mut clause: impl FnMut(char, usize, usize) -> Result<String>,
) -> Result<(String, usize)> {
    let mut text = String::with_capacity(form.len());
    let mut chars = form.chars().peekable();
    let mut next = 0;
    while let Some(c) = chars.next() {
        if c != '%' || chars.next_if_eq(&'%').is_some() {
            text.push(c);
            continue;
        }
        if next == count {
            return Err(Error::Failed(format!("index {next} out of range")));
        }
        let digits = precision(&mut chars)?;
        let verb = chars.next().ok_or_else(|| Error::new("unexpected end of string"))?;
        if !"sdfeboxX".contains(verb) {
            return Err(unparsed(&format!("unrecognized formatting clause \"{verb}\"")));
        }
        text.push_str(&clause(verb, digits, next)?);
        next += 1;
    }
    Ok((text, next))
}

fn unparsed(why: &str) -> Error {
    Error::Failed(format!("could not parse formatting clause: {why}"))
}

fn failed(why: &str) -> Error {
    Error::Failed(format!("error during formatting: {why}"))
}

fn precision(chars: &mut Peekable<Chars<'_>>) -> Result<usize> {
    if chars.next_if_eq(&'.').is_none() {
        return Ok(DIGITS);
    }
    let digits: String = std::iter::from_fn(|| chars.next_if(char::is_ascii_digit)).collect();
    match digits.parse() {
        Ok(precision @ ..=MAX_DIGITS) if chars.peek().is_some() => Ok(precision),
        Ok(precision) if chars.peek().is_some() => {
            Err(unparsed(&format!("precision {precision} exceeds maximum of {MAX_DIGITS}")))
        }
        _ => Err(unparsed("error while parsing precision: could not find end of precision specifier")),
    }
}

/// Returns whether a clause can take an argument of this type.
pub(crate) fn takes(verb: char, of: &Type) -> bool {
    match (verb, of) {
        ('s', Type::Object(_) | Type::Opaque(..)) => false,
        ('s', _)
        | (_, Type::Dyn | Type::Any)
        | ('d' | 'b' | 'o' | 'x' | 'X', Type::Int | Type::Uint)
        | ('f' | 'e', Type::Double | Type::String)
        | ('b', Type::Bool)
        | ('x' | 'X', Type::String | Type::Bytes) => true,
        _ => false,
    }
}

/// Returns the error for an argument of the named type, which the clause does not take.
pub(crate) fn wrong_type(verb: char, name: &str) -> Error {
    let rule = match verb {
        'd' => "decimal clause can only be used on integers",
        'f' => "fixed-point clause can only be used on doubles",
        'e' => "scientific clause can only be used on doubles",
        'b' => "only integers and bools can be formatted as binary",
        'o' => "octal clause can only be used on integers",
        'x' | 'X' => "only integers, byte buffers, and strings can be formatted as hex",
        _ => {
            "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, \
             and timestamps"
        }
    };
    failed(&format!("{rule}, was given {name}"))
}

fn clause(verb: char, digits: usize, item: &Value) -> Result<String> {
    let text = match (verb, item) {
        ('s', _) => return string(item),
        ('d', Value::Int(_) | Value::Uint(_)) => plain_text(item),
        ('f', _) => number(item).map(|d| fixed(d, digits)),
        // Upstream uses the precision as the width.
        ('e', _) => number(item).map(|d| format!("{:>digits$}", scientific(d, DIGITS))),
        ('b', Value::Bool(b)) => Some(i32::from(*b).to_string()),
        ('b', _) => integer(item, |u| format!("{u:b}")),
        ('o', _) => integer(item, |u| format!("{u:o}")),
        ('x' | 'X', Value::String(s)) => Some(HEXLOWER.encode(s.as_bytes())),
        ('x' | 'X', Value::Bytes(b)) => Some(HEXLOWER.encode(b)),
        ('x' | 'X', _) => integer(item, |u| format!("{u:x}")),
        _ => None,
    };
    let text = text.ok_or_else(|| wrong_type(verb, &item.type_name()))?;
    Ok(if verb == 'X' { text.to_uppercase() } else { text })
}

fn integer(item: &Value, digits: fn(u64) -> String) -> Option<String> {
    match item {
        Value::Int(i) => Some(format!("{}{}", if *i < 0 { "-" } else { "" }, digits(i.unsigned_abs()))),
        Value::Uint(u) => Some(digits(*u)),
        _ => None,
    }
}

fn number(item: &Value) -> Option<f64> {
    match item {
        Value::Double(d) => Some(*d),
        Value::String(s) if matches!(s.as_str(), "NaN" | "Infinity" | "-Infinity") => s.parse().ok(),
        _ => None,
    }
}

fn infinite(d: f64) -> String {
    if d.is_nan() {
        "NaN".into()
    } else if d > 0.0 {
        "∞".into()
    } else {
        "-∞".into()
    }
}

/// Formats in fixed-point notation, with commas as thousands separators.
fn fixed(d: f64, digits: usize) -> String {
    if !d.is_finite() {
        return infinite(d);
    }
    let text = format!("{d:.digits$}");
    let (sign, text) = text.strip_prefix('-').map_or(("", text.as_str()), |t| ("-", t));
    let (whole, fraction) = text.split_once('.').map_or((text, None), |(w, f)| (w, Some(f)));
    let mut grouped = String::from(sign);
    for (i, c) in whole.chars().enumerate() {
        if i > 0 && (whole.len() - i).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(c);
    }
    if let Some(fraction) = fraction {
        grouped.push('.');
        grouped.push_str(fraction);
    }
    grouped
}

/// Formats in scientific notation: `1.234568×10⁰³`.
fn scientific(d: f64, digits: usize) -> String {
    if !d.is_finite() {
        return infinite(d);
    }
    let text = format!("{d:.digits$e}");
    let (mantissa, exponent) = text.split_once('e').expect("the e format has an e");
    let (sign, size) = exponent.strip_prefix('-').map_or(("", exponent), |e| ("⁻", e));
    let raised = format!("{size:0>2}")
        .chars()
        .map(|c| "⁰¹²³⁴⁵⁶⁷⁸⁹".chars().nth(c as usize - '0' as usize).unwrap_or(c))
        .collect::<String>();
    format!("{mantissa}×10{sign}{raised}")
}

/// Formats the argument of `%s`.
fn string(item: &Value) -> Result<String> {
    Ok(match item {
        Value::Null => "null".into(),
        Value::String(s) => s.to_string(),
        Value::Bytes(b) => String::from_utf8(b.to_vec()).map_err(|_| {
            failed("could not convert argument \"invalid UTF-8 in bytes, cannot convert to string\" to string")
        })?,
        Value::Type(of) => of.name(),
        other => match (plain_text(other), other.items(), other.keys()) {
            (Some(text), ..) => text,
            (_, Some(items), _) => format!("[{}]", items.map(|i| element(&i?)).collect::<Result<Vec<_>>>()?.join(", ")),
            (.., Some(keys)) => {
                let entry = |key| {
                    let value = other.entry(key).ok_or_else(|| Error::no_key(key))??;
                    Ok((element(&key.value())?, element(&value)?))
                };
                let mut entries = keys.iter().map(entry).collect::<Result<Vec<_>>>()?;
                entries.sort_unstable();
                let entries: Vec<String> = entries.iter().map(|(key, value)| format!("{key}:{value}")).collect();
                format!("{{{}}}", entries.join(", "))
            }
            _ => return Err(wrong_type('s', &other.type_name())),
        },
    })
}

/// Formats a part of a list or map, much like a literal.
fn element(item: &Value) -> Result<String> {
    Ok(match item {
        Value::String(s) => quote(s),
        Value::Bytes(_) => format!("b{}", quote(&string(item)?)),
        Value::Double(d) if d.is_finite() => format!("{d:.DIGITS$}"),
        Value::Double(_) => format!("\"{}\"", string(item)?),
        Value::Duration(d) => format!("duration(\"{}\")", time::seconds_text(*d)),
        Value::Timestamp(t) => format!("timestamp(\"{}\")", time::text(*t)),
        Value::Optional(_) | Value::Opaque(_) => {
            return Err(failed(&format!("no formatting function for {}", item.type_name())));
        }
        other => string(other)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_are_filled_in() {
        let check =
            |form: &str, item: Value, expect: &str| assert_eq!(format(form, &[item]).unwrap(), expect, "{form}");
        check("%.2f", Value::Double(1234.5678), "1,234.57");
        check("%e", Value::Double(1234.5678), "1.234568×10⁰³");
        check("%e", Value::Double(-0.5), "-5.000000×10⁻⁰¹");
        check("%x", Value::Int(-10), "-a");
        check("%X", Value::string("hé"), "68C3A9");
        check("%s", Value::list(vec![Value::Int(1), Value::string("a")]), "[1, \"a\"]");
        check("100%% %s", Value::Duration(90_000_000_000), "100% 90s");
    }

    #[test]
    fn forms_that_do_not_fit_are_refused() {
        let check = |form: &str, items: &[Value], expect: &str| {
            assert_eq!(format(form, items).unwrap_err().to_string(), expect)
        };
        check(
            "%d",
            &[Value::string("x")],
            "error during formatting: decimal clause can only be used on integers, was given string",
        );
        check("%s %s", &[Value::Int(1)], "index 1 out of range");
        check("%q", &[Value::Int(1)], "could not parse formatting clause: unrecognized formatting clause \"q\"");
    }
}
