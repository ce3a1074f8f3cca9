//! The transcoder writes what the encoder writes, for every built-in type and for odd input.

use apimachinery::{
    Map, Str, Value, array,
    codec::{json, protobuf, scan},
    meta::GvkRef,
    object,
    schema::{Schema, Shape, ShortForm, StringFormat, TypeId, builtin},
};

const POD: &str = include_str!("../pod.json");

/// A deterministic source of choices.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn text(&mut self) -> String {
        let parts =
            ["a", "web-", "\"", "\\", "{", "]", "}", "\n", "\u{1}", "<", "é", "\u{2028}", "😀", "/", "\t\r\u{8}\u{c}"];
        let (kinds, len) = (self.pick(&[2, 2, parts.len()]), self.pick(&[0, 1, 3, 7, 13, 60]));
        (0..len).map(|_| self.pick(&parts[..kinds])).collect()
    }

    fn any(&mut self, depth: u32) -> Value {
        match self.below(if depth == 0 { 3 } else { 6 }) {
            0 => self.text().into(),
            1 => Value::Int(-7),
            2 => Value::object(),
            3 => (0..self.below(3)).map(|_| self.any(depth - 1)).collect(),
            _ => Value::Object((0..self.below(4)).map(|_| (Str::from(self.text()), self.any(depth - 1))).collect()),
        }
    }

    /// Returns a value of the schema that has about `percent` of its members. Below 100, there are also nulls and
    /// unknown members.
    fn value(&mut self, schema: &Schema, depth: u32, percent: usize) -> Value {
        match &schema.resolve().shape {
            _ if percent < 100 && self.below(20) == 0 => Value::Null,
            Shape::Object(of) => {
                let mut members = Vec::new();
                for field in of.fields.iter().filter(|_| depth > 0) {
                    if self.below(100) < percent {
                        members.push((field.name.clone(), self.value(&field.schema, depth - 1, percent)));
                    }
                }
                if percent < 100 && self.below(4) == 0 {
                    members.push((self.pick(&["a", "nam", "names2", "zzz"]).into(), self.any(2)));
                }
                Value::Object(members.into_iter().collect::<Map>())
            }
            Shape::Map(values) => {
                let keys = ["", "a", "a/b", "a0", "é"].into_iter().skip(self.below(6)).take(3);
                Value::Object(keys.map(|key| (Str::from(key), self.value(values, depth, percent))).collect())
            }
            Shape::List(items) => (0..self.below(3)).map(|_| self.value(items, depth, percent)).collect(),
            Shape::String(StringFormat::Plain) => self.text().into(),
            Shape::String(StringFormat::Byte) => self.pick(&["", "AA==", "aGk/"]).into(),
            Shape::String(StringFormat::Time) => {
                self.pick(&["2026-11-27T23:08:00Z", "1969-12-31T00:00:00.5+02:00", "0001-01-01T00:00:00Z"]).into()
            }
            Shape::String(StringFormat::MicroTime) => "2024-02-29T23:08:00.000123Z".into(),
            Shape::String(StringFormat::Duration) => self.pick(&["0s", "1h30m"]).into(),
            Shape::Integer(_) => Value::Int(self.pick(&[0, 1, 127, 128, 8080, -1, i64::MAX, i64::MIN])),
            Shape::Number => [Value::Float(-0.5), Value::Int(3)][self.below(2)].clone(),
            Shape::Boolean => Value::Bool(self.below(2) == 0),
            Shape::IntOrString => [Value::Int(0), Value::Int(443), Value::Int(-1), "25%".into()][self.below(4)].clone(),
            Shape::Quantity if self.below(8) == 0 => Value::Int(1000),
            Shape::Quantity => {
                self.pick(&["0", "100m", "1000m", "128Mi", "1024Mi", "0.5", " 1e3", "16331712Ki"]).into()
            }
            Shape::SchemaOr(ShortForm::Bool) => Value::Bool(self.below(2) == 0),
            Shape::SchemaOr(ShortForm::Strings) => array!["a"],
            Shape::SchemaOr(ShortForm::List) => object! { "type" => "string" },
            Shape::Any | Shape::Ref(_) => self.any(3),
        }
    }
}

fn encoded(id: TypeId, text: &[u8]) -> Option<Vec<u8>> {
    let mut message = Vec::new();
    protobuf::encode_raw(id, &json::decode(text).ok()?, &mut message).ok().map(|()| message)
}

