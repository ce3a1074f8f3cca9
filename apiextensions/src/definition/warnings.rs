//! Warnings about the schemas of a CRD.

use std::collections::{BTreeSet, HashSet};

use apimachinery::{
    Value,
    compatibility::Change,
    go_text::quote,
    schema,
    value::{Content, Path, Seen},
};

use super::view::Definition;

/// The most fields that are named for bounds beyond their format.
const MAX_MISFITS: usize = 16;

/// Returns the warnings that the old CRD did not deserve too.
pub(super) fn added(new: &Value, old: Option<&Value>) -> Vec<String> {
    let known: HashSet<String> = old.into_iter().flat_map(all).collect();
    all(new).into_iter().filter(|warning| !known.contains(warning)).collect()
}

fn all(definition: &Value) -> Vec<String> {
    let (mut warnings, mut set_items) = (Vec::new(), BTreeSet::new());
    let (mut misfits, mut seen) = (Vec::new(), Seen::default());
    let schemas = Definition(definition).versions().filter_map(|version| Some((version.name(), version.schema()?)));
    for (version, root) in schemas.filter(|(_, root)| seen.insert(Content(root))) {
        each_node(root, &Path::ROOT, &mut |props, at| {
            let text = |key: &str| props.str_at(&[key]).unwrap_or_default();
            let format = text("format");
            if !format.is_empty() && !schema::is_format_of(format, text("type")) {
                warnings.push(format!("unrecognized format {}", quote(format)));
            }
            if format == "int32" && text("type") == "integer" && misfits.len() < MAX_MISFITS {
                misfits.extend(beyond_int32(props).map(|(keyword, bound)| {
                    format!(
                        "version {version}: {at}: {keyword} {bound} does not fit format int32, so every value is \
                         refused; use format int64"
                    )
                }));
            }
            if text("x-kubernetes-list-type") == "set" && Change::CRDSetWarnings.applies() {
                set_items.extend(props.str_at(&["items", "type"]).filter(|of| matches!(*of, "array" | "object")));
            }
        });
    }
    warnings.extend(set_items.into_iter().map(|of| {
        format!(
            "x-kubernetes-list-type: set for items of type \"{of}\" is not supported by server-side apply or CEL \
             validation rules"
        )
    }));
    warnings.extend(misfits);
    warnings
}

/// Returns a bound that an `int32` cannot hold. Differs: upstream says so only when it refuses an object.
fn beyond_int32(props: &Value) -> Option<(&'static str, f64)> {
    let range = f64::from(i32::MIN)..=f64::from(i32::MAX);
    let bound = |keyword: &'static str| Some((keyword, props.get(keyword)?.as_f64()?));
    ["maximum", "minimum", "multipleOf"].into_iter().filter_map(bound).find(|(_, bound)| !range.contains(bound))
}

/// Visits a schema and those within it, each with the path of the values that it describes.
fn each_node<'a>(props: &'a Value, at: &Path<'_>, visit: &mut dyn FnMut(&'a Value, &Path<'_>)) {
    visit(props, at);
    for node in ["items", "additionalProperties"].into_iter().filter_map(|key| props.get(key)) {
        each_node(node, &at.key("*"), visit);
    }
    let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| props.get(key)?.as_array());
    for node in props.get("not").into_iter().chain(lists.flatten()) {
        each_node(node, at, visit);
    }
    for (name, node) in props.get("properties").and_then(Value::as_object).into_iter().flatten() {
        each_node(node, &at.field(name), visit);
    }
}
