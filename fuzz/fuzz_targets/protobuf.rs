//! Decodes arbitrary bytes as a message of a built-in type (selected by the first two bytes). Accepted input must
//! round-trip, and the shortcuts of protobuf storage must agree with the way through a tree.
#![no_main]

use libfuzzer_sys::fuzz_target;
use apimachinery::Value;
use apimachinery::codec::json;
use apimachinery::codec::protobuf::{self, wire};
use apimachinery::schema::{TypeId, builtin};

/// What is transcoded without loss must decode to its input.
fn check_lossless(id: TypeId, value: &Value) {
    let Some(kind) = builtin::kinds().iter().find(|kind| kind.id == id && kind.group.is_empty()) else { return };
    let head = format!(r#"{{"kind":"{}","apiVersion":"v1","#, kind.kind);
    let text = json::encode(value);
    let Some(stored) = protobuf::transcode_lossless(&[head.as_bytes(), &text[1..]].concat()) else { return };
    let message = protobuf::envelope(&stored).expect("an envelope").raw;
    assert_eq!(json::encode(&protobuf::decode_raw(id, message).expect("a message")), text);
}

/// A field set whose text is copied must be encoded as if it had been parsed.
fn check_field_set(text: &[u8]) {
    let id = builtin::by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ManagedFieldsEntry").expect("a definition");
    let (mut raw, mut entry) = (Vec::new(), Vec::new());
    wire::put_bytes(&mut raw, wire::key(1, wire::BYTES), text);
    wire::put_bytes(&mut entry, wire::key(7, wire::BYTES), &raw);
    let [stored, sent] = [protobuf::decode_raw(id, &entry), protobuf::decode_sent(id, &entry)];
    match stored {
        // In a request, an enveloped object would keep its zero times.
        Ok(stored) if text.starts_with(protobuf::MAGIC) => {
            let object = protobuf::decode(text).expect("an object");
            assert_eq!(stored.get("fieldsV1").map(json::encode), Some(json::encode(&object)));
        }
        // A request's field set is always parsed.
        _ => assert_eq!(stored.as_ref().map(json::encode), sent.as_ref().map(json::encode)),
    }
}

fuzz_target!(|bytes: &[u8]| {
    check_field_set(bytes);
    let _ = protobuf::decode(bytes);
    let _ = protobuf::watch_event(bytes);
    let _ = protobuf::with_resource_version(bytes, 1);
    let _ = protobuf::without_member(bytes, "spec", b"{}");
    let Some((choice, message)) = bytes.split_first_chunk::<2>() else { return };
    let choice = usize::from(u16::from_le_bytes(*choice)) % builtin::definitions().count();
    let id = builtin::definitions().nth(choice).expect("a remainder");
    let Ok(value) = protobuf::decode_raw(id, message) else { return };
    check_lossless(id, &value);
    let mut again = Vec::new();
    if protobuf::encode_raw(id, &value, &mut again).is_ok() {
        let read = protobuf::decode_raw(id, &again).expect("a message");
        assert_eq!(json::encode(&read), json::encode(&value));
    }
});
