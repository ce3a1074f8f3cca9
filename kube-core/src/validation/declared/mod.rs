//! Declarative validation: the rules that upstream declares beside its types, as a table for each release.
//!
//! They run after a kind's hand-written rules, and skip the values that an update leaves unchanged. A beta rule has a
//! hand-written twin, whose error it replaces.

mod formats;
mod table;
mod walk;

use apimachinery::{
    Value,
    meta::{FieldErrorKind, field_error::FieldError},
};
pub(crate) use formats::unreserved_priority;

use self::{
    table::{Member, Table},
    walk::Walk,
};
use super::{Errors, Field};

const IMMUTABLE: &str = "field is immutable";
const NO_MODIFY: &str = "field cannot be modified once set";

/// The declared rules of a kind.
pub(crate) struct Declared {
    table: &'static Table,
    members: &'static [Member],
}

impl Declared {
    /// Returns the rules of a definition, such as `io.k8s.api.core.v1.Pod`, in an upstream release.
    pub(crate) fn of(definition: &str, release: u32) -> Self {
        let table = Table::of_release(release);
        Declared { table, members: table.members(definition.trim_start_matches("io.k8s.api.")) }
    }

    /// Validates an object, and adds to the errors of the hand-written rules.
    pub(crate) fn check(&self, new: &Value, old: Option<&Value>, errors: &mut Errors) {
        let found = self.supersede(new, old, errors);
        errors.extend(found);
    }

    /// Returns an object's errors, and removes the hand-written ones that they replace.
    pub(crate) fn supersede(&self, new: &Value, old: Option<&Value>, errors: &mut Errors) -> Vec<FieldError> {
        if self.members.is_empty() {
            return Vec::new();
        }
        let mut walk = Walk { table: self.table, is_update: old.is_some(), errors: errors.afresh(), beta: Vec::new() };
        walk.object(self.members, &Field::root(new), old);
        let found = walk.errors.into_vec();
        let beta: Vec<&FieldError> = walk.beta.iter().filter_map(|i| found.get(*i)).collect();
        errors.retain(0, |written| !beta.iter().any(|declared| replaces(declared, written)));
        found
    }
}

/// Returns whether two errors come from twin rules. A field can be invalid for several reasons at once.
fn replaces(declared: &FieldError, written: &FieldError) -> bool {
    let has_same_reason = || match declared.detail.as_str() {
        IMMUTABLE | NO_MODIFY => written.detail == IMMUTABLE,
        bound if bound.starts_with("must be greater") => written.detail == bound,
        _ => written.detail != IMMUTABLE,
    };
    declared.kind == written.kind
        && declared.field == written.field
        && (declared.kind != FieldErrorKind::Invalid || has_same_reason())
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use apimachinery::codec::json;
    use registry::features::Features;

    use super::*;

    static TABLE: LazyLock<Table> = LazyLock::new(|| {
        Table::parse(
            "Item
  . = union=a,b
  name = required format=k8s-short-name
Whole
  items []Item maxItems=2 key=name unique
  fixed * immutable minimum=2 maximum=4
  gated * -EnvFiles:forbidden +EnvFiles:enum=x
  twin * beta:minimum=1",
        )
    });

    fn check_after(written: &[FieldError], gates: &[&'static str], new: &str, old: Option<&str>, expect: &[&str]) {
        let read = |text: &str| json::decode(text.as_bytes()).expect("JSON");
        let mut errors = Errors::with(&gates.iter().copied().collect::<Features>());
        errors.extend(written.iter().cloned());
        let declared = Declared { table: &TABLE, members: TABLE.members("Whole") };
        declared.check(&read(new), old.map(read).as_ref(), &mut errors);
        let found: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        assert_eq!(found, expect, "{new}");
    }

    fn check(gates: &[&'static str], new: &str, old: Option<&str>, expect: &[&str]) {
        check_after(&[], gates, new, old, expect);
    }

    #[test]
    fn a_beta_rule_replaces_only_its_twin() {
        let written = ["must be greater than or equal to 1", "other"].map(|why| FieldError::invalid("twin", 0, why));
        let [twin, other] = written.clone().map(|error| error.to_string());
        check_after(&written, &["DeclarativeValidationBeta"], r#"{"twin":0}"#, None, &[&other, &twin]);
        check_after(&written, &[], r#"{"twin":0}"#, None, &[&twin, &other]);
    }

    #[test]
    fn members_follow_their_rules_and_parts_those_of_their_type() {
        check(&[], r#"{"items":[{"name":"a","a":{}}],"fixed":3}"#, None, &[]);
        check(&[], r#"{"fixed":1}"#, None, &["fixed: Invalid value: 1: must be greater than or equal to 2"]);
        check(&[], r#"{"fixed":5}"#, None, &["fixed: Invalid value: 5: must be less than or equal to 4"]);
        check(
            &[],
            r#"{"items":[{"a":{},"b":{}},{"name":"n"}]}"#,
            None,
            &[
                r#"items[0]: Invalid value: "{a, b}": must specify exactly one of: `a`, `b`"#,
                "items[0].name: Required value",
                r#"items[1]: Invalid value: "": must specify one of: `a`, `b`"#,
            ],
        );
        check(&[], r#"{"items":[{},{},{}]}"#, None, &["items: Too many: 3: must have at most 2 items"]);
    }

    #[test]
    fn what_an_update_leaves_alone_is_not_judged_again() {
        let wrong = r#"{"items":[{"name":"N"}],"fixed":9}"#;
        check(&[], wrong, Some(wrong), &[]);
        check(&[], r#"{"fixed":3}"#, Some(r#"{"fixed":2}"#), &["fixed: Invalid value: null: field is immutable"]);
        check(
            &[],
            r#"{"items":[{"name":"N"},{"name":"m","a":{}}]}"#,
            Some(wrong),
            &["fixed: Invalid value: null: field is immutable"],
        );
    }

    #[test]
    fn a_gate_chooses_the_rules() {
        check(&[], r#"{"gated":"y"}"#, None, &["gated: Forbidden"]);
        check(&[], r#"{}"#, None, &[]);
        check(&["EnvFiles"], r#"{"gated":"x"}"#, None, &[]);
        check(&["EnvFiles"], r#"{"gated":"y"}"#, None, &[r#"gated: Unsupported value: "y": supported values: "x""#]);
    }
}
