//! The sentences for changes of a schema.

use apimachinery::{Value, codec::yaml, object};
use registry::features::Features;

use super::*;
use crate::definition::Definition;

fn parse(text: &str) -> Value {
    yaml::decode(format!("it: {text}").as_bytes()).expect("YAML").get("it").expect("a value").clone()
}

/// Returns a CRD whose versions v1, v2 and so on have these properties in `spec`. The last is stored.
fn crd(versions: &[&str]) -> Value {
    let version = |(properties, n): (&&str, usize)| {
        let schema =
            parse(&format!("{{type: object, properties: {{spec: {{type: object, properties: {{{properties}}}}}}}}}"));
        let schema = object! { "openAPIV3Schema" => schema };
        object! { "name" => format!("v{n}"), "served" => true, "storage" => n == versions.len(), "schema" => schema }
    };
    let mut crd = parse("{spec: {group: a.test, names: {plural: ws, kind: W}}}");
    crd.set(&["spec", "versions"], versions.iter().zip(1..).map(version).collect::<Value>());
    crd
}

fn with_webhook(mut crd: Value) -> Value {
    crd.set(&["spec", "conversion", "strategy"], "Webhook");
    crd
}

fn impact(old: &Value, new: &Value, version: &str, spec: &str) -> Impact {
    let stored = parse(&format!("{{apiVersion: a.test/{version}, kind: W, metadata: {{name: w}}, spec: {{{spec}}}}}"));
    let mut impact = Impact::default();
    impact.add(&stored, CrdChange::between(old, new, &Features::default()).expect("a change").effects(&stored));
    impact
}

#[track_caller]
fn check(old: &Value, new: &Value, (version, spec): (&str, &str), expect: &str) {
    let found = impact(old, new, version, spec).sentences("").join("; ");
    assert_eq!(found.replace("1 of 1 objects ", "").replace(" (such as w)", ""), expect);
}

const A: &str = "a: {type: integer}";
const B: &str = "b: {type: integer}";

