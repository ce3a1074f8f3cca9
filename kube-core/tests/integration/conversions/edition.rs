//! Tests that `EDITION` changes whenever stored objects would be normalized differently.

use std::collections::BTreeMap;

use apimachinery::{Value, codec::json, fnv::fnv1a_from as hash, schema, schema::builtin};
use registry::resource::{Converter, Resource};

/// Each `EDITION`, with the digest of its behavior. Add entries; never change one.
#[allow(clippy::unreadable_literal, reason = "pasted from the test's message")]
const EDITIONS: &[(u8, u64)] =
    &[(2, 3078622284808670582), (3, 16003530168563131560), (4, 3998531915029781307), (5, 4989843097800479636)];

const SEAL: &str = include_str!("../../../../crates/framework/registry/src/store/codec/seal.rs");

/// Number of objects per kind and version.
const EACH: u64 = 24;

/// Strings that defaults look for, in fields that have no enum.
const WORDS: [&str; 8] = ["", "a", "a:1", "a:latest", "None", "User", "ServiceAccount", "Container"];

/// Returns a number below `bound` that depends only on the seed.
fn pick(seed: u64, bound: usize) -> usize {
    usize::from(hash(seed, b"pick").to_be_bytes()[3]) % bound
}

/// Makes objects from the table of types. It does not use proptest, whose output may change with its version.
struct Samples(BTreeMap<&'static str, Value>);

impl Samples {
    fn new() -> Self {
        let definition = |line: &'static str| {
            Some((line.split('\t').next()?, json::decode(line.rsplit('\t').next()?.as_bytes()).ok()?))
        };
        Samples(builtin::facts().lines().filter_map(definition).collect())
    }

    fn of_kind(&self, row: &Resource) -> &Value {
        let suffix = format!(".{}.{}", row.version, row.kind);
        let is_it = |name: &str| name.ends_with(&suffix) && name.starts_with("core.") == row.group.is_empty();
        self.0.iter().find(|(name, _)| is_it(name)).expect("a served kind").1
    }

    /// Returns a value of a type, in which each field is present with a chance of `eighths`.
    fn make(&self, of: &Value, seed: u64, eighths: usize) -> Value {
        let inner = |of: &Value, name: &str| self.make(of, hash(seed, name.as_bytes()), eighths);
        let mut object = Value::object();
        if let Some(name) = of.str_at(&["ref"]) {
            return match name.rsplit('.').next() {
                Some("Quantity") => ["0", "1000m", "0.0001", "1024Mi"][pick(seed, 4)].into(),
                Some("IntOrString") => Value::from(1_i64),
                _ => inner(&self.0[name], ""),
            };
        } else if let Some(item) = of.get("list") {
            return vec![inner(item, "0")].into();
        } else if let Some(item) = of.get("map") {
            let key = ["cpu", "memory", "hugepages-2Mi"][pick(seed, 3)];
            object.set(&[key], inner(item, key));
        } else if let Some(fields) = of.get("fields").and_then(Value::as_object) {
            for (name, field) in fields.iter() {
                let is_known =
                    field.get("since").and_then(Value::as_i64) <= Some(apimachinery::compatibility::DEFAULT.into());
                if is_known && pick(hash(seed ^ 1, name.as_bytes()), 8) < eighths {
                    object.set(&[name.as_str()], inner(field, name));
                }
            }
        } else if let Some(values) = of.get("enum").and_then(Value::as_array) {
            return values[pick(seed, values.len())].clone();
        }
        match (of.str_at(&["type"]), of.str_at(&["format"])) {
            (_, Some("date-time")) => "2020-01-02T03:04:05.000000Z".into(),
            (_, Some("byte")) => "YQ==".into(),
            (Some("string"), _) => WORDS[pick(seed, WORDS.len())].into(),
            (Some("boolean"), _) => (pick(seed, 2) == 1).into(),
            (Some("integer" | "number"), _) => [0_i64, 1, 80][pick(seed, 3)].into(),
            _ => object,
        }
    }
}

/// Returns the stored form of an object, followed by the form in which that is served.
fn normalize(row: &Resource, object: Value) -> Vec<u8> {
    let schema = super::served_schema(row);
    let (mut object, _) = schema::decode(schema, object).expect("of its type");
    schema::apply_defaults(schema, &mut object);
    let conversion = if let Some(Converter::Rule(rule)) = &row.conversion { Some(rule) } else { None };
    if let Some(conversion) = conversion {
        object = conversion.to_storage(object);
    }
    row.strategy.default(&mut object);
    row.strategy.default_on_read(&mut object);
    let served = conversion.map(|conversion| conversion.from_storage(object.clone()));
    let text = super::show(&object) + &served.as_ref().map(super::show).unwrap_or_default();
    // A device taint's default is the current time.
    text.lines().filter(|line| !line.contains("\"timeAdded\"")).flat_map(str::bytes).collect()
}

#[test]
fn the_edition_changes_with_types_defaults_and_conversions() {
    let samples = Samples::new();
    let mut digest: u64 = hash(0, builtin::facts().as_bytes());
    let rows = kube_core::resources();
    for row in &rows {
        let stored = rows.iter().find(|it| it.kind == row.kind && it.group == row.group && it.conversion.is_none());
        for (seed, eighths) in (1..=EACH).zip([2, 4, 5, 6, 7, 7].into_iter().cycle()) {
            let make = |row: &Resource| samples.make(samples.of_kind(row), hash(seed, row.kind.as_bytes()), eighths);
            let object = match (&row.conversion, stored) {
                // These have the annotations in which a version keeps the fields that it lacks.
                (Some(Converter::Rule(conversion)), Some(stored)) if seed > EACH / 2 => {
                    let (object, _) = schema::decode(super::served_schema(stored), make(stored)).expect("of its type");
                    conversion.from_storage(object)
                }
                _ => make(row),
            };
            // A sum does not depend on the order of the rows.
            digest = digest.wrapping_add(hash(seed, &normalize(row, object)));
        }
    }
    let edition = SEAL.lines().find_map(|line| line.strip_prefix("const EDITION: u8 = ")?.strip_suffix(';'));
    let edition: u8 = edition.expect("the constant").parse().expect("a number");
    let (last, recorded) = *EDITIONS.last().expect("an edition");
    assert!(EDITIONS.is_sorted_by(|a, b| a.0 < b.0), "each entry of EDITIONS needs a new edition");
    let next = if digest == recorded { edition } else { edition.max(last + 1) };
    assert!(
        (edition, digest) == (last, recorded),
        "Types, defaults, conversions or EDITION changed, and objects that are already stored must be normalized \
         again. Set EDITION to {next} in crates/framework/registry/src/store/codec/seal.rs, and add \
         `({next}, {digest})` to EDITIONS in kube-core/tests/integration/conversions/edition.rs."
    );
}
