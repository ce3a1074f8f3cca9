//! Deletes objects: immediately, after a grace period, or when the last finalizer is removed.

mod deleted_kinds;

use std::pin::pin;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{TimeForm, Timestamp, status::Status},
};
use audit::Layer;
use bytes::Bytes;

use super::{
    Previous, Registry, VersionForm, Write,
    backend::{Put, Subject},
    guaranteed_update::{Attempt, Current, GuaranteedUpdate, State},
    metadata,
};
use crate::{
    admission::{Attributes, Operation, OperationOptions},
    options::{DeleteOptions, Propagation},
};

/// The outcome of a delete.
#[derive(Clone, Debug)]
pub enum Deleted {
    /// The object was removed. Holds its last state, in the storage version, with the revision of the removal if that
    /// is known.
    Gone(Bytes),
    /// The object remains until its finalizers or grace period finish. Holds its current state.
    Marked(Bytes),
    /// The object was unreadable and has been removed.
    Unread,
}

impl Deleted {
    /// Returns the object's JSON, which is empty if it was unreadable.
    pub fn json(&self) -> &[u8] {
        match self {
            Deleted::Gone(bytes) | Deleted::Marked(bytes) => bytes,
            Deleted::Unread => &[],
        }
    }
}

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// Returns a terminating object's grace period, if positive.
fn running_grace(object: &Value) -> Option<i64> {
    let grace = object.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64);
    grace.filter(|seconds| *seconds > 0 && metadata::is_deleting(object))
}

/// Returns the requested grace period. A negative value means one second.
fn asked_grace(options: &DeleteOptions) -> Option<i64> {
    options.grace_period_seconds.map(|seconds| if seconds < 0 { 1 } else { seconds })
}

/// Returns when a deletion with this grace period is due, and the period to record.
///
/// A shorter period counts from the first request. If it has already passed, the deletion is due now, and stays graceful
/// with a period of one second.
fn due(object: &Value, grace: i64, now: Timestamp) -> (Timestamp, i64) {
    let began = running_grace(object).and_then(|before| {
        let end = Timestamp::parse(metadata::text(object, "deletionTimestamp"), TimeForm::Seconds).ok()?;
        // A clamped time does not tell when the period began.
        (end < Timestamp::MAX.truncated()).then(|| end.plus_seconds(-before))
    });
    match began.unwrap_or(now).plus_seconds(grace) {
        due if due < now => (now, grace.min(1)),
        due => (due, grace),
    }
}

impl Registry {
    /// Deletes the object `name`.
    #[boxed::future]
    pub async fn delete(&self, write: &mut Write<'_>, name: &str, options: &DeleteOptions) -> Result<Deleted, Status> {
        let namespace = write.namespace;
        self.delete_with(namespace, name, options, Some((write, name))).await
    }

    /// Deletes the object `name` as part of a collection, so admission sees no name.
    #[boxed::future]
    pub async fn delete_item(
        &self,
        write: &mut Write<'_>,
        name: &str,
        options: &DeleteOptions,
    ) -> Result<Deleted, Status> {
        let namespace = write.namespace;
        self.delete_with(namespace, name, options, Some((write, ""))).await
    }

    /// Deletes the object `name` without admission, which already ran on the document that triggered the delete.
    #[boxed::future]
    pub async fn delete_admitted(
        &self,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
    ) -> Result<Deleted, Status> {
        self.delete_with(namespace, name, options, None).await
    }

