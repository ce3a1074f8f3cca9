//! Parses one row of the facts table.

use std::sync::Arc;

use super::{Message, by_short_name, in_release};
use crate::{
    Str, Value,
    fields::{flag, items, strings},
    json,
    schema::{
        Embedded, Field, IntFormat, ListType, Object, PatchStrategy, ProtoField, Schema, Shape, ShortForm,
        StringFormat, TypeId,
    },
};

/// The lists, maps and times, as (group, type, member), where empty or zero differs from absent in every version: rules
/// test their presence, or messages show them as sent.
const TELL_EMPTY: &[(&str, &str, &str)] = &[
    ("autoscaling", "HPAScalingRules", "policies"),
    ("networking", "IngressSpec", "rules"),
    ("core", "PersistentVolumeSpec", "capacity"),
    ("core", "PersistentVolumeStatus", "lastPhaseTransitionTime"),
    ("core", "PodSpec", "overhead"),
    ("core", "PodSecurityContext", "supplementalGroups"),
    ("core", "EphemeralContainer", "ports"),
    ("core", "EphemeralContainer", "resizePolicy"),
    ("core", "EphemeralContainer", "restartPolicyRules"),
    ("core", "ResourceRequirements", "claims"),
    ("core", "PodStatus", "resourceClaimStatuses"),
    ("core", "PodStatus", "nodeAllocatableResourceClaimStatuses"),
    ("core", "ResourceQuotaSpec", "scopes"),
    ("core", "ConfigMap", "binaryData"),
    ("core", "Secret", "data"),
    ("core", "VolumeResourceRequirements", "requests"),
    ("core", "Event", "eventTime"),
    ("events", "Event", "eventTime"),
    ("events", "Event", "deprecatedFirstTimestamp"),
    ("events", "Event", "deprecatedLastTimestamp"),
    ("batch", "JobStatus", "startTime"),
    ("batch", "JobStatus", "completionTime"),
    ("storage", "StorageClass", "parameters"),
    ("batch", "PodFailurePolicyRule", "onPodConditions"),
    ("resource", "DeviceClaim", "constraints"),
    ("resource", "DeviceClaim", "config"),
    ("resource", "DeviceClaimConfiguration", "requests"),
    ("resource", "DeviceConstraint", "requests"),
    ("resource", "ExactDeviceRequest", "selectors"),
    ("resource", "ExactDeviceRequest", "tolerations"),
    ("resource", "DeviceSubRequest", "selectors"),
    ("resource", "DeviceSubRequest", "tolerations"),
    ("resource", "DeviceRequest", "firstAvailable"),
    ("resource", "ResourceSliceSpec", "sharedCounters"),
    ("resource", "ResourceSliceSpec", "devices"),
    ("resource", "DeviceRequest", "selectors"),
    ("resource", "DeviceRequest", "tolerations"),
    ("resource", "DeviceAttribute", "bools"),
    ("resource", "DeviceAttribute", "ints"),
    ("resource", "DeviceAttribute", "strings"),
    ("resource", "DeviceAttribute", "versions"),
    ("networking", "ServiceCIDRSpec", "cidrs"),
    ("apiserverinternal", "ServerStorageVersion", "decodableVersions"),
];

/// The type whose members all distinguish empty from absent.
const TELLS_ALL: &str = "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

fn read(text: &str) -> Value {
    json::decode(text.as_bytes()).expect("the table is JSON, which a test reads in full")
}

fn text(v: &Value, key: &str) -> Option<Str> {
    v.get(key)?.as_shared_str().cloned()
}

/// Returns the releases that have a definition. Its marks follow its fields, which are not parsed for this.
pub(super) fn releases(json: &str) -> std::ops::Range<u32> {
    let marks = if json.ends_with("}}") { "" } else { json.rsplit_once("}},").map_or(json, |(_, marks)| marks) };
    let mark = |key: &str| marks.split_once(key)?.1.split([',', '}']).next()?.parse::<u32>().ok();
    mark("\"since\":").unwrap_or(0)..mark("\"until\":").unwrap_or(u32::MAX)
}

