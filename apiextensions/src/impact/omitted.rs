//! Tells a zero that a webhook omits from a field that is dropped whatever its value, by a trip with another value.

use std::collections::BTreeSet;

use apimachinery::{
    Value, array, object,
    schema::{self, Schema, Shape},
    value::Path,
};
use generic_server::offload;
use registry::resource::{RemoteConversion, Resource};

use super::loss::{MAX_FIELDS, is_zero, member};

/// Returns each object's stored zeros that are missing from `back`, and whose fields are not seen to come back with
/// another value either.
pub(super) async fn dropped_zeros(
    webhook: &dyn RemoteConversion,
    objects: &[(Value, Value)],
    back: &[Value],
    own: &Resource,
    other: &Resource,
    size: usize,
) -> Vec<BTreeSet<String>> {
    let (mut places, mut probes) = (Vec::new(), Vec::new());
    offload::once(size, || {
        for (i, (stored, read)) in objects.iter().enumerate() {
            let mut probe = read.clone();
            fill(&mut probe, stored, &back[i], &own.schema, None);
            if probe != *read {
                places.push(i);
                probes.push(probe);
            }
        }
    });
    let mut dropped = vec![BTreeSet::new(); objects.len()];
    if probes.is_empty() {
        return dropped;
    }
    let mut returned = Vec::new();
    if let Ok(mut converted) = webhook.probe(probes.clone(), &other.api_version()).await {
        offload::once(size, || {
            for object in &mut converted {
                schema::prune_converted(&other.schema, object);
            }
        });
        returned = webhook.probe(converted, &own.api_version()).await.unwrap_or_default();
    }
    offload::once(size, || {
        for (n, i) in places.into_iter().enumerate() {
            let (stored, read) = &objects[i];
            if returned.is_empty() {
                // The webhook refuses the made-up values, so only the other version's schema can excuse a zero.
                probes[n] = read.clone();
                fill(&mut probes[n], stored, &back[i], &own.schema, Some(&*other.schema));
            }
            find_missing(read, &probes[n], returned.get(n), &Path::ROOT, &mut dropped[i]);
        }
    });
    dropped
}

/// Replaces the stored zeros that `back` lacks, and that `other` does not declare.
fn fill(probe: &mut Value, stored: &Value, back: &Value, own: &Schema, other: Option<&Schema>) {
    if let Some(members) = probe.as_object_mut() {
        for (name, value) in members.iter_mut() {
            let (Some(own), Some(stored)) = (member(Some(own), name).0, stored.get(name)) else { continue };
            let other = member(other, name).0;
            match back.get(name) {
                Some(back) => fill(value, stored, back, own, other),
                None if other.is_none() && is_zero(value, Some(own)) => *value = nonzero(own),
                None => {}
            }
        }
    } else if let (Some(items), Some(own)) = (probe.as_array_mut(), items_of(own)) {
        let states = stored.as_array().unwrap_or_default().iter().zip(back.as_array().unwrap_or_default());
        for (item, (stored, back)) in items.iter_mut().zip(states) {
            fill(item, stored, back, own, other.and_then(items_of));
        }
    }
}

fn items_of(list: &Schema) -> Option<&Schema> {
    match &list.shape {
        Shape::List(items) => Some(items),
        _ => None,
    }
}

fn nonzero(schema: &Schema) -> Value {
    if let Some(allowed) = schema.enumeration.iter().find(|allowed| !is_zero(allowed, Some(schema))) {
        return allowed.clone();
    }
    match &schema.shape {
        Shape::Boolean => Value::Bool(true),
        // This is also a duration and a quantity.
        Shape::String(_) => "1m".into(),
        Shape::List(items) => array![nonzero(items)],
        Shape::Map(values) => object! { "key" => nonzero(values) },
        Shape::Object(object) => {
            let mut value = Value::object();
            for field in object.fields.iter().filter(|field| field.required) {
                value.set(&[field.name.as_str()], nonzero(&field.schema));
            }
            value
        }
        _ => Value::Int(1),
    }
}

/// Adds the paths at which `probe` differs from `read`, and `returned` has nothing.
fn find_missing(read: &Value, probe: &Value, returned: Option<&Value>, at: &Path<'_>, missing: &mut BTreeSet<String>) {
    match (read, probe) {
        (Value::Object(read), Value::Object(probe)) if !read.is_empty() => {
            for ((name, read), (_, probe)) in read.iter().zip(probe.iter()) {
                find_missing(read, probe, returned.and_then(|returned| returned.get(name)), &at.field(name), missing);
            }
        }
        (Value::Array(read), Value::Array(probe)) if !read.is_empty() => {
            let returned = returned.and_then(Value::as_array).unwrap_or_default();
            for (i, (read, probe)) in read.iter().zip(probe.iter()).enumerate() {
                find_missing(read, probe, returned.get(i), &at.key("*"), missing);
            }
        }
        _ => {
            if read != probe && returned.is_none() && missing.len() < MAX_FIELDS {
                missing.insert(at.to_string());
            }
        }
    }
}
