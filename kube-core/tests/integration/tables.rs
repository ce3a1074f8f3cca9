//! A table's row is the same whether its object is parsed at once, or only as far as the printer reads it.

use apimachinery::{
    Value,
    codec::json,
    object,
    schema::{self, builtin, raw},
};
use bytes::Bytes;
use generic_server::custom::Columns;
use proptest::{collection, prelude::*, sample::select, strategy::ValueTree as _, test_runner::TestRunner};
use registry::{StoredForm, resource::Printer};
use storage::cache::Decode as _;

use crate::typed::{object, typed};

/// Encodes rows with all that one can hold.
fn rows(printer: &dyn Printer, object: &Value) -> Vec<String> {
    let metadata = object! { "metadata" => object.get("metadata").cloned() };
    let row = |carried: Value, level| {
        let (cells, conditions) = (printer.cells(object, 1_800_000_000), printer.conditions(object));
        let row = object! { "cells" => cells, "conditions" => conditions, "object" => carried };
        let mut text = Vec::new();
        json::encode_part_into(&mut text, json::Part::Row, &row, level);
        String::from_utf8(text).expect("JSON")
    };
    vec![row(metadata.clone(), None), row(metadata, Some(2)), row(object.clone(), None), row(object.clone(), Some(2))]
}

fn check(printer: &dyn Printer, served: &Bytes) {
    assert_eq!(
        rows(printer, &schema::decode_served(served).expect("JSON")),
        rows(printer, &raw::decode(served).expect("JSON"))
    );
}

#[test]
fn built_in_rows_do_not_depend_on_the_parser() {
    let mut runner = TestRunner::deterministic();
    for row in kube_core::resources().iter().filter(|row| row.is_stored() && row.is_storage_version()) {
        let of = builtin::current_schema(row.gvk()).expect("a built-in kind");
        let (form, objects) = (StoredForm::new(row, &[]), typed(of, 4));
        for _ in 0..20 {
            let (mut object, _) = schema::decode(of, objects.new_tree(&mut runner).unwrap().current()).unwrap();
            object.at_mut(&["metadata"]).make_object();
            check(&*row.printer, &form.decode("key", &form.encode_normalized(&mut object), 7).unwrap().bytes);
        }
    }
}

fn value() -> impl Strategy<Value = Value> {
    let long = "}".repeat(70);
    let parts = select(["\\", "\"", "{", ",", " ", "<", "é", "2026-01-02T03:04:05Z", &long].map(String::from).to_vec());
    let scalar = prop_oneof![
        any::<Option<i8>>().prop_map(|number| number.map(i32::from).into()),
        select(&[0.5, 1e21, 3.0][..]).prop_map(Value::from),
        any::<bool>().prop_map(Value::from),
        collection::vec(parts, 0..6).prop_map(|parts| parts.concat().into()),
    ];
    scalar.prop_recursive(4, 60, 4, |inner| {
        prop_oneof![
            1 => collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            2 => collection::vec(("[abc]", inner), 0..4).prop_map(object),
        ]
    })
}

#[test]
fn declared_columns_do_not_depend_on_the_parser() {
    let steps = select(&[".a", ".b", ".*", "..c", "[0]", "[-1]", "[*]", "[?(@.a)]", "[?(@.b==true)]"][..]);
    let kinds = select(&["string", "string", "integer", "number", "boolean", "date"][..]);
    let column = (kinds, collection::vec(steps, 0..3))
        .prop_map(|(kind, steps)| object! { "type" => kind, "jsonPath" => format!(".spec{}", steps.concat()) });
    let (mut runner, cases) = (TestRunner::deterministic(), (collection::vec(column, 8), value(), value()));
    for _ in 0..500 {
        let (columns, spec, fields) = cases.new_tree(&mut runner).unwrap().current();
        let managers = vec![object! { "fieldsV1" => fields, "manager" => "a" }];
        let object = object! { "metadata" => object! { "managedFields" => managers, "name" => "a" }, "spec" => spec };
        check(&Columns::of(&columns), &json::encode(&object).into());
    }
}
