//! The values of a HelmRelease.
//!
//! A template can turn a value into any text, which no mask would recognize. So Helm gets stand-ins for the values of
//! Secrets, and learns only their keys, their booleans, the signs of their numbers, and which are empty.

use std::collections::BTreeSet;

use apimachinery::{
    Map, Value, base64,
    codec::yaml,
    fields::{flag, items, text},
};

use super::build::finding;
use crate::{
    document::{UNKNOWN, UNKNOWN_NUMBER},
    outcome::{Finding, Severity},
};

#[derive(Default)]
pub(super) struct ReleaseValues {
    pub(super) merged: Value,
    /// The flags of Helm for the references that have a `targetPath`.
    pub(super) flags: Vec<String>,
    /// What there are stand-ins for.
    pub(super) unknown: BTreeSet<String>,
    /// A finding for each reference of which not even the keys are known.
    pub(super) missing: Vec<Finding>,
}

impl ReleaseValues {
    /// `find` returns the object of a kind and a name in the release's namespace.
    pub(super) fn of<'a>(
        spec: &Value,
        find: impl Fn(&str, &str) -> Option<&'a Value>,
    ) -> Result<ReleaseValues, Finding> {
        let mut values = ReleaseValues { merged: Value::object(), ..ReleaseValues::default() };
        for (index, reference) in items(spec, &["valuesFrom"]).iter().enumerate() {
            let source = find(text(reference, &["kind"]), text(reference, &["name"]));
            values.add(&format!("spec.valuesFrom[{index}]"), reference, source)?;
        }
        merge(&mut values.merged, spec.get("values").unwrap_or(&Value::Null));
        each_scalar(&mut values.merged, &mut |value| {
            if text(value, &[]).starts_with("ENC[") {
                *value = format!("{UNKNOWN}encrypted").into();
                values.unknown.insert("data that SOPS has encrypted".to_owned());
            }
        });
        Ok(values)
    }

    fn add(&mut self, field: &str, reference: &Value, source: Option<&Value>) -> Result<(), Finding> {
        let [kind, name, target] = ["kind", "name", "targetPath"].map(|field| text(reference, &[field]));
        let key = reference.str_at(&["valuesKey"]).filter(|key| !key.is_empty()).unwrap_or("values.yaml");
        let refused = |why| finding(Severity::Error, field, format!("the key {key:?} of the {kind} {name:?} {why}"));
        let content = source.and_then(|source| content(source, key));
        if content.is_none() && flag(reference, &["optional"]) {
            return Ok(());
        }
        // A controller may fill an object that has no data at all.
        let is_filled = source.is_some_and(|source| source.get("data").or(source.get("stringData")).is_some());
        if is_filled && content.is_none() {
            return Err(refused("does not exist"));
        }
        let content = content.filter(|content| !content.starts_with("ENC[") && !content.starts_with(UNKNOWN));
        if kind == "Secret" || content.as_ref().is_none_or(|content| content.contains(UNKNOWN)) {
            self.unknown.insert(format!("data of the {kind} {name:?}"));
        }
        if !target.is_empty() {
            let value = match content {
                Some(content) if kind != "Secret" || ["", "true", "false"].contains(&&*content) => content,
                Some(content) if content.parse::<u64>().is_ok() => UNKNOWN_NUMBER.to_string(),
                _ => format!("{UNKNOWN}value{}", self.flags.len()),
            };
            self.flags.push(set_flag(reference, &value));
            return Ok(());
        }
        let Some(content) = content else {
            let message = format!("rendered without the {kind} {name:?}, which is encrypted or not in the repository");
            self.missing.push(finding(Severity::Unchecked, field, message));
            return Ok(());
        };
        // The parser's message may quote the text.
        let parsed = yaml::decode_first(content.as_bytes()).ok().map(|decoded| decoded.value);
        let parsed = parsed.filter(|value| value.is_null() || value.as_object().is_some());
        let mut parsed = parsed.ok_or_else(|| refused("is not a mapping in YAML"))?;
        if parsed.at(&["sops", "mac"]).is_some() {
            parsed.remove_at(&["sops"]);
        }
        if kind == "Secret" {
            conceal(&mut parsed);
        }
        merge(&mut self.merged, &parsed);
        Ok(())
    }
}

