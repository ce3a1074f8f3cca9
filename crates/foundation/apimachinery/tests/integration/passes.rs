//! Passes that are fused or remembered give the results of separate passes over a fresh tree.

use apimachinery::{
    Value,
    codec::json,
    schema::{self, Origin, Schema, Shape, builtin},
    value::Size,
};
use proptest::{prelude::*, strategy::ValueTree as _, test_runner::TestRunner};

use crate::typed::typed;

/// Runs `check` on values of every built-in type, with a number for further choices.
fn of_every_type(check: impl Fn(&Schema, Value, usize)) {
    let mut runner = TestRunner::deterministic();
    for id in builtin::definitions() {
        let cases = (typed(builtin::schema(id), 3), any::<usize>());
        for _ in 0..8 {
            let (value, choice) = cases.new_tree(&mut runner).expect("a value").current();
            check(&Schema::of(Shape::Ref(id)), value, choice);
        }
    }
}

/// Empties or unsets one nested value.
fn spoil(value: &mut Value, choice: usize) {
    let (descends, choice) = (!choice.is_multiple_of(4), choice / 4);
    let mut children: Vec<&mut Value> = match value {
        Value::Object(members) => members.iter_mut().map(|(_, member)| member).collect(),
        _ => value.as_array_mut().into_iter().flatten().collect(),
    };
    let count = children.len().max(1);
    match children.get_mut(choice % count) {
        Some(child @ (Value::Object(_) | Value::Array(_))) if descends => spoil(child, choice / count),
        Some(Value::Array(items)) => *items = Vec::new().into(),
        Some(child) => **child = Value::Null,
        None => {}
    }
}

fn all_passes(of: &Schema, value: &mut Value) -> (Value, Value, Option<Size>) {
    schema::apply_defaults(of, value);
    schema::omit_empty(of, value);
    let omitted = value.clone();
    schema::normalize_empty(of, value);
    (omitted, value.clone(), Size::of(value).ok())
}

#[test]
fn defaulting_while_decoding_equals_defaulting_afterwards() {
    of_every_type(|of, mut value, choice| {
        (0..3).for_each(|step| spoil(&mut value, choice >> (8 * step)));
        let mut separate = schema::decode(of, value.clone());
        separate.iter_mut().for_each(|(value, _)| schema::apply_defaults(of, value));
        assert_eq!(schema::decode_defaulted(of, value, Origin::Unknown), separate);
    });
}

#[test]
fn no_result_is_remembered_across_a_change() {
    of_every_type(|of, value, choice| {
        let (mut value, _) = schema::decode_defaulted(of, value, Origin::Unknown).expect("of its type");
        for step in 0..4 {
            let mut fresh = json::decode(&json::encode(&value)).expect("JSON");
            assert_eq!(all_passes(of, &mut value), all_passes(of, &mut fresh));
            let _shared = (step == 1).then(|| value.clone());
            spoil(&mut value, choice >> (8 * step));
        }
    });
}
