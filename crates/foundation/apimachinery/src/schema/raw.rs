//! The `RawExtension` fields of built-in kinds, which keep the text that they were sent as. Controllers compare the
//! data of a ControllerRevision byte for byte, and drivers' parameters may hold numbers that a double does not.

use crate::{
    Map, Value,
    compatibility::Change,
    json::{
        self, JsonError,
        scan::{self, Step},
        spelling, verbatim,
    },
};

/// The step of a path that stands for each item of a list.
const EACH: &str = "[]";

/// A field, which has the same path in every version.
struct RawField {
    group: &'static str,
    kind: &'static str,
    path: &'static [&'static str],
    is_mutable: bool,
}

const FIELDS: [RawField; 6] = {
    const fn of_devices(kind: &'static str, path: &'static [&'static str], is_mutable: bool) -> RawField {
        RawField { group: "resource.k8s.io", kind, path, is_mutable }
    }
    [
        RawField { group: "apps", kind: "ControllerRevision", path: &["data"], is_mutable: false },
        of_devices("DeviceClass", &["spec", "config", EACH, "opaque", "parameters"], true),
        of_devices("ResourceClaim", &["spec", "devices", "config", EACH, "opaque", "parameters"], false),
        of_devices(
            "ResourceClaim",
            &["status", "allocation", "devices", "config", EACH, "opaque", "parameters"],
            false,
        ),
        of_devices("ResourceClaim", &["status", "devices", EACH, "data"], true),
        of_devices(
            "ResourceClaimTemplate",
            &["spec", "spec", "devices", "config", EACH, "opaque", "parameters"],
            false,
        ),
    ]
};

fn fields_of(api_version: &str, kind: &str) -> impl Iterator<Item = &'static RawField> + use<> {
    let is_match = |field: &RawField| {
        field.kind == kind && api_version.split_once('/').is_some_and(|(group, _)| group == field.group)
    };
    let all: &'static [RawField] = &FIELDS;
    let start = all.iter().position(is_match).unwrap_or(all.len());
    all[start..start + all[start..].iter().take_while(|field| is_match(field)).count()].iter()
}

fn fields_in(object: &Value) -> impl Iterator<Item = &'static RawField> + use<> {
    fields_of(object.str_at(&["apiVersion"]).unwrap_or_default(), object.str_at(&["kind"]).unwrap_or_default())
}

/// Returns whether a kind has such fields.
pub fn is_in(api_version: &str, kind: &str) -> bool {
    fields_of(api_version, kind).next().is_some()
}

/// Decodes an object like [`json::decode`], and keeps the text of these fields.
pub fn decode(text: &[u8]) -> Result<Value, JsonError> {
    let mut object = json::decode(text)?;
    keep_text(&mut object, text);
    Ok(object)
}

/// Makes these fields of an object remember their text in the JSON that it was decoded from.
pub fn keep_text(object: &mut Value, text: &[u8]) {
    for field in fields_in(object) {
        keep_at(object, field.path, text);
    }
}

/// Like [`keep_text`], for the fields that a patch has set or changed. Calls `text` only if there are any.
pub fn keep_patched_text(object: &mut Value, text: impl FnOnce() -> Option<String>) {
    if fields_in(object).any(|field| lacks_text(object, field.path))
        && let Some(text) = text()
    {
        keep_text(object, text.as_bytes());
    }
}

/// Gives the rounded numbers in these fields their digits from `numbers`, which has commas between them.
pub fn keep_digits(object: &mut Value, numbers: &[u8]) {
    let whole = object.clone();
    keep_patched_text(object, || {
        String::from_utf8(spelling::encode_with(&whole, &spelling::float_notations(numbers))?).ok()
    });
}

fn lacks_text(value: &Value, path: &[&str]) -> bool {
    match path.split_first() {
        None => value.as_object().is_some_and(|members| members.sent_text().is_none()),
        Some((&EACH, below)) => value.as_array().unwrap_or_default().iter().any(|item| lacks_text(item, below)),
        Some((name, below)) => value.get(name).is_some_and(|member| lacks_text(member, below)),
    }
}

