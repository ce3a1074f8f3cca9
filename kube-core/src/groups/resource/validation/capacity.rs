//! Validates the capacity of devices, and how much of it may be requested.

use std::collections::HashSet;

use apimachinery::{
    compatibility::Change,
    meta::{Quantity, field_error::FieldError, quantity::Format},
};
use registry::features::FeatureGate;

use super::attributes::entries;
use crate::validation::{Errors, Field};

const MAX_VALUES: usize = 10;
const FRACTIONS: FeatureGate = FeatureGate::DRAFractionalCapacityRange;
const BOUNDED: Change = Change::BoundedCapacityRange;

/// Validates a device's capacity.
pub(super) fn capacity(device: &Field<'_>, errors: &mut Errors) {
    let capacity = device.at("capacity");
    let shared = device.at("allowMultipleAllocations").is_true();
    let rule = |amount: &Field<'_>, errors: &mut Errors| {
        let policy = amount.at("requestPolicy");
        if !policy.is_set() {
            return;
        }
        if shared {
            request_policy(&policy, &amount.at("value").quantity(), errors);
        } else {
            policy.forbidden("allowMultipleAllocations must be true", errors);
        }
    };
    entries(&capacity, rule, errors);
}

/// Validates the names in a map of amounts. The rules for its size and values are declared.
pub(super) fn amount_names(amounts: &Field<'_>, errors: &mut Errors) {
    if errors.enabled(Change::ValidatedCapacityNames) {
        entries(amounts, |_, _| {}, errors);
    }
}

fn request_policy(policy: &Field<'_>, most: &Quantity, errors: &mut Errors) {
    let (values, range, default) = (policy.at("validValues"), policy.at("validRange"), policy.at("default"));
    match (!values.is_empty(), range.is_set()) {
        (true, true) => {
            let detail = "exactly one policy can be specified, cannot specify \"validValues\" and \"validRange\" at the \
                          same time";
            policy.forbidden(detail, errors);
        }
        (true, false) if !default.is_set() => default.required("required when validValues is defined", errors),
        (true, false) => valid_values(&values, &default.quantity(), most, errors),
        (false, true) if !default.is_set() => default.required("required when validRange is defined", errors),
        (false, true) => valid_range(&range, &default.quantity(), most, errors),
        (false, false) => {}
    }
}

fn valid_values(values: &Field<'_>, default: &Quantity, most: &Quantity, errors: &mut Errors) {
    for i in 1..values.len() {
        if values.index(i - 1).quantity() > values.index(i).quantity() {
            let value = values.index(i);
            value.invalid_as(value.quantity_text(), "values must be sorted in ascending order", errors);
        }
    }
    let mut found = false;
    let option = |option: Field<'_>, errors: &mut Errors| {
        let value = option.quantity();
        if value > *most {
            let detail = format!("option is larger than capacity value: {}", most.text());
            option.invalid_as(value.text(), detail, errors);
        }
        found |= value == *default;
    };
    if super::list(values, MAX_VALUES, option, errors) {
        let mut seen = HashSet::new();
        for i in 0..values.len() {
            let value = values.index(i).quantity();
            let key = if errors.enabled(FRACTIONS) && errors.enabled(Change::CanonicalCapacityDuplicates) {
                decimal_text(&value)
            } else if errors.enabled(FRACTIONS) && is_fractional(&value) {
                value.as_f64().to_string()
            } else {
                value.value().to_string()
            };
            if !seen.insert(key.clone()) {
                errors.push(FieldError::duplicate(values.index(i), key));
            }
        }
    }
    if !found {
        values.invalid_as(default.text(), "default value is not valid according to the requestPolicy", errors);
    }
}

