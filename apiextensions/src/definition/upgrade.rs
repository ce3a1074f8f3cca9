//! Converts CRDs from and to v1beta1, which upstream still stores. In v1beta1, fields shared by all versions are at the top
//! level of the spec.

use apimachinery::{Value, object};

use super::view::Definition;

/// The old apiVersion.
pub(super) const V1BETA1: &str = "apiextensions.k8s.io/v1beta1";

/// The v1beta1 spec fields, with their per-version names in v1.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Converts a v1beta1 CRD to v1, except for its apiVersion, and applies the defaults that only v1beta1 has.
pub(super) fn from_v1beta1(definition: &mut Value) {
    let Some(mut spec) = definition.get("spec").filter(|spec| spec.as_object().is_some()).cloned() else { return };
    let members = spec.make_object();
    let only = members.remove("version").unwrap_or(Value::Null);
    let mut versions: Vec<Value> = members.get("versions").and_then(Value::as_array).unwrap_or(&[]).to_vec();
    if versions.is_empty() && only.as_str().is_some_and(|name| !name.is_empty()) {
        versions.push(object! { "name" => only, "served" => true, "storage" => true });
    }
    for (shared, own) in SHARED {
        let Some(value) = members.remove(shared).filter(|value| !value.is_null()) else { continue };
        for version in &mut versions {
            version.make_object().insert(own, value.clone());
        }
    }
    for version in &mut versions {
        let columns = version.get("additionalPrinterColumns").and_then(Value::as_array);
        if let Some(columns) = columns.map(|columns| columns.iter().cloned().map(column).collect::<Value>()) {
            version.make_object().insert("additionalPrinterColumns", columns);
        }
    }
    if members.remove("preserveUnknownFields").as_ref().and_then(Value::as_bool) != Some(false) {
        members.insert("preserveUnknownFields", true);
    }
    if members.get("scope").and_then(Value::as_str).is_none_or(str::is_empty) {
        members.insert("scope", "Namespaced");
    }
    members.insert("versions", versions);
    if let Some(conversion) = members.get("conversion").filter(|conversion| !conversion.is_null()).cloned() {
        members.insert("conversion", webhook(conversion));
    }
    definition.make_object().insert("spec", spec);
}

/// Converts a CRD to v1beta1 if all its versions have the same schema, which that form holds only once.
pub(super) fn to_v1beta1(definition: &Value) -> Option<Value> {
    let mut versions = definition.at(&["spec", "versions"])?.as_array()?.to_vec();
    let schema = versions.first()?.get("schema")?.clone();
    if versions.len() < 2 || versions.iter().any(|version| version.get("schema") != Some(&schema)) {
        return None;
    }
    for version in &mut versions {
        version.make_object().remove("schema");
        let columns = version.get_mut("additionalPrinterColumns").and_then(Value::as_array_mut);
        for column in columns.into_iter().flatten() {
            rename(column, "jsonPath", "JSONPath");
        }
    }
    let mut old = definition.clone();
    old.set(&["apiVersion"], V1BETA1);
    old.set(&["spec", "version"], versions[0].get("name").cloned());
    old.set(&["spec", "versions"], versions);
    old.set(&["spec", "validation"], schema);
    old.set(&["spec", "preserveUnknownFields"], Definition(definition).preserves_unknown_fields());
    if let Some(mut webhook) = old.remove_at(&["spec", "conversion", "webhook"]) {
        rename(&mut webhook, "clientConfig", "webhookClientConfig");
        old.at_mut(&["spec", "conversion"]).make_object().extend(webhook.make_object().iter().cloned());
    }
    Some(old)
}

fn rename(object: &mut Value, from: &str, to: &'static str) {
    if let Some(value) = object.make_object().remove(from) {
        object.make_object().insert(to, value);
    }
}

/// Renames a column's path field.
fn column(mut column: Value) -> Value {
    rename(&mut column, "JSONPath", "jsonPath");
    column
}