/// Returns the text of a key of a ConfigMap or a Secret.
pub(super) fn content(source: &Value, key: &str) -> Option<String> {
    let Some(written) = source.at(&["data", key]).filter(|_| source.at(&["stringData", key]).is_none()) else {
        return source.at(&["stringData", key]).map(|plain| text(plain, &[]).to_owned());
    };
    if text(source, &["kind"]) != "Secret" {
        return Some(text(written, &[]).to_owned());
    }
    Some(decoded(written).unwrap_or_else(|| UNKNOWN.to_owned()))
}

fn decoded(value: &Value) -> Option<String> {
    String::from_utf8(base64::decode(value.as_str()?).ok()?).ok()
}

fn set_flag(reference: &Value, value: &str) -> String {
    let (target, quotes) = (text(reference, &["targetPath"]), ['"', '\'']);
    if flag(reference, &["literal"]) {
        // Helm's own --set-literal knows no escapes in the path.
        format!("--set-string={target}={}", value.replace('\\', "\\\\").replace(',', "\\,").replace('{', "\\{"))
    } else if quotes.iter().any(|quote| value.starts_with(*quote) && value.ends_with(*quote)) {
        format!("--set-string={target}={}", value.trim_matches(quotes))
    } else {
        format!("--set={target}={value}")
    }
}

/// Merges mappings at any depth. Anything else replaces the earlier value, even a null.
pub(super) fn merge(values: &mut Value, later: &Value) {
    let mut members = Vec::new();
    for (key, value) in later.as_object().into_iter().flatten() {
        match values.get_mut(key) {
            Some(earlier) if earlier.as_object().is_some() && value.as_object().is_some() => merge(earlier, value),
            _ => members.push((key.clone(), value.clone())),
        }
    }
    values.make_object().extend(members);
}

fn conceal(values: &mut Value) {
    let mut count = 0;
    each_scalar(values, &mut |value| {
        count += 1;
        match value.as_f64() {
            Some(number) if number > 0.0 => *value = UNKNOWN_NUMBER.into(),
            Some(number) if number < 0.0 => *value = Value::Int(-1),
            _ if !text(value, &[]).is_empty() => *value = format!("{UNKNOWN}secret{count}").into(),
            _ => {}
        }
    });
}

/// Gives the stand-ins in a rendered object the form that the engine knows. Returns whether there are any.
pub(super) fn mark_stand_ins(object: &mut Value) -> bool {
    let (mut has_any, digits) = (false, UNKNOWN_NUMBER.to_string());
    each_scalar(object, &mut |value| {
        let written = text(value, &[]);
        let is_transformed = || {
            value.as_i64() == Some(UNKNOWN_NUMBER)
                || written == digits
                || written.to_ascii_lowercase().contains(UNKNOWN)
                || decoded(value).is_some_and(|plain| plain.contains(UNKNOWN))
        };
        if written.contains(UNKNOWN) {
            has_any = true;
        } else if is_transformed() {
            *value = format!("{UNKNOWN}value").into();
            has_any = true;
        }
    });
    has_any
}

/// Returns values without their stand-ins, and adds the keys that had one. With `null`, a chart's default goes too.
pub(super) fn without_stand_ins(values: &Value, instead: Option<&Value>, keys: &mut Vec<String>) -> Option<Value> {
    match values {
        Value::Object(members) => {
            let mut known = Vec::new();
            for (key, member) in members.iter() {
                if has_stand_in(member) {
                    keys.push(key.to_string());
                }
                if !key.contains(UNKNOWN) {
                    known.extend(without_stand_ins(member, instead, keys).map(|member| (key.clone(), member)));
                }
            }
            Some(Map::from_entries(known).into())
        }
        Value::Array(items) => Some(items.iter().filter_map(|item| without_stand_ins(item, instead, keys)).collect()),
        _ if has_stand_in(values) => instead.cloned(),
        _ => Some(values.clone()),
    }
}

/// Returns whether a value is a stand-in, or a list with one.
fn has_stand_in(value: &Value) -> bool {
    text(value, &[]).contains(UNKNOWN)
        || value.as_i64() == Some(UNKNOWN_NUMBER)
        || items(value, &[]).iter().any(has_stand_in)
}

fn each_scalar(value: &mut Value, visit: &mut dyn FnMut(&mut Value)) {
    if let Some(members) = value.as_object_mut() {
        members.iter_mut().for_each(|(_, member)| each_scalar(member, visit));
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(|item| each_scalar(item, visit));
    } else {
        visit(value);
    }
}
