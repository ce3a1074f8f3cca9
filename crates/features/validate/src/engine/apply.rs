//! Applies one document as its tool does, and collects all that is wrong with it.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::json,
    meta::{Meta, Status, kind_of},
};
use auth::User;
use bytes::Bytes;
use generic_server::table::TableEntry;
use registry::{Registry, resource::Resource};

use super::{
    Session,
    cause::{Found, plain},
    cluster::{Answer, Sender, find, key},
    collector::Notes,
    context::LAST_APPLIED,
    decoding,
    definitions::without_webhook,
    doubts::{self, Doubt},
    findings::{self, error, unchecked, warning},
    merge,
    order::{RBAC, Stage, defined_kind},
    owners::{self, Lifetime},
    quotas,
    unknown::{Unknown, fit_types},
};
use crate::{
    document::ApplyMode,
    outcome::{Finding, Origin, Rule},
};

/// The metadata that a server sets, and that a document has if it was read from a cluster.
const SERVER_SET: [&str; 6] =
    ["uid", "resourceVersion", "creationTimestamp", "generation", "managedFields", "selfLink"];

/// The size that an object's annotations may have together, in bytes.
const ANNOTATIONS_SIZE: usize = 256 << 10;

/// The size in bytes up to which an object is taken to fit into the store.
const SMALL: usize = 16 << 10;

/// What has become of a document.
#[derive(Default)]
pub(super) struct Applied {
    pub(super) findings: Vec<Found>,
    /// What it breaks in other objects, without being wrong itself.
    pub(super) breaks: Vec<Finding>,
    /// The object after defaults and mutations, if it could be decoded.
    pub(super) admitted: Option<Value>,
    /// The object that it replaces.
    pub(super) old: Option<Value>,
    /// The server's response, if it accepted the document.
    pub(super) stored: Option<Bytes>,
    /// Whether it was judged as new beside the object of its name, which holds its ports and its share of quotas.
    pub(super) is_repeat: bool,
}

/// Gives an object the default namespace if it needs one, and removes one that it cannot have, as kubectl does.
pub(super) fn place(row: &Resource, object: &mut Value, default: &str) {
    if !row.namespaced {
        object.remove_at(&["metadata", "namespace"]);
    } else if Meta::of(object).namespace().is_empty() {
        object.set(&["metadata", "namespace"], default);
    }
}

/// Returns an object without the metadata that differs from one cluster to the next.
pub(super) fn without_server_metadata(mut object: Value) -> Value {
    for field in SERVER_SET {
        object.remove_at(&["metadata", field]);
    }
    object
}

