//! Property tests for patches and server-side apply.

use std::time::{Duration, Instant};

use apimachinery::{
    Map, Str, Value, array,
    codec::json,
    meta::{GroupVersionKind, GvkRef},
    object,
    patch::{
        apply,
        apply::{FieldSet, OneVersion, ResetFields, Write},
        json_patch, merge, strategic,
    },
    schema,
    schema::{Schema, builtin},
};
use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    sample::{select, subsequence},
};

const NOW: &str = "2026-01-02T03:04:05Z";

fn schema() -> &'static Schema {
    builtin::schema_of(GvkRef::new("", "v1", "Pod")).expect("a built-in type")
}

/// Runs a closure as a field manager that writes pods.
fn as_manager<T>(manager: &str, run: impl FnOnce(&Write<'_>) -> T) -> T {
    let kind = GroupVersionKind::new("", "v1", "Pod");
    let reset = ResetFields::exclude(&[&["status"]]);
    run(&Write { manager, subresource: "", kind: &kind, now: NOW, reset: &reset, versions: &OneVersion })
}

fn apply_pod(live: Option<&Value>, config: &Value, manager: &str, force: bool) -> Result<Value, apply::ApplyError> {
    as_manager(manager, |write| apply::apply(live, config, schema(), write, force))
}

fn without_managers(mut object: Value) -> Value {
    object.remove_at(&["metadata", "managedFields"]);
    object
}

fn object_of(members: Vec<(&str, Option<Value>)>) -> Value {
    Value::Object(members.into_iter().filter_map(|(k, v)| Some((Str::from(k), v?))).collect())
}

/// Makes a strategy's value optional.
fn maybe(inner: impl Strategy<Value = Value>) -> impl Strategy<Value = Option<Value>> {
    proptest::option::of(inner)
}

/// Picks one of a few strings, so that documents overlap.
fn word() -> impl Strategy<Value = &'static str> {
    select(vec!["a", "b", "c", "d"])
}

fn words() -> impl Strategy<Value = Value> {
    subsequence(vec!["a", "b", "c", "d"], 0..4).prop_map(|all| all.into_iter().map(Value::from).collect())
}

fn texts() -> impl Strategy<Value = Value> {
    btree_map(word(), word(), 1..4)
        .prop_map(|m| Value::Object(m.into_iter().map(|(k, v)| (Str::from(k), Value::from(v))).collect()))
}

/// Generates a list of objects with distinct values for the member `key`.
fn keyed(key: &'static str, item: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    btree_map(word(), item, 1..4).prop_map(move |items| {
        let with_key = |(name, mut item): (&str, Value)| {
            item.set(&[key], name);
            item
        };
        items.into_iter().map(with_key).collect()
    })
}

fn env() -> impl Strategy<Value = Value> {
    keyed("name", maybe(word().prop_map(Value::from)).prop_map(|value| object_of(vec![("value", value)])))
}

/// Generates ports with distinct numbers, since strategic merge keys them by number only.
fn ports() -> impl Strategy<Value = Value> {
    let rest = (select(vec!["TCP", "UDP"]), maybe(word().prop_map(Value::from)));
    btree_map(1i64..4, rest, 1..4).prop_map(|ports| {
        let port = |(port, (protocol, name))| {
            object_of(vec![
                ("containerPort", Some(Value::Int(port))),
                ("protocol", Some(Value::from(protocol))),
                ("name", name),
            ])
        };
        ports.into_iter().map(port).collect()
    })
}

fn containers() -> impl Strategy<Value = Value> {
    let parts = (maybe(word().prop_map(Value::from)), maybe(words()), maybe(env()), maybe(ports()));
    keyed(
        "name",
        parts.prop_map(|(image, args, env, ports)| {
            object_of(vec![("image", image), ("args", args), ("env", env), ("ports", ports)])
        }),
    )
}

/// Generates well-typed partial pods.
fn pod() -> impl Strategy<Value = Value> {
    let metadata = (maybe(texts()), maybe(texts()), maybe(words()));
    let spec = (
        maybe(containers()),
        maybe(texts()),
        maybe((0i64..3).prop_map(Value::Int)),
        maybe(word().prop_map(Value::from)),
    );
    (metadata, spec).prop_map(|((labels, annotations, finalizers), (containers, selector, grace, node))| {
        let metadata = object_of(vec![
            ("name", Some(Value::from("p"))),
            ("labels", labels),
            ("annotations", annotations),
            ("finalizers", finalizers),
        ]);
        let spec = object_of(vec![
            ("containers", containers),
            ("nodeSelector", selector),
            ("terminationGracePeriodSeconds", grace),
            ("nodeName", node),
        ]);
        object! { "apiVersion" => "v1", "kind" => "Pod", "metadata" => metadata, "spec" => spec }
    })
}