/// `text` starts with the value, and goes on to the end of the document.
fn keep_at(value: &mut Value, path: &[&str], text: &[u8]) -> Option<()> {
    match path.split_first() {
        None if !lacks_text(value, path) => {}
        None => *value = verbatim::keep_from(value.as_object()?, text, scan::skip_value(text, 0)?)?.into(),
        Some((&EACH, below)) => {
            let mut rest = text;
            for item in value.as_array_mut()? {
                rest = rest.trim_ascii_start().get(1..)?.trim_ascii_start(); // after the bracket or a comma
                keep_at(item, below, rest);
                rest = rest.get(scan::skip_value(rest, 0)?..)?;
            }
        }
        Some((name, below)) => {
            let start = scan::at(text, &[Step::Member(name)])?.as_ptr().addr() - text.as_ptr().addr();
            keep_at(value.get_mut(name)?, below, &text[start..])?;
        }
    }
    Some(())
}

/// Clears the mutable fields of a spec whose text an update changes. They are in atomic lists, which upstream's field
/// management compares byte by byte.
pub fn clear_rewritten(new: &mut Value, old: &Value) {
    for field in fields_in(old).filter(|field| field.is_mutable && field.path[0] == "spec") {
        let mut carried = new.clone();
        carry_at(&mut carried, old, field.path, field);
        if !is_same_at(&carried, old, field.path) {
            visit(new, field.path, &|raw| *raw = Value::Null);
        }
    }
}

/// Drops the text of the immutable fields within the top-level fields that `is_rewritten` selects, as upstream's strategic
/// merge patches and applies do. [`carry_over`] restores it.
pub fn forget_immutable_text(object: &mut Value, is_rewritten: impl Fn(&str) -> bool) {
    for field in fields_in(object).filter(|field| !field.is_mutable && is_rewritten(field.path[0])) {
        visit(object, field.path, &|raw| {
            if let Value::Object(members) = raw {
                *members = Map::from_sorted(members.iter().cloned().collect());
            }
        });
    }
}

fn visit(value: &mut Value, path: &[&str], change: &dyn Fn(&mut Value)) {
    match path.split_first() {
        None => change(value),
        Some((&EACH, below)) => value.as_array_mut().into_iter().flatten().for_each(|item| visit(item, below, change)),
        Some((name, below)) => value.get_mut(name).into_iter().for_each(|member| visit(member, below, change)),
    }
}

/// Returns whether two states of an object, which are equal in value, also have the same text in these fields.
pub fn is_same_text(new: &Value, old: &Value) -> bool {
    fields_in(old).all(|field| is_same_at(new, old, field.path))
}

fn is_same_at(new: &Value, old: &Value, path: &[&str]) -> bool {
    match path.split_first() {
        None => new.as_object().and_then(Map::sent_text) == old.as_object().and_then(Map::sent_text),
        Some((&EACH, below)) => {
            let mut pairs = new.as_array().unwrap_or_default().iter().zip(old.as_array().unwrap_or_default());
            pairs.all(|(new, old)| is_same_at(new, old, below))
        }
        Some((name, below)) => new.get(name).zip(old.get(name)).is_none_or(|(new, old)| is_same_at(new, old, below)),
    }
}

/// Gives these fields of an update their stored text where it leaves their value unchanged. Only a mutable field that is
/// sent as text can change its notation.
///
/// Differs: upstream refuses another notation of an immutable field, even one that its own patches have produced.
pub fn carry_over(new: &mut Value, old: &Value) {
    for field in fields_in(old) {
        carry_at(new, old, field.path, field);
    }
}

/// Returns whether upstream refuses another notation of a field.
fn has_fixed_text(field: &RawField) -> bool {
    let is_claim_spec = field.group == "resource.k8s.io" && field.path[0] == "spec";
    !(field.is_mutable || (is_claim_spec && Change::ReformattedOpaqueParameters.applies()))
}

/// Returns the path of a field with fixed text whose value an update of the object or of its status keeps, but not its
/// text. A patch counts as compacting the text, as upstream's does.
pub fn other_notation(new: &Value, old: &Value, subresource: &str, is_patch: bool) -> Option<String> {
    let mut immutable = fields_in(old)
        .filter(|field| has_fixed_text(field) && (field.path[0] == "status") == (subresource == "status"));
    let field = immutable.find(|field| is_rewritten_at(new, old, field.path, is_patch))?;
    Some(field.path.join(".").replace(".[]", EACH))
}

