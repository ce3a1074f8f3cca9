//! ValidatingAdmissionPolicy: denies writes or adds warnings based on CEL expressions.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{
        refusal::{RefusalCause, record},
        status::{Cause, Quotes, Status},
    },
};
use async_trait::async_trait;
use cel::Value as CelValue;
use generic_server::audit;
use registry::admission::{Admission, Attributes, Steps};

use crate::{
    activation::{Activation, BUDGET, Expression, Scene},
    attributes::Request,
    compile::{Compiler, ExpectedType},
    conditions::Verdict,
    engine::{BoundContext, Engine, EvaluationStep, Invocation, MatchedWrite},
    policy::metrics::Metrics,
    source::{Binding, Hook, Policy, PolicyProgram, PolicySource},
};

/// The maximum length of a message produced by an expression, in bytes.
const MAX_MESSAGE: usize = 5 * 1024;
/// The annotation that records the failed validations.
const FAILURE: &str = "validation.policy.admission.k8s.io/validation_failure";
/// The maximum number of validations in that annotation, as in upstream since v1.37.
const MAX_FAILURES: usize = 50;
/// The maximum length of an audit annotation, in bytes.
const MAX_NOTE: usize = 10 * 1024;

/// The validations of a policy.
pub(crate) struct Validations {
    validations: Vec<Validation>,
    /// The audit annotations, by key.
    annotations: Vec<(Str, Expression)>,
}

/// One validation.
struct Validation {
    expression: Expression,
    message_expression: Option<Expression>,
    message: Str,
    /// The Status reason; empty for the default.
    reason: Str,
}

impl PolicyProgram for Validations {
    fn of(spec: &Value, compiler: &mut Compiler) -> Self {
        let list = |key: &str| spec.get(key).and_then(Value::as_array).unwrap_or_default();
        let validations = list("validations").iter().map(|validation| {
            let text = |key: &str| validation.str_at(&[key]).unwrap_or_default();
            let message = text("messageExpression");
            Validation {
                expression: Expression::new(text("expression"), ExpectedType::Condition, compiler),
                message_expression: (!message.is_empty())
                    .then(|| Expression::new(message, ExpectedType::Message, compiler)),
                message: text("message").trim().into(),
                reason: text("reason").into(),
            }
        });
        let validations = validations.collect();
        let annotations = list("auditAnnotations").iter().map(|annotation| {
            let text = annotation.str_at(&["valueExpression"]).unwrap_or_default();
            let key = annotation.str_at(&["key"]).unwrap_or_default();
            (key.into(), Expression::new(text, ExpectedType::Annotation, compiler))
        });
        Validations { validations, annotations: annotations.collect() }
    }
}

/// The result of a failed validation.
#[derive(Clone, Debug, PartialEq)]
struct Finding {
    /// The validation's index in the policy.
    index: usize,
    message: String,
    reason: Str,
    /// Whether the message is the policy's own text. An expression's result or error may quote the object.
    is_fixed: bool,
    /// Whether evaluation itself failed.
    is_error: bool,
    /// Whether the failure is ignored and only counted in metrics.
    is_ignored: bool,
}

/// Audit annotations by key, and the errors of those that failed.
type Annotated = (Vec<(Str, String)>, Vec<String>);

/// The results of evaluating a policy on a write.
#[derive(Clone, Debug, Default, PartialEq)]
struct Findings {
    /// Validation and condition failures, to which the binding's actions apply.
    findings: Vec<Finding>,
    /// Audit annotation errors, which reject the write regardless of the actions.
    annotations: Vec<String>,
    /// The successfully evaluated audit annotations, by key.
    notes: Vec<(Str, String)>,
}

impl Findings {
    fn failure(message: String, fail: bool) -> Self {
        let finding =
            Finding { index: 0, message, reason: Str::default(), is_fixed: false, is_error: true, is_ignored: !fail };
        Findings { findings: vec![finding], ..Findings::default() }
    }
}

