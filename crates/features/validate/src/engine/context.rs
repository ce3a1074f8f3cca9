//! Loads the objects that a cluster has before the input is applied. They are not judged.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{Meta, Status, kind_of},
};
use generic_server::table::TableEntry;
use registry::{Registry, fields::holds};

use super::{
    Session,
    apply::place,
    cause::{Found, plain},
    cluster::{Sender, find, key},
    decoding,
    definitions::without_webhook,
    findings::{self, has_error},
    order::{Stage, configures_admission},
    owners,
    unknown::{Unknown, fit_types},
    unserved::{self, Unserved},
};
use crate::{
    document::ApplyMode,
    outcome::{Origin, Rule},
};

/// The annotation in which kubectl keeps what it has applied.
pub(super) const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// An object that is loaded without being judged.
pub(super) struct Context {
    pub(super) value: Value,
    /// `None` if it is from a snapshot.
    pub(super) origin: Option<Origin>,
    pub(super) source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// The cluster has it.
    With,
    /// The cluster has it, if it accepted it.
    Against,
    /// It is in the input, but a flag leaves it out.
    Skipped,
}

/// What is known of an object that has been loaded.
pub(super) struct Earlier {
    pub(super) origin: Option<Origin>,
    /// The version that it was written in.
    pub(super) version: Str,
    /// What was applied, whose fields the next apply removes unless it has them too.
    pub(super) applied: Value,
    /// How it was sent, if it shows that.
    pub(super) mode: Option<ApplyMode>,
    /// Why it could not be loaded.
    pub(super) refusal: Option<String>,
}

/// Returns whether an object was read from a cluster, and so needs no validation.
fn is_exported(object: &Value) -> bool {
    !Meta::of(object).uid().is_empty()
}

/// Returns whether other objects would be judged wrongly without this one.
fn governs(object: &Value) -> bool {
    matches!(Stage::of(object), Stage::Definitions | Stage::Namespaces | Stage::Limits) || configures_admission(object)
}

