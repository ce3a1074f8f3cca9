//! MutatingAdmissionPolicy: mutates objects with CEL expressions.

use std::{sync::Arc, time::Instant};

use apimachinery::{
    Str, Value,
    meta::{
        refusal::{RefusalCause, record},
        status::{Cause, Status},
    },
};
use async_trait::async_trait;
use registry::admission::{Admission, Attributes, Steps};

use crate::{
    activation::{Activation, BUDGET, Expression},
    attributes::Request,
    compile::{Compiler, ExpectedType},
    conditions::Verdict,
    engine::{BoundContext, Engine, EvaluationStep, Invocation, MatchedWrite},
    patch::{self, Failure},
    policy::metrics::Metrics,
    source::{Binding, Hook, Policy, PolicyProgram, PolicySource},
};

/// The plugin's name, under which it records its invocations.
const PLUGIN: &str = "MutatingAdmissionPolicy";

/// The mutations of a policy.
pub(crate) struct Mutations {
    mutations: Vec<Mutation>,
    /// Whether the policy is reinvoked if others later change the object.
    again: bool,
}

/// One mutation.
struct Mutation {
    expression: Expression,
    wanted: ExpectedType,
}

impl PolicyProgram for Mutations {
    fn of(spec: &Value, compiler: &mut Compiler) -> Self {
        let mutations = spec.get("mutations").and_then(Value::as_array).unwrap_or_default().iter();
        let mutations = mutations.map(|mutation| {
            let (wanted, member) = match mutation.str_at(&["patchType"]) {
                Some("JSONPatch") => (ExpectedType::JsonPatch, "jsonPatch"),
                _ => (ExpectedType::Apply, "applyConfiguration"),
            };
            let text = mutation.str_at(&[member, "expression"]).unwrap_or_default();
            Mutation { expression: Expression::new(text, wanted, compiler), wanted }
        });
        Mutations { mutations: mutations.collect(), again: spec.str_at(&["reinvocationPolicy"]) == Some("IfNeeded") }
    }
}

impl Mutation {
    /// Returns the mutated object.
    fn run(
        &self,
        found: &MatchedWrite<'_>,
        invocation: &Invocation<'_, Mutations>,
        seen: &BoundContext<'_>,
    ) -> Result<Value, Failure> {
        let (policy, matched) = (invocation.policy, &invocation.matched);
        if let Err(fault) = &self.expression.program {
            return Err(Failure::Refused(fault.to_string()));
        }
        let request = Request::new(&found.subject, &matched.kind, &matched.resource);
        let activation = Activation::new(seen.scene(&request, invocation), &policy.variables);
        let result = activation.evaluate(&self.expression, &mut BUDGET.clone());
        let value = result.map_err(|spent| Failure::Refused(spent.to_string()))?.map_err(Failure::Refused)?;
        let row = matched.entry.as_ref().map_or(found.subject.a.row, |entry| &entry.row);
        patch::patched(row, &matched.kind, &seen.documents.object, &value, self.wanted, &found.subject.a.rounds)
    }
}

/// The plugin.
pub(crate) struct Mutating {
    pub(crate) source: PolicySource<Mutations>,
    pub(crate) engine: Arc<Engine>,
    pub(crate) metrics: Metrics,
}

/// The message, reason and policy of each failure that is not ignored; the first determines the response.
#[derive(Default)]
struct Refusals(Vec<(String, Str, Str)>);

impl Refusals {
    fn add(&mut self, policy: &Policy<Mutations>, binding: Option<&Binding>, why: &str, cause: RefusalCause) {
        if !policy.fail {
            return;
        }
        let text = match binding {
            Some(binding) => format!("policy '{}' with binding '{}' denied request: {why}", policy.name, binding.name),
            None => format!("policy \"{}\" denied request: {why}", policy.name),
        };
        let reason = if cause == RefusalCause::ExpressionFailed { "Invalid" } else { "" };
        record(&text, || cause);
        self.0.push((text, Str::new_static(reason), policy.name.clone()));
    }

    fn into_result(self, a: &Attributes<'_>, object: &Value) -> Result<(), Status> {
        let Some((message, reason, policy)) = self.0.first().cloned() else { return Ok(()) };
        a.audit.refused_by("policy", &policy);
        let mut status = a.forbidden(object, "");
        for (message, ..) in self.0 {
            status = status.with_cause(Cause { message, ..Cause::default() });
        }
        let reason = if reason.is_empty() { status.reason.clone() } else { reason };
        Err(Status { message, reason, ..status })
    }
}