impl Policy<Validations> {
    fn check(
        &self,
        found: &MatchedWrite<'_>,
        invocation: &Invocation<'_, Validations>,
        seen: &BoundContext<'_>,
    ) -> Findings {
        let matched = &invocation.matched;
        let request = Request::new(&found.subject, &matched.kind, &matched.resource);
        match seen.judge(found, invocation) {
            Verdict::Matches => {}
            Verdict::Differs => return Findings::default(),
            Verdict::Fails(why) => return Findings::failure(why, self.fail),
        }
        let scene = seen.scene(&request, invocation);
        let mut findings = self.validate(&Activation::new(scene, &self.variables));
        if !self.work.annotations.is_empty() {
            // These expressions may reference the authorizer but cannot query it.
            let scene = Scene { asker: None, ..scene };
            match self.annotate(&Activation::new(scene, &self.variables)) {
                Ok((notes, errors)) => {
                    findings.notes = notes;
                    findings.annotations = if self.fail { errors } else { Vec::new() };
                }
                Err(why) => return Findings::failure(why, self.fail),
            }
        }
        findings
    }

    fn validate(&self, activation: &Activation<'_>) -> Findings {
        let mut left = BUDGET;
        let mut results = Vec::with_capacity(self.work.validations.len());
        for validation in &self.work.validations {
            match activation.evaluate(&validation.expression, &mut left) {
                Ok(result) => results.push(result.map(|value| matches!(value, CelValue::Bool(true)))),
                Err(spent) => return Findings::failure(spent.to_string(), self.fail),
            }
        }
        if results.iter().all(|result| *result == Ok(true)) {
            return Findings::default();
        }
        let (messages, spent) = self.messages(activation, left);
        let mut findings = Vec::new();
        for (i, (validation, result)) in self.work.validations.iter().zip(results).enumerate() {
            let error = match (result, &spent) {
                (Err(why), _) => why,
                (Ok(_), Some(spent)) => format!("failed messageExpression: {spent}"),
                (Ok(true), None) => continue,
                (Ok(false), None) => {
                    let message = messages[i].clone().unwrap_or_else(|| validation.plain_message());
                    let reason = validation.reason.clone();
                    let is_fixed = messages[i].is_none();
                    findings.push(Finding { index: i, message, reason, is_fixed, is_error: false, is_ignored: false });
                    continue;
                }
            };
            let ignored = !self.fail;
            let reason = Str::default();
            findings.push(Finding {
                index: i,
                message: error,
                reason,
                is_fixed: false,
                is_error: true,
                is_ignored: ignored,
            });
        }
        Findings { findings, ..Findings::default() }
    }

    /// Evaluates the message expressions in validation order, and reports whether they exceeded the budget.
    fn messages(&self, activation: &Activation<'_>, mut left: u64) -> (Vec<Option<String>>, Option<String>) {
        // Messages cannot query the authorizer, but the variables they reference can.
        let mut messages = Vec::with_capacity(self.work.validations.len());
        for validation in &self.work.validations {
            let Some(expression) = &validation.message_expression else {
                messages.push(None);
                continue;
            };
            match activation.evaluate(expression, &mut left) {
                Ok(Ok(CelValue::String(text))) => messages.push(usable(&text)),
                Ok(_) => messages.push(None),
                Err(spent) => return (Vec::new(), Some(spent.to_string())),
            }
        }
        (messages, None)
    }

    /// Evaluates the audit annotations, returning their values and errors.
    fn annotate(&self, activation: &Activation<'_>) -> Result<Annotated, String> {
        let mut left = BUDGET;
        let (mut notes, mut errors) = (Vec::new(), Vec::new());
        for (key, expression) in &self.work.annotations {
            match activation.evaluate(expression, &mut left) {
                Ok(Ok(CelValue::String(text))) if !text.trim().is_empty() => {
                    notes.push((key.clone(), cut(text.trim()).to_owned()));
                }
                Ok(Ok(_)) => {}
                Ok(Err(why)) => errors.push(why),
                Err(spent) => return Err(spent.to_string()),
            }
        }
        Ok((notes, errors))
    }
}

impl Validation {
    fn plain_message(&self) -> String {
        match self.message.as_str() {
            "" => format!("failed expression: {}", self.expression.text.trim()),
            message => message.to_owned(),
        }
    }
}

/// Returns the message if it is a single non-empty line within the length limit.
fn usable(text: &str) -> Option<String> {
    let text = text.trim();
    (!text.is_empty() && text.len() <= MAX_MESSAGE && !text.contains('\n')).then(|| text.to_owned())
}

/// Truncates an audit annotation to the length limit.
fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_NOTE)]
}