fn id_of(kind: &str) -> TypeId {
    builtin::by_gvk(GvkRef::new("", "v1", kind)).expect("a core kind")
}

fn pod() -> Vec<u8> {
    json::encode(&json::decode(POD.as_bytes()).expect("JSON"))
}

#[test]
fn every_type_is_transcoded_as_it_is_encoded() {
    let (mut dice, mut compared) = (Dice(1), 0);
    for id in builtin::definitions().filter(|id| protobuf::has_message(*id)) {
        for (depth, percent) in [(0, 100), (1, 100), (2, 100), (3, 60), (5, 30), (5, 30)] {
            let value = dice.value(builtin::schema(id), depth, percent);
            let text = if value.is_null() { b"{}".to_vec() } else { json::encode(&value) };
            let expected = encoded(id, &text);
            compared += usize::from(expected.is_some());
            assert_eq!(protobuf::transcode_raw(id, &text), expected, "{} {}", builtin::name(id), text.escape_ascii());
        }
    }
    assert!(compared > 2400, "{compared}");
}

/// Returns an object's JSON as it is stored, with its kind and apiVersion first.
fn with_head(api_version: &str, kind: &str, value: &Value) -> Vec<u8> {
    let mut rest = value.clone();
    rest.make_object().retain(|name, _| name != "kind" && name != "apiVersion");
    let (rest, head) = (json::encode(&rest), format!(r#"{{"kind":"{kind}","apiVersion":"{api_version}""#));
    [head.as_bytes(), if rest.len() > 2 { b"," } else { b"" }, &rest[1..]].concat()
}

impl Dice {
    /// Changes one place of a value in a way that protobuf may not hold.
    fn disturb(&mut self, value: &mut Value) {
        let odd = ["null", "{}", "[]", "0", "-1", "false", "\"\"", "2147483648", "\"1000m\"", "\"60m\"", "\"AB==\""];
        let times = ["0001-01-01T00:00:00Z", "2026-11-27T23:08:00.5Z", "2026-11-27T23:08:00+00:00"];
        if let Some(members) = value.as_object_mut().filter(|members| !members.is_empty() && self.below(8) > 0) {
            let name = members.keys().nth(self.below(members.len())).expect("an index").clone();
            match self.below(10) {
                0 => drop(members.remove(&name)),
                1 => drop(members.insert("unknown", 1)),
                _ => self.disturb(members.entry(&name)),
            }
        } else if let Some(items) = value.as_array_mut().filter(|items| !items.is_empty() && self.below(8) > 0) {
            let index = self.below(items.len());
            self.disturb(&mut items[index]);
        } else if value.as_str().is_some_and(|text| text.ends_with('Z')) {
            *value = self.pick(&times).into();
        } else {
            *value = json::decode(self.pick(&odd).as_bytes()).expect("JSON");
        }
    }
}

#[test]
fn lossless_result_decodes_to_its_input() {
    let (mut dice, mut accepted, mut declined) = (Dice(4), 0, 0);
    for kind in builtin::kinds().iter().filter(|kind| protobuf::has_message(kind.id)) {
        let api_version = format!("{}/{}", kind.group, kind.version);
        let text_of = |value: &Value| with_head(api_version.trim_start_matches('/'), kind.kind, value);
        let round_trip = |text: &[u8]| {
            let encoded = protobuf::encode(&json::decode(text).expect("JSON")).ok()?;
            Some((protobuf::decode(&encoded).ok()?, encoded))
        };
        for (depth, percent) in [(2, 100), (3, 60), (5, 30)] {
            let generated = text_of(&dice.value(builtin::schema(kind.id), depth, percent));
            let Some((settled, _)) = round_trip(&generated) else { continue };
            for turn in 0..20 {
                let mut value = settled.clone();
                if turn > 0 {
                    dice.disturb(&mut value);
                }
                let text = text_of(&value);
                let Some(transcoded) = protobuf::transcode_lossless(&text) else {
                    declined += 1;
                    continue;
                };
                let (read, encoded) = round_trip(&text).expect("what is transcoded can be read");
                assert!(transcoded == encoded && text_of(&read) == text, "{}", text.escape_ascii());
                accepted += 1;
            }
        }
    }
    assert!(accepted > 2000 && declined > 2000, "{accepted} and {declined}");
}

#[test]
fn stored_field_set_is_read_as_if_parsed() {
    let id = builtin::by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ManagedFieldsEntry").expect("a definition");
    let long = "f:a-name-of-more-than-sixteen-bytes";
    let parts =
        [".", "f:a", "f:", "!", "#", "]", r#"\""#, r#"k:{\"a\":1}"#, long, "<", "é", r"\\", r"\u0041", "\u{7f}"];
    fn set(dice: &mut Dice, parts: &[&str], depth: usize) -> String {
        let member = |dice: &mut Dice| {
            let name: String = (0..dice.below(3)).map(|_| dice.pick(parts)).collect();
            format!(r#""{name}":{}"#, set(dice, parts, depth - 1))
        };
        let members: Vec<_> = (0..dice.below(depth + 1)).map(|_| member(dice)).collect();
        format!("{{{}}}", members.join(","))
    }
    let (mut dice, mut copied) = (Dice(5), 0);
    for _ in 0..20_000 {
        let kinds = dice.pick(&[9, parts.len()]);
        let mut text = set(&mut dice, &parts[..kinds], 3).into_bytes();
        if dice.below(10) == 0 {
            text.insert(dice.below(text.len() + 1), dice.pick(b" \"\\{},1\xff"));
        }
        let (mut raw, mut message) = (Vec::new(), Vec::new());
        protobuf::wire::put_bytes(&mut raw, protobuf::wire::key(1, protobuf::wire::BYTES), &text);
        protobuf::wire::put_bytes(&mut message, protobuf::wire::key(7, protobuf::wire::BYTES), &raw);
        let read = protobuf::decode_raw(id, &message).ok().and_then(|entry| entry.get("fieldsV1").cloned());
        let parsed = json::decode(&text).ok();
        assert_eq!(read.as_ref().map(json::encode), parsed.as_ref().map(json::encode), "{}", text.escape_ascii());
        copied += usize::from(read.as_ref().and_then(Value::as_object).is_some_and(Map::is_stored));
        assert_eq!(read, parsed);
    }
    assert!(copied > 2000, "{copied}");
}

#[test]
fn stored_order_is_transcoded() {
    let value = json::decode(POD.as_bytes()).expect("JSON");
    let expected = protobuf::encode(&value).expect("a pod");
    // The kind comes first, the resourceVersion last in the metadata, and the seal is whitespace.
    let text = String::from_utf8(pod()).expect("UTF-8").replace(r#""resourceVersion":"12345","#, "");
    let text = text.replace(r#"{"apiVersion":"v1","kind":"Pod","#, r#"{"kind":"Pod","apiVersion":"v1","#);
    let text = text.replace(r#"},"spec":{"#, r#","resourceVersion":"12345"},"spec":{"#) + " \t\n";
    assert_eq!(protobuf::transcode(text.as_bytes()).as_ref(), Some(&expected));
    let message = protobuf::transcode_message(text.as_bytes(), <[u8]>::to_vec).expect("a message");
    assert_eq!(message, protobuf::envelope(&expected).expect("an envelope").raw);

    let metadata = value.get("metadata").cloned();
    let partial =
        object! { "kind" => "PartialObjectMetadata", "apiVersion" => "meta.k8s.io/v1", "metadata" => metadata };
    let expected = protobuf::encode(&partial).expect("metadata");
    assert_eq!(protobuf::transcode(&json::encode_document(&partial)), Some(expected), "in Go's order");
}

#[test]
fn odd_input_is_transcoded_or_declined() {
    let id = id_of("Pod");
    for (is_transcoded, text) in [
        (true, &br#"{"status":{"phase":"x","hostIP":"y"},"metadata":{"uid":"u","name":"n"}}"#[..]),
        (true, br#"{"metadata":{"name":null,"name":"b","creationTimestamp":null}}"#),
        (true, br#"{"metadata":{"name":"\u00E9\/\u0000"}}"#),
        (true, br#"{"spec":{"terminationGracePeriodSecondz":1,"terminationGracePeriod":2}}"#),
        (true, br#"{"spec":{"containers":[null,{}],"nodeSelector":{"a":null},"volumes":[]}}"#),
        (false, br#"{"metadata":{"name":"a","name":"b"}}"#),
        (false, br#"{"metadata":{"name":"a","name":null}}"#),
        (false, br#"{"metadata":{"n\u0061me":"a"}}"#),
        (false, br#"{"metadata":{"name":"\ud83d\ude00"}}"#),
        (false, b"{\"metadata\":{\"name\":\"\xff\"}}"),
        (false, b"{\"metadata\":{\"name\":\"\n\"}}"),
        (false, br#"{"metadata":{"labels":{"b":"","a":""}}}"#),
        (false, br#"{"metadata":{"labels":{"a":"1","a":"2"}}}"#),
        (false, br#"{"metadata": {}}"#),
        (false, br#"{"metadata":{"generation":1.5}}"#),
        (false, br#"{"metadata":{"generation":01}}"#),
        (false, br#"{"metadata":{"generation":9223372036854775808}}"#),
        (false, br#"{"metadata":{"name":1}}"#),
        (false, br#"{"metadata":{"creationTimestamp":"2023-02-29T00:00:00Z"}}"#),
        (false, br#"{"metadata":{},}"#),
        (false, br#"{"metadata":{}}x"#),
    ] {
        let expected = is_transcoded.then(|| encoded(id, text).expect("a pod"));
        assert_eq!(protobuf::transcode_raw(id, text), expected, "{}", text.escape_ascii());
    }
}

#[test]
fn lengths_of_any_size_are_transcoded() {
    for len in (0..140).chain(16_370..16_390).chain([2_097_152]) {
        let (plain, escaped) = ("x".repeat(len), "x".repeat(len) + "\n");
        let value = object! {
            "kind" => "ConfigMap", "apiVersion" => "v1",
            "metadata" => object! { "name" => plain.as_str() }, "data" => object! { "k" => escaped },
        };
        let transcoded = protobuf::transcode(&json::encode(&value)).expect("a ConfigMap");
        assert!(transcoded == protobuf::encode(&value).expect("a ConfigMap"), "{len}");
        assert!(protobuf::decode(&transcoded).expect("a ConfigMap").get("data") == value.get("data"), "{len}");
    }
}

#[test]
fn quantities_are_canonical() {
    let id = id_of("Pod");
    for unit in ["", "n", "m", "k", "M", "G", "E", "Ki", "Mi", "Gi", "Ti", "Ei", "K", "mi"] {
        for number in ["", "0", "01", "1", "8", "10", "100", "128", "512", "999", "1000", "1024", "1.0"] {
            let text = format!(r#"{{"spec":{{"overhead":{{"cpu":"{number}{unit}"}}}}}}"#);
            assert_eq!(protobuf::transcode_raw(id, text.as_bytes()), encoded(id, text.as_bytes()), "{text}");
        }
    }
}

#[test]
fn deep_schemas_are_declined() {
    let id = builtin::by_name("io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps");
    let nested = |depth: usize| r#"{"not":"#.repeat(depth) + "{}" + &"}".repeat(depth);
    let id = id.expect("a definition");
    assert_eq!(protobuf::transcode_raw(id, nested(20).as_bytes()), encoded(id, nested(20).as_bytes()));
    assert_eq!(protobuf::transcode_raw(id, nested(100_000).as_bytes()), None);
}

#[test]
fn damaged_text_is_never_transcoded_differently() {
    let (id, pod, mut dice) = (id_of("Pod"), pod(), Dice(2));
    let read = |message: Vec<u8>| protobuf::decode_raw(id, &message).ok();
    for at in (0..pod.len()).step_by(3) {
        assert_eq!(protobuf::transcode_raw(id, &pod[..at]), None, "cut at {at}");
        let mut damaged = pod.clone();
        damaged[at] = dice.pick(b"\"\\{}[],:0-n z\xc3");
        // Skipped and copied text is not validated.
        if let (Some(message), Ok(_)) = (protobuf::transcode_raw(id, &damaged), json::decode(&damaged)) {
            let expected = encoded(id, &damaged).expect("what is transcoded can be encoded");
            assert_eq!(read(message), read(expected), "{}", damaged.escape_ascii());
        }
    }
}

#[test]
fn containers_are_skipped_at_any_offset() {
    let mut dice = Dice(3);
    for padding in 0..1000 {
        let backslashes = "\\".repeat(dice.below(70)) + dice.pick(&["", "\""]);
        let value = array!["x".repeat(padding % 130), backslashes, dice.any(3), Value::object(), dice.any(3)];
        let text = json::encode(&object! { "a" => value.clone(), "b" => "]}" });
        assert_eq!(scan::field(&text, &["a"]), Some(&json::encode(&value)[..]), "{}", text.escape_ascii());
    }
    assert_eq!(scan::field(format!("{{\"a\":[\"{}]}}", "x".repeat(200)).as_bytes(), &["a"]), None);
    assert_eq!(scan::field(b"{\"a\":[\n],\"b\":\"\n\"}", &["a"]), Some(&b"[\n]"[..]));
}
