//! Declarative validation: the rules that upstream declares beside its types, as a table for each release.
//!
//! They run after a kind's hand-written rules, and skip the values that an update leaves unchanged. A beta rule has a
//! hand-written twin, whose error it replaces.

mod formats;
mod table;
mod walk;

use std::collections::HashMap;

use apimachinery::{
    Value,
    meta::{FieldErrorKind, field_error::FieldError},
};
pub(crate) use formats::unreserved_priority;
use registry::features::Features;

use self::{
    table::{Member, Table},
    walk::Walk,
};
use super::{Errors, Field};

const IMMUTABLE: &str = "field is immutable";
const NO_MODIFY: &str = "field cannot be modified once set";
/// The twin of a condition's minimum, which spells its bound out.
const NOT_NEGATIVE: &str = "must be greater than or equal to zero";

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

        // Both lists can be long, so twins are looked up by their path.
        let mut beta = HashMap::<&str, Vec<&FieldError>>::new();
        for declared in walk.beta.iter().filter_map(|i| found.get(*i)) {
            beta.entry(&declared.field).or_default().push(declared);
        }
        errors.retain(0, |written| {
            let at_path = beta.get(written.field.as_str()).map(Vec::as_slice).unwrap_or_default();
            !at_path.iter().any(|declared| replaces(declared, written))
        });
        found
    }

    /// Removes those of the registry's errors that the rules of the object's metadata replace.
    pub(crate) fn supersede_in_metadata(
        &self,
        features: &Features,
        new: &Value,
        old: Option<&Value>,
        written: &mut Vec<FieldError>,
    ) {
        let Some(metadata) = self.members.iter().find(|member| member.name == "metadata") else { return };
        let mut errors = Errors::with(features);
        errors.extend(std::mem::take(written));
        Declared { table: self.table, members: std::slice::from_ref(metadata) }.supersede(new, old, &mut errors);
        *written = errors.into_vec();
    }
}

/// Returns whether two errors at one path come from twin rules. A field can be invalid for several reasons at once.
fn replaces(declared: &FieldError, written: &FieldError) -> bool {
    let has_same_reason = || match declared.detail.as_str() {
        IMMUTABLE | NO_MODIFY => written.detail == IMMUTABLE || written.detail == NO_MODIFY,
        bound if bound.starts_with("must be greater") => written.detail == bound || written.detail == NOT_NEGATIVE,
        _ => written.detail != IMMUTABLE,
    };
    declared.kind == written.kind && (declared.kind != FieldErrorKind::Invalid || has_same_reason())
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use apimachinery::codec::json;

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
  twin * beta:minimum=1
  amounts {} items:minimumQuantity=0 maxProperties=2
  part *Part
Part
  . = dependentRequired=a,b dependentForbidden=all,a unionDiscriminator=type,x,X
  all * neq=false",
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
    fn members_of_a_struct_depend_on_each_other() {
        for (part, error) in [
            (r#"{"a":1}"#, "part.b: Required value: must be set when a is set"),
            (r#"{"all":true,"a":1,"b":1}"#, "part.a: Forbidden: may not be set when all is set"),
            (r#"{"all":false}"#, "part.all: Invalid value: false: must not be equal to false"),
            (r#"{"type":"X"}"#, r#"part.x: Invalid value: "": must be specified when `type` is "X""#),
            (r#"{"type":"Y","x":{}}"#, r#"part.x: Invalid value: "": may only be specified when `type` is "X""#),
        ] {
            let object = format!(r#"{{"part":{part}}}"#);
            check(&[], &object, None, &[error]);
            check(&[], &object, Some(&object), &[]);
        }
        check(&[], r#"{"part":{"a":1,"b":1,"type":"X","x":{}}}"#, None, &[]);
    }

    #[test]
    fn a_map_has_limits_for_its_size_and_its_new_values() {
        let negative = r#"amounts[a]: Invalid value: "-1m": must be greater than or equal to 0"#;
        check(&[], r#"{"amounts":{"a":"-1m","b":"0"}}"#, None, &[negative]);
        check(&[], r#"{"amounts":{"a":"-1m","b":"0"}}"#, Some(r#"{"amounts":{"a":"-1m"}}"#), &[]);
        let many = r#"{"amounts":{"a":"-1","b":"1","c":"1"}}"#;
        check(&[], many, None, &["amounts: Too many: 3: must have at most 2 items"]);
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