/// Returns a field's facts in a release, if it has the field. For all releases together, a field that only some of them
/// have is optional, so that it appears only where it was stored, and a field whose type was replaced has the newest.
fn as_of(facts: &Value, release: Option<u32>) -> Option<Value> {
    let [since, until] = ["since", "until"].map(|key| facts.get(key).and_then(Value::as_i64));
    let Some(release) = release.map(i64::from) else {
        let changes = items(facts, &["changed"]).iter().filter_map(Value::as_array);
        let retyped = changes.map(|change| &change[1]).rfind(|changed| changed.get("proto") != facts.get("proto"));
        let mut facts = retyped.unwrap_or(facts).clone();
        if since.or(until).is_some() && flag(&facts, &["keep"]) {
            let pointer = !is_collection(&facts);
            facts.set(&["pointer"], pointer);
            facts.remove_at(&["keep"]);
            facts.remove_at(&["default"]);
        }
        return Some(facts);
    };
    let exists = since <= Some(release) && until.is_none_or(|until| release < until);
    exists.then(|| changed_by(facts, release).clone())
}

/// Returns the facts of a field or a definition after the changes up to a release. They omit a definition's fields.
fn changed_by(facts: &Value, release: i64) -> &Value {
    let mut changes = items(facts, &["changed"]).iter().filter_map(Value::as_array);
    changes.rfind(|change| change[0].as_i64() <= Some(release)).map_or(facts, |change| &change[1])
}

/// Parses a definition as one release has it, or with the fields of all.
pub(super) fn schema(id: TypeId, name: &str, json: &str, release: Option<u32>) -> Schema {
    let row = read(json);
    let Some(fields) = row.get("fields").and_then(Value::as_object) else {
        return Schema::of(special(name).unwrap_or(Shape::Any));
    };
    let message = match name.split_once('.') {
        Some((first, _)) if first.starts_with("api") || first == "kube-aggregator" => {
            format!("k8s.io.{}", name.replace('-', "_"))
        }
        _ => format!("k8s.io.api.{name}"),
    };
    let (group, kind) = (name.split('.').next().unwrap_or(name), name.rsplit('.').next().unwrap_or(name));
    let whole = release.map_or(&row, |release| changed_by(&row, release.into()));
    let object = Object {
        fields: fields
            .iter()
            .filter_map(|(member, facts)| Some((member, as_of(facts, release)?)))
            .map(|(member, facts)| Field {
                tells_empty: name == TELLS_ALL && is_collection(&facts) || TELL_EMPTY.contains(&(group, kind, member)),
                ..field(member.clone(), &facts, release)
            })
            .collect(),
        additional: None,
        message: Some(message.into()),
        embedded: row
            .get("embedded")
            .and_then(Value::as_object)
            .into_iter()
            .flatten()
            .map(|(n, v)| embedded(n, v))
            .collect(),
        definition: Some(id),
        go_type: None,
        unions: whole.get("unions").cloned(),
    };
    Schema {
        atomic: flag(whole, &["atomic"]),
        granular: flag(whole, &["granular"]),
        ..Schema::of(Shape::Object(Arc::new(object)))
    }
}

fn is_collection(facts: &Value) -> bool {
    facts.get("list").is_some() || facts.get("map").is_some()
}

fn embedded(name: &Str, v: &Value) -> Embedded {
    let ProtoField { number, type_name } = proto(v).expect("number and message");
    Embedded { number, name: name.clone(), message: type_name }
}

fn proto(v: &Value) -> Option<ProtoField> {
    let [number, type_name] = v.as_array()? else { return None };
    Some(ProtoField { number: u32::try_from(number.as_i64()?).ok()?, type_name: type_name.as_shared_str()?.clone() })
}