/// Nests the webhook settings, which are siblings of the strategy in v1beta1.
fn webhook(mut conversion: Value) -> Value {
    let members = conversion.make_object();
    let mut webhook = Value::object();
    if let Some(config) = members.remove("webhookClientConfig").filter(|config| !config.is_null()) {
        webhook.set(&["clientConfig"], config);
    }
    let versions = members.remove("conversionReviewVersions");
    if let Some(versions) = versions.filter(|versions| versions.as_array().is_some_and(|list| !list.is_empty())) {
        webhook.set(&["conversionReviewVersions"], versions);
    } else if members.get("strategy").and_then(Value::as_str) == Some("Webhook") {
        webhook.set(&["conversionReviewVersions"], vec![Value::from("v1beta1")]);
    }
    if webhook.as_object().is_some_and(|webhook| !webhook.is_empty()) {
        members.insert("webhook", webhook);
    }
    conversion
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn shared_schema_round_trips() {
        let version = |name: &str| {
            let columns = vec![object! { "name" => name, "jsonPath" => ".a" }];
            object! { "name" => name, "schema" => object! { "x" => 1 }, "additionalPrinterColumns" => columns }
        };
        let webhook = object! { "clientConfig" => object! { "url" => "u" }, "conversionReviewVersions" => vec!["v1"] };
        let spec = object! {
            "scope" => "Cluster", "versions" => vec![version("v1"), version("v2")],
            "conversion" => object! { "strategy" => "Webhook", "webhook" => webhook },
        };
        let mut old = to_v1beta1(&object! { "spec" => spec.clone() }).expect("one schema");
        assert_eq!(old.str_at(&["spec", "conversion", "webhookClientConfig", "url"]), Some("u"));
        from_v1beta1(&mut old);
        assert_eq!(old.get("spec"), Some(&spec));
    }

    #[test]
    fn what_versions_share_is_given_to_each() {
        let check = |before: &str, after: &str| {
            let mut definition = json::decode(before.as_bytes()).expect("valid");
            from_v1beta1(&mut definition);
            assert_eq!(definition, json::decode(after.as_bytes()).expect("valid"), "{before}");
        };
        check(
            r#"{"spec":{"version":"v1","versions":[{"name":"v1","served":true,"storage":true},{"name":"v2"}],
                "validation":{"openAPIV3Schema":{"type":"object"}},"subresources":{"status":{}},"preserveUnknownFields":false,
                "additionalPrinterColumns":[{"name":"a","type":"string","JSONPath":".spec.a"}]}}"#,
            r#"{"spec":{"scope":"Namespaced","versions":[
                {"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object"}},
                 "subresources":{"status":{}},"additionalPrinterColumns":[{"name":"a","type":"string","jsonPath":".spec.a"}]},
                {"name":"v2","schema":{"openAPIV3Schema":{"type":"object"}},"subresources":{"status":{}},
                 "additionalPrinterColumns":[{"name":"a","type":"string","jsonPath":".spec.a"}]}]}}"#,
        );
        check(
            r#"{"spec":{"version":"v1","conversion":{"strategy":"None"},"scope":"Cluster"}}"#,
            r#"{"spec":{"versions":[{"name":"v1","served":true,"storage":true}],"conversion":{"strategy":"None"},
                "scope":"Cluster","preserveUnknownFields":true}}"#,
        );
        check(
            r#"{"spec":{"versions":[{"name":"v1","schema":{"x":1}}],"conversion":{"strategy":"Webhook",
                "webhookClientConfig":{"url":"https://x"}},"preserveUnknownFields":false}}"#,
            r#"{"spec":{"versions":[{"name":"v1","schema":{"x":1}}],"conversion":{"strategy":"Webhook",
                "webhook":{"clientConfig":{"url":"https://x"},"conversionReviewVersions":["v1beta1"]}},
                "scope":"Namespaced"}}"#,
        );
        check(r#"{"spec":1}"#, r#"{"spec":1}"#);
    }
}