    async fn delete_with(
        &self,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
        mut admit: Option<(&mut Write<'_>, &str)>,
    ) -> Result<Deleted, Status> {
        let key = self.key(namespace, name);
        let mut update = GuaranteedUpdate::begin_latest(self, (&key, name), "delete").await?;
        let warned = admit.as_ref().map_or(0, |(write, _)| write.warnings.len());
        loop {
            if let Some((write, _)) = &mut admit {
                write.warnings.truncate(warned); // keep only the last attempt's warnings
            }
            let admit = admit.as_mut().map(|(write, asked_name)| (&mut **write, *asked_name));
            let attempt = self.attempt_delete((&key, name), update.state(), options, admit).await;
            if let Some(deleted) = update.finish_or_refresh(attempt).await? {
                return Ok(deleted);
            }
        }
    }

    async fn attempt_delete(
        &self,
        (key, name): (&str, &str),
        state: &State,
        options: &DeleteOptions,
        admit: Option<(&mut Write<'_>, &str)>,
    ) -> Result<Attempt<Deleted>, Status> {
        let entry = state.entry.as_ref().ok_or_else(|| self.not_found(name))?;
        let found = entry.object().ok_or_else(|| self.unreadable(entry))?;
        // An object that cannot be converted to the request version cannot be deleted through it.
        let version = admit.as_ref().and_then(|(write, _)| VersionForm::of(write.row, self));
        let in_version = match version.filter(VersionForm::is_remote) {
            Some(version) => Some(self.decode(&self.reconvert(&version, found).await?)?),
            None => None,
        };
        let audit = admit.as_ref().map_or(audit::OFF, |(write, _)| write.audit);
        let begun = audit.clock();
        let bytes = found.json();
        let (object, revision) = (self.decode(&bytes)?, found.revision());
        audit.took_since(Layer::Decode, begun);
        self.check_preconditions(name, &object, options)?;
        if self.is_redundant(&object, options) {
            return self.state_after(&object, revision).map(Deleted::Marked).map(Attempt::Done);
        }
        if let Some((write, asked_name)) = admit {
            let old = in_version.as_ref().unwrap_or(&object);
            self.admit_delete(write, asked_name, Previous { shown: old, stored: &object }, options).await?;
        }
        let current = Current { value: object, bytes, revision, is_latest: state.is_latest };
        audit.timed(Layer::Storage, self.delete_once((key, name), current, options)).await
    }

    /// Returns whether the object is already terminating and this request does not speed that up. The propagation
    /// policy is then fixed, and admission is skipped.
    fn is_redundant(&self, object: &Value, options: &DeleteOptions) -> bool {
        let strategy = &self.row.strategy;
        if strategy.traits().marks_deletion {
            return metadata::is_deleting(object) && !(strategy.traits().may_finish_deletion)(object);
        }
        let running = running_grace(object)
            .filter(|_| (strategy.traits().grace_period)(object, options.grace_period_seconds).is_some());
        running.is_some_and(|running| asked_grace(options).is_none_or(|asked| asked >= running))
    }

    /// Returns the grace period of this delete, or `None` if it is not graceful. The kind decides only for the first
    /// one: a later delete may shorten a period in progress, and is not graceful once that is zero.
    fn grace(&self, object: &Value, options: &DeleteOptions) -> Option<i64> {
        let given = (self.row.strategy.traits().grace_period)(object, options.grace_period_seconds)?;
        if metadata::is_deleting(object) { running_grace(object).and(asked_grace(options)) } else { Some(given) }
    }

    /// Runs admission on the current object, which may since have become one that must not be deleted.
    async fn admit_delete(
        &self,
        write: &mut Write<'_>,
        asked_name: &str,
        Previous { shown: old, stored }: Previous<'_>,
        options: &DeleteOptions,
    ) -> Result<(), Status> {
        // For a delete by name, admission sees the effective grace period, and the uid of an object that marks itself.
        let mut shown = options.clone();
        if !asked_name.is_empty() {
            let traits = self.row.strategy.traits();
            if traits.marks_deletion {
                shown.uid = Some(Str::from(metadata::text(old, "uid")));
            }
            if !traits.marks_deletion || metadata::is_deleting(old) {
                shown.grace_period_seconds = self.grace(old, options).or(asked_grace(options));
            }
        }
        let attributes = Attributes {
            dry_run: options.dry_run,
            options: OperationOptions::Delete(&shown),
            ..write
                .attributes(Operation::Delete, asked_name, Some(old))
                .with_whole_objects(self.whole_objects(write.row, Some(stored)))
        };
        self.admission.mutate(&attributes, &mut Value::Null, write.warnings).await?;
        self.admission.validate(&attributes, &Value::Null, write.warnings).await
    }

    /// Rejects with 409 unless the object meets the options' preconditions.
    pub fn check_preconditions(&self, name: &str, object: &Value, options: &DeleteOptions) -> Result<(), Status> {
        let kind = apimachinery::meta::gvk::GroupResource::new(self.row.group.clone(), self.row.kind.clone());
        let failed = || match self.row.kind.as_str() {
            "CustomResourceDefinition" if Change::CRDPreconditionInLowerCase.applies() => "precondition failed",
            _ => "Precondition failed",
        };
        if let Some(uid) = &options.uid {
            let found = metadata::text(object, "uid");
            if uid != found {
                if self.row.strategy.traits().marks_deletion {
                    let why = format!("{}: UID in precondition: {uid}, UID in object meta: {found}", failed());
                    return Err(Status::conflict(&self.group_resource(), name, why));
                }
                let why = format!(
                    "the UID in the precondition ({uid}) does not match the UID in record ({found}). The object might have \
                     been deleted and then recreated"
                );
                return Err(Status::conflict(&kind, name, why));
            }
        }
        if let Some(version) = &options.resource_version {
            let found = metadata::text(object, "resourceVersion");
            if version != found {
                if self.row.strategy.traits().marks_deletion {
                    let why = format!(
                        "{}: ResourceVersion in precondition: {version}, ResourceVersion in object meta: {found}",
                        failed()
                    );
                    return Err(Status::conflict(&self.group_resource(), name, why));
                }
                let why = format!(
                    "the ResourceVersion in the precondition ({version}) does not match the ResourceVersion in record \
                     ({found}). The object might have been modified"
                );
                return Err(Status::conflict(&kind, name, why));
            }
        }
        Ok(())
    }

    async fn delete_once(
        &self,
        (key, name): (&str, &str),
        current: Current,
        options: &DeleteOptions,
    ) -> Result<Attempt<Deleted>, Status> {
        let (strategy, object, revision) = (&self.row.strategy, current.value.clone(), current.revision);
        let grace = self.grace(&object, options);
        let mut marked = object.clone();
        let begins = strategy.traits().marks_deletion && !metadata::is_deleting(&object);
        if begins {
            let now = Str::from(Timestamp::now().text(TimeForm::Seconds));
            metadata::metadata_mut(&mut marked).insert("deletionTimestamp", now);
            (strategy.traits().mark_deletion)(&mut marked);
            if self.row.group.is_empty() && self.row.plural == "namespaces" {
                // Only for a namespace, the legacy option asks for the foreground.
                let legacy = (options.orphan_dependents == Some(false)).then_some(Propagation::Foreground);
                let propagation = options.propagation.or(legacy);
                self.set_finalizers(&mut marked, &DeleteOptions { propagation, ..options.clone() });
            }
        } else {
            self.set_finalizers(&mut marked, options);
        }
        let waits = metadata::has_finalizers(&marked) || !(strategy.traits().may_finish_deletion)(&marked);
        if begins || waits || grace.is_some_and(|seconds| seconds > 0) {
            if !begins {
                self.mark(&mut marked, grace.unwrap_or(0));
            }
            if self.row.is_of_crd() {
                return self.mark_custom(Subject { key, name, verb: "delete" }, marked, &current, options).await;
            }
            if options.dry_run || metadata::unchanged(&marked, &object) {
                return self.state_after(&marked, revision).map(Deleted::Marked).map(Attempt::Done);
            }
            return Ok(match self.write_mark((key, name), &marked, revision).await? {
                Attempt::Done(revision) => Attempt::Done(Deleted::Marked(self.state_after(&marked, revision)?)),
                Attempt::Conflict(found) => Attempt::Conflict(found),
                Attempt::Failed(why, status) => Attempt::Failed(why, status),
            });
        }
        // Kinds with a grace period are marked even if it is zero, so watchers see the mark before the removal.
        let before = self.form.encode(&object);
        let mut object = object;
        if grace.is_some() {
            object = marked;
            self.mark(&mut object, 0);
        }
        if options.dry_run {
            return self.state_after(&object, revision).map(Deleted::Gone).map(Attempt::Done);
        }
        let is_marked = self.form.encode(&object) == before;
        self.remove((key, name), &object, (revision, is_marked)).await
    }

    /// Writes a marked custom resource in the storage version. Migrations rely on that of every write.
    ///
    /// Differs: upstream converts it through the request's version, and so erases the fields that this version lacks.
    #[boxed::future]
    async fn mark_custom(
        &self,
        subject: Subject<'_>,
        marked: Value,
        current: &Current,
        options: &DeleteOptions,
    ) -> Result<Attempt<Deleted>, Status> {
        let row = self.versions().iter().find(|row| marked.str_at(&["apiVersion"]) == Some(&row.api_version()));
        let (stored, read) = self.to_be_stored(row.unwrap_or(&self.row), marked).await?;
        let is_same = metadata::unchanged(&read, &current.value);
        if options.dry_run || is_same && self.backend.holds(self, subject, current, &stored).await? {
            return self.state_after(&read, current.revision).map(Deleted::Marked).map(Attempt::Done);
        }
        let span = self.update_span(subject.key);
        let put = self.backend.put(self, subject, Put::replacing(current.revision, stored));
        span.within(pin!(put)).await?.try_map(|done| self.state_after(&read, done.revision).map(Deleted::Marked))
    }

    /// Removes the object, first marking it for deletion unless `is_marked`.
    async fn remove(
        &self,
        (key, name): (&str, &str),
        object: &Value,
        (mut revision, is_marked): (u64, bool),
    ) -> Result<Attempt<Deleted>, Status> {
        if !is_marked {
            match self.write_mark((key, name), object, revision).await? {
                Attempt::Done(marked) => revision = marked,
                Attempt::Conflict(found) => return Ok(Attempt::Conflict(found)),
                Attempt::Failed(why, status) => return Ok(Attempt::Failed(why, status)),
            }
        }
        match self.backend.delete(self, Subject { key, name, verb: "delete" }, revision).await? {
            Attempt::Done(removed) => {
                revision = removed;
                self.release(object).await;
            }
            // Once the object is marked, the component responsible for it may remove it first.
            Attempt::Conflict(None) if !is_marked => {
                if self.settings.features.enabled(Change::VersionsInOutcomes) {
                    return Ok(Attempt::Done(Deleted::Gone(self.state_without_version(object))));
                }
            }
            Attempt::Conflict(found) => return Ok(Attempt::Conflict(found)),
            Attempt::Failed(why, status) => return Ok(Attempt::Failed(why, status)),
        }
        self.state_after(object, revision).map(Deleted::Gone).map(Attempt::Done)
    }

    /// Writes an object marked for deletion and returns the revision.
    async fn write_mark(&self, (key, name): (&str, &str), marked: &Value, at: u64) -> Result<Attempt<u64>, Status> {
        let (span, stored) = (self.update_span(key), self.form.encode_normalized(&mut marked.clone()));
        let put = self.backend.put(self, Subject { key, name, verb: "delete" }, Put::replacing(at, stored));
        span.within(pin!(put)).await?.try_map(|committed| Ok(committed.revision))
    }

    /// Encodes an object as it is, or would be, at a revision.
    fn state_after(&self, object: &Value, revision: u64) -> Result<Bytes, Status> {
        self.form.with_revision(&self.form.encode(object), revision).map_err(|e| Status::internal_error(e.0))
    }

    /// Encodes the last state of an object that another request has removed first, at a revision that is not known.
    pub(super) fn state_without_version(&self, object: &Value) -> Bytes {
        let mut object = object.clone();
        object.remove_at(&["metadata", "resourceVersion"]);
        self.form.encode_unstored(&object)
    }

    /// Adds and removes the finalizers that pass the propagation policy to the garbage collector.
    fn set_finalizers(&self, object: &mut Value, options: &DeleteOptions) {
        if !self.settings.collects_garbage {
            return; // nothing would remove them
        }
        let present = |name: &str| {
            let finalizers = object.at(&["metadata", "finalizers"]).and_then(Value::as_array).unwrap_or(&[]);
            finalizers.iter().any(|f| f.as_str() == Some(name))
        };
        let asked = match (options.propagation, options.orphan_dependents) {
            _ if !self.row.strategy.traits().may_have_dependents => Some(Propagation::Background),
            (Some(propagation), _) => Some(propagation),
            (None, Some(true)) => Some(Propagation::Orphan),
            (None, Some(false)) => Some(Propagation::Background),
            (None, None) => None,
        };
        let (orphan, foreground) = match asked {
            Some(propagation) => (propagation == Propagation::Orphan, propagation == Propagation::Foreground),
            None if present(ORPHAN) || present(FOREGROUND) => (present(ORPHAN), present(FOREGROUND)),
            None => (self.row.strategy.traits().orphans_by_default, false),
        };
        if (orphan, foreground) == (present(ORPHAN), present(FOREGROUND)) {
            return;
        }
        let finalizers = object.at(&["metadata", "finalizers"]).and_then(Value::as_array).unwrap_or(&[]);
        let mut finalizers: Vec<Value> =
            finalizers.iter().filter(|f| !matches!(f.as_str(), Some(ORPHAN | FOREGROUND))).cloned().collect();
        if orphan {
            finalizers.push(ORPHAN.into());
        }
        if foreground {
            finalizers.push(FOREGROUND.into());
        }
        if finalizers.is_empty() {
            object.remove_at(&["metadata", "finalizers"]);
        } else {
            object.set(&["metadata", "finalizers"], finalizers);
        }
    }

    /// Marks an object as being deleted. A second delete may shorten the grace period, never lengthen it.
    fn mark(&self, object: &mut Value, grace: i64) {
        let now = Timestamp::now();
        let before = object.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64);
        if metadata::is_deleting(object) && before.is_none_or(|before| grace >= before) {
            if before.is_none() {
                metadata::metadata_mut(object).insert("deletionGracePeriodSeconds", 0); // marked by its own rule
            }
            return;
        }
        let generation = metadata::generation(object);
        let (due, grace) = due(object, grace, now);
        let at = Str::from(due.text(TimeForm::Seconds));
        let counted = !metadata::is_deleting(object);
        let metadata = metadata::metadata_mut(object);
        metadata.insert("deletionTimestamp", at);
        metadata.insert("deletionGracePeriodSeconds", grace);
        if generation > 0 && counted {
            metadata.insert("generation", generation.saturating_add(1));
        }
        (self.row.strategy.traits().mark_deletion)(object);
    }
}
