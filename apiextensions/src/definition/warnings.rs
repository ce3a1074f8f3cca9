//! Warnings about the schemas of a CRD.

use std::collections::{BTreeSet, HashSet};

use apimachinery::{
    Value,
    compatibility::has_change,
    go_text::quote,
    schema,
    value::{Content, Seen},
};

use super::view::Definition;

/// Returns the warnings that the old CRD did not deserve too.
pub(super) fn added(new: &Value, old: Option<&Value>) -> Vec<String> {
    let known: HashSet<String> = old.into_iter().flat_map(all).collect();
    all(new).into_iter().filter(|warning| !known.contains(warning)).collect()
}

fn all(definition: &Value) -> Vec<String> {
    let (mut warnings, mut set_items) = (Vec::new(), BTreeSet::new());
    let mut seen = Seen::default();
    let schemas = Definition(definition).versions().filter_map(|version| version.schema());
    for root in schemas.filter(|root| seen.insert(Content(root))) {
        each_node(root, &mut |props| {
            let text = |key: &str| props.str_at(&[key]).unwrap_or_default();
            let format = text("format");
            if !format.is_empty() && !schema::is_format_of(format, text("type")) {
                warnings.push(format!("unrecognized format {}", quote(format)));
            }
            if text("x-kubernetes-list-type") == "set" && has_change("CRDSetWarnings") {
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
    warnings
}

fn each_node<'a>(props: &'a Value, visit: &mut dyn FnMut(&'a Value)) {
    visit(props);
    let single = ["items", "additionalProperties", "not"].into_iter().filter_map(|key| props.get(key));
    let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| props.get(key)?.as_array());
    let properties = props.get("properties").and_then(Value::as_object).into_iter().flatten();
    for node in single.chain(lists.flatten()).chain(properties.map(|(_, node)| node)) {
        each_node(node, visit);
    }
}
