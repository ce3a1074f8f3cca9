//! Tests semantic equality of decoded values, matching upstream's equality.Semantic.DeepEqual.

use apimachinery::{Value, codec::json};

#[test]
fn what_is_semantically_one() {
    let check = |a: &str, b: &str, equal: bool| {
        let read = |text: &str| json::decode(text.as_bytes()).expect("JSON");
        let (a, b): (Value, Value) = (read(a), read(b));
        assert_eq!((a.semantic_eq(&b), b.semantic_eq(&a)), (equal, equal), "{a:?} {b:?}");
    };
    check(r#"{"a":null,"b":[]}"#, "{}", true);
    check("{}", "null", true);
    check("[]", "null", true);
    check(r#"{"a":1}"#, r#"{"a":1.0}"#, true);
    check("9007199254740993", "9007199254740992", false);
    // An empty struct differs from an absent one.
    check(r#"{"a":{}}"#, "{}", false);
    check(r#"[{"a":{"b":{}}}]"#, r#"[{"a":{}}]"#, false);
    check(r#"{"a":{"b":null}}"#, r#"{"a":{}}"#, true);
}
