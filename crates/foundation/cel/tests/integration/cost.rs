//! Tests estimated and actual costs against upstream's numbers, and the bounds on work that upstream does not charge.

use std::sync::Arc;

use apimachinery::{json, schema::structural};
use cel::{Decl, Env, Error, Program, Type, Value, from_json};

const SCHEMA: &str = r#"{"type":"object","properties":{
    "s":{"type":"string","maxLength":25},"u":{"type":"string","maxLength":50},"i":{"type":"integer"},
    "attributes":{"type":"object","additionalProperties":{"x-kubernetes-int-or-string":true,"maxLength":25}},
    "l":{"type":"array","maxItems":10,"items":{"type":"integer"}},
    "m":{"type":"object","maxProperties":10,"additionalProperties":{"type":"string","maxLength":5}}}}"#;
const OBJECT: &str = r#"{"s":"10.20.30.40","u":"https://a.example/b","i":1,"l":[3,1,2],"m":{"a":"b"},
    "attributes":{"a":"1.0.0"}}"#;

fn compile(text: &str) -> (Program, Value) {
    let read = |text: &str| json::decode(text.as_bytes()).expect("JSON");
    let decl = Arc::new(Decl::of_schema(&structural::parse(&read(SCHEMA)), false, "self").expect("an object"));
    let program = Env::new().variable_with("self", &decl).compile(text).expect("it compiles");
    (program, from_json(&read(OBJECT), &decl).expect("it fits"))
}

#[test]
fn estimates_and_charges() {
    for (text, estimate, charge) in [
        ("url(self.u) == url(self.u)", 64, 9),
        ("url(self.u) != url('/a')", 24, 6),
        ("isIP(self.s)", 12, 4),
        ("ip(self.s) == ip(self.s)", 25, 9),
        ("ip.isCanonical(self.s)", 22, 5),
        ("isCIDR(self.s) || isQuantity(self.s) || isSemver(self.s, true)", 36, 12),
        ("isSemver(self.attributes.a)", 13, 4),
        ("format.dns1123Label().validate(self.s).hasValue()", 324, 20),
        ("sets.contains(self.l, self.l)", 105, 14),
        ("sets.equivalent(self.l, [1])", 33, 9),
        ("self.l.sort()", 213, 31),
        ("self.l.distinct()", 213, 31),
        ("self.l.reverse()", 23, 16),
        ("self.l.slice(1, 3)", 15, 15),
        ("self.l.first()", 3, 3),
        ("lists.range(5)", 16, 16),
        ("self.i in [1, 2, 3]", 15, 2),
        ("self.i in self.l", 14, 7),
        ("has(self.m.a)", 2, 2),
        ("self.l[self.i]", 5, 4),
        ("self.?m['z'].orValue('')", 4, 2),
        ("self.l.all(x, x > 0)", 53, 18),
        ("self.l.filter(x, x > 2)", 163, 22),
    ] {
        let (program, object) = compile(text);
        let (result, cost) = program.evaluate(&[object][..], 1_000);
        assert_eq!((result.err(), program.cost().max, cost), (None, estimate, charge), "{text}");
    }
}

#[test]
fn object_names_are_short() {
    let estimate = |metadata: &str, text: &str| {
        let schema = format!(r#"{{"type":"object","properties":{{"metadata":{{"type":"object"{metadata}}}}}}}"#);
        let schema = structural::parse(&json::decode(schema.as_bytes()).expect("JSON"));
        let decl = Arc::new(Decl::of_schema(&schema, true, "self").expect("an object"));
        Env::new().variable_with("self", &decl).compile(text).expect("it compiles").cost().max
    };
    // Three steps select the name, and `isIP` costs one for every ten bytes.
    assert_eq!(estimate("", "isIP(self.metadata.name)"), 3 + 102);
    assert_eq!(estimate("", "isIP(self.metadata.generateName)"), 3 + 101);
    for (declared, cost) in [(25, 10), (1000, 102)] {
        let metadata = format!(r#","properties":{{"name":{{"type":"string","maxLength":{declared}}}}}"#);
        assert_eq!(estimate(&metadata, "isIP(self.metadata.name)"), 3 + cost);
    }
}

#[test]
fn sizes_of_computed_items_are_unknown() {
    assert!(compile("self.l.map(x, 'a').join()").0.cost().max > 10_000_000);
}

fn on_numbers(text: &str, count: i64, limit: u64) -> cel::Result {
    let program = Env::new().variable_of("l", Type::Dyn).compile(text).expect("it compiles");
    program.evaluate(&[Value::list((0..count).map(Value::Int).collect())][..], limit).0
}

#[test]
fn search_in_dynamic_list_is_cheap() {
    assert!(matches!(on_numbers("l.all(x, x in l)", 300, 10_000), Ok(Value::Bool(true))));
}

#[test]
fn uncharged_work_is_bounded() {
    let doubled = |step: &str| format!("[dyn(l)]{}", format!(".map(x, dyn({step}))").repeat(60));
    for text in [
        "l.all(x, x in l)".to_owned(),
        "l.all(x, l.filter(y, false) == [])".to_owned(),
        "l.all(x, [l] == [l])".to_owned(),
        format!("{}.size()", doubled("x + x")),
        format!("{}.all(x, x == x)", doubled("[x, x]")),
        format!("{}.flatten(100).size()", doubled("[x, x]")),
        format!("'%s'.format({})", doubled("[x, x]")),
        "lists.range(900000).size()".to_owned(),
    ] {
        assert_eq!(on_numbers(&text, 1_000, 10_000).err(), Some(Error::CostLimit), "{text}");
    }
}