fn valid_range(range: &Field<'_>, default: &Quantity, most: &Quantity, errors: &mut Errors) {
    let (min, max, step) = (range.at("min"), range.at("max"), range.at("step"));
    if !min.is_set() {
        return min.required("required when validRange is defined", errors);
    }
    let least = min.quantity();
    let [too_low, too_high] = if errors.enabled(BOUNDED) { [range.at("default"); 2] } else { [min, max] };
    if least > *most {
        let detail = format!("min is larger than capacity value: {}", most.text());
        min.invalid_as(least.text(), detail, errors);
    }
    if *default < least {
        too_low.invalid_as(default.text(), format!("default is less than min: {}", least.text()), errors);
    }
    if max.is_set() {
        let limit = max.quantity();
        if least > limit {
            max.invalid_as(least.text(), format!("min is larger than max: {}", limit.text()), errors);
        }
        if limit > *most {
            let detail = format!("max is larger than capacity value: {}", most.text());
            max.invalid_as(limit.text(), detail, errors);
        }
        if *default > limit {
            too_high.invalid_as(default.text(), format!("default is more than max: {}", limit.text()), errors);
        }
    }
    let given = [min, max, step].into_iter().filter(Field::is_set).map(|field| (field, field.quantity()));
    let all: Vec<_> = [(range.at("default"), default.clone())].into_iter().chain(given).collect();
    let in_thousandths = errors.enabled(FRACTIONS) && all.iter().any(|(_, amount)| is_fractional(amount));
    if in_thousandths && !are_exact(&all, milli_error, errors) {
        return;
    }
    if step.is_set()
        && first_step(&step, &least, most, errors)
        && (in_thousandths || !errors.enabled(BOUNDED) || are_exact(&all, integer_error, errors))
    {
        let unit: fn(&Quantity) -> i64 =
            if in_thousandths { Quantity::milli_value } else { |amount| amount.wrapping_scaled(0) };
        steps(&step, &least, &[Some(default.clone()), max.is_set().then(|| max.quantity())], unit, errors);
    }
}

/// Returns an amount's canonical text with a decimal suffix, which is the same for all of its notations.
fn decimal_text(amount: &Quantity) -> String {
    // A sum has the format of its first term that is not zero.
    let one = Quantity::new(1, Format::DecimalSI);
    let mut sum = one.clone();
    sum.add(amount);
    sum.sub(&one);
    sum.text().to_string()
}

fn is_fractional(amount: &Quantity) -> bool {
    let mut whole = amount.clone();
    whole.round_up(0);
    whole != *amount
}

/// Reports the amounts that the arithmetic of steps cannot hold, and returns whether there were none.
fn are_exact(all: &[(Field<'_>, Quantity)], error: fn(&Quantity) -> Option<&'static str>, errors: &mut Errors) -> bool {
    let before = errors.len();
    errors.extend(
        all.iter().filter_map(|(field, amount)| Some(FieldError::invalid(field, amount.text(), error(amount)?))),
    );
    errors.len() == before
}

fn milli_error(amount: &Quantity) -> Option<&'static str> {
    (Quantity::from_milli(amount.milli_value(), amount.format()) != *amount)
        .then_some("value cannot be represented as a milli value")
}

fn integer_error(amount: &Quantity) -> Option<&'static str> {
    if amount.sign() < 0 {
        return Some("must be greater than or equal to 0");
    }
    (*amount > Quantity::new(i64::MAX, amount.format())).then_some("must not be larger than 9223372036854775807")
}

/// Checks that one step from the minimum fits the capacity. Returns whether steps can be counted.
fn first_step(step: &Field<'_>, least: &Quantity, most: &Quantity, errors: &mut Errors) -> bool {
    let size = step.quantity();
    // Before it had bounds, upstream divided by zero here, and accepted a negative step.
    let (is_refused, detail) = if errors.enabled(BOUNDED) {
        (size.sign() <= 0, "must be greater than zero")
    } else {
        (size.value() == 0, "must not be zero")
    };
    if is_refused {
        step.invalid_as(size.text(), detail, errors);
        return false;
    }
    let mut first = least.clone();
    first.add(&size);
    if first > *most {
        let detail = format!("one step {} is larger than capacity value: {}", first.text(), most.text());
        step.invalid_as(size.text(), detail, errors);
    }
    true
}

/// Checks that each quantity is a whole number of steps from the minimum.
fn steps(
    step: &Field<'_>,
    least: &Quantity,
    amounts: &[Option<Quantity>],
    unit: fn(&Quantity) -> i64,
    errors: &mut Errors,
) {
    let size = step.quantity();
    for amount in amounts.iter().flatten() {
        let distance = unit(amount).wrapping_sub(unit(least));
        if distance.checked_rem(unit(&size)).is_some_and(|rest| rest != 0) {
            let detail = format!("value is not a multiple of a given step ({}) from ({})", size.text(), least.text());
            step.invalid_as(amount.text(), detail, errors);
        }
    }
}
