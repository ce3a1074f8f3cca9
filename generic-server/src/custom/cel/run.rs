//! Evaluates CEL validation rules on an object.

use std::{
    cell::LazyCell,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{
        field_error::{BadValue, FieldError, FieldErrorKind, is_full},
        go_text::quote,
        refusal::{self, RefusalCause},
    },
    schema::{Semantics, is_unchanged},
    value::{Path, Segment},
};
use cel::{Decl, Error, Program, Value as CelValue, Variables, from_json};

use super::{CALL_LIMIT, LONG, OBJECT_LIMIT, OLD_SELF, Rule, RuleTree, metrics};
use crate::offload;

/// The maximum length of a message produced by an expression, in bytes.
const MAX_MESSAGE: usize = 5 * 1024;

/// The error for any value under rules that have no type.
pub(super) const UNTYPED: &str =
    "rule compiler initialization error: failed to convert to declType for CEL validation rules";

/// Returns the rule violations of an object or part of one. `old` is the value being replaced; violations carried over
/// from it are tolerated.
pub fn run(tree: &RuleTree, new: &Value, old: Option<&Value>, at: &Path<'_>) -> Vec<FieldError> {
    run_with(Semantics::Exact, tree, new, old, at)
}

/// Like [`run`], with a choice of semantics.
pub(crate) fn run_with(
    semantics: Semantics,
    tree: &RuleTree,
    new: &Value,
    old: Option<&Value>,
    at: &Path<'_>,
) -> Vec<FieldError> {
    let within = |left: u64, call_limit: u64| {
        let mut run = Run { semantics, left, call_limit, findings: Vec::new() };
        (run.node(tree, new, old, false, at), run.findings)
    };
    // If the budget runs out, return the errors found so far.
    let fully = || within(OBJECT_LIMIT, CALL_LIMIT).1;
    if !tree.may_take_long() {
        return fully();
    }
    if !tree.takes_long()
        && let (Ok(()), findings) = within(LONG / 2, LONG / 2)
    {
        return findings;
    }
    // From now on, writes queue for a turn off the reactor.
    tree.has_been_slow.store(true, Relaxed);
    offload::once(usize::MAX, fully)
}

impl RuleTree {
    fn keeps(&self, old: Option<&Value>, new: &Value) -> bool {
        old.is_some_and(|old| is_unchanged(&self.schema, old, new))
    }
}

/// The values of `self` and `oldSelf`. One that does not fit the schema is an error only where it is used.
struct Bindings {
    new: cel::Result,
    old: Option<cel::Result>,
}

impl Bindings {
    fn with_optional_old(&self, semantics: Semantics) -> Bindings {
        let old = self.old.clone().map(|old| match (semantics, old) {
            (_, old) if Change::CELTypedOptionals.applies() => old,
            (Semantics::Upstream, Ok(CelValue::Data(data))) => from_json(data.json(), &Arc::new(Decl::untyped())),
            (Semantics::Upstream, Err(why)) => {
                Err(Error::new(format!("unsupported conversion to ref.Val: (*errors.errorString){why}")))
            }
            (_, old) => old,
        });
        let old = old.transpose().map(|old| CelValue::Optional(old.map(Arc::new)));
        Bindings { new: self.new.clone(), old: Some(old) }
    }
}

impl Variables for Bindings {
    fn value(&self, place: usize) -> cel::Result {
        match place {
            OLD_SELF => self.old.clone().unwrap_or_else(|| Err(Error::new("no such attribute(s): oldSelf"))),
            _ => self.new.clone(),
        }
    }
}

struct Run {
    semantics: Semantics,
    /// The remaining cost budget.
    left: u64,
    /// The cost limit of one evaluation.
    call_limit: u64,
    findings: Vec<FieldError>,
}

/// A signal to stop evaluating rules.
struct Stop;

