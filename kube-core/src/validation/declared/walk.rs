//! Runs the declared rules over an object and its previous state.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Value,
    meta::{BadValue, FieldErrorKind, field_error::FieldError},
};
use registry::features::FeatureGate;

use super::{
    IMMUTABLE, NO_MODIFY,
    table::{Check, Member, Rule, Shape, Table, Target},
};
use crate::validation::{Errors, Field, shown_of};

/// The validation of one object.
pub(super) struct Walk {
    pub(super) table: &'static Table,
    pub(super) is_update: bool,
    pub(super) errors: Errors,
    /// The positions of the errors of beta rules.
    pub(super) beta: Vec<usize>,
}

impl Walk {
    /// Validates a struct. `old` is `None` if it is new.
    pub(super) fn object(&mut self, members: &[Member], object: &Field<'_>, old: Option<&Value>) {
        for member in members {
            if member.name == "." {
                self.run(member, &|rule, errors| whole(&rule.check, object, old, errors));
                continue;
            }
            let (field, before) = (object.at(member.name), old.map(|old| get(old, member.name)));
            // A struct without rules of its own is not worth comparing: only a few of its members are visited.
            let only_leads = member.rules.is_empty() && matches!(member.shape, Shape::Value | Shape::Pointer);
            if only_leads || !before.is_some_and(|before| is_same(member.shape, field.value(), before)) {
                self.member(member, &field, before.unwrap_or(&Value::Null));
            }
        }
    }

    fn member(&mut self, member: &Member, field: &Field<'_>, old: &Value) {
        let (before, updated) = (self.errors.len(), self.is_update.then_some(old));
        self.run(member, &|rule, errors| presence(&rule.check, member, field, updated, errors));
        let is_absent = !is_set(member.shape, field.value()) && (member.shape != Shape::Value || member.is_optional);
        if is_absent || self.errors.len() > before {
            return;
        }
        self.run(member, &|rule, errors| content(rule, member, field, old, errors));
        let inner = self.table.members(member.of);
        let mut item = |item: Field<'_>, old: Option<&Value>| {
            if !old.is_some_and(|old| item.value().semantic_eq(old)) {
                self.object(inner, &item, old);
            }
        };
        match member.shape {
            _ if inner.is_empty() => {}
            Shape::List if member.key.is_empty() => field.each(|new| item(new, None)),
            Shape::List => {
                let old = by_key(member, old);
                field.each_item(|new, value| item(new, old.get(&key(member, value)).copied()));
            }
            Shape::Map => field.each_key(|key, new| item(new, old.get(key))),
            Shape::Value | Shape::Pointer => self.object(inner, field, Some(old).filter(|old| !old.is_null())),
        }
    }

    /// Runs the member's rules that the gates select.
    fn run(&mut self, member: &Member, check: &dyn Fn(&Rule, &mut Errors)) {
        for rule in &member.rules {
            let is_enforced = !rule.is_beta || self.errors.enabled(FeatureGate::DeclarativeValidationBeta);
            if is_enforced && rule.gate.is_none_or(|(gate, is_on)| self.errors.enabled(gate) == is_on) {
                let (before, was_full) = (self.errors.len(), self.errors.is_full());
                check(rule, &mut self.errors);
                if rule.is_beta && !was_full {
                    self.beta.extend(before..self.errors.len());
                }
            }
        }
    }
}

/// Runs a check whose failure ends a member's validation. In an update, the member is known to differ from `old`.
fn presence(check: &Check, member: &Member, field: &Field<'_>, old: Option<&Value>, errors: &mut Errors) {
    let is = is_set(member.shape, field.value());
    let was = old.map(|old| is_set(member.shape, old));
    let old = old.unwrap_or(&Value::Null);
    match (check, was) {
        (Check::Required, _) if !is => field.required("", errors),
        (Check::Forbidden, _) if is => field.forbidden("", errors),
        (Check::MaxItems(most), _) if field.len() > *most => {
            errors.push(FieldError::too_many(field, field.len(), *most));
        }
        (Check::Immutable, Some(_)) => field.invalid_as(Value::Null, IMMUTABLE, errors),
        (Check::NoSet, Some(false)) if is => field.invalid_as(Value::Null, "field cannot be set once created", errors),
        (Check::NoUnset, Some(true)) if !is => {
            field.invalid_as(Value::Null, "field cannot be cleared once set", errors)
        }
        (Check::NoModify, Some(true)) if is => field.invalid_as(Value::Null, NO_MODIFY, errors),
        (Check::NoAddItem, Some(_)) => {
            let known = by_key(member, old);
            field.each_item(|item, value| {
                if !known.contains_key(&key(member, value)) {
                    item.forbidden("item may not be added", errors);
                }
            });
        }
        (Check::NoRemoveItem, Some(_)) => {
            let kept = by_key(member, field.value());
            let removed = items(old).iter().filter(|item| !kept.contains_key(&key(member, item)));
            removed.for_each(|_| field.forbidden("item may not be removed", errors));
        }
        _ => {}
    }
}

