//! Validates schemas of CRDs.

pub use super::defaults::RuleCheck;
use super::{Tolerance, defaults, internal, invariants, keys::Keys, rules};
use crate::{
    Value,
    fields::{flag, items},
    meta::{BadValue, FieldError},
    schema::Semantics,
    value::{Path, clipped},
};

/// Options for validating a schema.
#[derive(Clone, Copy, Default)]
pub struct CheckOptions<'a> {
    /// Whether the version has a status subresource, which restricts the members of the root.
    pub status_subresource: bool,
    /// A callback that checks a default against a node's CEL rules.
    pub default_rules: Option<RuleCheck<'a>>,
    /// The rules that the schema is exempt from.
    pub tolerance: Tolerance,
}

/// The result of validating a schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Checked {
    /// The errors, in upstream's order. Errors in CEL rule expressions come after them.
    pub errors: Vec<FieldError>,
    /// The nodes with errors. Rule expressions at or above them are not checked.
    pub faulty: Faulty,
    /// Whether the schema is structural and its defaults are valid, so that rule expressions can be checked.
    pub sound: bool,
}

/// Validates the `openAPIV3Schema` (decoded as JSONSchemaProps) at path `at`: structure, defaults, JSON Schema features
/// that CRDs do not support, list and map types, and CEL rules apart from their expressions.
pub fn check(props: &Value, at: &Path<'_>, options: CheckOptions<'_>) -> Checked {
    check_with(props, at, options, Semantics::Exact)
}

/// Like [`check`], with a choice of how defaults are judged.
pub fn check_with(props: &Value, at: &Path<'_>, options: CheckOptions<'_>, semantics: Semantics) -> Checked {
    let mut errors = Vec::new();
    if options.status_subresource {
        errors.extend(root_beside_status(props, at));
    }
    if flag(props, &["nullable"]) {
        errors.push(FieldError::forbidden(at.field("nullable"), "nullable cannot be true at the root"));
    }
    let unsupported = unsupported(props);
    let structural = !options.tolerance.structure;
    let mut sound = structural && unsupported.is_none();
    if sound {
        let mut found = invariants::errors(props, at);
        if found.is_empty() && has_default(props) {
            let pruned = !options.tolerance.pruned_defaults;
            found = defaults::errors(props, at, options.default_rules, pruned, semantics);
        }
        sound = found.is_empty();
        errors.extend(found);
    }
    let rules::Found { errors: found, faulty } = rules::errors(props, at, options.tolerance);
    errors.extend(found);
    if let Some(what) = unsupported
        && structural
        && errors.is_empty()
    {
        errors.push(FieldError::invalid(at, "", format!("OpenAPIV3Schema '{what}' is not supported")));
    }
    Checked { errors, faulty, sound }
}

/// Returns the reasons why the `openAPIV3Schema` at path `at` is not structural, sorted by message.
///
/// # Errors
/// The schema has the returned member, which structural schemas do not support.
pub fn violations(props: &Value, at: &Path<'_>) -> Result<Vec<FieldError>, &'static str> {
    unsupported(props).map_or_else(|| Ok(invariants::errors(props, at)), Err)
}

/// The paths of invalid schema nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Faulty {
    /// The node paths, sorted.
    nodes: Vec<String>,
    /// The nodes with an unknown map type.
    maps: Vec<String>,
}

impl Faulty {
    pub(super) fn new(mut nodes: Vec<String>, maps: Vec<String>) -> Self {
        nodes.sort_unstable();
        Faulty { nodes, maps }
    }

    /// Returns whether there is an error at or below this node.
    pub fn within(&self, node: &Path<'_>) -> bool {
        if self.nodes.is_empty() {
            return false;
        }
        let node = clipped(node);
        let begins = |start: &str| {
            let first = self.nodes.partition_point(|place| place.as_str() < start);
            self.nodes.get(first).is_some_and(|place| place.starts_with(start))
        };
        self.nodes.binary_search(&node).is_ok() || begins(&format!("{node}.")) || begins(&format!("{node}["))
    }

