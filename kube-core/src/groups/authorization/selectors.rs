//! Converts the selectors of an access review for the authorizers.

use std::fmt;

use apimachinery::{
    Str, Value,
    fields::strings,
    meta::{
        FieldSelector, LabelSelector,
        selector::{Operator, Requirement, Term},
    },
};

/// A review's parsed selectors.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Selectors {
    pub(super) fields: Vec<Term>,
    pub(super) labels: Vec<Requirement>,
    /// Unparsable parts that were ignored. Ignoring them can only broaden the authorization check.
    pub(super) errors: Vec<Ignored>,
}

/// A fully or partially ignored selector.
#[derive(Debug, PartialEq)]
pub(super) struct Ignored {
    selector: &'static str,
    partially: bool,
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partially = if self.partially { "partially " } else { "" };
        write!(f, "spec.resourceAttributes.{} {partially}ignored due to parse error", self.selector)
    }
}

impl Selectors {
    /// Parses the selectors of `spec.resourceAttributes`.
    pub(super) fn of(attributes: &Value) -> Self {
        let mut selectors = Selectors::default();
        let (fields, complete) = read(attributes.get("fieldSelector"), field_text, term);
        selectors.note("fieldSelector", complete, !fields.is_empty());
        let (labels, complete) = read(attributes.get("labelSelector"), label_text, requirement);
        selectors.note("labelSelector", complete, !labels.is_empty());
        Selectors { fields, labels, ..selectors }
    }

    fn note(&mut self, selector: &'static str, complete: bool, partially: bool) {
        if !complete {
            self.errors.push(Ignored { selector, partially });
        }
    }
}

/// Returns a selector's requirements and whether all were parsed. Explicit requirements take precedence over the raw
/// string.
fn read<T>(selector: Option<&Value>, text: fn(&str) -> Option<Vec<T>>, one: fn(&Value) -> Option<T>) -> (Vec<T>, bool) {
    let Some(selector) = selector else { return (Vec::new(), true) };
    let listed = selector.get("requirements").and_then(Value::as_array).unwrap_or_default();
    if !listed.is_empty() {
        let read: Vec<T> = listed.iter().filter_map(one).collect();
        let complete = read.len() == listed.len();
        return (read, complete);
    }
    match selector.str_at(&["rawSelector"]).filter(|raw| !raw.is_empty()).map(text) {
        None => (Vec::new(), true),
        Some(Some(read)) => (read, true),
        Some(None) => (Vec::new(), false),
    }
}

fn field_text(raw: &str) -> Option<Vec<Term>> {
    FieldSelector::parse(raw).ok().map(|selector| selector.terms().to_vec())
}

fn label_text(raw: &str) -> Option<Vec<Requirement>> {
    LabelSelector::parse(raw).ok().map(|selector| selector.requirements().to_vec())
}

/// Parses a field requirement. Only equality and inequality with a single value are supported.
fn term(requirement: &Value) -> Option<Term> {
    let [value] = requirement.get("values")?.as_array()? else { return None };
    let equal = match requirement.str_at(&["operator"])? {
        "In" => true,
        "NotIn" => false,
        _ => return None,
    };
    let field = Str::from(requirement.str_at(&["key"]).unwrap_or_default());
    Some(Term { field, value: Str::from(value.as_str()?), equal })
}

fn requirement(requirement: &Value) -> Option<Requirement> {
    let operator = match requirement.str_at(&["operator"])? {
        "In" => Operator::In,
        "NotIn" => Operator::NotIn,
        "Exists" => Operator::Exists,
        "DoesNotExist" => Operator::DoesNotExist,
        _ => return None,
    };
    let key = requirement.str_at(&["key"]).unwrap_or_default();
    Requirement::new(key, operator, strings(requirement, &["values"])).ok()
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(attributes: &str, fields: &str, labels: usize, errors: &[&str]) {
        let read = Selectors::of(&json::decode(attributes.as_bytes()).expect("JSON"));
        assert_eq!(FieldSelector::new(read.fields).to_string(), fields, "{attributes}");
        assert_eq!(read.labels.len(), labels, "{attributes}");
        assert_eq!(read.errors.iter().map(ToString::to_string).collect::<Vec<_>>(), errors, "{attributes}");
    }

    #[test]
    fn what_cannot_be_read_of_a_selector_is_left_out_and_told() {
        check(
            r#"{"fieldSelector": {"rawSelector": "a=b,c!=d"}, "labelSelector": {"rawSelector": "x,!y"}}"#,
            "a=b,c!=d",
            2,
            &[],
        );
        check(
            r#"{"fieldSelector": {"requirements": [{"key": "a", "operator": "In", "values": ["b"]},
                {"key": "c", "operator": "Exists"}]}}"#,
            "a=b",
            0,
            &["spec.resourceAttributes.fieldSelector partially ignored due to parse error"],
        );
        check(
            r#"{"fieldSelector": {"rawSelector": "a"}, "labelSelector": {"rawSelector": "a in"}}"#,
            "",
            0,
            &[
                "spec.resourceAttributes.fieldSelector ignored due to parse error",
                "spec.resourceAttributes.labelSelector ignored due to parse error",
            ],
        );
        check(
            r#"{"labelSelector": {"requirements": [{"key": "a", "operator": "Near", "values": ["b"]},
                {"key": "b", "operator": "NotIn", "values": ["c", "a"]}]}}"#,
            "",
            1,
            &["spec.resourceAttributes.labelSelector partially ignored due to parse error"],
        );
        check("{}", "", 0, &[]);
    }
}