/// The audit annotations of a write.
#[derive(Default)]
struct Notes {
    /// The policies' own annotations: the distinct values of each key, in order.
    values: Vec<(String, Vec<String>)>,
    /// The failed validations with the Audit action, as JSON. Differs: v1.36 records only the first.
    failures: Vec<String>,
}

impl Notes {
    fn add(&mut self, policy: &str, key: &str, value: String) {
        let key = format!("{policy}/{key}");
        match self.values.iter_mut().find(|(own, _)| *own == key) {
            None => self.values.push((key, vec![value])),
            Some((_, values)) if values.contains(&value) => {}
            Some((_, values)) => values.push(value),
        }
    }

    fn publish(self, a: &Attributes<'_>) {
        if !self.failures.is_empty() {
            a.annotate(audit::Level::Metadata, FAILURE, format!("[{}]", self.failures.join(",")));
        }
        for (key, values) in self.values {
            a.annotate(audit::Level::Metadata, key, values.join(", "));
        }
    }
}

/// Formats a failed validation for the audit log. Only an event that records objects gets a message that may quote one.
fn failure_note(policy: &Policy<Validations>, binding: &Binding, finding: &Finding, level: audit::Level) -> String {
    let message = if finding.is_fixed || level == audit::Level::RequestResponse {
        finding.message.clone()
    } else if finding.is_error {
        "the evaluation failed; its error is not shown, because it may quote credentials".to_owned()
    } else {
        policy.work.validations[finding.index].plain_message()
    };
    let mut out = Vec::new();
    for (key, value) in
        [("{\"message\":", message.as_str()), (",\"policy\":", &policy.name), (",\"binding\":", &binding.name)]
    {
        out.extend_from_slice(key.as_bytes());
        json::write_string(&mut out, value);
    }
    out.extend_from_slice(format!(",\"expressionIndex\":{},\"validationActions\":[", finding.index).as_bytes());
    for (i, action) in binding.actions.iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        json::write_string(&mut out, action);
    }
    out.extend_from_slice(b"]}");
    String::from_utf8_lossy(&out).into_owned()
}

/// The plugin.
pub(crate) struct Validating {
    pub(crate) source: PolicySource<Validations>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) metrics: Metrics,
}

/// The first rejection, which determines the response.
struct Refusal {
    /// Its message, its reason and its policy.
    first: Option<(String, Str, Str)>,
    /// What its message may quote.
    quotes: Quotes,
    /// The messages of the later ones, if they are wanted.
    others: Option<Vec<String>>,
}

impl Refusal {
    fn add(
        &mut self,
        policy: &str,
        binding: Option<&Binding>,
        why: &str,
        reason: &str,
        causes: impl IntoIterator<Item = RefusalCause>,
    ) {
        let message = || {
            let of = match binding {
                Some(binding) => format!("'{policy}' with binding '{}'", binding.name),
                None => format!("'{policy}'"),
            };
            let message = format!("ValidatingAdmissionPolicy {of} denied request: {why}");
            for cause in causes {
                record(&message, || cause);
            }
            message
        };
        match (&self.first, &mut self.others) {
            (None, _) => self.first = Some((message(), reason.into(), policy.into())),
            (Some(_), Some(others)) => others.push(message()),
            (Some(_), None) => {}
        }
    }

    fn into_result(self, a: &Attributes<'_>, object: &Value) -> Result<(), Status> {
        let Some((message, reason, policy)) = self.first else { return Ok(()) };
        a.audit.refused_by("policy", &policy);
        let (code, reason) = match reason.as_str() {
            "Forbidden" => (403, reason),
            "Unauthorized" => (401, reason),
            "RequestEntityTooLarge" => (413, reason),
            "" => (422, Str::new_static("Invalid")),
            _ => (422, reason),
        };
        let status = a.forbidden(object, &message);
        let messages = [message].into_iter().chain(self.others.into_iter().flatten());
        let status = messages.fold(status, |status, message| status.with_cause(Cause { message, ..Cause::default() }));
        Err(Status { code, reason, quotes: self.quotes, ..status })
    }
}

#[async_trait]
impl Admission for Validating {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(hooks) = self.source.hooks(a.row).await? else { return Ok(()) };
        // Boxed, so that a write without hooks does not allocate this large future.
        Box::pin(self.run(&hooks, a, object, warnings)).await
    }
}

