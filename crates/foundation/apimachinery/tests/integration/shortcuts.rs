//! Compares the write path's shortcuts with the plain way to the same result, on generated input.

use std::collections::BTreeSet;

use apimachinery::{
    Value,
    codec::{json, scan},
    object,
    patch::apply::{self, FieldSet, OneVersion, ResetFields, Write},
    schema::{self, builtin, structural},
    value::Size,
};
use proptest::{collection, prelude::*, sample::select};

use crate::typed::object;

fn name() -> impl Strategy<Value = &'static str> {
    select(&["a", "b", "metadata", "c\"<"][..])
}

/// Generates values whose strings look like structure, and cross the scanners' blocks.
fn value() -> impl Strategy<Value = Value> {
    let text = collection::vec(select(&["\\", "\"", "{", "]", ",", " ", "é", "0123456789abc"][..]), 0..12);
    let scalar = prop_oneof![any::<Option<i32>>().prop_map(Value::from), text.prop_map(|parts| parts.concat().into())];
    scalar.prop_recursive(4, 60, 4, |inner| {
        prop_oneof![
            1 => collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            3 => collection::vec((name().prop_map(String::from), inner), 0..5).prop_map(object),
        ]
    })
}

type Paths = BTreeSet<Vec<&'static str>>;

fn paths() -> impl Strategy<Value = Paths> {
    collection::btree_set(collection::vec(name(), 1..4), 0..12)
}

/// Writes `fieldsV1` without the operations on sets. A path must come before its extensions.
fn fields<'a>(paths: impl IntoIterator<Item = &'a Vec<&'static str>>) -> Value {
    let mut root = Value::object();
    for path in paths {
        let mut node = &mut root;
        for (i, name) in path.iter().enumerate() {
            if i > 0 && *node == Value::object() {
                node.set(&["."], Value::object());
            }
            node = node.make_object().entry(&format!("f:{name}"));
        }
        node.make_object();
    }
    root
}

/// Generates the items of a list that is keyed by `name`.
fn items() -> impl Strategy<Value = Vec<(&'static str, Value)>> {
    collection::btree_map(name(), value(), 1..5).prop_map(|items| items.into_iter().collect())
}

/// Applies these lists in turn, each as another manager, and returns the items.
fn applied(lists: &[&[(&str, Value)]]) -> Vec<Value> {
    let list = br#"{"type":"array","x-kubernetes-list-type":"map","x-kubernetes-list-map-keys":["name"],
        "items":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}"#;
    let properties = object! { "list" => json::decode(list).expect("JSON") };
    let schema = structural::parse(&object! { "type" => "object", "properties" => properties });
    let mut live = Value::Null;
    for (i, items) in lists.iter().enumerate() {
        let list: Value =
            items.iter().map(|(name, value)| object! { "name" => *name, "value" => value.clone() }).collect();
        let config = object! { "apiVersion" => "example.com/v1", "kind" => "Thing", "list" => list };
        let (kind, manager, now) = (&apimachinery::meta::kind_of(&config), &i.to_string(), "2026-01-01T00:00:00Z");
        let write = Write { manager, subresource: "", kind, now, reset: &ResetFields::None, versions: &OneVersion };
        live = apply::apply((i > 0).then_some(&live), &config, &schema, &write, true).expect("a valid apply");
    }
    live.get("list").and_then(Value::as_array).expect("a list").to_vec()
}

