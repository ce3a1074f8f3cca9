//! MutatingAdmissionWebhook: calls webhooks sequentially, so each sees the changes of earlier ones.

use std::{sync::Arc, time::Instant};

use apimachinery::{
    Value,
    codec::json,
    go_text::quote,
    meta::{GroupVersionKind, status::Status},
    patch::{json_patch, text},
    schema::{self, Origin, builtin, raw},
};
use async_trait::async_trait;
use registry::{
    admission::{Admission, Attributes, Steps},
    resource::{Converter, Resource},
};

use crate::{
    engine::MatchedWrite,
    patch::conformed,
    webhook::{Target, Webhooks, annotations, call::Failure, review::Answer, source::Hook},
};

/// The plugin's name, under which it records its invocations.
const PLUGIN: &str = "MutatingAdmissionWebhook";

/// The plugin.
pub(super) struct Mutating(pub(super) Webhooks);

#[async_trait]
impl Admission for Mutating {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(hooks) = self.0.source.hooks(a.row).await? else { return Ok(()) };
        // Boxed, so that a write without hooks does not allocate this large future.
        Box::pin(self.run(&hooks, a, object, warnings)).await
    }
}

impl Mutating {
    async fn run(
        &self,
        hooks: &[Arc<Hook>],
        a: &Attributes<'_>,
        object: &mut Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let mut found = self.0.engine.begin_any(a, object).await?;
        a.rounds.begin(PLUGIN, object);
        let before = found.documents.object.clone();
        for (index, hook) in hooks.iter().enumerate() {
            self.invoke(index, hook, &mut found, warnings).await?;
        }
        self.0.engine.write_back(found, &before, object).await?;
        a.rounds.end(PLUGIN, object);
        Ok(())
    }

    async fn invoke(
        &self,
        index: usize,
        hook: &Hook,
        found: &mut MatchedWrite<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        // Only its conditions would need the object in the version of a webhook that is not called again.
        if hook.conditions.is_empty() && !found.subject.a.rounds.may_call(PLUGIN, &hook.key) {
            return Ok(());
        }
        let Some(target) = self.0.target(hook, found).await? else { return Ok(()) };
        if self.0.engine.is_offline {
            warnings.push(target.not_called("mutating"));
            return Ok(());
        }
        let rounds = &found.subject.a.rounds;
        if !rounds.may_call(PLUGIN, &hook.key) {
            return Ok(());
        }
        let begun = Instant::now();
        let (answer, told) = self.0.call(&target, found, true).await;
        warnings.extend(told);
        let a = found.subject.a;
        let place = (usize::from(rounds.is_second()), index);
        let changed = answer.and_then(|answer| changed(&target, found, &answer, place, warnings));
        let ignored = self.0.observe(&target, found, &changed, begun);
        let is_changed = matches!(&changed, Ok(Some(patched)) if patched.is_changed);
        annotations::mutated(place, a, hook, is_changed);
        if ignored {
            annotations::failed_open("mutation", place, a, &hook.name);
        }
        if is_changed {
            rounds.changed(PLUGIN);
        }
        if hook.again {
            rounds.called(PLUGIN, hook.key.clone());
        }
        match changed {
            Ok(Some(patched)) => found.adopt(&target.matched, patched.object),
            Ok(None) => Ok(()),
            Err(_) if ignored => Ok(()),
            Err(failure) => {
                a.audit.refused_by("webhook", &hook.name);
                Err(failure.into_status(&hook.name))
            }
        }
    }
}

/// The result of a webhook's patch.
struct Patched {
    object: Value,
    is_changed: bool,
}

/// Returns the mutated object, if the response has a patch. Even one that changes nothing replaces the client's object
/// with the one that the webhook saw, which has no empty lists.
fn changed(
    target: &Target<'_>,
    found: &MatchedWrite<'_>,
    answer: &Answer,
    place: (usize, usize),
    warnings: &mut Vec<String>,
) -> Result<Option<Patched>, Failure> {
    if answer.patch.is_empty() {
        return Ok(None);
    }
    let undecodable =
        |why: String| Failure::Call(format!("received undecodable patch in webhook response: {why}"), 503);
    let patch = json::decode(&answer.patch).map_err(|e| undecodable(e.to_string()))?;
    if json_patch::operations(&patch).map_err(|e| undecodable(e.to_string()))?.is_empty() {
        return Ok(None);
    }
    let broken = |status: Status| Failure::Broken(Box::new(status));
    let object = &target.documents.object;
    if object.is_null() {
        let why = "attempted to modify the object, which is not supported for this operation";
        return Err(broken(Status::internal_error(format!("admission webhook {:?} {why}", target.hook.name.as_str()))));
    }
    if answer.patch_type != "JSONPatch" {
        return Err(Failure::Call(format!("unsupported patch type {}", quote(&answer.patch_type)), 400));
    }
    let mut patched = json_patch::apply(object, &patch).map_err(|e| broken(Status::internal_error(e)))?;
    raw::keep_patched_text(&mut patched, || text::of_json_patch(object, &answer.patch));
    let row = target.matched.entry.as_ref().map_or(found.subject.a.row, |entry| &entry.row);
    let warning = match (&row.conversion, found.subject.a.subresource) {
        (Some(Converter::Rule(conversion)), "") => conversion.mutation_warning(object, &patched),
        _ => None,
    };
    let is_changed = is_change(row, &target.matched.kind, object, &patched);
    let keeps_zero = row.is_of_crd()
        && target.matched.kind.kind != row.kind
        && patched.at(&["spec", "replicas"]).and_then(Value::as_i64) == Some(0);
    let mut patched = conformed(
        row,
        &target.matched.kind,
        patched,
        Origin::Patch(&answer.patch),
        &found.subject.a.rounds,
        &mut Vec::new(),
    )
    .map_err(broken)?;
    // Upstream holds the patched Scale of a custom resource as plain JSON until the last webhook has seen it.
    if keeps_zero {
        patched.set(&["spec", "replicas"], 0);
    }
    warnings.extend(warning.map(str::to_owned));
    annotations::patched(place, found.subject.a, target.hook, &patch);
    Ok(Some(Patched { object: patched, is_changed }))
}

/// Returns whether a patch is a reason to call other webhooks again. Upstream decides that after decoding and before
/// defaulting, so removing a defaulted field is one, and another notation of a quantity is none.
fn is_change(row: &Resource, kind: &GroupVersionKind, before: &Value, patched: &Value) -> bool {
    let is_typed = row.built_in || (kind.kind != row.kind && !row.is_of_crd());
    let Some(shape) = builtin::current_schema(kind.as_ref()).filter(|_| is_typed) else {
        return patched != before;
    };
    // What the patch has left alone would decode to itself.
    let is_shared = |name: &str| match (before.get(name), patched.get(name)) {
        (Some(Value::Object(old)), Some(Value::Object(new))) => old.shares(new),
        _ => false,
    };
    let touched = |mut object: Value| {
        if let Some(members) = object.as_object_mut() {
            members.retain(|name, _| !is_shared(name));
        }
        object
    };
    let Ok((mut decoded, _)) = schema::decode(shape, touched(patched.clone())) else { return true };
    schema::omit_empty(shape, &mut decoded);
    !row.is_same(&touched(decoded), &touched(before.clone()))
}