/// Generates values of any shape from the names that pods and directives use.
fn wild() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(Value::Int),
        any::<f64>().prop_filter("JSON has no others", |f| f.is_finite()).prop_map(Value::Float),
        select(vec!["", "a", "b", "delete", "replace", "merge", "TCP", "v1", "Pod", "1Gi", NOW]).prop_map(Value::from),
    ];
    leaf.prop_recursive(6, 60, 5, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..5).prop_map(|items| items.into_iter().collect::<Value>()),
            vec((member(), inner), 0..5).prop_map(|members| {
                Value::Object(members.into_iter().map(|(k, v)| (Str::from(k), v)).collect::<Map>())
            }),
        ]
    })
}

fn member() -> impl Strategy<Value = &'static str> {
    select(vec![
        "metadata",
        "spec",
        "status",
        "labels",
        "finalizers",
        "ownerReferences",
        "uid",
        "containers",
        "name",
        "image",
        "args",
        "env",
        "value",
        "valueFrom",
        "ports",
        "containerPort",
        "protocol",
        "resources",
        "limits",
        "cpu",
        "volumes",
        "emptyDir",
        "tolerations",
        "topologySpreadConstraints",
        "managedFields",
        "creationTimestamp",
        "a",
        "$patch",
        "$retainKeys",
        "$setElementOrder/containers",
        "$setElementOrder/ports",
        "$setElementOrder/finalizers",
        "$deleteFromPrimitiveList/finalizers",
        "$deleteFromPrimitiveList/args",
        "$setElementOrder/",
        "$x",
    ])
}

/// Replaces part of a pod with an arbitrary value.
fn disturbed(base: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    let place = select(vec![
        vec!["metadata"],
        vec!["metadata", "managedFields"],
        vec!["metadata", "finalizers"],
        vec!["metadata", "ownerReferences"],
        vec!["spec"],
        vec!["spec", "containers"],
        vec!["spec", "$setElementOrder/containers"],
        vec!["spec", "tolerations"],
        vec!["status"],
    ]);
    (base, place, wild()).prop_map(|(mut value, place, part)| {
        value.set(&place, part);
        value
    })
}

fn document() -> impl Strategy<Value = Value> {
    prop_oneof![pod(), disturbed(pod()), disturbed(disturbed(pod())), wild()]
}

/// Generates mostly well-formed JSON patch operations.
fn operations() -> impl Strategy<Value = Value> {
    let step = prop_oneof![
        member().prop_map(str::to_owned),
        Just("-".to_owned()),
        (-2i64..4).prop_map(|i| i.to_string()),
        Just("a~1b~0~2".to_owned()),
    ];
    let pointer = vec(step, 0..5).prop_map(|steps| steps.iter().map(|s| format!("/{s}")).collect::<String>());
    let op = select(vec!["add", "remove", "replace", "move", "copy", "test", "none"]);
    let one = (op, pointer.clone(), pointer, maybe(wild())).prop_map(|(op, path, from, value)| {
        object_of(vec![
            ("op", Some(Value::from(op))),
            ("path", Some(Value::from(path))),
            ("from", Some(Value::from(from))),
            ("value", value),
        ])
    });
    vec(prop_oneof![9 => one, 1 => wild()], 0..8).prop_map(|all| all.into_iter().collect())
}

/// Generates field sets from their serialized form.
fn field_set() -> impl Strategy<Value = FieldSet> {
    let key = select(vec![
        ".",
        "f:a",
        "f:b",
        "f:c",
        "k:{\"name\":\"a\"}",
        "k:{\"name\":\"b\"}",
        "v:\"a\"",
        "v:1",
        "i:0",
        "i:1",
    ]);
    let fields = Just(Value::object()).prop_recursive(4, 24, 4, move |inner| {
        vec((key.clone(), inner), 0..5).prop_map(|members| {
            let below = |(k, v)| (Str::from(k), if k == "." { Value::object() } else { v });
            Value::Object(members.into_iter().map(below).collect())
        })
    });
    fields.prop_map(|fields| FieldSet::from_value(&fields).expect("its elements are well formed"))
}

type Patch<'a> = &'a dyn Fn(&Value) -> Option<Value>;

