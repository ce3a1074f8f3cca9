//! Validates numbers: the range of their type and format, `minimum`, `maximum` and `multipleOf`.

use super::{
    Semantics, Walk,
    formats::is_number_format,
    result::{Fault, Outcome},
};
use crate::{
    Value,
    meta::{FieldError, FieldErrorKind, go_text},
    schema::Schema,
    value::Path,
};

/// Returns whether go-openapi's swag considers a float an integer: within 2^53 and nearly whole.
pub(super) fn is_whole(f: f64) -> bool {
    const LARGEST: f64 = 9_007_199_254_740_991.0;
    if !f.is_finite() || f.abs() > LARGEST {
        return false;
    }
    let whole = f.round();
    f == whole || (f - whole).abs() < 1e-9 * whole.abs()
}

/// Returns whether a number fits a type and format. Upstream treats a double as an integer if its shortest
/// representation parses as one, which holds for limits up to 9223372036854774784 but not for the next double.
fn in_range(number: &Value, type_name: &str, format: &str) -> bool {
    let text = match number {
        Value::Int(i) if i32::try_from(*i).is_ok() => return true,
        Value::Float(f) if f64::from(*f as i32) == *f => return true,
        Value::Int(i) => i.to_string(),
        Value::Float(f) => f.to_string(),
        _ => return false,
    };
    match (type_name, format) {
        ("integer", "int32") => text.parse::<i32>().is_ok(),
        ("integer", _) => text.parse::<i64>().is_ok(),
        (_, "float") => number.as_f64().is_some_and(|f| f.abs() <= f64::from(f32::MAX)),
        _ => true,
    }
}

pub(super) fn check(walk: &Walk<'_>, schema: &Schema, value: &Value, path: &Path<'_>) -> Outcome {
    let validation = schema.validation.as_deref();
    let type_name = match walk.allowed(schema) {
        [one] => *one,
        _ => "",
    };
    let format = validation.and_then(|v| v.format.as_deref());
    let format = format.filter(|format| is_number_format(format, type_name)).unwrap_or_default();
    let range = |number: &Value, prefix: &str| {
        (!in_range(number, type_name, format)).then(|| {
            let kind = if format.is_empty() { "(default format)".to_owned() } else { format!("with format {format}") };
            walk.described(FieldErrorKind::Invalid, || {
                walk.plain(format!("{prefix} value must be of type {type_name} {kind} in {path}"))
            })
        })
    };
    let mut outcome = Outcome::default();
    if let Some(fault) = range(value, "Checked") {
        outcome.add(fault);
    }
    if let Some(validation) = validation {
        // Upstream truncates the factor for an integer, and so refuses all of them under one below 1.
        let truncates = walk.semantics == Semantics::Upstream && matches!(value, Value::Int(_));
        let factor = validation.multiple_of.map(|factor| {
            let is_truncated = truncates && factor < 1.0 && in_range(&Value::Float(factor), type_name, format);
            if is_truncated { whole(factor) as f64 } else { factor }
        });
        if let Some(factor) = factor.filter(|factor| *factor <= 0.0) {
            outcome.add(walk.described(FieldErrorKind::Invalid, || {
                let message =
                    format!("factor MultipleOf declared for {path} must be positive: {}", go_text::float(factor));
                Fault { error: FieldError::invalid(walk.field(path), Value::Float(factor), message.clone()), message }
            }));
        }
        // A limit that does not fit the type is itself an error, and the value is then compared and shown as a float.
        let mut limited = |limit: Option<f64>, prefix: &str, broken: &dyn Fn(f64, bool) -> Option<String>| {
            let Some(limit) = limit else { return };
            let misfit = range(&Value::Float(limit), prefix);
            let native = misfit.is_none() && matches!(value, Value::Int(_));
            let invalid = |what: String| {
                let shown = value.as_f64().filter(|_| !native).map_or_else(|| value.clone(), Value::Float);
                walk.fault(FieldErrorKind::Invalid, path, shown, what)
            };
            let faults = [misfit, broken(limit, native).map(invalid)];
            faults.into_iter().flatten().for_each(|f| outcome.add(f));
        };
        let factor = factor.filter(|factor| *factor > 0.0);
        limited(factor, "MultipleOf", &|factor, native| multiple_of(value, factor, native));
        limited(validation.minimum, "Minimum boundary", &|min, native| {
            let exclusive = validation.exclusive_minimum;
            let words = if exclusive { "greater than" } else { "greater than or equal to" };
            let (below, equal) = compare(min, value, native);
            (below || exclusive && equal).then(|| format!("should be {words} {}", limit_text(min, native)))
        });
        limited(validation.maximum, "Maximum boundary", &|max, native| {
            let exclusive = validation.exclusive_maximum;
            let words = if exclusive { "less than" } else { "less than or equal to" };
            let (below, equal) = compare(max, value, native);
            (!below && !equal || exclusive && equal).then(|| format!("should be {words} {}", limit_text(max, native)))
        });
    }
    outcome.matched();
    outcome
}

/// Returns whether the value is below the limit, and whether it equals it. Integers are compared with the truncated
/// limit.
fn compare(limit: f64, value: &Value, native: bool) -> (bool, bool) {
    match value {
        Value::Int(i) if native => (*i < whole(limit), *i == whole(limit)),
        _ => {
            let value = value.as_f64().unwrap_or(0.0);
            (value < limit, value == limit)
        }
    }
}

/// Truncates a float. Out-of-range values become the minimum integer, as the hardware conversion in Go yields.
fn whole(f: f64) -> i64 {
    let holds = (i64::MIN as f64..i64::MAX as f64).contains(&f);
    if holds { f as i64 } else { i64::MIN }
}

fn limit_text(limit: f64, native: bool) -> String {
    if native { whole(limit).to_string() } else { go_text::float(limit) }
}

fn multiple_of(value: &Value, factor: f64, native: bool) -> Option<String> {
    let whole = match value {
        Value::Int(i) if native && factor.trunc() != 0.0 => i.checked_rem(whole(factor)) == Some(0),
        _ => {
            let number = value.as_f64().unwrap_or(0.0);
            is_whole(if factor < 1.0 { 1.0 / factor * number } else { number / factor })
        }
    };
    let native = native && factor.trunc() != 0.0;
    (!whole).then(|| format!("should be a multiple of {}", limit_text(factor, native)))
}
