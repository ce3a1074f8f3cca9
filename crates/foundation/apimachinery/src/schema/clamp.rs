//! Brings values that earlier releases or upstream have stored, but that clients cannot decode, into their type's range.

use super::{IntFormat, Schema, Shape, StringFormat};
use crate::{
    Value,
    meta::{Quantity, TimeForm, Timestamp},
};

/// Replaces each time, 32-bit integer and quantity that is out of range with the nearest value in range.
pub fn clamp(schema: &Schema, value: &mut Value) {
    match (&schema.resolve().shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            for (name, value) in members.iter_mut() {
                if let Some(field) = object.field(name) {
                    clamp(&field.schema, value);
                }
            }
        }
        (Shape::Map(values), Value::Object(members)) => members.iter_mut().for_each(|(_, value)| clamp(values, value)),
        (Shape::List(items), list) => list.as_array_mut().into_iter().flatten().for_each(|item| clamp(items, item)),
        (Shape::String(StringFormat::Time), time) => clamp_time(time, TimeForm::Seconds),
        (Shape::String(StringFormat::MicroTime), time) => clamp_time(time, TimeForm::Micros),
        (Shape::Integer(IntFormat::Int32), Value::Int(number)) => {
            *number = (*number).clamp(i32::MIN.into(), i32::MAX.into());
        }
        (Shape::Quantity, value) => {
            if let Some(limit) = Quantity::from_value(value).ok().and_then(|quantity| quantity.exceeded_limit()) {
                *value = limit.into();
            }
        }
        _ => {}
    }
}

/// Clamps a time whose year is negative, or has more than four digits.
fn clamp_time(time: &mut Value, form: TimeForm) {
    let Some(text) = time.as_str().filter(|text| text.ends_with('Z')) else { return };
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    match text.strip_prefix('-') {
        Some(year) if digits(year) >= 3 => *time = Timestamp::MIN.text(form).into(),
        None if digits(text) > 4 && text.contains('T') => *time = Timestamp::MAX.text(form).into(),
        _ => {}
    }
}
