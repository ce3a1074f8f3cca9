//! `allOf`, `anyOf`, `oneOf` and `not`.

use super::{Walk, result::Outcome};
use crate::{
    Value,
    meta::{
        FieldErrorKind,
        go_text::quote,
        refusal::{self, RefusalCause},
    },
    schema::{Schema, Validation},
    value::Path,
};

impl Walk<'_> {
    /// Nothing inside a branch is ratcheted: a forgiven error would turn `not` and `oneOf` against a valid update.
    pub(super) fn logic(&self, validation: &Validation, value: &Value, path: &Path<'_>) -> Outcome {
        let mut outcome = Outcome::default();
        let failed = |what: &str| {
            self.described(FieldErrorKind::Invalid, || {
                let fault = self.plain(format!("{} {what}", quote(&path.to_string())));
                refusal::record_error(&fault.error, || RefusalCause::Combinator(self.field(path)));
                fault
            })
        };
        if !validation.any_of.is_empty() {
            let branches = self.branches(&validation.any_of, value, path, true);
            if branches.valid == 0 {
                outcome.add(failed("must validate at least one schema (anyOf)"));
            }
            outcome.merge(branches.reported);
        }
        if !validation.one_of.is_empty() {
            let branches = self.branches(&validation.one_of, value, path, false);
            let found = match branches.valid {
                0 => Some("Found none valid".to_owned()),
                1 => None,
                n => Some(format!("Found {n} valid alternatives")),
            };
            if let Some(found) = found {
                outcome.add(failed(&format!("must validate one and only one schema (oneOf). {found}")));
            }
            if branches.valid <= 1 {
                outcome.merge(branches.reported);
            }
        }
        if !validation.all_of.is_empty() {
            let mut valid = 0;
            for schema in &validation.all_of {
                let result = self.value(schema, value, None, path);
                valid += usize::from(result.is_valid());
                outcome.merge(result);
            }
            if valid != validation.all_of.len() {
                let none = if valid == 0 { ". None validated" } else { "" };
                outcome.add(failed(&format!("must validate all the schemas (allOf){none}")));
            }
        }
        if let Some(not) = &validation.not
            && self.trial(not, value, path).is_valid()
        {
            outcome.add(failed("must not validate the schema (not)"));
        }
        outcome.matched();
        outcome
    }

    /// Tries alternatives, stopping at the first valid one if one suffices.
    fn branches(&self, schemas: &[Schema], value: &Value, path: &Path<'_>, one_will_do: bool) -> Branches {
        let mut valid = 0;
        let mut first = None;
        let mut best: Option<(&Schema, Outcome)> = None;
        for schema in schemas {
            let result = self.trial(schema, value, path);
            if result.is_valid() {
                valid += 1;
                first.get_or_insert(result);
                if one_will_do {
                    break;
                }
            } else if best.as_ref().is_none_or(|(_, best)| result.matches > best.matches) {
                best = Some((schema, result));
            }
        }
        let reported = match (first, best) {
            (None, Some((schema, _))) if !self.is_trial.get() => self.value(schema, value, None, path),
            (None, Some((_, outcome))) | (Some(outcome), _) => outcome,
            (None, None) => Outcome::default(),
        };
        Branches { valid, reported }
    }

    /// Validates without describing errors. Most branches fail even for a valid value.
    fn trial(&self, schema: &Schema, value: &Value, path: &Path<'_>) -> Outcome {
        let outer = self.is_trial.replace(true);
        let outcome = self.value(schema, value, None, path);
        self.is_trial.set(outer);
        outcome
    }
}

struct Branches {
    valid: usize,
    /// The outcome of the first valid branch, or else of the best match.
    reported: Outcome,
}
