//! Tests that every kind served in several versions round-trips through the other version.

mod edition;

use apimachinery::{
    Value,
    codec::json,
    meta::GvkRef,
    schema,
    schema::{Schema, builtin},
};
use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::TestRunner,
};
use registry::resource::{Conversion, Converter, Resource};

use crate::typed::typed;

/// Number of objects per version.
const EACH: usize = 40;

/// Returns the rows stored in another version, with their conversion and storage schema.
fn converted(rows: &[Resource]) -> impl Iterator<Item = (&Resource, &dyn Conversion, &'static Schema)> {
    rows.iter().filter_map(|row| {
        let Some(Converter::Rule(conversion)) = &row.conversion else { return None };
        let kind = apimachinery::meta::kind_of(&conversion.to_storage(Value::object()));
        // A storage-only version has the same members as the served one.
        let stored = builtin::current_schema(GvkRef::new(&kind.group, &kind.version, &row.kind));
        Some((row, &**conversion, stored.unwrap_or_else(|| served_schema(row))))
    })
}

fn served_schema(row: &Resource) -> &'static Schema {
    builtin::current_schema(row.gvk()).expect("a served kind")
}

/// Deterministically generates objects of a type in their stored form.
fn objects(schema: &'static Schema, api_version: &str, kind: &str) -> Vec<Value> {
    let mut runner = TestRunner::deterministic();
    let strategy = typed(schema, 6);
    let mut object = || {
        let value = strategy.new_tree(&mut runner).expect("a value").current();
        let (mut value, unknown) = schema::decode(schema, value).expect("of its type");
        assert!(unknown.is_empty(), "{unknown:?}");
        schema::normalize_empty(schema, &mut value);
        value.set(&["apiVersion"], api_version);
        value.set(&["kind"], kind);
        value
    };
    (0..EACH).map(|_| object()).collect()
}

/// Asserts that the value has nothing that the schema cannot represent.
fn is_of(schema: &Schema, value: &Value) {
    match schema::decode(schema, value.clone()) {
        Ok((_, unknown)) => assert!(unknown.is_empty(), "{unknown:?} in {}", show(value)),
        Err(error) => panic!("{error}: {}", show(value)),
    }
}

fn show(value: &Value) -> String {
    String::from_utf8(json::encode_pretty(value)).expect("UTF-8")
}

/// Kinds whose conversion is lossy for unvalidated objects. autoscaling/v1 infers target types from the fields that are
/// set. In resource.k8s.io/v1beta1, a request is for one kind of device only if it sets a related field, and a device
/// has a part that may be empty. admissionregistration.k8s.io/v1alpha1 has its own default. Objects are stable after
/// one round trip.
const NARROW: [&str; 5] = [
    "HorizontalPodAutoscaler",
    "MutatingAdmissionPolicyBinding",
    "ResourceClaim",
    "ResourceClaimTemplate",
    "ResourceSlice",
];

fn comes_back(row: &Resource, object: Value, way: impl Fn(Value) -> Value) {
    let object = if NARROW.contains(&&*row.kind) { way(object) } else { object };
    assert_eq!(show(&way(object.clone())), show(&object), "{} {}", row.api_version(), row.kind);
}

#[test]
fn what_is_served_comes_back_from_storage() {
    let rows = kube_core::resources();
    let mut kinds = 0;
    for (row, conversion, stored_schema) in converted(&rows) {
        let schema = served_schema(row);
        for served in objects(schema, row.api_version().as_ref(), &row.kind) {
            comes_back(row, served, |served| {
                let stored = conversion.to_storage(served);
                is_of(stored_schema, &stored);
                let again = conversion.from_storage(stored);
                is_of(schema, &again);
                again
            });
        }
        kinds += 1;
    }
    assert!(kinds > 1, "{kinds}");
}

/// Otherwise a write through another version that changes nothing would differ from the stored object.
#[test]
fn conversions_store_the_normal_form() {
    let rows = kube_core::resources();
    for (row, conversion, stored_schema) in converted(&rows) {
        for served in objects(served_schema(row), row.api_version().as_ref(), &row.kind) {
            let mut stored = conversion.to_storage(served);
            let (mut normal, _) = schema::decode(stored_schema, stored.clone()).expect("of its type");
            schema::normalize_empty(stored_schema, &mut stored);
            schema::normalize_empty(stored_schema, &mut normal);
            assert!(stored == normal, "{}: {}\nis decoded as {}", row.api_version(), show(&stored), show(&normal));
        }
    }
}

#[test]
fn what_is_stored_comes_back_from_every_version() {
    let rows = kube_core::resources();
    for (row, conversion, stored_schema) in converted(&rows) {
        let schema = served_schema(row);
        let api_version = conversion.to_storage(Value::object());
        let api_version = api_version.str_at(&["apiVersion"]).expect("a version");
        for stored in objects(stored_schema, api_version, &row.kind) {
            comes_back(row, stored, |stored| {
                let served = conversion.from_storage(stored);
                is_of(schema, &served);
                let again = conversion.to_storage(served);
                is_of(stored_schema, &again);
                again
            });
        }
    }
}