impl Run {
    /// Evaluates a node; `same` means the enclosing value is unchanged.
    fn node(
        &mut self,
        tree: &RuleTree,
        new: &Value,
        old: Option<&Value>,
        same: bool,
        at: &Path<'_>,
    ) -> Result<(), Stop> {
        let old = old.filter(|old| !old.is_null());
        let is_kept = LazyCell::new(|| same || tree.keeps(old, new));
        if !new.is_null() && !tree.rules.is_empty() {
            let begun = Instant::now();
            let ran = tree.rules.iter().try_for_each(|rule| self.rule(tree, rule, new, old, || *is_kept, at));
            metrics::evaluated(begun.elapsed());
            ran?;
        }
        match new {
            Value::Array(items) => match &tree.items {
                Some(below) => self.items(tree, below, items, old, *is_kept, at),
                None => Ok(()),
            },
            Value::Object(members) => {
                for (name, value) in members.iter() {
                    let of_field = tree.fields.binary_search_by(|(n, _)| n.cmp(name)).ok();
                    let before = old.and_then(|o| o.get(name));
                    let known = self.findings.len();
                    match (of_field, &tree.values) {
                        (Some(i), _) => self.node(&tree.fields[i].1, value, before, same, &at.field(name))?,
                        (None, Some(values)) => self.node(values, value, before, same, &at.key(name))?,
                        (None, None) => {}
                    }
                    // The old object is converted to the request's version, so these two always look unchanged.
                    if at.is_root() && matches!(name.as_str(), "apiVersion" | "kind") {
                        self.findings.iter_mut().skip(known).for_each(|error| error.tolerated = false);
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn items(
        &mut self,
        tree: &RuleTree,
        below: &RuleTree,
        items: &[Value],
        old: Option<&Value>,
        same: bool,
        at: &Path<'_>,
    ) -> Result<(), Stop> {
        let before = old.and_then(Value::as_array).map(|old| tree.schema.list_type.correlate(old, items));
        for (i, item) in items.iter().enumerate() {
            let old = before.as_ref().and_then(|before| *before.get(i)?);
            self.node(below, item, old, same, &at.index(i))?;
        }
        Ok(())
    }

    fn rule(
        &mut self,
        tree: &RuleTree,
        rule: &Rule,
        new: &Value,
        old: Option<&Value>,
        is_kept: impl Fn() -> bool,
        at: &Path<'_>,
    ) -> Result<(), Stop> {
        let uses_old = rule.compiled.uses_old();
        if uses_old && tree.decl.is_some() && old.is_none() && !rule.optional_old {
            return Ok(());
        }
        // Violations in unchanged values are reported as warnings. Evaluation errors are not.
        let found = |error| FieldError { tolerated: !uses_old && is_kept(), ..error };
        let kind = tree.type_name.as_str();
        if is_full(&self.findings) {
            // Enough is known to refuse the write, or else there are more warnings than a response can carry.
            if self.findings.iter().any(|error| !error.tolerated) {
                return Err(Stop);
            }
            self.findings.truncate(self.findings.len() / 2);
        }
        let Some(decl) = &tree.decl else {
            self.findings.push(FieldError::invalid(at, kind, UNTYPED));
            return Ok(());
        };
        let program = match &rule.compiled.rule {
            Ok(program) => program,
            Err(why) => {
                self.findings.push(found(FieldError::invalid(at, kind, format!("rule compile error: {why}"))));
                return Ok(());
            }
        };
        let decl = tree.upstream_decl.as_ref().filter(|_| self.semantics == Semantics::Upstream).unwrap_or(decl);
        let before = old.filter(|_| tree.binds_old).map(|old| from_json(old, decl));
        let plain = Bindings { new: from_json(new, decl), old: before };
        let holds = match rule.optional_old {
            true => self.evaluate(program, &plain.with_optional_old(self.semantics), kind, rule, at)?,
            false => self.evaluate(program, &plain, kind, rule, at)?,
        };
        let cause = |kind| RefusalCause::Rule { scope: at.to_string(), expression: rule.text.clone(), kind };
        match holds {
            Ok(CelValue::Bool(true)) => {}
            Ok(_) => {
                // Upstream passes the plain old value to messages, even if the rule gets it as an optional.
                match self.message(rule, &plain) {
                    Ok(message) => {
                        let error = failed(rule, new, message, at);
                        refusal::record_error(&error, || cause(Some(error.kind)));
                        self.findings.push(found(error));
                    }
                    Err(why) => {
                        self.findings.push(found(FieldError::invalid(reported_at(rule, at), kind, why)));
                        return Err(Stop);
                    }
                }
            }
            Err(error) => {
                let text = error.to_string();
                let detail = if text.starts_with("no such overload") {
                    let why = "call arguments did not match a supported operator, function or macro signature for rule";
                    format!("'{text}': {why}: {}", rule.shown())
                } else {
                    format!("{text} evaluating rule: {}", rule.shown())
                };
                let error = FieldError::invalid(at, kind, detail);
                refusal::record_error(&error, || cause(None));
                self.findings.push(error);
            }
        }
        Ok(())
    }

    fn evaluate(
        &mut self,
        program: &Program,
        variables: &Bindings,
        kind: &str,
        rule: &Rule,
        at: &Path<'_>,
    ) -> Result<cel::Result, Stop> {
        let (result, cost) = program.evaluate(variables, self.call_limit);
        let mut stop = |detail: String| {
            self.findings.push(FieldError::invalid(at, kind, detail));
            Err(Stop)
        };
        if matches!(result, Err(Error::CostLimit)) {
            let why = "no further validation rules will be run due to call cost exceeds limit for rule";
            return stop(format!("'{}': {why}: {}", Error::CostLimit, rule.shown()));
        }
        if cost > self.left {
            return stop(
                "validation failed due to running out of cost budget, no further validation rules will be run".into(),
            );
        }
        self.left -= cost;
        Ok(result)
    }

    /// Evaluates a rule's message expression and returns the result if it is usable. `Err` says which cost limit it
    /// exceeded.
    fn message(&mut self, rule: &Rule, variables: &Bindings) -> Result<Option<String>, String> {
        let Some(Ok(program)) = &rule.compiled.message else { return Ok(None) };
        let (result, cost) = program.evaluate(variables, self.call_limit);
        self.left = self.left.checked_sub(cost).ok_or(
            "messageExpression evaluation failed due to running out of cost budget, no further validation rules will \
             be run",
        )?;
        let text = match result {
            Ok(CelValue::String(text)) => text,
            Err(Error::CostLimit) => {
                let why =
                    "no further validation rules will be run due to call cost exceeds limit for messageExpression";
                return Err(format!("{why}: {}", quote(&rule.message_expression)));
            }
            _ => return Ok(None),
        };
        let text = text.trim();
        let fits = !text.is_empty() && text.len() <= MAX_MESSAGE && !text.contains('\n');
        Ok(fits.then(|| text.to_owned()))
    }
}

/// Builds the error that a failed rule specifies.
fn failed(rule: &Rule, value: &Value, message: Option<String>, at: &Path<'_>) -> FieldError {
    let detail = message.unwrap_or_else(|| match rule.message.is_empty() {
        true => format!("failed rule: {}", rule.text),
        false => rule.message.to_string(),
    });
    let kind = match rule.reason.as_deref() {
        Some("FieldValueForbidden") => FieldErrorKind::Forbidden,
        Some("FieldValueRequired") => FieldErrorKind::Required,
        Some("FieldValueDuplicate") => FieldErrorKind::Duplicate,
        _ => FieldErrorKind::Invalid,
    };
    let detail = if kind == FieldErrorKind::Duplicate { String::new() } else { detail };
    let shown = match value {
        Value::Array(_) | Value::Object(_) => BadValue::Omitted,
        _ if !rule.field_path.is_empty() => BadValue::Omitted,
        scalar => BadValue::from(scalar),
    };
    FieldError::new(kind, reported_at(rule, at), shown, detail)
}

/// Returns the path of a rule's error. Upstream appends `fieldPath` as one name, so a leading key reads `spec.map.[a]`.
fn reported_at(rule: &Rule, at: &Path<'_>) -> String {
    match rule.field_path.is_empty() {
        true => at.to_string(),
        false => at.field(&below(&Path::ROOT, &rule.field_path)).to_string(),
    }
}

fn below(at: &Path<'_>, steps: &[Segment]) -> String {
    match steps.split_first() {
        None => at.to_string(),
        Some((Segment::Field(name), rest)) => below(&at.field(name), rest),
        Some((Segment::Key(key), rest)) => below(&at.key(key), rest),
        Some((Segment::Index(i), rest)) => below(&at.index(*i), rest),
    }
}