impl Session<'_> {
    pub(super) async fn load(&mut self, mut context: Context) -> Result<(), Status> {
        let kind = kind_of(&context.value);
        // The store reads versions that are no longer served.
        let is_readable =
            |entry: &Arc<TableEntry>| is_exported(&context.value) || entry.row.built_in && !governs(&context.value);
        let other = || self.cluster.versions_of(&kind.group_kind()).into_iter().find(is_readable);
        let Some(entry) = self.cluster.entry(&kind).or_else(other) else {
            if governs(&context.value) {
                let (Unserved::Other(finding) | Unserved::WithoutDefinition(finding)) =
                    unserved::explain(&self.cluster, &self.gaps, &kind).await?;
                return self.not_loaded(&context, vec![finding]).await;
            }
            self.waiting.entry(kind.group_kind()).or_default().push(context);
            return Ok(());
        };
        let Some(registry) = entry.registry.as_ref().filter(|_| !Meta::of(&context.value).name().is_empty()) else {
            return Ok(());
        };
        let unknown =
            Unknown::take(&mut context.value, self.delivery(context.origin).map(|delivery| &delivery.unknown));
        if unknown.is_some() {
            // These give the stand-ins their types.
            if !entry.row.built_in {
                fit_types(&entry.row.schema, &mut context.value);
            }
            decoding::check(&entry.row, &mut context.value);
        }
        place(&entry.row, &mut context.value, &self.options.namespace);
        let (object, meta) = (&context.value, Meta::of(&context.value));
        if entry.row.namespaced {
            self.controllers.furnish(&self.cluster, meta.namespace()).await?;
        }
        self.services.prepare(&self.cluster, object).await?;
        let (is_stored, mut findings) = self.store(&entry, registry, &context, unknown.as_ref()).await?;
        self.relax(&mut findings);
        let annotated = || json::decode(meta.annotation(LAST_APPLIED)?.as_bytes()).ok();
        let earlier = Earlier {
            origin: context.origin,
            version: kind.version,
            mode: owners::mode_of(object),
            applied: if is_exported(object) { annotated().unwrap_or_default() } else { object.clone() },
            refusal: findings.last().filter(|_| !is_stored).map(|last| format!("{}: {}", last.field, last.message)),
        };
        self.earlier.insert(key(registry, object), earlier);
        if is_stored {
            self.controllers.notice(object);
            if Stage::of(object) == Stage::Limits && object.at(&["status", "used"]).is_some() {
                self.with_usage.insert(meta.namespace().into());
            }
            if Stage::of(object) == Stage::Definitions {
                self.define(object).await?;
            }
        }
        if governs(object) && has_error(&findings) {
            self.not_loaded(&context, findings).await?;
        }
        Ok(())
    }

    /// Returns whether the object has been stored, and what is wrong with it.
    async fn store(
        &self,
        entry: &TableEntry,
        registry: &Registry,
        context: &Context,
        unknown: Option<&Unknown>,
    ) -> Result<(bool, Vec<Found>), Status> {
        let mut object = without_webhook(&context.value).unwrap_or_else(|| context.value.clone());
        // Only a request allocates a Service's ports, and establishes a CRD.
        let needs_request = match Stage::of(&object) {
            Stage::Definitions => !holds(&object, "Established"),
            _ => entry.row.built_in && entry.row.kind == "Service",
        };
        let mut findings = Vec::new();
        if kind_of(&object).version == entry.row.version && (needs_request || !is_exported(&object)) {
            if governs(&object) {
                findings = plain(decoding::check(&entry.row, &mut object));
            }
            let sender = Sender { user: &self.administrator, is_judged: false, is_dry_run: false };
            let live = find(registry, Meta::of(&object).namespace(), Meta::of(&object).name()).await?;
            let mode = self.mode(registry, &object, context.origin);
            let answer = self.write((sender, mode), entry, &object, live.as_ref()).await?;
            findings.extend(findings::of_result(&answer));
            // If only its stand-ins are refused, the cluster has it, and updates are compared with it. Other
            // built-in kinds get fields only as they are created, as a Job gets its selector.
            if let Some((unknown, admitted)) = unknown.zip(answer.notes.object.as_ref())
                && answer.result.is_err()
                && (!entry.row.built_in || entry.row.group == "apps")
            {
                let mut others = findings.clone();
                unknown.excuse(&mut others);
                let mut admitted = admitted.clone();
                admitted.set(&["metadata", "uid"], super::STAND_IN_UID);
                admitted.set(&["metadata", "generation"], 1);
                if !has_error(&others) && self.cluster.put(registry, admitted).await.is_ok() {
                    return Ok((true, Vec::new()));
                }
            }
            let is_there = is_exported(&object) || context.source == Source::With;
            if answer.result.is_ok() && context.source == Source::With {
                self.keep_status(registry, &object).await?;
            }
            if answer.result.is_ok() || governs(&object) || !is_there {
                return Ok((answer.result.is_ok(), findings));
            }
        }
        Ok(match self.cluster.put(registry, object).await {
            Ok(()) => (true, Vec::new()),
            Err(status) => (false, plain(findings::of_status(Rule::Validation, "", &status))),
        })
    }

    /// Gives a stored object the status of its document, which a create ignores.
    async fn keep_status(&self, registry: &Registry, object: &Value) -> Result<(), Status> {
        let status = object.get("status").filter(|status| status.as_object().is_some_and(|status| !status.is_empty()));
        let Some(status) = status.filter(|_| Stage::of(object) != Stage::Definitions) else { return Ok(()) };
        if let Some(mut stored) = find(registry, Meta::of(object).namespace(), Meta::of(object).name()).await? {
            stored.set(&["status"], status.clone());
            // A status that cannot be read is left out.
            let _ = self.cluster.put(registry, stored).await;
        }
        Ok(())
    }

    /// Deals with an invalid object that would govern others. If it is of an earlier release, the cluster refused it too.
    async fn not_loaded(&mut self, context: &Context, findings: Vec<Found>) -> Result<(), Status> {
        if context.source == Source::Against {
            return Ok(());
        }
        self.add_gap(&context.value, context.origin).await?;
        if let (Source::With, Some(origin)) = (context.source, context.origin) {
            let outcome = self.outcome(origin, &context.value, findings);
            self.outcomes.push(outcome);
        }
        Ok(())
    }
}