impl Validating {
    async fn run(
        &self,
        hooks: &[Hook<Validations>],
        a: &Attributes<'_>,
        object: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let Some(mut found) = self.engine.begin(a, object).await? else { return Ok(()) };
        let mut refusal =
            Refusal { first: None, quotes: Quotes::Content, others: self.engine.is_offline.then(Vec::new) };
        let mut notes = Notes::default();
        for step in self.engine.plan(&mut found, hooks).await? {
            match step {
                EvaluationStep::Misconfigured(policy, binding, why, cause) if policy.fail => {
                    let what = if binding.is_some() { "binding" } else { "policy" };
                    refusal.add(&policy.name, binding, &format!("failed to configure {what}: {why}"), "", [cause]);
                }
                EvaluationStep::Misconfigured(..) => {}
                EvaluationStep::Evaluate(invocation) => {
                    self.evaluate(&mut found, &invocation, warnings, (&mut refusal, &mut notes)).await?;
                }
            }
        }
        notes.publish(a);
        refusal.into_result(a, object)
    }

    async fn evaluate(
        &self,
        found: &mut MatchedWrite<'_>,
        invocation: &Invocation<'_, Validations>,
        warnings: &mut Vec<String>,
        (refusal, notes): (&mut Refusal, &mut Notes),
    ) -> Result<(), Status> {
        let Invocation { policy, binding, .. } = invocation;
        let documents = match self.engine.documents(found, &invocation.matched).await {
            Ok(documents) => documents,
            Err(status) => {
                if policy.fail {
                    let why =
                        format!("failed to configure policy: failed to convert object version: {}", status.message);
                    refusal.add(&policy.name, None, &why, "", [RefusalCause::Misconfigured]);
                }
                return Ok(());
            }
        };
        let namespace = self.engine.namespace_object(found).await?;
        let asker = self.engine.asker(found);
        let seen = BoundContext { documents: &documents, namespace: &namespace, asker: &asker };
        let begun = Instant::now();
        let findings = asker.with_answers(|| policy.check(found, invocation, &seen)).await;
        let elapsed = begun.elapsed();
        for finding in &findings.findings {
            self.act((policy, binding), finding, elapsed, warnings, refusal);
            let is_noted = !finding.is_ignored && binding.actions.iter().any(|action| action == "Audit");
            if is_noted && notes.failures.len() < MAX_FAILURES {
                notes.failures.push(failure_note(policy, binding, finding, found.subject.a.audit.level()));
            }
        }
        for (key, value) in findings.notes {
            notes.add(&policy.name, &key, value);
        }
        for error in &findings.annotations {
            refusal.add(&policy.name, Some(binding), error, "", [RefusalCause::ExpressionFailed]);
            self.metrics.observe(&policy.name, binding, Some(error), Some("deny"), elapsed);
        }
        Ok(())
    }

    /// Applies a binding's actions to a failed validation.
    fn act(
        &self,
        (policy, binding): (&Policy<Validations>, &Binding),
        finding: &Finding,
        elapsed: Duration,
        warnings: &mut Vec<String>,
        refusal: &mut Refusal,
    ) {
        // Upstream also counts an expression that is merely false as an `invalid_error`.
        let error = Some(if finding.is_error { finding.message.as_str() } else { "" });
        let observe = |action: &str| self.metrics.observe(&policy.name, binding, error, Some(action), elapsed);
        if finding.is_ignored {
            return observe("allow");
        }
        let cause = || if finding.is_error { RefusalCause::ExpressionFailed } else { RefusalCause::Denied };
        for action in &binding.actions {
            match action.as_str() {
                "Deny" => {
                    // The second cause tells which validation it was.
                    let rule = policy.work.validations.get(finding.index).map(|validation| RefusalCause::Rule {
                        scope: String::new(),
                        expression: validation.expression.text.clone(),
                        kind: None,
                    });
                    let causes = [cause()].into_iter().chain(rule);
                    if finding.is_fixed && refusal.first.is_none() {
                        refusal.quotes = Quotes::Peer;
                    }
                    refusal.add(&policy.name, Some(binding), &finding.message, &finding.reason, causes);
                    observe("deny");
                }
                "Warn" => {
                    let of = format!("'{}' with binding '{}'", policy.name, binding.name);
                    let warning = format!("Validation failed for ValidatingAdmissionPolicy {of}: {}", finding.message);
                    record(&warning, cause);
                    warnings.push(warning);
                    observe("warn");
                }
                _ => observe("audit"),
            }
        }
    }
}