    /// Returns whether this node's members cannot be correlated with an old object.
    pub fn is_unknown_map(&self, node: &Path<'_>) -> bool {
        !self.maps.is_empty() && self.maps.contains(&clipped(node))
    }
}

/// The root members allowed with a status subresource.
const BESIDE_STATUS: [&str; 22] = [
    "Description",
    "Type",
    "Format",
    "Title",
    "Maximum",
    "ExclusiveMaximum",
    "Minimum",
    "ExclusiveMinimum",
    "MaxLength",
    "MinLength",
    "Pattern",
    "MaxItems",
    "MinItems",
    "UniqueItems",
    "MultipleOf",
    "Required",
    "Items",
    "Properties",
    "ExternalDocs",
    "Example",
    "XPreserveUnknownFields",
    "XValidations",
];

fn root_beside_status(props: &Value, at: &Path<'_>) -> Option<FieldError> {
    for member in internal::members_of(props) {
        let type_name = invariants::type_of(props);
        if member == "Type" && type_name != "object" {
            let detail =
                "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
            return Some(FieldError::invalid(at.field("type"), type_name, detail));
        }
        if !BESIDE_STATUS.contains(&member) {
            let detail = format!(
                "only [{}] fields are allowed at the root of the schema if the status subresource is enabled",
                BESIDE_STATUS.join(" ")
            );
            return Some(FieldError::invalid(at, BadValue::verbatim(internal::internal_text(props)), detail));
        }
    }
    None
}

/// Returns the first member at or below the node that structural schemas do not support.
pub(super) fn unsupported(props: &Value) -> Option<&'static str> {
    const MEMBERS: [(&str, &str); 7] = [
        ("id", "id"),
        ("$schema", "schema"),
        ("$ref", "$ref"),
        ("patternProperties", "patternProperties"),
        ("definitions", "definitions"),
        ("additionalItems", "additionalItems"),
        ("dependencies", "dependencies"),
    ];
    const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
    let keys = Keys::of(props);
    if keys.any(Keys::FOREIGN) {
        let is_used = |key: &str| match props.get(key) {
            Some(Value::Object(map)) if key != "additionalItems" => !map.is_empty(),
            Some(Value::String(text)) => !text.is_empty(),
            other => other.is_some(),
        };
        if let Some((_, name)) = MEMBERS.iter().find(|(key, _)| is_used(key)) {
            return Some(name);
        }
    }
    if keys.any(Keys::EXTENSION) && props.get(PRESERVE) == Some(&Value::Bool(false)) {
        return Some(PRESERVE);
    }
    let below = nodes_below(props, keys).find_map(unsupported);
    below.or_else(|| (!items(props, &["items"]).is_empty()).then_some("items"))
}

/// Returns whether an `openAPIV3Schema` node or any descendant has a default.
pub fn has_default(props: &Value) -> bool {
    let keys = Keys::of(props);
    keys.any(Keys::DEFAULT) || nodes_below(props, keys).any(has_default)
}

/// Returns whether the predicate holds for the node or any descendant.
pub(super) fn any_node(props: &Value, holds: &dyn Fn(&Value) -> bool) -> bool {
    holds(props) || nodes_below(props, Keys::of(props)).any(|node| any_node(node, holds))
}

fn nodes_below(props: &Value, keys: Keys) -> impl Iterator<Item = &Value> {
    let single: &[&str] = if keys.any(Keys::LOGIC) { &["items", "additionalProperties", "not"] } else { &SINGLE };
    let many: &[&str] = if keys.any(Keys::LOGIC) { &["allOf", "anyOf", "oneOf"] } else { &[] };
    let single = single.iter().filter_map(|key| invariants::schema(props, key));
    let many = many.iter().flat_map(|key| items(props, &[key]));
    single.chain(many).chain(invariants::properties(props).map(|(_, property)| property))
}

const SINGLE: [&str; 2] = ["items", "additionalProperties"];
