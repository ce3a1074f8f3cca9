//! Tests of what an aggregated server can and cannot put into the documents.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{Str, Value, codec::json, compatibility::OLDEST_EXACT, meta::GroupVersion, object, schema::builtin};
use registry::features::Minor;

use super::{Encoding, Local, Merged, RemoteSpec};
use crate::Piece;

const V2: &str = r##"{"swagger":"2.0","paths":{
    "/apis/apps/v1/deployments":{"get":{"responses":{"200":{"schema":{"$ref":"#/definitions/Foreign"}}}}},
    "/apis/a.test/v1/carts":{"parameters":[{"$ref":"#/parameters/pretty"}],"post":{"consumes":["*/*"],
        "parameters":[{"$ref":"#/parameters/body"}],
        "responses":{"200":{"description":"OK","schema":{"$ref":"#/definitions/Cart"}}}}}},
    "parameters":{"pretty":{"name":"pretty","in":"query","type":"string"},
        "body":{"name":"body","in":"body","required":true,"schema":{"$ref":"#/definitions/Cart"}}},
    "definitions":{"Foreign":{},"Unused":{},"Total":{"type":"integer"},
        "io.k8s.apimachinery.pkg.apis.meta.v1.Time":{"type":"string","format":"date-time","description":"Old."},
        "io.k8s.api.core.v1.Pod":{"x-kubernetes-group-version-kind":[{"group":"","version":"v1","kind":"Pod"}]},
        "Cart":{"x-kubernetes-group-version-kind":[{"group":"a.test","version":"v1","kind":"Cart"}],"properties":{
            "pod":{"$ref":"#/definitions/io.k8s.api.core.v1.Pod"},"next":{"$ref":"#/definitions/Cart"},
            "total":{"$ref":"#/definitions/Total","description":"The sum."},
            "time":{"$ref":"#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.Time"},
            "metadata":{"$ref":"#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta"}}}}}"##;

fn spec(group: &str, text: &str) -> RemoteSpec {
    let text = text.replace("a.test", group);
    RemoteSpec::new(GroupVersion::new(group, "v1")).with_v2(Some(text.as_bytes())).expect("valid")
}

fn text(pieces: &[Arc<Piece>]) -> Vec<u8> {
    pieces.iter().flat_map(|piece| piece.text()).collect()
}

fn names(object: &Value) -> Vec<&str> {
    object.as_object().expect("an object").keys().map(Str::as_str).collect()
}

/// Returns the added paths, definitions and parameters, and the built-in definitions they need.
fn merge(specs: &[RemoteSpec], custom: &str) -> ([Value; 3], Vec<String>) {
    let others = HashMap::from([("#/parameters/pretty".into(), object! { "name" => "pretty", "in" => "header" })]);
    let local = || Local { described: Minor(OLDEST_EXACT).into(), others: &others, customs: [custom.into()].into() };
    let merged = Merged::new(specs, "").expect("documents");
    let added = merged.added(Encoding::Json, local);
    let section = |pieces: &Vec<_>| json::decode(&[b"{", &text(pieces)[1..], b"}"].concat()).expect("JSON");
    let sections = [&added.parts.paths, &added.parts.definitions, &added.parts.parameters].map(section);
    (sections, added.needs.iter().map(|id| builtin::type_name(*id).to_owned()).collect())
}

#[test]
fn equal_definitions_are_shared() {
    let ([paths, definitions, parameters], needs) = merge(&[spec("a.test", V2), spec("b.test", V2)], "");
    assert_eq!(names(&paths), ["/apis/a.test/v1/carts", "/apis/b.test/v1/carts"]);
    assert_eq!(names(&definitions), ["Cart", "Total", "Unused", "io.k8s.api.core.v1.Pod_v2"]);
    assert_eq!(names(&parameters), ["body", "pretty_v2"]);
    assert!(["ListMeta", "Time"].iter().all(|name| needs.iter().any(|need| need == name)), "{needs:?}");
    assert_eq!(definitions.get("io.k8s.api.core.v1.Pod_v2"), Some(&Value::object()), "it claims no foreign kind");
    let kinds = definitions.at(&["Cart", "x-kubernetes-group-version-kind"]).and_then(Value::as_array);
    assert_eq!(kinds.map(<[Value]>::len), Some(2));
}

#[test]
fn conflicts_rename_their_users() {
    let other = V2.replace("integer", "number");
    let specs = [spec("a.test", V2), spec("b.test", &other), spec("c.test", &other)];
    let ([paths, definitions, parameters], _) = merge(&specs, "#/definitions/Total");
    assert_eq!(names(&definitions)[..4], ["Cart", "Cart_v2", "Total_v2", "Total_v3"]);
    assert_eq!(definitions.str_at(&["Cart_v2", "properties", "total", "$ref"]), Some("#/definitions/Total_v3"));
    assert_eq!(parameters.str_at(&["body_v2", "schema", "$ref"]), Some("#/definitions/Cart_v2"));
    let answer = paths.str_at(&["/apis/c.test/v1/carts", "post", "responses", "200", "schema", "$ref"]);
    assert_eq!(answer, Some("#/definitions/Cart_v2"));
}

#[test]
fn unparsable_v2_is_refused() {
    let deep = format!(r#""Unused":{{"default":{}{}}}"#, "[".repeat(300), "]".repeat(300));
    for (good, bad) in [
        (V2, "[]"),
        (V2, "<html>"),
        ("#/definitions/Total", "#/definitions/Missing"),
        ("#/definitions/Total", "#/parameters/pretty"),
        ("#/definitions/Total", "https://example.com/total"),
        (r#""description":"The sum.""#, r#""type":"object""#),
        (r#""integer""#, r#""array""#),
        (r#""integer""#, r#"["string","null"]"#),
        (r#""required":true"#, r#""required":"yes""#),
        (r#"["*/*"]"#, r#""*/*""#),
        (r#""Unused":{}"#, r#""Unused":null"#),
        (r#""Unused":{}"#, &deep),
    ] {
        assert!(spec("a.test", V2).with_v2(Some(V2.replace(good, bad).as_bytes())).is_err(), "{bad}");
    }
}

#[test]
fn v2_stands_in_for_v3() {
    let spec = spec("a.test", V2);
    assert!(spec.v3().is_none());
    let spec = spec.with_v3(None).expect("converted");
    let v3 = json::decode(&text(&spec.v3().expect("converted").pieces(Encoding::Json))).expect("JSON");
    let check = |path: &[&str], expect: &str| assert_eq!(v3.at(path), json::decode(expect.as_bytes()).ok().as_ref());
    let item = r##"{"parameters":[{"$ref":"#/components/parameters/pretty"}],"post":{
        "requestBody":{"required":true,"content":{"*/*":{"schema":{"$ref":"#/components/schemas/Cart"}}}},
        "responses":{"200":{"description":"OK",
            "content":{"application/json":{"schema":{"$ref":"#/components/schemas/Cart"}}}}}}}"##;
    check(&["paths", "/apis/a.test/v1/carts"], item);
    check(&["components", "parameters"], r#"{"pretty":{"name":"pretty","in":"query","schema":{"type":"string"}}}"#);
    let total = r##"{"allOf":[{"$ref":"#/components/schemas/Total"}],"description":"The sum."}"##;
    check(&["components", "schemas", "Cart", "properties", "total"], total);
    assert!(spec.with_v2(None).expect("nothing to parse").v3().is_none());
}