fn field(name: Str, facts: &Value, release: Option<u32>) -> Field {
    let list_type = match text(facts, "listType").as_deref() {
        Some("set") => ListType::Set,
        Some("map") => ListType::Map(strings(facts, &["keys"])),
        _ => ListType::Atomic,
    };
    let patch = text(facts, "patch").map(|strategy| {
        let has = |word| strategy.split(',').any(|s| s == word);
        Box::new(PatchStrategy {
            merge: has("merge"),
            replace: has("replace"),
            retain_keys: has("retainKeys"),
            merge_key: text(facts, "mergeKey"),
        })
    });
    let atomic = flag(facts, &["atomic"]) || text(facts, "listType").as_deref() == Some("atomic");
    let granular = flag(facts, &["granular"]);
    let schema = Schema { list_type, patch, atomic, granular, ..place(facts, release) };
    Field {
        name,
        schema,
        required: flag(facts, &["required"]),
        pointer: flag(facts, &["pointer"]),
        keep: flag(facts, &["keep"]),
        tells_empty: false,
        proto: facts.get("proto").and_then(proto),
    }
}

/// Parses a schema node's shape, default and enum values.
fn place(facts: &Value, release: Option<u32>) -> Schema {
    let (default, enumeration) = (facts.get("default").cloned(), items(facts, &["enum"]).to_vec());
    Schema { default, enumeration, ..Schema::of(shape(facts, release)) }
}

fn shape(facts: &Value, release: Option<u32>) -> Shape {
    if let Some(name) = text(facts, "ref") {
        return special(&name).unwrap_or_else(|| {
            let id = by_short_name(&name).expect("a reference to a row");
            Shape::Ref(release.map_or(id, |release| in_release(id, release)))
        });
    }
    if let Some(items) = facts.get("list") {
        return Shape::List(Arc::new(place(items, release)));
    }
    if let Some(values) = facts.get("map") {
        return Shape::Map(Arc::new(place(values, release)));
    }
    match (text(facts, "type").as_deref(), text(facts, "format").as_deref()) {
        (Some("string"), Some("byte")) => Shape::String(StringFormat::Byte),
        (Some("string"), _) => Shape::String(StringFormat::Plain),
        (Some("integer"), Some("int32")) => Shape::Integer(IntFormat::Int32),
        (Some("integer"), _) => Shape::Integer(IntFormat::Int64),
        (Some("number"), _) => Shape::Number,
        (Some("boolean"), _) => Shape::Boolean,
        (Some("object"), _) => Shape::Map(Arc::new(Schema::default())),
        _ => Shape::Any,
    }
}

/// Returns the shape of a definition that is a value rather than an object. Those holding arbitrary JSON remain
/// references, to keep their names.
fn special(name: &str) -> Option<Shape> {
    Some(match name {
        "apimachinery.pkg.apis.meta.v1.Time" => Shape::String(StringFormat::Time),
        "apimachinery.pkg.apis.meta.v1.MicroTime" => Shape::String(StringFormat::MicroTime),
        "apimachinery.pkg.api.resource.Quantity" => Shape::Quantity,
        "apimachinery.pkg.util.intstr.IntOrString" => Shape::IntOrString,
        "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaPropsOrArray" => Shape::SchemaOr(ShortForm::List),
        "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaPropsOrBool" => Shape::SchemaOr(ShortForm::Bool),
        "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaPropsOrStringArray" => {
            Shape::SchemaOr(ShortForm::Strings)
        }
        _ => return None,
    })
}

pub(super) fn message(name: &'static str, json: &str) -> Message {
    let row = read(json);
    let fields = row.as_object().into_iter().flatten();
    let mut fields: Vec<_> = fields.filter_map(|(name, v)| Some((name.clone(), proto(v)?))).collect();
    fields.sort_by_key(|(_, p)| p.number);
    Message { name, fields }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compatibility::{NEWEST, OLDEST_EXACT};

    #[test]
    fn marks_are_found_without_parsing() {
        for row in &super::super::TABLE.definitions {
            for release in OLDEST_EXACT..=NEWEST {
                let exists = as_of(&read(row.json), Some(release)).is_some();
                assert_eq!(releases(row.json).contains(&release), exists, "{}", row.name);
            }
        }
    }

    #[test]
    fn a_definition_can_change_as_a_whole() {
        for name in ["core.v1.EventSeries", "events.v1.EventSeries"] {
            let id = by_short_name(name).expect(name);
            assert_eq!([37, 38].map(|release| super::super::schema(in_release(id, release)).atomic), [false, true]);
        }
    }
}
