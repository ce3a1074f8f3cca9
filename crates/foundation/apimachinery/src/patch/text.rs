//! The result of a patch as upstream's text, in which numbers and untouched objects stay as they were written.
//!
//! Only raw extensions and repeated keys can tell that text from the value. It costs a second run of the patch, which must
//! already have succeeded. There is no text if it would be far larger than the input.

use super::{budget::MAX_COPIED_BYTES, json_patch, merge};
use crate::{
    Value,
    json::{self, spelling::Spellings, verbatim},
};

/// Returns the text of [`merge::apply`].
pub fn of_merge_patch(doc: &Value, patch: &[u8]) -> Option<String> {
    let (doc, mut spellings) = (json::encode_text(doc), Spellings::default());
    let limit = doc.len() + patch.len() + MAX_COPIED_BYTES;
    let patch = spellings.read(&mut patch.trim_ascii())?;
    spellings.forget_objects(); // upstream parses them to find their nulls
    let patched = merge::apply(&spellings.read(&mut doc.as_bytes())?, &patch).ok()?;
    written(&spellings, &patched, limit)
}

/// Returns the text of [`json_patch::apply`].
pub fn of_json_patch(doc: &Value, patch: &[u8]) -> Option<String> {
    let (doc, mut spellings) = (json::encode_text(doc), Spellings::default());
    let limit = doc.len() + patch.len() + MAX_COPIED_BYTES;
    let mut patch = spellings.read(&mut patch.trim_ascii())?;
    // The tests have passed, and the numbers of these trees cannot be compared.
    patch.as_array_mut()?.retain(|operation| operation.str_at(&["op"]) != Some("test"));
    let patched = json_patch::apply(&spellings.read(&mut doc.as_bytes())?, &patch).ok()?;
    written(&spellings, &patched, limit)
}

fn written(spellings: &Spellings<'_>, tree: &Value, limit: usize) -> Option<String> {
    let mut text = Vec::new();
    spellings.write(tree, &mut text, limit)?;
    Some(verbatim::compact(str::from_utf8(&text).ok()?).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untouched_parts_keep_their_text() {
        let value = r#"{"z": {"b": 1.0, "a": [ ], "a": 18446744073709551615 }, "y": 1e2}"#;
        let patch = format!(
            r#"[{{"op":"add","path":"/v","value":{value}}}, {{"op":"test","path":"/v/y","value":1e2}},
                {{"op":"copy","from":"/v/y","path":"/v/x"}}]"#
        );
        assert_eq!(
            of_json_patch(&Value::object(), patch.as_bytes()).as_deref(),
            Some(r#"{"v":{"x":1e2,"y":1e2,"z":{"b":1.0,"a":[],"a":18446744073709551615}}}"#)
        );
        assert_eq!(
            of_merge_patch(&Value::object(), value.as_bytes()).as_deref(),
            Some(r#"{"y":1e2,"z":{"a":18446744073709551615,"b":1.0}}"#)
        );
    }

    #[test]
    fn copies_of_a_long_text_are_bounded() {
        let copies = r#",{"op":"copy","from":"/v/0","path":"/v/-"}"#.repeat(100);
        let patch = format!(r#"[{{"op":"add","path":"/v","value":[{{"a":{}1}}]}}{copies}]"#, " ".repeat(100_000));
        assert_eq!(of_json_patch(&Value::object(), patch.as_bytes()), None);
    }
}