#[test]
fn changes_in_one_version() {
    let (one, two) = ("a: {type: integer, default: 1}", "a: {type: integer, default: 2}");
    let rule = "a: {type: integer, x-kubernetes-validations: [{rule: self < 5, message: large}]}";
    let open = "a: {type: object, x-kubernetes-preserve-unknown-fields: true}";
    let list = |item: &str| format!("a: {{type: array, items: {{type: object, {item}}}}}, c{}", &rule[1..]);
    let (loose, strict) = (list(&format!("properties: {{{B}}}")), list(&format!("required: [b], properties: {{{B}}}")));
    for (old, new, spec, expect) in [
        (A, B, "a: 1", "lose spec.a"),
        (A, B, "", ""),
        (B, "", "a: 1", ""),
        (B, two, "a: 1", ""),
        (A, one, "", "gain a default for spec.a"),
        (one, two, "", "gain a default for spec.a"),
        (one, two, "a: 1", ""),
        (one, B, "", "no longer get a default for spec.a"),
        ("a: {type: integer, nullable: true}", A, "a: null", "lose spec.a"),
        (open, "a: {type: object}", r#"a: {b: 1, "c\n": 2}"#, r"lose spec.a.b, spec.a.c\n"),
        (&loose, &list("properties: {}"), "a: [{b: 1}, {b: 2}]", "lose spec.a[*].b"),
        (&loose, &strict, "a: [{}, {}]", "would fail validation in v1 at spec.a[*].b (such as w: Required value)"),
        (A, rule, "a: 5", "would fail validation in v1 at spec.a (such as w: Invalid value: 5: large)"),
        (rule, &format!("{rule}, {B}"), "a: 5", ""),
    ] {
        check(&crd(&[old]), &crd(&[new]), ("v1", spec), expect);
    }
}

#[test]
fn only_chosen_values_are_proven_losses() {
    let one = "a: {type: integer, default: 1}";
    let part = |default: &str| format!("p: {{type: object, {default} properties: {{{one}, {B}}}}}");
    let list = |item: &str| format!("l: {{type: array, items: {{type: object, properties: {{{item}}}}}}}");
    let open = "p: {type: object, x-kubernetes-preserve-unknown-fields: true}";
    for (old, new, spec, lost, declared) in [
        (A, B, "a: 0", "spec.a", "spec.a"),
        (one, B, "a: 1", "", ""),
        (one, B, "a: 2", "spec.a", "spec.a"),
        ("a: {type: integer, nullable: true}", B, "a: null", "", ""),
        ("a: {type: integer, nullable: true, default: 1}", B, "a: null", "spec.a", "spec.a"),
        (&part("default: {},"), B, "p: {a: 1, hidden: 1}", "", ""),
        (&part("default: {},"), B, "p: {a: 2}", "spec.p", "spec.p"),
        (&part("default: {b: 2},"), "p: {type: object}", "p: {a: 1, b: 2}", "", ""),
        (&part("default: {b: 2},"), "p: {type: object}", "p: {a: 1, b: 3}", "spec.p.b", "spec.p.b"),
        (&part(""), B, "p: {}", "spec.p", "spec.p"),
        (&list(one), &list(B), "l: [{a: 1}, {}]", "", ""),
        (&list(one), &list(B), "l: [{a: 1}, {a: 2}]", "spec.l[*].a", "spec.l[*].a"),
        (
            "m: {type: object, additionalProperties: {type: integer, default: 1}}",
            "m: {type: object}",
            "m: {k: 1}",
            "spec.m.k",
            "spec.m",
        ),
        (open, "p: {type: object}", "p: {status: 1}", "spec.p.status", "spec.p"),
    ] {
        let stored = parse(&format!("{{apiVersion: a.test/v1, kind: W, spec: {{{spec}}}, status: {{a: 1}}}}"));
        let mut old = crd(&[old]);
        let version = &mut old.at_mut(&["spec", "versions"]).as_array_mut().expect("versions")[0];
        version.set(&["schema", "openAPIV3Schema", "properties", "status"], parse(&open[3..]));
        // The field goes from the object's own version, or the new storage version lacks it.
        let mut moved = crd(&[new, new]);
        let mut kept = old.at(&["spec", "versions"]).and_then(Value::as_array).expect("versions")[0].clone();
        kept.set(&["storage"], false);
        moved.at_mut(&["spec", "versions"]).as_array_mut().expect("versions")[0] = kept;
        for new in [crd(&[new]), moved] {
            let change = CrdChange::between(&old, &new, &Features::default()).expect("a change");
            let losses = change.proven_losses(&stored, &change.effects(&stored));
            let fields = Vec::from_iter(losses.iter().map(|loss| loss.field.as_str())).join(" ");
            assert_eq!((fields.as_str(), change.declared_part(&fields)), (lost, declared), "{spec}");
        }
    }
}

#[test]
fn changes_between_versions() {
    check(&crd(&[A]), &crd(&[A, A]), ("v1", "a: 1"), "");
    check(&crd(&[A]), &crd(&[A, B]), ("v1", "a: 1"), "lose spec.a");
    check(&crd(&[A, B]), &crd(&[A, ""]), ("v1", "a: 1"), "");
    check(&crd(&[A, A]), &crd(&[B, A]), ("v2", "a: 1"), "lose spec.a when written through v1");
    check(&crd(&[B, A]), &crd(&["", A]), ("v2", "a: 1"), "");
    check(&crd(&[A, A]), &crd(&[A]), ("v2", "a: 1"), "become unreadable without version v2");
}

#[test]
fn webhook_is_not_guessed() {
    let converted = with_webhook(crd(&[A, B]));
    check(&crd(&[A]), &converted, ("v1", "a: 1"), "were not checked in v2, which needs the conversion webhook");
    check(&converted, &with_webhook(crd(&[B, B])), ("v1", "a: 1"), "lose spec.a");
    check(&converted, &crd(&[A, B]), ("v1", "a: 1"), "lose spec.a");
}

#[test]
fn same_schemas_are_no_change() {
    let mut new = crd(&[A, B]);
    new.set(&["spec", "names", "shortNames"], vec!["w"]);
    assert!(CrdChange::between(&crd(&[A, B]), &new, &Features::default()).is_none());
}

#[test]
fn bounds_are_reported() {
    assert!(!impact(&crd(&[A]), &crd(&[A; 20]), "v1", "a: 1").is_complete());

    let members: Vec<_> = (0..2000).map(|i| format!("k{i}: 1")).collect();
    let (old, new) = (crd(&["a: {type: object, additionalProperties: {type: integer}}"]), crd(&["a: {type: object}"]));
    let mut impact = impact(&old, &new, "v1", &format!("a: {{{}}}", members.join(", ")));
    assert!(impact.loses_data() && impact.is_complete());
    impact.stop("no time");
    let sentences = impact.sentences("");
    assert!(!impact.is_complete() && sentences.concat().len() < 4096);
    assert_eq!(sentences[0], "the check stopped after 1 objects: no time");
    assert_eq!(sentences[sentences.len() - 1], "further effects are not shown");
}

/// The oracle is what the two schemas do to objects.
#[test]
fn additive_changes_lose_nothing() {
    let open = "x-kubernetes-preserve-unknown-fields: true";
    let parents = [
        "a: {type: object, properties: {b: LEAF}}".to_owned(),
        "a: {type: object, additionalProperties: LEAF}".to_owned(),
        "a: {type: array, items: LEAF}".to_owned(),
        format!("a: {{type: array, {open}, items: LEAF}}"),
    ];
    let leaves = ["", "nullable: true", open, "properties: {c: {type: object}}", "additionalProperties: true"];
    let (mut additive, mut lossy) = (0, 0);
    let schemas = Vec::from_iter(parents.iter().flat_map(|parent| {
        let pairs = leaves.iter().enumerate().flat_map(|(i, one)| leaves[i + 1..].iter().map(move |two| [*one, *two]));
        pairs.chain([["", ""]]).map(move |pair| {
            let keywords = Vec::from_iter(pair.into_iter().filter(|it| !it.is_empty()).chain(["type: object"]));
            crd(&[&parent.replace("LEAF", &format!("{{{}}}", keywords.join(", ")))])
        })
    }));
    let specs = ["a: {b: null}", "a: {b: {c: {d: 1}, e: 1}}", "a: [{c: {d: 1}, e: 1}]"];
    for old in &schemas {
        for new in schemas.iter().filter(|new| *new != old) {
            let loses = specs.iter().any(|spec| impact(old, new, "v1", spec).loses_data());
            let is_additive = is_additive(Definition(old), Definition(new));
            assert!(!(loses && is_additive), "{old:?} to {new:?}");
            additive += usize::from(is_additive);
            lossy += usize::from(loses);
        }
    }
    assert!(additive > 20 && lossy > 20, "{additive} and {lossy}");
}
