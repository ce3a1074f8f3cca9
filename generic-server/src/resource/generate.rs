//! Generates values for a JSON Schema, to test conversions with. Not all of them are valid.

use apimachinery::{Map, Value, object};

const TEXTS: [&str; 8] = ["a", "b", "Some text", "", "7", "5s", "a.example/b", "é,\"="];

/// A repeatable source of values.
pub(super) struct Generator {
    state: u64,
    /// How many in four optional fields are set.
    density: usize,
}

impl Generator {
    pub(super) fn new(seed: usize) -> Self {
        Generator { state: seed as u64, density: seed % 5 }
    }

    /// Returns a number below `bound`, by SplitMix64.
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound.max(1) as u64) as usize
    }

    fn pick<'a, T>(&mut self, choices: &'a [T]) -> Option<&'a T> {
        choices.get(self.below(choices.len()))
    }

    /// Returns a value for a schema whose subschemas are inlined.
    pub(super) fn value(&mut self, schema: &Value) -> Value {
        let list = |key: &str| schema.get(key).and_then(Value::as_array).unwrap_or_default();
        let given = self.pick(list("enum")).or(schema.get("const")).or_else(|| self.pick(list("examples")));
        if let Some(value) = given {
            return value.clone();
        }
        let mut parts: Vec<&Value> = list("allOf").iter().collect();
        parts.extend(self.pick(list("anyOf")));
        parts.extend(self.pick(list("oneOf")));
        let mut value = match self.pick(list("type")).or(schema.get("type")).and_then(Value::as_str) {
            Some("object") => self.object(schema),
            Some("array") => self.array(schema),
            Some("string") => self.text(schema),
            Some("integer") => Value::Int(self.number(schema) as i64),
            Some("number") => Value::Float(self.number(schema) + [0.0, 0.25][self.below(2)]),
            Some("boolean") => Value::Bool(self.below(2) == 0),
            Some(_) => Value::Null,
            None => [Value::from("500m"), Value::Int(80)][self.below(2)].clone(),
        };
        for part in parts {
            match (&mut value, self.value(part)) {
                (Value::Object(members), Value::Object(more)) => members.extend(more.into_entries()),
                (Value::Object(_), _) => {}
                (_, other) => value = other,
            }
        }
        value
    }

    fn object(&mut self, schema: &Value) -> Value {
        let required = schema.get("required").and_then(Value::as_array).unwrap_or_default();
        let mut members = Map::new();
        for (name, field) in schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
            if required.contains(&Value::from(name)) || self.below(4) < self.density {
                members.insert(name.clone(), self.value(field));
            }
        }
        if let Some(values) = schema.get("additionalProperties").filter(|values| values.as_bool() != Some(false)) {
            for key in ["k", "l"].into_iter().take(self.below(3)) {
                members.insert(key, self.value(values));
            }
        }
        Value::Object(members)
    }

    fn array(&mut self, schema: &Value) -> Value {
        if let Some(items) = schema.get("prefixItems").and_then(Value::as_array) {
            return items.iter().map(|item| self.value(item)).collect();
        }
        let length = count(schema, "minItems").unwrap_or(0) + self.below(3);
        let items = schema.get("items").cloned().unwrap_or_default();
        (0..length.min(count(schema, "maxItems").unwrap_or(length))).map(|_| self.value(&items)).collect()
    }

    fn text(&mut self, schema: &Value) -> Value {
        let text = match schema.str_at(&["format"]) {
            Some("date-time") => "2001-02-03T04:05:06Z",
            Some("date") => "2001-02-03",
            Some("byte") => "YQ==",
            Some("uuid") => "0a1b2c3d-0000-4000-8000-000000000001",
            Some("ip" | "ipv4") => "192.0.2.1",
            _ => TEXTS[self.below(TEXTS.len())],
        };
        let text = format!("{text:a<0$}", count(schema, "minLength").unwrap_or(0).min(1 << 10));
        text.chars().take(count(schema, "maxLength").unwrap_or(usize::MAX)).collect::<String>().into()
    }

    fn number(&mut self, schema: &Value) -> f64 {
        let bound = |key: &str, otherwise: f64| schema.get(key).and_then(Value::as_f64).unwrap_or(otherwise);
        let least = bound("minimum", bound("maximum", 0.0).min(0.0) - 1000.0);
        let most = bound("maximum", least.max(0.0) + 1000.0);
        [least, most, 0.0, 1.0, self.below(100) as f64, self.below(100) as f64][self.below(6)].max(least).min(most)
    }
}

fn count(schema: &Value, key: &str) -> Option<usize> {
    usize::try_from(schema.get(key)?.as_i64()?).ok()
}

/// Returns the metadata of a stored object.
pub(super) fn metadata(namespaced: bool) -> Value {
    let mut metadata = object! {
        "name" => "example",
        "uid" => "0a1b2c3d-0000-4000-8000-000000000002",
        "creationTimestamp" => "2001-02-03T04:05:06Z",
        "generation" => 1,
        "labels" => object! { "example.com/label" => "a" },
        "annotations" => object! { "example.com/annotation" => "b" },
    };
    if namespaced {
        metadata.set(&["namespace"], "default");
    }
    metadata
}