impl Session<'_> {
    /// Applies a document of a served kind.
    pub(super) async fn apply(
        &mut self,
        entry: &TableEntry,
        object: &mut Value,
        (origin, stage): (Origin, Stage),
    ) -> Result<Applied, Status> {
        let row = &entry.row;
        if !row.built_in && self.unknown.contains_key(&origin) {
            fit_types(&row.schema, object);
        }
        let mut findings = plain(decoding::check(row, object));
        let unplaced = self.check_namespace(row, object, origin);
        place(row, object, &self.options.namespace);
        let Some(registry) = &entry.registry else {
            findings.push(
                unchecked(Rule::Kind, format!("a {} is not stored, and was only decoded", row.kind), None).into(),
            );
            return Ok(Applied { findings, ..Applied::default() });
        };
        let key = key(registry, object);
        let is_second = self.seen.contains_key(&key);
        let duplicate = self.duplicate(key, object, origin);
        let mut sent = object.clone();
        // Such an object is judged as a new one, and not stored.
        let is_apart = !self.prepare(row, &mut sent, &mut findings).await? || self.services.replaces_stand_in(&sent);
        let old = find(registry, Meta::of(&sent).namespace(), Meta::of(&sent).name()).await?.filter(|_| !is_apart);
        let is_renewed = old.is_some() && self.is_renewed(&sent, origin, stage);
        let is_repeat = is_renewed || is_second;
        let (is_apart, old) = (is_apart || is_repeat, old.filter(|_| !is_repeat));
        let mode = self.mode(registry, &sent, Some(origin));
        // A server-side apply would find the object that exists, and stops at an unknown field.
        let sent_as = if is_apart || !findings.is_empty() { ApplyMode::ClientSide } else { mode };
        findings.extend(plain(duplicate.into_iter().chain(unplaced)));
        let is_definition = Stage::of(&sent) == Stage::Definitions;
        let existing = if is_definition && old.is_some() { self.existing(&sent).await? } else { Vec::new() };

        let is_dry_run = is_apart || stage >= Stage::Others && !self.is_worth_storing(row, &sent).await?;
        let (answer, mut found) = self.submit(entry, &sent, old.as_ref(), sent_as, is_dry_run).await?;
        found.extend(self.review_invalid(&self.user, row, &answer.notes, old.as_ref()).await);
        found.retain(|finding| !decoding::is_consequence(finding, &findings));
        for finding in
            found.iter_mut().filter(|finding| matches!(sent_as, ApplyMode::ServerSide(_)) && finding.is_null())
        {
            finding.message.push_str("; a server-side apply, as by Flux or Helm 4, does not drop an empty field");
        }
        if let Some(update) = old.as_ref().zip(answer.notes.object.as_ref()) {
            self.mark_known_changes(row, origin, update, &mut found);
        }
        doubts::of_webhooks(&mut found);
        findings.extend(found);
        findings.extend(plain(self.limitations(row, registry, &sent, mode)));
        let (stored, admitted, mut breaks) = (answer.result.ok(), answer.notes.object, Vec::new());
        if let Some(admitted) = admitted.as_ref().filter(|_| stored.is_some() && !is_apart) {
            self.controllers.notice(admitted);
            if is_definition {
                let change = old.as_ref().and_then(|old| self.change(old, admitted));
                findings.extend(plain(self.define(admitted).await?));
                if old.as_ref().is_some_and(|old| old.at(&["spec", "versions"]) != admitted.at(&["spec", "versions"])) {
                    self.changed.insert(defined_kind(admitted), origin);
                }
                breaks = self.no_longer_accepted(admitted, change.as_ref(), existing);
            } else if old.is_some() {
                findings.extend(self.ratcheted(row, admitted));
            }
        }
        Ok(Applied { findings, breaks, admitted, old, stored, is_repeat })
    }

    /// Marks the refused changes to known values. Such an error quotes all of an immutable section, stand-ins included.
    fn mark_known_changes(&self, row: &Resource, origin: Origin, (old, new): (&Value, &Value), findings: &mut [Found]) {
        let Some(unknown) = self.unknown.get(&origin).filter(|_| row.built_in && !findings.is_empty()) else { return };
        let as_new = self.errors_as_new(row, new);
        for found in findings.iter_mut().filter(|found| Unknown::is_refused_by(found)) {
            found.is_certain = as_new.iter().all(|error| error.field != found.field)
                && unknown.has_known_change(&found.field, old, new);
        }
    }

    /// Returns an error if an object needs a namespace that its tool does not give it.
    fn check_namespace(&self, row: &Resource, object: &Value, origin: Origin) -> Option<Finding> {
        let is_missing =
            self.delivery(Some(origin))?.needs_namespace && row.namespaced && Meta::of(object).namespace().is_empty();
        // The scope of a kind from a JSON schema is a guess.
        let is_certain = is_missing && !self.from_schemas.contains_key(&kind_of(object).group_kind());
        let message = "Flux has no default namespace; set one here, in a kustomization or as targetNamespace";
        is_certain.then(|| error(Rule::Render, "metadata.namespace", message))
    }

    /// Returns whether a document is judged as a new object although there is one. What governs others is always updated.
    fn is_renewed(&self, object: &Value, origin: Origin, stage: Stage) -> bool {
        let (is_forced, mode) =
            self.delivery(Some(origin)).map_or((false, None), |delivery| (delivery.is_forced, delivery.mode));
        (stage == Stage::RoleBindings || stage >= Stage::Classes)
            && (is_forced || owners::is_recreated(object, mode) || owners::is_created_only(object))
    }

    /// Returns how an object is sent.
    pub(super) fn mode(&self, registry: &Registry, object: &Value, origin: Option<Origin>) -> ApplyMode {
        let known = self.options.apply_mode.or_else(|| self.delivery(origin)?.mode).or_else(|| owners::mode_of(object));
        known.or_else(|| self.earlier.get(&key(registry, object))?.mode).unwrap_or(ApplyMode::ClientSide)
    }

    /// Returns whether it makes a difference to store an object that governs no other.
    async fn is_worth_storing(&self, row: &Resource, object: &Value) -> Result<bool, Status> {
        // Admission and the allocators read these.
        let is_read = ["Service", "PersistentVolumeClaim", "IPAddress", "PodGroup"].contains(&row.kind.as_str());
        // Only the store refuses an object for its size, which defaults and mutations may multiply.
        let is_large = json::is_longer_than(object, SMALL);
        let is_counted = row.namespaced && quotas::exist(&self.cluster, Meta::of(object).namespace()).await?;
        Ok(is_read || is_large || is_counted || self.options.keeps_objects)
    }

    /// Notes the object that a document describes, and returns an error if an earlier one has. Hooks may take turns.
    pub(super) fn duplicate(&mut self, key: String, object: &Value, origin: Origin) -> Option<Finding> {
        let name = Some(Meta::of(object).name()).filter(|name| !name.is_empty())?;
        let lifetime = Lifetime::of(object, self.delivery(Some(origin)).and_then(|delivery| delivery.mode));
        let seen = self.seen.entry(key).or_insert((origin, lifetime));
        let (first, earlier) = *seen;
        if lifetime > earlier {
            *seen = (origin, lifetime);
        }
        let message = format!("duplicate object: another document describes the {} {name:?}", kind_of(object).kind);
        (first != origin && lifetime.overlaps(earlier))
            .then(|| Finding { related: Some(first), ..error(Rule::DuplicateObject, "metadata.name", message) })
    }

    /// Brings about what a cluster would have for an object, and names it if the server would. Returns `false` if its
    /// namespace cannot exist; it is then moved to another, where it must not be stored.
    async fn prepare(&mut self, row: &Resource, object: &mut Value, findings: &mut Vec<Found>) -> Result<bool, Status> {
        let meta = Meta::of(object);
        if meta.name().is_empty() && !meta.generate_name().is_empty() {
            let message = "kubectl apply cannot use a generated name; this is checked as by kubectl create";
            findings.push(warning(Rule::Warning, "metadata.generateName", message).into());
            self.generated += 1;
            let name = super::generated_name(meta.generate_name(), self.generated);
            object.set(&["metadata", "name"], name);
        }
        let mut is_placed = true;
        if row.namespaced {
            if let Err(status) = self.controllers.assume(&self.cluster, Meta::of(object).namespace()).await {
                let causes = findings::of_status(Rule::Validation, "", &status).into_iter();
                findings.extend(plain(causes.map(|cause| Finding { field: "metadata.namespace".to_owned(), ..cause })));
                object.set(&["metadata", "namespace"], "default");
                is_placed = false;
            }
            self.controllers.furnish(&self.cluster, Meta::of(object).namespace()).await?;
            self.controllers.count_quotas(&self.cluster).await?;
        }
        // Aggregating after each role would take quadratic time, so roles are judged by the rules from before the first.
        if self.options.user.is_some() && (row.kind != "ClusterRole" || !std::mem::replace(&mut self.has_roles, true)) {
            self.controllers.aggregate_roles(&self.cluster).await?;
        }
        self.services.prepare(&self.cluster, object).await?;
        Ok(is_placed)
    }

    /// Sends the requests of an apply as the user. If one is not allowed, the administrator finds what else is wrong.
    async fn submit(
        &self,
        entry: &TableEntry,
        object: &Value,
        old: Option<&Value>,
        mode: ApplyMode,
        is_dry_run: bool,
    ) -> Result<(Answer, Vec<Found>), Status> {
        let (row, mut findings) = (&entry.row, Vec::new());
        if self.options.user.is_some()
            && Meta::of(object).generate_name().is_empty()
            && !Meta::of(object).name().is_empty()
            && let Err(status) = self.cluster.may_get(&self.user, row, object).await
        {
            findings.push(Found::from(error(Rule::Authorization, "", status.message)));
        }
        let offline = without_webhook(object);
        let mut sender = Sender { user: &self.user, is_judged: true, is_dry_run: is_dry_run || offline.is_some() };
        let mut answer = self.write((sender, mode), entry, object, old).await?;
        let mut found = findings::of_answer(row, &answer);
        if self.options.user.is_some() && found.iter().any(|finding| finding.rule == Rule::Authorization) {
            findings.extend(found.into_iter().filter(|finding| finding.rule == Rule::Authorization));
            // A binding that the user may not make must not allow the documents after it.
            let is_binding = row.group == RBAC && row.kind.ends_with("Binding");
            sender = Sender { user: &self.administrator, is_dry_run: sender.is_dry_run || is_binding, ..sender };
            answer = self.write((sender, mode), entry, object, old).await?;
            found = findings::of_answer(row, &answer);
        }
        findings.extend(found);
        if let Some(offline) = offline.filter(|_| answer.result.is_ok()) {
            let sender = Sender { user: &self.administrator, is_judged: false, is_dry_run };
            findings.extend(findings::of_result(&self.write((sender, mode), entry, &offline, old).await?));
        }
        Ok((answer, findings))
    }

    /// Sends an object as its tool would.
    pub(super) async fn write(
        &self,
        (sender, mode): (Sender<'_>, ApplyMode),
        entry: &TableEntry,
        object: &Value,
        live: Option<&Value>,
    ) -> Result<Answer, Status> {
        let ApplyMode::ServerSide(manager) = mode else { return self.merge((sender, mode), entry, object, live).await };
        let answer = self.cluster.apply(sender, &entry.row, &without_server_metadata(object.clone()), manager).await;
        if answer.notes.object.is_some() || answer.result.as_ref().is_err_and(|status| status.code == 403) {
            return Ok(answer);
        }
        // It could not be merged. Validation names the fields, if it objects too.
        let merged = self.merge((Sender { is_dry_run: true, ..sender }, mode), entry, object, live).await?;
        Ok(if findings::of_result(&merged).is_empty() { Answer { result: answer.result, ..merged } } else { merged })
    }

    /// Creates an object, or patches the one that is `live`.
    async fn merge(
        &self,
        (sender, mode): (Sender<'_>, ApplyMode),
        entry: &TableEntry,
        object: &Value,
        live: Option<&Value>,
    ) -> Result<Answer, Status> {
        let (row, object) = (&entry.row, without_server_metadata(object.clone()));
        let Some((live, registry)) = live.zip(entry.registry.as_ref()) else {
            return Ok(self.cluster.create(sender, row, &merge::without_nulls(&object)).await);
        };
        let live = registry.value_as(row, live.clone()).await?;
        let earlier = self.earlier.get(&key(registry, &object)).filter(|earlier| earlier.refusal.is_none());
        let last = without_server_metadata(earlier.map(|earlier| earlier.applied.clone()).unwrap_or_default());
        let patch = match mode {
            ApplyMode::Helm if !row.built_in => merge::difference(&last, &object),
            _ => merge::patch(row.built_in.then(|| &*row.schema), &last, &object, &live),
        };
        Ok(self.cluster.patch(sender, row, &object, &patch).await)
    }

    /// Returns what admission says to an object that validation has kept from it.
    pub(super) async fn review_invalid(
        &self,
        user: &Arc<User>,
        row: &Resource,
        notes: &Notes,
        old: Option<&Value>,
    ) -> Vec<Found> {
        let Some(object) = notes.object.as_ref().filter(|_| !notes.is_complete) else { return Vec::new() };
        let mut found = findings::of_notes(row, &self.cluster.collector.review(user, row, object, old).await);
        Doubt::InvalidObject.apply(&mut found);
        found
    }

    /// Returns what was not checked about an object, and what only kubectl would refuse.
    fn limitations(&self, row: &Resource, registry: &Registry, object: &Value, mode: ApplyMode) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.conversion(row));
        if let Some(earlier) = self.earlier.get(&key(registry, object))
            && let Some(refusal) = &earlier.refusal
        {
            let message = format!("not compared with the earlier document, which is invalid: {refusal}");
            findings.push(unchecked(Rule::Validation, message, earlier.origin));
        }
        if mode == ApplyMode::ClientSide && json::is_longer_than(object, ANNOTATIONS_SIZE) {
            let message = format!("too large for the annotation {LAST_APPLIED}; use kubectl apply --server-side");
            findings.push(warning(Rule::Warning, "", message));
        }
        findings
    }
}
