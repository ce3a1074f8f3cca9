//! Finds the name that a misspelled one was meant to be.

use strsim::osa_distance;

use crate::{
    Str, Value,
    go_text::quote,
    schema::{Schema, Shape},
};

/// The length beyond which a text is no mistyped name.
const MAX_LENGTH: usize = 100;

/// Returns the known name that is nearest to `given`, if it is a likely misspelling of it: they differ in case, in
/// punctuation or by a few letters, or one begins with the other. Failing that, it is a hyphenated name that has most
/// of the words of `given`.
pub fn nearest<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    nearest_among(given, &mut known.into_iter())
}

fn nearest_among<'a>(given: &str, known: &mut dyn Iterator<Item = &'a str>) -> Option<&'a str> {
    if given.len() > MAX_LENGTH {
        return None;
    }
    let letters = |name: &str| name.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect::<String>();
    let words: Vec<_> = given.split(['-', '_']).collect();
    let given = letters(given);
    let rank = |name: &'a str| {
        let known = letters(name);
        let (edits, shorter) = (osa_distance(&given, &known), given.len().min(known.len()));
        let abbreviates = shorter >= 4 && edits <= 8 && given[..shorter] == known[..shorter];
        if edits <= (shorter / 4).clamp(usize::from(shorter > 2), 2) || abbreviates {
            return Some((0, edits, name));
        }
        let missing = words.iter().filter(|word| !name.split('-').any(|own| own.eq_ignore_ascii_case(word))).count();
        (2 * missing < words.len()).then_some((1 + missing, edits, name))
    };
    known.filter_map(rank).min().map(|(.., name)| name)
}

/// Returns `; did you mean "NAME"?` for the [`nearest`] name, or nothing.
pub fn suggestion<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    nearest(given, known).map(|name| format!("; did you mean {}?", quote(name))).unwrap_or_default()
}

/// A key that its schema lacks, and that is nearly a known one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown field {}; did you mean {}?", quote(.given), quote(.meant))]
pub struct MisspelledKey {
    /// The key.
    pub given: Str,
    /// The known key.
    pub meant: Str,
}

/// Returns the first key in a value, at any depth, that has a [`nearest`] field in the schema but is none itself.
pub fn misspelled_key(value: &Value, shape: &Schema) -> Option<MisspelledKey> {
    match (&shape.resolve().shape, value) {
        (Shape::List(item), Value::Array(items)) => items.iter().find_map(|value| misspelled_key(value, item)),
        (Shape::Object(known), Value::Object(given)) => given.iter().find_map(|(key, value)| {
            if let Some(field) = known.field(key) {
                return misspelled_key(value, &field.schema);
            }
            let meant = nearest(key, known.fields.iter().map(|field| field.name.as_str()))?;
            Some(MisspelledKey { given: key.clone(), meant: meant.into() })
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspellings_are_matched() {
        let known = ["configuration", "defaults", "readonly", "user", "enforce", "enforce-version"];
        for (given, expect) in [
            ("default", Some("defaults")),
            ("config", Some("configuration")),
            ("readOnly", Some("readonly")),
            ("uesr", Some("user")),
            ("enforceVersion", Some("enforce-version")),
            ("enforce-policy-version", Some("enforce-version")),
            ("audit-version", None),
            ("other", None),
            ("", None),
        ] {
            assert_eq!(nearest(given, known), expect, "{given}");
        }
    }
}