#[async_trait]
impl Admission for Mutating {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(hooks) = self.source.hooks(a.row).await? else { return Ok(()) };
        // Boxed, so that a write without hooks does not allocate this large future.
        Box::pin(self.run(&hooks, a, object)).await
    }
}

impl Mutating {
    async fn run(&self, hooks: &[Hook<Mutations>], a: &Attributes<'_>, object: &mut Value) -> Result<(), Status> {
        let Some(mut found) = self.engine.begin(a, object).await? else { return Ok(()) };
        let steps = self.engine.plan(&mut found, hooks).await?;
        if steps.is_empty() {
            return Ok(());
        }
        a.rounds.begin(PLUGIN, object);
        let mut refusals = Refusals::default();
        let before = found.documents.object.clone();
        let mut is_applied = false;
        for step in steps {
            match step {
                EvaluationStep::Misconfigured(policy, binding, why, cause) => {
                    let what = if binding.is_some() { "binding" } else { "policy" };
                    refusals.add(policy, binding, &format!("failed to configure {what}: {why}"), cause);
                }
                EvaluationStep::Evaluate(invocation) => {
                    is_applied |= self.invoke(&mut found, &invocation, &mut refusals).await?;
                }
            }
        }
        refusals.into_result(a, object)?;
        // Unlike a webhook, a policy is reinvoked after its own mutation too, as upstream.
        if is_applied {
            a.rounds.changed(PLUGIN);
        }
        let unconverted =
            |status: Status| Status::internal_error(format!("failed to convert object: {}", status.message));
        self.engine.write_back(found, &before, object).await.map_err(unconverted)?;
        a.rounds.end(PLUGIN, object);
        Ok(())
    }

    /// Applies the mutations of one policy. Returns whether any succeeded.
    async fn invoke(
        &self,
        found: &mut MatchedWrite<'_>,
        invocation: &Invocation<'_, Mutations>,
        refusals: &mut Refusals,
    ) -> Result<bool, Status> {
        let Invocation { policy, binding, matched, param } = invocation;
        let rounds = &found.subject.a.rounds;
        let mut documents = match self.engine.documents(found, matched).await {
            Ok(documents) => documents,
            Err(status) => {
                let why = format!("failed to configure policy: {}", status.message);
                refusals.add(policy, None, &why, RefusalCause::Misconfigured);
                return Ok(false);
            }
        };
        let namespace = self.engine.namespace_object(found).await?;
        let asker = self.engine.asker(found);
        let seen = BoundContext { documents: &documents, namespace: &namespace, asker: &asker };
        match asker.with_answers(|| seen.judge(found, invocation)).await {
            Verdict::Matches => {}
            Verdict::Differs => return Ok(false),
            Verdict::Fails(why) => {
                refusals.add(policy, Some(binding), &why, RefusalCause::ExpressionFailed);
                return Ok(false);
            }
        }
        let param = [param.str_at(&["metadata", "namespace"]), param.str_at(&["metadata", "name"])];
        let key = format!("{}/{}/{}/{}", policy.name, binding.name, param[0].unwrap_or(""), param[1].unwrap_or(""));
        if !rounds.may_call(PLUGIN, &key) {
            return Ok(false);
        }
        let row = matched.entry.as_ref().map_or(found.subject.a.row, |entry| &entry.row);
        let (mut is_applied, mut changed) = (false, false);
        for mutation in &policy.work.mutations {
            if documents.object.is_null() {
                continue;
            }
            let begun = Instant::now();
            let seen = BoundContext { documents: &documents, namespace: &namespace, asker: &asker };
            let result = asker.with_answers(|| mutation.run(found, invocation, &seen)).await;
            let observe = |error| self.metrics.observe(&policy.name, binding, error, None, begun.elapsed());
            match result {
                Ok(object) => {
                    observe(None);
                    is_applied = true;
                    changed |= !row.is_same(&object, &documents.object);
                    documents.object = object;
                }
                Err(Failure::Refused(why)) => {
                    observe(Some(&why));
                    refusals.add(policy, Some(binding), &why, RefusalCause::ExpressionFailed);
                }
                Err(Failure::Status(status)) => {
                    observe(Some(&status.message));
                    return Err(*status);
                }
            }
        }
        if changed {
            rounds.changed(PLUGIN);
        }
        if is_applied {
            found.adopt(matched, documents.object)?;
        }
        if policy.work.again {
            rounds.called(PLUGIN, key);
        }
        Ok(is_applied)
    }
}