/// Patches a stored pod as the server does, and returns the JSON to store.
fn patched(old: &Value, patch: Patch<'_>) -> Option<(String, Vec<String>)> {
    let (mut new, unknown) = schema::decode(schema(), patch(old)?).ok()?;
    schema::apply_defaults(schema(), &mut new);
    as_manager("patcher", |write| apply::track_update(Some(old), &mut new, schema(), write));
    schema::normalize_empty(schema(), &mut new);
    Some((json::encode_text(&new), unknown))
}

/// Generates operations that move parts of a pod to places of the same or another type.
fn moves() -> impl Strategy<Value = Value> {
    let place = select(vec![
        "/metadata/labels",
        "/metadata/managedFields/0",
        "/spec",
        "/spec/containers",
        "/spec/containers/0",
        "/spec/containers/0/env/0",
        "/spec/containers/0/ports/0",
        "/spec/initContainers",
        "/spec/nodeSelector",
        "/spec/overhead",
        "/status",
    ]);
    (select(vec!["move", "copy"]), place.clone(), place)
        .prop_map(|(op, from, path)| array![object! { "op" => op, "from" => from, "path" => path }])
}

/// Generates pods with a null or an empty value in place of a part.
fn blanked() -> impl Strategy<Value = Value> {
    let place = select(vec![["metadata", "finalizers"], ["metadata", "labels"], ["spec", "containers"]]);
    (pod(), place, any::<bool>()).prop_map(|(mut pod, place, is_null)| {
        let empty = if place[1] == "labels" {
            object! {}
        } else {
            array![]
        };
        pod.set(&place, if is_null { Value::Null } else { empty });
        pod
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_patch_panics(doc in document(), patch in document(), operations in operations()) {
        let _ = json_patch::apply(&doc, &operations);
        let _ = json_patch::strict_errors(&operations);
        let _ = json_patch::apply(&doc, &patch);
        let _ = merge::apply(&doc, &patch);
        let _ = strategic::apply(&doc, &patch, schema());
    }

    #[test]
    fn no_configuration_panics(live in document(), config in document(), new in document(), force: bool) {
        let _ = apply_pod(Some(&live), &config, "a", force);
        let _ = apply_pod(None, &config, "a", force);
        let mut new = new;
        as_manager("a", |write| apply::track_update(Some(&live), &mut new, schema(), write));
        as_manager("b", |write| apply::track_update(None, &mut new, schema(), write));
        apply::keep_times(&live, &mut new);
    }

    #[test]
    fn lazy_parsing_changes_no_result(config in pod(), patch in document(), moves in moves()) {
        let created = apply_pod(None, &config, "a", false).expect("it fits the type");
        let (stored, _) = patched(&created, &|pod| Some(pod.clone())).expect("it fits the type");
        let eager = json::decode(stored.as_bytes()).expect("JSON");
        let patches: [Patch<'_>; 4] = [
            &|old| strategic::apply(old, &patch, schema()).ok(),
            &|old| merge::apply(old, &patch).ok(),
            &|old| json_patch::apply(old, &moves).ok(),
            &|old| apply_pod(Some(old), &patch, "b", true).ok(),
        ];
        for patch in patches {
            let lazy = schema::decode_stored(schema(), &stored.clone().into()).expect("JSON");
            prop_assert_eq!(patched(&lazy, patch), patched(&eager, patch));
        }
    }

    #[test]
    fn skipping_the_prune_changes_no_result(live in pod(), config in prop_oneof![pod(), blanked()], other in pod()) {
        let first = apply_pod(Some(&live), &config, "a", true).expect("both fit the type, by force");
        let mut live = strategic::apply(&first, &other, schema()).expect("both fit the type");
        live.set(&["metadata", "managedFields"], first.at(&["metadata", "managedFields"]).cloned());
        // Giving up a field forces a prune, although the object does not have that field.
        let mut gives_up = live.clone();
        let managers = gives_up.at_mut(&["metadata", "managedFields"]).as_array_mut().into_iter().flatten();
        for entry in managers.filter(|entry| entry.str_at(&["manager"]) == Some("a")) {
            entry.set(&["fieldsV1", "f:status"], object! {});
        }
        let applied = |live| apply_pod(Some(live), &config, "a", true).map(without_managers);
        prop_assert_eq!(applied(&live), applied(&gives_up));
    }

    #[test]
    fn merging_again_changes_nothing(doc in wild(), patch in wild()) {
        // A list keeps its nulls when it replaces an object but not when it replaces itself, so apply twice.
        let twice = merge::apply(&doc, &patch).and_then(|once| merge::apply(&once, &patch));
        if let Ok(twice) = twice {
            prop_assert_eq!(merge::apply(&twice, &patch), Ok(twice));
        }
    }

    #[test]
    fn a_strategic_merge_of_parts_has_them_all(doc in pod(), patch in pod()) {
        let once = strategic::apply(&doc, &patch, schema()).expect("both fit the type");
        prop_assert_eq!(&strategic::apply(&once, &patch, schema()), &Ok(once.clone()));
        prop_assert_eq!(strategic::apply(&doc, &Value::object(), schema()), Ok(doc));
        let selector = ["spec", "nodeSelector"];
        for (key, value) in patch.at(&selector).and_then(Value::as_object).into_iter().flat_map(Map::iter) {
            prop_assert_eq!(once.at(&["spec", "nodeSelector", key]), Some(value));
        }
    }

    #[test]
    fn what_is_added_is_there_and_can_be_removed(doc in pod(), value in wild()) {
        let add = Value::from(vec![
            object! { "op" => "add", "path" => "/spec/new", "value" => value.clone() },
            object! { "op" => "test", "path" => "/spec/new", "value" => value },
        ]);
        let added = json_patch::apply(&doc, &add).expect("the specification is there");
        let remove = Value::from(vec![object! { "op" => "remove", "path" => "/spec/new" }]);
        prop_assert_eq!(json_patch::apply(&added, &remove), Ok(doc));
    }

    #[test]
    fn applying_twice_is_applying_once(live in pod(), config in pod()) {
        let once = apply_pod(Some(&live), &config, "a", true).expect("both fit the type, by force");
        prop_assert_eq!(apply_pod(Some(&once), &config, "a", false), Ok(once.clone()));
        // Applying the same configuration shares ownership.
        let shared = apply_pod(Some(&once), &config, "b", false).expect("nothing changes");
        prop_assert_eq!(without_managers(shared), without_managers(once));
    }

    #[test]
    fn what_is_applied_is_there(live in pod(), config in pod()) {
        let merged = without_managers(apply_pod(Some(&live), &config, "a", true).expect("both fit the type, by force"));
        let again = strategic::apply(&merged, &config, schema()).expect("both fit the type");
        for path in [&["metadata", "labels"], &["metadata", "annotations"], &["spec", "nodeSelector"]] {
            prop_assert_eq!(again.at(path), merged.at(path));
        }
        prop_assert!(config.at(&["spec", "nodeName"]).is_none_or(|node| merged.at(&["spec", "nodeName"]) == Some(node)));
    }

    #[test]
    fn what_nobody_applies_any_more_goes(config in pod(), other in pod()) {
        let bare = object! { "apiVersion" => "v1", "kind" => "Pod", "metadata" => object! { "name" => "p" } };
        let created = apply_pod(None, &config, "a", false).expect("it fits the type");
        let emptied = without_managers(apply_pod(Some(&created), &bare, "a", false).expect("it fits the type"));
        let left = |part: &str, key: &str| emptied.at(&[part, key]).is_none_or(|v| *v == Value::object() || *v == array![]);
        for (part, key) in [("metadata", "labels"), ("metadata", "finalizers"), ("spec", "containers"), ("spec", "nodeName")] {
            prop_assert!(left(part, key), "{part}.{key} is still there");
        }
        // Fields that another manager also applies are kept.
        let both = apply_pod(Some(&created), &other, "b", true).expect("by force");
        let last = without_managers(apply_pod(Some(&both), &bare, "a", false).expect("it fits the type"));
        let alone = without_managers(apply_pod(None, &other, "b", false).expect("it fits the type"));
        for path in [&["metadata", "labels"], &["metadata", "annotations"], &["spec", "nodeSelector"], &["spec", "nodeName"]] {
            let (last, alone) = (last.at(path), alone.at(path));
            let empty = last.is_none_or(|v| *v == Value::object());
            prop_assert!(last == alone || (alone.is_none() && empty), "{path:?}: {last:?}, not {alone:?}");
        }
    }

    #[test]
    fn an_update_that_changes_nothing_moves_no_field(live in pod(), config in pod()) {
        let old = apply_pod(Some(&live), &config, "a", true).expect("both fit the type, by force");
        let mut new = old.clone();
        as_manager("b", |write| apply::track_update(Some(&old), &mut new, schema(), write));
        prop_assert_eq!(new, old);
    }

    #[test]
    fn an_update_owns_what_it_changes(old in pod(), new in pod()) {
        let mut old = old;
        as_manager("a", |write| apply::track_update(None, &mut old, schema(), write));
        let managers = old.at(&["metadata", "managedFields"]).cloned();
        let mut new = new;
        if let Some(managers) = managers {
            new.set(&["metadata", "managedFields"], managers);
        }
        as_manager("b", |write| apply::track_update(Some(&old), &mut new, schema(), write));
        prop_assert!(apply::is_valid(new.at(&["metadata", "managedFields"])));
        let node = ["spec", "nodeName"];
        // An object without any managers is not tracked.
        let tracked = old.at(&["metadata", "managedFields"]).is_some();
        if tracked && new.at(&node).is_some() && new.at(&node) != old.at(&node) {
            prop_assert_eq!(owners(&new, &["f:spec", "f:nodeName"]), vec!["b"], "{:?}", new.at(&["metadata", "managedFields"]));
        }
    }

    /// A writer's own entry is amended in place. A new manager takes its fields from that entry as from any other.
    #[test]
    fn repeated_manager_owns_what_two_managers_would(pods in [pod(), pod(), pod()], claims_uid: bool) {
        let update = |manager: &str, old: Option<&Value>, new: &Value| {
            let mut new = new.clone();
            as_manager(manager, |write| apply::track_update(old, &mut new, schema(), write));
            new
        };
        let [first, second, mut third] = pods;
        let mut old = update("b", Some(&update("a", None, &first)), &second);
        if claims_uid && old.at(&["metadata", "managedFields"]).is_some() {
            for entry in old.at_mut(&["metadata", "managedFields"]).as_array_mut().expect("a list") {
                entry.set(&["fieldsV1", "f:metadata", "f:uid"], object! {});
            }
            third.set(&["metadata", "uid"], "u");
        }
        let owned = |object: &Value, managers: &[&str]| {
            let entries = object.at(&["metadata", "managedFields"]).and_then(Value::as_array).unwrap_or_default();
            let theirs = entries.iter().filter(|entry| managers.contains(&entry.str_at(&["manager"]).expect("a name")));
            let sets = theirs.map(|entry| FieldSet::from_value(entry.get("fieldsV1").expect("fields")).expect("a set"));
            sets.reduce(|all, set| all.union(&set))
        };
        let (repeated, fresh) = (update("a", Some(&old), &third), update("c", Some(&old), &third));
        prop_assert_eq!(owned(&repeated, &["a"]), owned(&fresh, &["a", "c"]));
        prop_assert_eq!(owned(&repeated, &["b"]), owned(&fresh, &["b"]));
    }

    #[test]
    fn sets_of_fields_are_sets(a in field_set(), b in field_set(), c in field_set()) {
        prop_assert_eq!(FieldSet::from_value(&a.to_value()), Ok(a.clone()));
        prop_assert_eq!(a.union(&a), a.clone());
        prop_assert_eq!(a.intersection(&a), a.clone());
        prop_assert!(a.difference(&a).is_empty() && a.recursive_difference(&a).is_empty());
        prop_assert_eq!(a.union(&b), b.union(&a));
        prop_assert_eq!(a.intersection(&b), b.intersection(&a));
        prop_assert_eq!(a.union(&b).union(&c), a.union(&b.union(&c)));
        prop_assert_eq!(a.intersection(&b).intersection(&c), a.intersection(&b.intersection(&c)));
        prop_assert_eq!(a.intersection(&b.union(&c)), a.intersection(&b).union(&a.intersection(&c)));
        prop_assert_eq!(a.difference(&b).union(&a.intersection(&b)), a.clone());
        prop_assert!(a.difference(&b).intersection(&b).is_empty());
        prop_assert_eq!(a.difference(&b).difference(&c), a.difference(&b.union(&c)));
        // The recursive difference removes at least as much as the plain one.
        prop_assert!(a.recursive_difference(&b).difference(&a.difference(&b)).is_empty());
    }
}

/// Returns the managers that own a field.
fn owners(object: &Value, path: &[&str]) -> Vec<String> {
    let path: Vec<Str> = path.iter().map(|p| Str::from(*p)).collect();
    let entries = object.at(&["metadata", "managedFields"]).and_then(Value::as_array).unwrap_or_default();
    let owns = |entry: &&Value| {
        let fields = entry.at(&["fieldsV1"]).cloned().unwrap_or_default();
        FieldSet::from_value(&fields).is_ok_and(|set| set.has(&path))
    };
    entries.iter().filter(owns).filter_map(|e| e.str_at(&["manager"])).map(str::to_owned).collect()
}

/// Asserts that adversarial client input is handled in bounded time, successfully or not.
#[track_caller]
fn soon<T>(run: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let out = run();
    assert!(start.elapsed() < Duration::from_secs(60), "took {:?}", start.elapsed());
    out
}

fn numbered(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

fn pod_with(path: &[&str], value: Value) -> Value {
    let mut pod = object! { "apiVersion" => "v1", "kind" => "Pod", "metadata" => object! { "name" => "p" } };
    pod.set(path, value);
    pod
}

#[test]
fn copies_that_double_end() {
    let double = |_| object! { "op" => "copy", "from" => "/a", "path" => "/a/-" };
    let doc = object! { "a" => numbered(100, |_| Value::from("0123456789")) };
    soon(|| json_patch::apply(&doc, &numbered(9000, double))).expect_err("the copies are too large");
}

#[test]
fn inserting_at_the_front_of_a_long_list_ends() {
    let doc = object! { "a" => numbered(300_000, |_| Value::Int(1)) };
    let front = |_| object! { "op" => "add", "path" => "/a/0", "value" => 1 };
    let _ = soon(|| json_patch::apply(&doc, &numbered(10_000, front)));
}

#[test]
fn deep_patches_end() {
    let text = format!("{}{}", "{\"a\":".repeat(500), "1".to_owned() + &"}".repeat(500));
    let deep = json::decode(text.as_bytes()).expect("not too deep to read");
    let _ = soon(|| merge::apply(&Value::object(), &deep));
    let _ = soon(|| strategic::apply(&pod_with(&["spec"], deep.clone()), &pod_with(&["spec"], deep.clone()), schema()));
    let _ = soon(|| apply_pod(None, &pod_with(&["spec"], deep.clone()), "a", true));
    let nest = |_| object! { "op" => "move", "from" => "/a", "path" => "/a/a" };
    let _ = soon(|| json_patch::apply(&deep, &numbered(10_000, nest)));
}

#[test]
fn long_lists_merge_soon() {
    let name = |i: usize| Value::from(format!("example.com/{i}"));
    let path = ["metadata", "finalizers"];
    let many = pod_with(&path, numbered(20_000, name));
    let mut patch = pod_with(&path, numbered(10_000, |i| name(29_999 - i)));
    let order = numbered(20_000, |i| name(29_999 - i));
    patch.set(&["metadata", "$deleteFromPrimitiveList/finalizers"], numbered(10_000, name));
    patch.set(&["metadata", "$setElementOrder/finalizers"], order.clone());
    let merged = soon(|| strategic::apply(&many, &patch, schema())).expect("a valid patch");
    assert!(merged.at(&path) == Some(&order));
    let container = |i: usize| object! { "name" => format!("c{i}"), "image" => "i" };
    let path = ["spec", "containers"];
    let many = pod_with(&path, numbered(20_000, container));
    let mut patch = pod_with(&path, numbered(20_000, |i| container(29_999 - i)));
    let order = numbered(30_000, |i| container(29_999 - i));
    patch.set(&["spec", "$setElementOrder/containers"], order.clone());
    let merged = soon(|| strategic::apply(&many, &patch, schema())).expect("a valid patch");
    assert!(merged.at(&path) == Some(&order));
    let applied =
        soon(|| apply_pod(Some(&many), &pod_with(&["spec", "containers"], numbered(20_000, container)), "a", true));
    let applied = applied.expect("it fits the type");
    let other = pod_with(&["spec", "containers"], numbered(20_000, |i| container(20_000 - i)));
    assert!(applied.at(&path) == many.at(&path));
    let shared = soon(|| apply_pod(Some(&applied), &other, "b", false)).expect("the same values");
    assert_eq!(shared.at(&path).and_then(Value::as_array).map(<[Value]>::len), Some(20_001));
    let mut updated = pod_with(&["spec", "containers"], numbered(20_000, |i| container(i + 5)));
    soon(|| as_manager("c", |write| apply::track_update(Some(&applied), &mut updated, schema(), write)));
    let managers = updated.at(&["metadata", "managedFields"]).and_then(Value::as_array).expect("managers");
    let owned = |manager: &str| {
        let entry = managers.iter().find(|entry| entry.str_at(&["manager"]) == Some(manager))?;
        Some(entry.at(&["fieldsV1", "f:spec", "f:containers"])?.as_object()?.len())
    };
    assert_eq!([owned("a"), owned("c")], [Some(19_995), Some(5)]);
}
