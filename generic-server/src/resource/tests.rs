//! Tests definitions: the schemas of Rust types, and the mistakes that are refused.

#![allow(dead_code, reason = "the types are only described")]

use std::collections::{BTreeMap, BTreeSet, HashMap};

use apimachinery::{Value, codec::json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{codec::TypeInfo, *};

macro_rules! object_types {
    ($($item:item)+) => {$(#[derive(Serialize, Deserialize, JsonSchema)] $item)+};
}

object_types! {
    struct Holder<T> { field: T }
    struct Plain { spec: Spec, status: Option<Spec> }
    struct Spec { size: u8, name: String, tags: Vec<String> }
    struct NeedsStatus { status: Spec }
    struct Tree { children: Vec<Tree> }
    struct Newtype(String);
    enum Documented {
        /// The first.
        A,
        /// The second.
        B,
    }
    #[serde(tag = "type")]
    enum Tagged { Disk { size: u32, #[serde(default)] fast: bool }, Net { url: String } }
    enum External { Unit, Sized(u32) }
    #[serde(untagged)]
    enum Port { Number(u16), Name(String) }
    struct Flattened { known: bool, #[serde(flatten)] rest: HashMap<String, String> }
    struct BadRule { #[schemars(extend("x-kubernetes-validations" = [{"rule": "self.nope"}]))] size: u8 }
    struct BadDefault { #[serde(default)] #[schemars(range(min = 1))] size: u8 }
    #[serde(deny_unknown_fields)]
    struct Strict { size: u8 }
    #[schemars(rename = "io.k8s.apimachinery.pkg.api.resource.Quantity")]
    struct Quantity(String);
    struct Limits {
        /// A description that replaces the type's.
        cpu: Option<Quantity>,
        others: BTreeMap<String, Vec<Quantity>>,
        text: String,
    }
    struct Ports {
        #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name", "size"]))]
        ports: Vec<Spec>,
    }
}

fn parse(text: &str) -> Value {
    json::decode(text.as_bytes()).expect("JSON")
}

#[track_caller]
fn assert_schema<T: JsonSchema>(expected: &str) {
    let info = TypeInfo::of::<Holder<T>>().expect("a structural schema");
    assert_eq!(info.props.at(&["properties", "field"]), Some(&parse(expected)), "{}", json::encode_text(&info.props));
}

#[test]
fn rust_types_have_structural_schemas() {
    assert_schema::<Option<bool>>(r#"{"type":"boolean"}"#);
    assert_schema::<Vec<Option<bool>>>(r#"{"type":"array","items":{"type":"boolean","nullable":true}}"#);
    assert_schema::<BTreeSet<String>>(
        r#"{"type":"array","items":{"type":"string"},"x-kubernetes-list-type":"set","x-kubernetes-patch-strategy":"merge"}"#,
    );
    assert_schema::<BTreeMap<u8, bool>>(r#"{"type":"object","additionalProperties":{"type":"boolean"}}"#);
    assert_schema::<serde_json::Value>(r#"{"x-kubernetes-preserve-unknown-fields":true}"#);
    assert_schema::<Option<Documented>>(r#"{"type":"string","enum":["A","B"]}"#);
    assert_schema::<Port>(r#"{"x-kubernetes-int-or-string":true}"#);
    assert_schema::<External>(r#"{"x-kubernetes-preserve-unknown-fields":true}"#);
    assert_schema::<(bool, bool)>(r#"{"type":"array","items":{"type":"boolean"},"minItems":2,"maxItems":2}"#);
    assert_schema::<Flattened>(
        r#"{"type":"object","properties":{"known":{"type":"boolean"}},"required":["known"],
            "x-kubernetes-preserve-unknown-fields":true}"#,
    );
    assert_schema::<Tagged>(
        r#"{"type":"object","required":["type"],"properties":{"type":{"type":"string","enum":["Disk","Net"]},
            "size":{"type":"integer","format":"uint32","minimum":0},"fast":{"type":"boolean"},"url":{"type":"string"}}}"#,
    );
}

#[test]
fn what_the_schema_admits_but_the_type_does_not_is_a_field_error() {
    let info = TypeInfo::of::<Holder<Tagged>>().expect("a schema");
    let misfit = info.decode::<Holder<Tagged>>(&parse(r#"{"field":{"type":"Net"}}"#)).err().expect("no URL");
    assert_eq!((&*misfit.field, &*misfit.detail), ("field", "missing field `url`"));
}

#[test]
fn a_type_that_denies_unknown_fields_does_not_see_the_servers() {
    let object = parse(r#"{"apiVersion":"a.test/v1","kind":"Strict","metadata":{"name":"a"},"size":1}"#);
    assert!(TypeInfo::of::<Strict>().expect("a schema").decode::<Strict>(&object).is_ok());
}

#[test]
fn quantities_are_validated() {
    let info = TypeInfo::of::<Limits>().expect("a schema");
    for text in ["1", "+1.5Gi", ".5", "5.", "100m", "-1e3", "1E", "", "lots", "1GB", "1 Gi", "1ki", "1e1.5", "1\n"] {
        let object = Value::from(serde_json::json!({"cpu": text, "others": {"a": [text]}, "text": text}));
        let errors = apimachinery::schema::validate(&info.schema, &object, &apimachinery::value::Path::ROOT);
        let is_valid = apimachinery::meta::quantity::Quantity::parse(text).is_ok();
        assert_eq!(errors.len(), if is_valid { 0 } else { 2 }, "{text:?}: {errors:?}");
    }
}

#[test]
fn a_list_with_two_keys_has_no_merge_key() {
    assert!(!json::encode_text(&TypeInfo::of::<Ports>().expect("a schema").props).contains("x-kubernetes-patch"));
}

#[test]
fn a_crd_must_fit_its_resource() {
    let crd = |group: &str, version: serde_json::Value| {
        let names = serde_json::json!({"kind": "Thing", "plural": "things"});
        serde_json::json!({"spec": {"group": group, "names": names, "scope": "Cluster", "versions": [version]}})
    };
    let with = |version: &str| stored::<Plain>().with_crd(crd("a.test", serde_json::from_str(version).expect("JSON")));
    let foreign = Resource::<Plain>::from_crd(crd("b.test", serde_json::json!({"name": "v1", "storage": true})));
    assert_refused(foreign, "spec.group is \"b.test\", not \"a.test\"");
    assert_refused(with(r#"{"name":"v2"}"#), "no type for the version \"v2\"");
    assert_refused(with(r#"{"name":"v1","selectableFields":[{"jsonPath":".spec.tags"}]}"#), "\"spec.tags\" is not");
    assert_refused(with(r#"{"name":"v1","additionalPrinterColumns":[{"name":"A","jsonPath":".a["}]}"#), "invalid path");
}

fn stored<T: Object>() -> Resource<T> {
    Resource::stored("v1", "Thing", "things")
}

#[track_caller]
fn assert_refused<T: Object>(resource: Resource<T>, expected: &str) {
    let error = ApiGroup::new("a.test").resource(resource).check().expect_err(expected);
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn mistakes_are_typed_errors() {
    assert_refused(Resource::<Plain>::stored("V1", "Thing", "things"), "things.a.test: invalid version \"V1\"");
    assert_refused(Resource::<Plain>::stored("v1", "thing", "things"), "invalid kind");
    assert_refused(Resource::<Plain>::stored("v1", "Thing", "a/b"), "invalid plural");
    assert_refused(Resource::<Plain>::stored("v1", "", ""), "invalid kind");
    assert_refused(stored::<Plain>().short_name("T"), "invalid short name");
    assert_refused(stored::<Plain>().short_name("things"), "the name \"things\" is already taken");
    assert_refused(stored::<Plain>().version::<Plain>("v1"), "the version \"v1\" is already taken");
    assert_refused(stored::<Plain>().update_subresource("status", |_, _, _: &Spec| Ok(())), "subresource \"status\"");
    assert_refused(stored::<Plain>().update_subresource("grow", |_, _, _: &u8| Ok(())), "not a struct");
    assert_refused(stored::<Plain>().selectable_field("spec.tags"), "\"spec.tags\" is not a string, integer or");
    assert_refused(stored::<Plain>().selectable_field("spec.nope"), "\"spec.nope\" is not");
    assert_refused(stored::<Plain>().scale("spec.name", "status.size", None), "\"spec.name\" is not an integer");
    assert_refused(stored::<NeedsStatus>().status(), "needs a `status` field in NeedsStatus");
    assert_refused(stored::<Spec>().status(), "needs a `status` field in Spec");
    assert_refused(stored::<Tree>(), "Tree is recursive");
    assert_refused(stored::<Newtype>(), "Newtype is not a struct");
    assert_refused(stored::<HashMap<String, u8>>(), "not a struct");
    assert_refused(stored::<BadRule>(), "compilation failed");
    assert_refused(stored::<BadDefault>(), "properties[size].default");
    let own_kind = Resource::<Plain>::stored("v1", "Spec", "specs").update_subresource("a", |_, _, _: &Spec| Ok(()));
    assert_refused(own_kind, "the kind \"Spec\" is already taken");
    let computed = Resource::<Plain>::computed("v1", "Thing", "things", |_| async { Ok(Vec::new()) });
    assert_refused(computed.status(), "a computed resource cannot have a status subresource");
}

#[test]
fn names_are_unique_within_a_group() {
    let group = |name| ApiGroup::new(name).resource(stored::<Plain>());
    let error = group("a.test").resource(Resource::<Spec>::stored("v2", "Thing", "others")).check().expect_err("twice");
    assert_eq!(error.resource, "others.a.test");
    assert_eq!(error.fault, DefinitionFault::Duplicate { what: "kind", name: "Thing".into() });
    assert!(matches!(group("apps").check(), Err(DefinitionError { fault: DefinitionFault::InvalidName { .. }, .. })));
}
