//! The schemas of a served CRD, parsed on first use.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use apimachinery::{
    Str, Value,
    codec::{json, scan},
    schema::{Schema, Shape, structural, structural::Tolerance},
};
use arc_swap::ArcSwap;
use bytes::Bytes;

use crate::definition::Definition;

/// The JSON of a CRD whose spec is the one being served. It is replaced by later states with the same spec, so that it
/// shares the watch cache's memory. The cache itself may hold an older or newer spec, or none.
pub(super) struct Schemas {
    text: ArcSwap<Text>,
    /// The CRD's UID and generation.
    identity: (Str, Option<i64>),
    /// `spec.preserveUnknownFields`, which only v1beta1 could turn on.
    pub(super) preserves_unknown_fields: bool,
}

/// A CRD's JSON.
struct Text {
    json: Bytes,
    /// Each version's schema within it. They are found in one pass, when the first is needed.
    schemas: OnceLock<HashMap<Str, Bytes>>,
}

impl Text {
    fn new(json: Bytes) -> Self {
        Text { json, schemas: OnceLock::new() }
    }

    fn schema(&self, version: &str) -> Option<Bytes> {
        let named = |version: &[u8]| {
            let schema = scan::field(version, &["schema", "openAPIV3Schema"]).filter(|text| text.starts_with(b"{"))?;
            Some((Str::from(&*scan::text(version, &["name"])?), self.json.slice_ref(schema)))
        };
        let versions = || scan::items(scan::field(&self.json, &["spec", "versions"]).unwrap_or_default());
        self.schemas.get_or_init(|| versions().filter_map(named).collect()).get(version).cloned()
    }
}

impl Schemas {
    /// Wraps a CRD's JSON, which `definition` was decoded from.
    pub(super) fn new(definition: Definition<'_>, text: Bytes) -> Arc<Self> {
        let preserves_unknown_fields = definition.preserves_unknown_fields();
        Arc::new(Schemas {
            text: ArcSwap::from_pointee(Text::new(text)),
            identity: identity(definition),
            preserves_unknown_fields,
        })
    }

    pub(super) fn has_text(&self, text: &[u8]) -> bool {
        self.text.load().json[..] == *text
    }

    /// Returns whether a CRD has the same generation. Its number alone cannot tell, because a restore turns that back.
    /// Nor can its spec, which another replica may have seen change and return.
    pub(super) fn are_of(&self, definition: Definition<'_>, text: &[u8]) -> bool {
        if identity(definition) != self.identity {
            return false;
        }
        let own = self.text.load();
        let spec = scan::field(&own.json, &["spec"]);
        spec == scan::field(text, &["spec"])
            || spec.and_then(|spec| json::decode(spec).ok()).as_ref() == definition.0.get("spec")
    }

    /// Returns a text that differs whenever objects are pruned or defaulted differently.
    pub(super) fn fingerprint(&self) -> Vec<u8> {
        let text = self.text.load();
        let versions = scan::field(&text.json, &["spec", "versions"]).unwrap_or(&text.json);
        [versions, &[u8::from(self.preserves_unknown_fields)]].concat()
    }

    /// Replaces the JSON with that of a CRD with the same spec.
    pub(super) fn share(&self, text: Bytes) {
        self.text.store(Arc::new(Text::new(text)));
    }

    /// Returns a version's schema as written.
    pub(super) fn props(&self, version: &str) -> Option<Value> {
        let schema = self.text.load().schema(version)?;
        Some(json::decode(&schema).expect("the text was decoded or encoded before"))
    }

    /// Returns whether any version may have validation rules.
    pub(super) fn mention_rules(&self) -> bool {
        std::str::from_utf8(&self.text.load().json).is_ok_and(|text| text.contains("x-kubernetes-validations"))
    }

    /// Returns whether a condition is true in the CRD's latest state.
    pub(super) fn has_condition(&self, kind: &str) -> bool {
        let text = self.text.load();
        let conditions = scan::field(&text.json, &["status", "conditions"]).unwrap_or_default();
        let has = |condition, member, value| scan::text(condition, &[member]).as_deref() == Some(value);
        scan::items(conditions).any(|condition| has(condition, "type", kind) && has(condition, "status", "True"))
    }

    /// Parses a version's schema.
    pub(super) fn parse(&self, version: &str) -> Schema {
        self.props(version).as_ref().map(structural::parse).unwrap_or_default()
    }

    /// Returns a version's schema for the OpenAPI documents.
    pub(super) fn published(&self, version: &str) -> Option<Bytes> {
        let schema = self.text.load().schema(version)?;
        if !self.preserves_unknown_fields {
            return Some(schema);
        }
        // Clients must not reject unknown fields either, and cannot use a schema that is not structural.
        let mut props = json::decode(&schema).ok()?;
        let Tolerance { types: false, structure: false, .. } = Tolerance::of(&props) else { return None };
        props.set(&["x-kubernetes-preserve-unknown-fields"], Value::Bool(true));
        Some(json::encode(&props).into())
    }
}

fn identity(definition: Definition<'_>) -> (Str, Option<i64>) {
    (definition.uid(), definition.0.at(&["metadata", "generation"]).and_then(Value::as_i64))
}

/// Returns a schema that prunes neither unknown fields nor nulls, at any depth.
pub(super) fn preserving(mut schema: Schema) -> Schema {
    preserve(&mut schema);
    schema
}

fn preserve(schema: &mut Schema) {
    (schema.preserve_unknown_fields, schema.nullable) = (true, true);
    if schema.is_shape_implied() {
        schema.shape = Shape::Any;
    }
    match &mut schema.shape {
        Shape::Object(object) => {
            let object = Arc::make_mut(object);
            object.fields.iter_mut().for_each(|field| preserve(&mut field.schema));
            object.additional.iter_mut().for_each(|additional| preserve(Arc::make_mut(additional)));
        }
        Shape::Map(child) | Shape::List(child) => preserve(Arc::make_mut(child)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::schema::read_custom;

    use super::*;

    #[test]
    fn preserving_schema_prunes_nothing() {
        let read = |text: &str| json::decode(text.as_bytes()).expect("JSON");
        let object = read(r#"{"spec":{"a":null,"list":[{"x":{"y":1}}],"map":{"k":{"x":null}},"z":[{"z":1}]},"b":{}}"#);
        for props in [
            "{}",
            r#"{"properties":{"spec":{"properties":{"a":{"type":"string"}}}}}"#,
            r#"{"type":"object","properties":{"spec":{"type":"object","properties":{"a":{"type":"string"},
                "list":{"type":"array"},"map":{"type":"object","additionalProperties":true},"z":{"type":"object"}}}}}"#,
        ] {
            let mut decoded = object.clone();
            let unknown = read_custom(&preserving(structural::parse(&read(props))), &mut decoded).expect("decodes");
            assert_eq!((decoded, unknown), (object.clone(), Vec::new()), "{props}");
        }
    }
}
