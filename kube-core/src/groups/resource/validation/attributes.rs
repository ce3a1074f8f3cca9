//! Validates attributes of devices.

use apimachinery::{Value, compatibility::Change, meta::field_error::FieldError};

use super::names;
use crate::{
    groups::core::pods::validation::internal::shown,
    validation::{Errors, Field},
};

/// Maximum displayed length of an attribute or capacity name.
const MAX_SHOWN: usize = names::MAX_DOMAIN + 1 + names::MAX_ID;
const MAX_TEXT: usize = 64;
/// Maximum length of a number in a version, so that it fits 64 bits.
const MAX_DIGITS: usize = 18;
const FORMS: [&str; 8] = ["bool", "int", "string", "version", "bools", "ints", "strings", "versions"];

/// Validates each map key, reporting at the map's path, and each value with `rule`. Long keys are truncated.
pub(super) fn entries(map: &Field<'_>, mut rule: impl FnMut(&Field<'_>, &mut Errors), errors: &mut Errors) {
    for (key, value) in map.value().as_object().into_iter().flatten() {
        names::qualified(map, key, errors);
        let shown = shortened(key);
        rule(&map.key(&shown).with(value), errors);
    }
}

fn shortened(key: &str) -> String {
    if key.len() <= MAX_SHOWN {
        return key.to_owned();
    }
    let left = MAX_SHOWN - 3;
    let bytes = key.as_bytes();
    let (head, tail) = (&bytes[..left.div_ceil(2)], &bytes[bytes.len() - left / 2..]);
    format!("{}...{}", String::from_utf8_lossy(head), String::from_utf8_lossy(tail))
}

/// Returns the total number of values in a device's attributes.
pub(super) fn count(attributes: &Field<'_>) -> usize {
    let values = |attribute: &Value| {
        let items = |form: &&str| attribute.get(form).and_then(Value::as_array).map_or(0, <[Value]>::len);
        FORMS[4..].iter().map(items).sum::<usize>().max(1)
    };
    attributes.value().as_object().into_iter().flatten().map(|(_, attribute)| values(attribute)).sum()
}

/// Returns whether a device has an attribute that is a list.
pub(super) fn has_lists(device: &Value) -> bool {
    let mut attributes = device.get("attributes").and_then(Value::as_object).into_iter().flatten();
    attributes.any(|(_, attribute)| FORMS[4..].iter().any(|form| attribute.get(form).is_some()))
}

/// Validates an attribute, which must have one value of one type.
pub(super) fn attribute(attribute: &Field<'_>, errors: &mut Errors) {
    text(&attribute.at("string"), errors);
    version(&attribute.at("version"), errors);
    for form in ["bools", "ints", "strings", "versions"] {
        let values = attribute.at(form);
        if values.is_set() && values.is_empty() {
            values.invalid("must not be empty if specified", errors);
        }
        match form {
            "strings" => values.each(|value| text(&value, errors)),
            "versions" => values.each(|value| version(&value, errors)),
            _ => {}
        }
    }
    let set = FORMS.iter().filter(|form| attribute.at(form).is_set()).count();
    let detail = "exactly one value must be specified";
    match set {
        0 => attribute.invalid_as("", detail, errors),
        1 => {}
        _ => attribute.invalid_as(shown("DeviceAttribute", attribute.value()), detail, errors),
    }
}

fn text(text: &Field<'_>, errors: &mut Errors) {
    if text.text().len() > MAX_TEXT {
        errors.push(FieldError::too_long(text, MAX_TEXT));
    }
}

fn version(version: &Field<'_>, errors: &mut Errors) {
    if !version.is_set() {
        return;
    }
    let semantic = "must be a string compatible with semver.org spec 2.0.0";
    if errors.enabled(Change::BoundedDeviceVersions) {
        if !is_semantic_version(version.text()) || has_long_number(version.text()) {
            version.invalid(format!("{semantic}, with at most {MAX_DIGITS} digits in numbers"), errors);
        }
    } else if !is_semantic_version(version.text()) {
        version.invalid(semantic, errors);
    }
    text(version, errors);
}

/// Returns whether a number of a semantic version is too long. Its build metadata is text, even if it has only digits.
fn has_long_number(version: &str) -> bool {
    let without_build = version.split_once('+').map_or(version, |(rest, _)| rest);
    let mut identifiers = without_build.splitn(2, '-').flat_map(|part| part.split('.'));
    identifiers.any(|identifier| identifier.len() > MAX_DIGITS && identifier.bytes().all(|c| c.is_ascii_digit()))
}

fn is_semantic_version(text: &str) -> bool {
    let (rest, build) = text.split_once('+').map_or((text, None), |(rest, build)| (rest, Some(build)));
    let (core, pre) = rest.split_once('-').map_or((rest, None), |(core, pre)| (core, Some(pre)));
    let number = |part: &str| {
        !part.is_empty() && part.bytes().all(|c| c.is_ascii_digit()) && (part == "0" || !part.starts_with('0'))
    };
    let word = |part: &str| !part.is_empty() && part.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-');
    let is_pre = |part: &str| word(part) && (number(part) || part.bytes().any(|c| !c.is_ascii_digit()));
    core.split('.').count() == 3
        && core.split('.').all(number)
        && pre.is_none_or(|pre| pre.split('.').all(is_pre))
        && build.is_none_or(|build| build.split('.').all(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_semantic() {
        for good in ["1.2.3", "0.0.0", "1.0.0-alpha.1", "1.0.0-0a+001", "1.0.0--x", "1.0.0+a-b.c"] {
            assert!(is_semantic_version(good), "{good}");
        }
        for bad in ["1.2", "01.2.3", "1.2.3-01", "1.2.3-", "1.2.3+", "v1.2.3", "1.2.3.4", "1.2.3-a..b", "1.2.3+a+b", ""]
        {
            assert!(!is_semantic_version(bad), "{bad}");
        }
    }

    #[test]
    fn only_numbers_are_bounded() {
        let digits = "9".repeat(MAX_DIGITS);
        for (version, expect) in [
            (format!("{digits}.0.0-{digits}"), false),
            (format!("1.0.0-a-1{digits}+1{digits}"), false),
            (format!("1.0.1{digits}-a"), true),
            (format!("1.0.0-a.1{digits}"), true),
        ] {
            assert_eq!(has_long_number(&version), expect, "{version}");
        }
    }

    #[test]
    fn long_names_are_shown_from_both_ends() {
        assert_eq!(shortened("a/b"), "a/b");
        let long = format!("{}/{}", "a".repeat(80), "b".repeat(80));
        assert_eq!(shortened(&long), format!("{}...{}", "a".repeat(47), "b".repeat(46)));
    }
}