/// Runs a rule for what a member holds.
fn content(rule: &Rule, member: &Member, field: &Field<'_>, old: &Value, errors: &mut Errors) {
    match (rule.target, &rule.check) {
        (Target::Items, check) if member.shape == Shape::Map => field.each_key(|key, item| {
            if !old.get(key).is_some_and(|old| item.value().semantic_eq(old)) {
                scalar(check, &item, errors);
            }
        }),
        (Target::Items, check) => {
            let known = by_key(member, old);
            field.each_item(|item, value| {
                if !known.contains_key(&key(member, value)) {
                    scalar(check, &item, errors);
                }
            });
        }
        (Target::Keys, check) => {
            for key in field.keys().filter(|key| old.get(key).is_none()) {
                scalar(check, &field.with(&Value::from(key)), errors);
            }
        }
        (Target::Member, Check::Unique) => {
            let mut seen = HashSet::new();
            field.each_item(|item, value| match seen.insert(key(member, value)) {
                true => {}
                false if member.of.is_empty() => item.duplicate_text(errors),
                false => item.duplicate_as(shown_of(member.of, value), errors),
            });
        }
        (Target::Member, Check::Exclusive(keys)) => {
            let name = |key: &&str| format!(r#"{}[{{"{}": "{key}"}}]"#, member.name, member.key.concat());
            let [set, before] = [field.value(), old].map(|list| -> Vec<String> {
                keys.iter().filter(|it| items(list).iter().any(|item| key(member, item) == [**it])).map(name).collect()
            });
            if set.len() > 1 && set != before {
                let all = keys.iter().map(name).collect::<Vec<_>>().join("`, `");
                field.invalid_as(
                    format!("{{{}}}", set.join(", ")),
                    format!("must specify at most one of: `{all}`"),
                    errors,
                );
            }
        }
        (Target::Member, Check::Monotonic) => {
            if let Some(before) = old.as_i64().filter(|before| field.int_or_zero() < *before) {
                field.invalid(format!("may not be decreased from {before}"), errors);
            }
        }
        (Target::Member, check) => scalar(check, field, errors),
    }
}

fn scalar(check: &Check, field: &Field<'_>, errors: &mut Errors) {
    let number = field.int_or_zero();
    match check {
        Check::MaxBytes(most) if field.text().len() > *most => errors.push(FieldError::too_long(field, *most)),
        Check::MaxLength(most) if field.text().chars().count() > *most => {
            let detail = format!("may not be more than {most} characters");
            errors.push(FieldError::new(FieldErrorKind::TooLong, field, BadValue::Omitted, detail));
        }
        Check::Minimum(least) if number < *least => {
            field.invalid_as(number, format!("must be greater than or equal to {least}"), errors);
        }
        Check::Maximum(most) if number > *most => {
            field.invalid_as(number, format!("must be less than or equal to {most}"), errors);
        }
        Check::MinimumQuantity(least) if field.quantity() < *least => {
            let detail = format!("must be greater than or equal to {}", least.text());
            field.invalid_as(field.quantity_text().as_str(), detail, errors);
        }
        Check::NotEqual(refused) if field.is_true() == *refused => {
            field.invalid(format!("must not be equal to {refused}"), errors);
        }
        Check::Format(format) => format(field, errors),
        Check::Enum(values) => field.one_of(values, errors),
        _ => {}
    }
}

/// Runs a check that relates the members of a struct.
fn whole(check: &Check, object: &Field<'_>, old: Option<&Value>, errors: &mut Errors) {
    match check {
        Check::Union(members) => {
            let set_in =
                |object: &Value| -> Vec<&str> { members.iter().copied().filter(|name| has(object, name)).collect() };
            let set = set_in(object.value());
            if set.len() == 1 || old.is_some_and(|old| set_in(old) == set) {
                return;
            }
            let all = members.join("`, `");
            if set.is_empty() {
                object.invalid_as("", format!("must specify one of: `{all}`"), errors);
            } else {
                object.invalid_as(
                    format!("{{{}}}", set.join(", ")),
                    format!("must specify exactly one of: `{all}`"),
                    errors,
                );
            }
        }
        Check::DiscriminatedUnion { discriminator, members } => {
            discriminated_union(discriminator, members, object, old, errors);
        }
        Check::Dependent { trigger, dependent, is_required } => {
            let state = |object: &Value| [has(object, trigger), has(object, dependent)];
            let now = state(object.value());
            if now != [true, !*is_required] || old.is_some_and(|old| state(old) == now) {
                return;
            }
            if *is_required {
                object.at(dependent).required(format!("must be set when {trigger} is set"), errors);
            } else {
                object.at(dependent).forbidden(format!("may not be set when {trigger} is set"), errors);
            }
        }
        Check::Mode { discriminator, mode, member, is_required } => {
            let is_kept =
                |name: &str| old.is_some_and(|old| is_same(Shape::Pointer, object.at(name).value(), get(old, name)));
            let field = object.at(member);
            match object.at(discriminator).text() == *mode {
                _ if is_kept(discriminator) && is_kept(member) => {}
                true if *is_required && !field.is_set() => field.required("", errors),
                true => {}
                false => field.forbid("", errors),
            }
        }
        _ => {}
    }
}

/// Checks that a union has the member that its discriminator selects, and no other.
fn discriminated_union(
    discriminator: &str,
    members: &[[&str; 2]],
    object: &Field<'_>,
    old: Option<&Value>,
    errors: &mut Errors,
) {
    let new = object.value();
    let is_unchanged = |old: &Value| {
        get(old, discriminator).semantic_eq(get(new, discriminator))
            && members.iter().all(|[name, _]| has(old, name) == has(new, name))
    };
    if old.is_some_and(is_unchanged) {
        return;
    }

    for [name, value] in members {
        let is_selected = get(new, discriminator).as_str() == Some(*value);
        if has(new, name) != is_selected {
            let demand = if is_selected { "must" } else { "may only" };
            let detail = format!(r#"{demand} be specified when `{discriminator}` is "{value}""#);
            object.at(name).invalid_as("", detail, errors);
        }
    }
}

/// Returns whether a struct has a member that is a pointer, or a list with items.
fn has(object: &Value, member: &str) -> bool {
    let value = get(object, member);
    value.as_array().map_or(!value.is_null(), |items| !items.is_empty())
}

fn get<'a>(object: &'a Value, member: &str) -> &'a Value {
    object.get(member).unwrap_or(&Value::Null)
}

fn items(list: &Value) -> &[Value] {
    list.as_array().unwrap_or_default()
}

/// Returns what identifies an item of a list: its key members, or the string itself.
fn key<'a>(list: &Member, item: &'a Value) -> Vec<&'a str> {
    list.key.iter().map(|member| get(item, member).as_str().unwrap_or_default()).chain(item.as_str()).collect()
}

/// Indexes a list. The first of the items with one key wins.
fn by_key<'a>(member: &Member, list: &'a Value) -> HashMap<Vec<&'a str>, &'a Value> {
    items(list).iter().rev().map(|item| (key(member, item), item)).collect()
}

fn is_same(shape: Shape, new: &Value, old: &Value) -> bool {
    (shape != Shape::Pointer || new.is_null() == old.is_null()) && new.semantic_eq(old)
}

/// Returns whether a value differs from Go's zero value. A struct counts as set.
fn is_set(shape: Shape, value: &Value) -> bool {
    match (shape, value) {
        (_, Value::Null) | (Shape::Value, Value::Int(0) | Value::Bool(false)) => false,
        (Shape::Value, Value::Object(_)) | (Shape::Pointer, _) => true,
        _ => !Field::root(value).is_empty(),
    }
}
