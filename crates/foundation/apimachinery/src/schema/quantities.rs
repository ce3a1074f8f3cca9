//! Lets comparisons that know no schema see that quantities such as `1Gi` and `1073741824` are equal.

use super::{Schema, Shape};
use crate::{Map, Value, meta::Quantity};

/// Returns `value` with each quantity in the notation of `model`, where that has the same amount at the same place.
/// Returns `None`, and allocates nothing, if there is none to rewrite.
pub fn align_quantities(schema: &Schema, value: &Value, model: &Value) -> Option<Value> {
    match (&schema.resolve().shape, value, model) {
        (Shape::Quantity, Value::String(text), Value::String(other)) if text != other => {
            (Quantity::parse(text).ok()? == Quantity::parse(other).ok()?).then(|| model.clone())
        }
        (Shape::Object(object), Value::Object(members), Value::Object(models)) => {
            // Metadata has no quantities, and its managedFields are large.
            align_members(members, models, |name| Some(&object.field(name).filter(|_| name != "metadata")?.schema))
        }
        (Shape::Map(values), Value::Object(members), Value::Object(models)) => {
            align_members(members, models, |_| Some(&**values))
        }
        (Shape::List(item), Value::Array(items), Value::Array(models)) if !std::sync::Arc::ptr_eq(items, models) => {
            let mut aligned: Option<Vec<Value>> = None;
            for (i, (value, model)) in items.iter().zip(models.iter()).enumerate() {
                if let Some(value) = align_quantities(item, value, model) {
                    aligned.get_or_insert_with(|| items.to_vec())[i] = value;
                }
            }
            aligned.map(Value::from)
        }
        _ => None,
    }
}

fn align_members<'s>(members: &Map, models: &Map, schema_of: impl Fn(&str) -> Option<&'s Schema>) -> Option<Value> {
    if members.shares(models) {
        return None;
    }
    let mut aligned: Option<Map> = None;
    let mut model_of = models.in_order();
    for (name, value) in members {
        let model = model_of(name).filter(|model| !model.is_identical(value));
        if let Some(value) = model.and_then(|model| align_quantities(schema_of(name)?, value, model)) {
            *aligned.get_or_insert_with(|| members.clone()).entry(name) = value;
        }
    }
    aligned.map(Value::Object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{json, meta::GvkRef, schema::builtin};

    #[test]
    fn only_equal_quantities_are_rewritten() {
        let schema = builtin::schema_of(GvkRef::new("", "v1", "Pod")).expect("a kind");
        let pod = |image: &str, cpu: &str, memory: &str| {
            let resources = format!(r#"{{"limits":{{"cpu":"{cpu}","memory":"{memory}"}}}}"#);
            let text = format!(r#"{{"spec":{{"containers":[{{}},{{"image":"{image}","resources":{resources}}}]}}}}"#);
            json::decode(text.as_bytes()).expect("JSON")
        };
        let align = |model: Value| align_quantities(schema, &pod("1k", "1", "1Gi"), &model);
        assert_eq!(align(pod("1000", "2", "1073741824")), Some(pod("1k", "1", "1073741824")));
        assert_eq!(align(pod("1000", "1", "1G")), None);
    }
}