/// Returns the node of all fields of a value without a schema.
fn all_fields(value: &Value) -> Value {
    let members = value.as_object().into_iter().flatten();
    let nodes =
        members.flat_map(|(name, value)| [(".".into(), Value::object()), (format!("f:{name}"), all_fields(value))]);
    object(nodes.collect())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn scans_agree_with_the_tree(a in value(), b in value(), inner in value(), paths in paths()) {
        let metadata = object! { "a" => inner, "labels" => object! { "k\"" => "}" }, "name" => "n" };
        let tree = object! { "a" => a, "b" => b, "metadata" => metadata.clone(), "z" => 1 };
        let paths: Vec<&[&str]> = paths.iter().chain(paths.first()).map(Vec::as_slice).collect();
        for text in [json::encode(&tree), json::encode_pretty(&tree)] {
            let (meta, found) = scan::metadata_and_fields(&text, &paths).expect("an object");
            prop_assert_eq!(json::decode(&text[meta.range.clone()]), Ok(metadata.clone()));
            prop_assert_eq!((meta.name.as_deref(), meta.labels.len()), (Some("n"), 1));
            for (path, found) in paths.iter().zip(found) {
                prop_assert_eq!(found.map(json::decode), tree.at(path).cloned().map(Ok));
                prop_assert_eq!(found, scan::field(&text, path));
            }
        }
    }

    #[test]
    fn lazy_reads_agree_with_the_tree(a in value(), b in value()) {
        let tree = object! { "a" => object! { "a" => a }, "b" => b };
        let lazy = schema::decode_stored(builtin::object_meta(), &json::encode(&tree).into()).expect("JSON");
        prop_assert!(lazy.get("a").and_then(Value::as_object).is_some_and(|part| part.is_stored()));
        prop_assert_eq!(Size::of(&lazy).map(|size| size.values), Size::of(&tree).map(|size| size.values));
        prop_assert_eq!(lazy, tree);
    }

    #[test]
    fn field_sets_agree_with_sets_of_paths(a in paths(), b in paths()) {
        let [x, y] = [&a, &b].map(|paths| FieldSet::from_value(&fields(paths)).expect("a set"));
        prop_assert_eq!(x.union(&y).to_value(), fields(a.union(&b)));
        prop_assert_eq!(x.intersection(&y).to_value(), fields(a.intersection(&b)));
        prop_assert_eq!(x.difference(&y).to_value(), fields(a.difference(&b)));
        let outside = a.iter().filter(|path| !b.iter().any(|above| path.starts_with(above)));
        prop_assert_eq!(x.recursive_difference(&y).to_value(), fields(outside));
        let all: Vec<&[&str]> = a.iter().chain(&b).map(Vec::as_slice).collect();
        prop_assert_eq!(FieldSet::of_fields(&all), x.union(&y));
    }

    #[test]
    fn a_create_owns_all_fields(inner in value(), depth in 0..80usize) {
        let spec = (0..depth).fold(inner, |inner, _| object! { "a" => inner });
        let schema = structural::parse(&object! { "type" => "object", "x-kubernetes-preserve-unknown-fields" => true });
        let mut new = object! { "apiVersion" => "example.com/v1", "kind" => "Thing", "spec" => spec.clone() };
        let (kind, now) = (&apimachinery::meta::kind_of(&new), "2026-01-01T00:00:00Z");
        let write = Write { manager: "m", subresource: "", kind, now, reset: &ResetFields::None, versions: &OneVersion };
        apply::track_update(None, &mut new, &schema, &write);
        let entries = new.at(&["metadata", "managedFields"]).and_then(Value::as_array).expect("managers");
        let (owned, expected) = (entries[0].at(&["fieldsV1", "f:spec"]).expect("a node"), all_fields(&spec));
        prop_assert_eq!(json::encode_text(owned), json::encode_text(&expected));
        prop_assert_eq!(Size::of(owned).map(|size| size.values), Size::of(&expected).map(|size| size.values));
        prop_assert!(json::is_deeper_than(owned, json::depth(&expected) - 1));
        prop_assert_eq!(owned, &expected);
    }

    #[test]
    fn aligned_lists_merge_like_others(live in items(), values in collection::vec(value(), 4)) {
        let config: Vec<_> = live.iter().map(|(name, _)| *name).zip(values).collect();
        let longer = [&config[..], &[("last", Value::Null)]].concat();
        prop_assert_eq!(&applied(&[&live, &config])[..], &applied(&[&live, &longer])[..live.len()]);
    }
}