fn is_rewritten_at(new: &Value, old: &Value, path: &[&str], is_patch: bool) -> bool {
    match path.split_first() {
        None => {
            let sent = |value: &Value| value.as_object().and_then(Map::sent_text).map(str::to_owned);
            let text = sent(new).filter(|_| !is_patch).unwrap_or_else(|| json::encode_text(new));
            new == old && sent(old).is_some_and(|stored| stored != text)
        }
        Some((&EACH, below)) => {
            let mut pairs = new.as_array().unwrap_or_default().iter().zip(old.as_array().unwrap_or_default());
            pairs.any(|(new, old)| is_rewritten_at(new, old, below, is_patch))
        }
        Some((name, below)) => {
            new.get(name).zip(old.get(name)).is_some_and(|(new, old)| is_rewritten_at(new, old, below, is_patch))
        }
    }
}

fn carry_at(new: &mut Value, old: &Value, path: &[&str], field: &RawField) -> Option<()> {
    match path.split_first() {
        None => {
            let (sent, stored) = (new.as_object()?, old.as_object()?);
            // A patch's 1.0 is stored as 1.
            let has_stored_text = || sent.sent_text().is_none() && stored.sent_text() == Some(&json::encode_text(new));
            if !(field.is_mutable && sent.sent_text().is_some()) && (sent.iter().eq(stored.iter()) || has_stored_text())
            {
                *new = old.clone();
            }
        }
        Some((&EACH, below)) => {
            for (new, old) in new.as_array_mut()?.iter_mut().zip(old.as_array()?) {
                carry_at(new, old, below, field);
            }
        }
        Some((name, below)) => carry_at(new.get_mut(name)?, old.get(name)?, below, field)?,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::schema::{Schema, Shape, builtin};

    /// The types that contain themselves. None has a raw field.
    const RECURSIVE: [&str; 3] = ["CompositePodGroupTemplate", "ConditionsAwareDecision", "JSONSchemaProps"];

    fn find(schema: &Schema, path: &str, found: &mut BTreeSet<String>) {
        match (&schema.shape, &schema.resolve().shape) {
            (Shape::Ref(id), _) if builtin::type_name(*id) == "RawExtension" => _ = found.insert(path.to_owned()),
            (Shape::Ref(id), _) if RECURSIVE.contains(&builtin::type_name(*id)) => {}
            // Only an AuthorizationConditionsReview holds one, and that kind is not served.
            (Shape::Ref(id), _) if builtin::type_name(*id) == "AdmissionRequest" => {}
            (_, Shape::Object(object)) => {
                object.fields.iter().for_each(|field| find(&field.schema, &format!("{path}.{}", field.name), found));
            }
            (_, Shape::List(items) | Shape::Map(items)) => find(items, &format!("{path}.{EACH}"), found),
            _ => {}
        }
    }

    #[test]
    fn notation_is_compared_apart_from_value() {
        let class = |parameters: &str| {
            let spec = format!(r#"{{"config":[{{"opaque":{{"parameters":{parameters}}}}}]}}"#);
            let text = format!(r#"{{"apiVersion":"resource.k8s.io/v1","kind":"DeviceClass","spec":{spec}}}"#);
            decode(text.as_bytes()).expect("JSON")
        };
        let (tight, spaced) = (class(r#"{"a":1}"#), class(r#"{"a": 1}"#));
        assert_eq!(tight, spaced);
        assert!(is_same_text(&tight, &class(r#"{"a":1}"#)));
        assert!(!is_same_text(&tight, &spaced) && !tight.semantic_eq(&spaced));
        // A patch's result has no text, and its nulls and empty lists are values.
        let patched = |parameters| json::decode(&json::encode(&class(parameters))).expect("JSON");
        assert!(tight.semantic_eq(&patched(r#"{"a":1.0}"#)));
        assert!(
            !tight.semantic_eq(&patched(r#"{"a":1,"b":null}"#)) && !patched(r#"{"a":1,"b":[]}"#).semantic_eq(&tight)
        );
    }

    #[test]
    fn the_table_matches_the_types() {
        for kind in builtin::kinds().iter().filter(|kind| !kind.kind.ends_with("List") && kind.kind != "WatchEvent") {
            let mut found = BTreeSet::new();
            find(builtin::schema(kind.id), "", &mut found);
            let listed = fields_of(&format!("{}/{}", kind.group, kind.version), kind.kind);
            assert_eq!(found, listed.map(|field| format!(".{}", field.path.join("."))).collect(), "{}", kind.kind);
        }
    }
}
