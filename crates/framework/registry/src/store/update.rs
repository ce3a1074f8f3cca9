//! Updates objects: read, modify, validate, compare-and-swap, and retry on conflict.

mod change;
mod validation;

use std::pin::pin;

use apimachinery::{
    Value, compatibility,
    fields::items,
    meta::{field_error::FieldError, gvk::GroupKind, status::Status},
    patch::apply::Compared,
    request::Verb,
    schema::{self, Notation, NotationReader},
};
use audit::{Layer, Party};
use bytes::Bytes;
use storage::growth::{Demand, Purpose};
use traces::Span;

pub use self::change::{Change, Replace, ReplaceOrCreate};
use super::{
    Previous, Registry, Write, Written, as_sent,
    backend::{Put, Subject},
    budgets::Addition,
    guaranteed_update::{Attempt, Current, GuaranteedUpdate, State, is_too_large},
    hidden_fields,
    lossy::LossyVersion,
    metadata,
    reserve::HeldReservation,
    versions::VersionForm,
};
use crate::{
    admission::Operation,
    decode::deletion::{DELETION_TIME, MalformedDeletion, zero_time_error},
    resource::Resource,
    store::{field_manager, timestamp_comparison::keep_times_timed},
};

/// Records who has caused a change's error, and returns it.
fn attributed(error: Status, change: &dyn Change, write: &Write<'_>) -> Status {
    if change.is_client_error() { write.audit.client_error(error) } else { error }
}

/// An update of one object, across all its attempts.
struct Update<'a> {
    key: &'a str,
    name: &'a str,
    change: &'a dyn Change,
    /// Whether the object is too large with its managedFields.
    forgets_managers: bool,
}

impl Registry {
    /// Updates the object `name`, reapplying the change to each newer state until it is written or rejected.
    #[boxed::future]
    pub async fn update(&self, write: &mut Write<'_>, name: &str, change: &dyn Change) -> Result<Written, Status> {
        let key = self.key(write.namespace, name);
        let place = (key.as_str(), name);
        let mut guaranteed = match write.options.dry_run {
            true => GuaranteedUpdate::begin_latest(self, place, "update").await?,
            false => GuaranteedUpdate::begin(self, place, "update").await?,
        };
        let mut update = Update { key: &key, name, change, forgets_managers: false };
        let span = if write.options.dry_run { Span::NONE } else { self.update_span(&key) };
        span.within(pin!(self.update_until_done(write, &mut update, &mut guaranteed))).await
    }

    async fn update_until_done(
        &self,
        write: &mut Write<'_>,
        update: &mut Update<'_>,
        guaranteed: &mut GuaranteedUpdate<'_>,
    ) -> Result<Written, Status> {
        let warned = write.warnings.len();
        loop {
            write.warnings.truncate(warned); // keep only the last attempt's warnings
            write.audit.clear_blame(); // and its responsible party
            let attempt = self.attempt(write, update, guaranteed.state()).await;
            if is_too_large(&attempt) {
                write.audit.blame(Party::Client);
            }
            let may_forget = !update.forgets_managers && !update.change.tracks_fields();
            if is_too_large(&attempt) && may_forget {
                update.forgets_managers = true;
            } else if let Some(written) = guaranteed.finish_or_refresh(attempt).await? {
                return Ok(written);
            }
        }
    }

    async fn attempt(
        &self,
        write: &mut Write<'_>,
        update: &Update<'_>,
        state: &State,
    ) -> Result<Attempt<Written>, Status> {
        let begun = write.audit.clock();
        let current = self.current(state, update.change.replaces())?;
        write.audit.took_since(Layer::Decode, begun);
        match current {
            Some(current) => self.update_current(write, update, &current).await,
            None => self.create_by_update(write, update).await,
        }
    }

    async fn create_by_update(&self, write: &mut Write<'_>, update: &Update<'_>) -> Result<Attempt<Written>, Status> {
        let Update { name, change, .. } = *update;
        let applied = change.apply(None, write.warnings).await;
        let Some(object) = applied.map_err(|error| attributed(error, change, write))? else {
            return Err(self.not_found(name));
        };
        if !change.tracks_fields() {
            self.check_uid(write, name, &object, "")?;
        }
        self.create_with(write, object, Some(change), &|| change.notation()).await
    }

    /// Makes one attempt to update an existing object.
    async fn update_current(
        &self,
        write: &mut Write<'_>,
        update: &Update<'_>,
        current: &Current,
    ) -> Result<Attempt<Written>, Status> {
        let Update { name, change, .. } = *update;
        let old_versioned = self.value_in_version(write.row, current.value.clone()).await?;
        let applied = change.apply(Some(&old_versioned), write.warnings).await;
        let Some(mut new) = applied.map_err(|error| attributed(error, change, write))? else {
            return Err(self.not_found(name));
        };
        self.check_size(&new)?;
        if change.replaces() {
            metadata::note_repeated_owners(&mut new, "", write.warnings);
            // A patch cannot refer to another object, so a uid that it changes is left to validation.
            self.check_uid(write, name, &new, metadata::text(&current.value, "uid"))?;
            (self.row.strategy.traits().keep_on_replace)(&mut new, &old_versioned);
        }
        // The client has seen a newer state than the cache. Read it before admission is shown an old one.
        if !current.is_latest && metadata::asked_version(&new).is_ok_and(|asked| asked > current.revision) {
            return Err(Status::stale(&self.group_resource(), name));
        }
        self.place(write, &mut new);
        let notation = change.notation();
        if !change.tracks_fields() {
            field_manager::track(write, self, Some((&old_versioned, &notation)), &mut new).await;
            if notation.metadata(DELETION_TIME).is_some() {
                new.remove_at(&["metadata", DELETION_TIME]);
            }
        }
        let has_raw_text = schema::raw::is_in(new.str_at(&["apiVersion"]).unwrap_or_default(), &self.row.kind);
        let (mutated, patched) = {
            let attributes = write.attributes(Operation::Update, name, Some(&old_versioned));
            let whole = self.whole_objects(write.row, Some(&current.value));
            // An apply that changes no field leaves the stored object as it is.
            if let Some((whole, version)) = whole.as_ref().zip(LossyVersion::of(write.row))
                && change.tracks_fields()
                && field_manager::same_fields(&old_versioned, &new)
            {
                new = whole.replace(&new, version.to_storage(new.clone(), &current.value))?;
            }
            let attributes = attributes.with_whole_objects(whole);
            attributes.note_requested_version(change.requested_version());
            if let Some(scale) = change.scale() {
                attributes.rounds.note_scale(scale);
            }
            (self.admit(&attributes, &mut new, write.warnings).await?, attributes.rounds.take_notation())
        };
        let is_mutated = patched.is_some();
        let notation = patched.unwrap_or(notation);
        if update.forgets_managers {
            metadata::forget_managers(&mut new);
        }
        metadata::note_repeated_owners(&mut new, metadata::AFTER_ADMISSION, write.warnings);
        change.admitted(&mut new, &old_versioned)?;
        self.check_version(write.row, name, &mut new, current).map_err(|error| write.audit.client_error(error))?;
        self.keep_in_place(write, &mut new)?;
        let mut new = self.in_version_of_rules(write.row, new, mutated.as_ref()).await?;
        let old = if self.row.built_in { &current.value } else { &old_versioned };
        if has_raw_text {
            as_sent::check_raw_text(write, change, (&new, old), is_mutated);
        }
        metadata::carry_over(&mut new, old);
        let mut held = self.reserve(write, &mut new, Some(old)).await?;
        let attempt =
            self.update_reserved(write, update, (new, old), (mutated.as_ref(), &notation), current, &mut held).await;
        held.commit_or_roll_back(matches!(attempt, Ok(Attempt::Done(_)))).await;
        attempt
    }

    /// Writes the new state, which already has its reservations from the kind's pools.
    async fn update_reserved(
        &self,
        write: &mut Write<'_>,
        update: &Update<'_>,
        (mut new, old): (Value, &Value),
        (mutated, notation): (Option<&Value>, &Notation),
        current: &Current,
        held: &mut HeldReservation,
    ) -> Result<Attempt<Written>, Status> {
        let Update { key, name, change, .. } = *update;
        let subject = Subject { key, name, verb: "update" };
        self.prepare(write, &mut new, old);
        // Differs: upstream counts them in an apply too, so that the same manifest is a change each time.
        if self.row.strategy.counts_empty_values()
            && !change.tracks_fields()
            && notation.restore(&mut new.clone(), NotationReader::DeepEqual)
        {
            metadata::metadata_mut(&mut new).insert("generation", metadata::generation(old).saturating_add(1));
        }
        // Another notation of a quantity is stored, but is no change to the generation or to an immutable field.
        let aligned = if self.row.built_in { schema::align_quantities(&self.row.schema, old, &new) } else { None };
        let comparable = aligned.as_ref().unwrap_or(old);
        let mut to_store = self.note_change(write, &mut new, old, comparable);
        let with_unstored = as_sent::with_unstored_values(comparable, &new, &to_store);
        let comparable = with_unstored.as_ref().unwrap_or(comparable);
        let verb = if change.replaces() { Verb::Update } else { Verb::Patch };
        let written = (aligned.is_some() || !notation.is_empty()).then_some((notation, old));
        let deletion = MalformedDeletion::of(notation, old).filter(|_| write.subresource.is_empty());
        let undecoded = deletion.as_ref().and_then(|deletion| deletion.field_error(&new));
        let undecoded = undecoded.or_else(|| zero_time_error(notation, old).filter(|_| write.subresource.is_empty()));
        self.validate(write, verb, (&new, comparable), written, undecoded).await?;
        let mut whole = None;
        if let Some(step) = &self.complete {
            let previous = Previous { shown: old, stored: &current.value };
            to_store = step.complete(write, &to_store, Some(previous), mutated).await?;
            whole = self.show_completed(&mut new, &to_store, Some(&current.value))?;
        }
        let with_hidden = self.with_hidden_fields(write, change, (&to_store, old), &current.value)?;
        if let Some(with_hidden) = &with_hidden {
            whole = Some(hidden_fields::for_admission(&new, with_hidden, &current.value)?);
        }
        let attributes = write.attributes(Operation::Update, name, Some(old)).with_whole_objects(whole);
        attributes.note_requested_version(change.requested_version());
        self.admission.validate(&attributes, &new, write.warnings).await?;
        drop(new); // lets encoding change the final state in place
        traces::event("About to Encode", |_| {});
        deletion
            .map_or(Ok(()), |deletion| deletion.check_conversion(write.row))
            .map_err(|error| write.audit.client_error(error))?;
        // What deletes a custom resource is never stored, so the client gets it back with all of its version's fields.
        let unconverted = (metadata::is_deleting(old) && write.row.is_of_crd()).then(|| to_store.clone());
        if let Some(whole) = with_hidden
            && !self.lacks_only_defaults(write, subject, (&to_store, old), current).await?
        {
            to_store = whole;
        }
        let (stored, new) = self.to_be_stored(write.row, to_store).await?;
        traces::event("Encode succeeded", |a| a.int("len", stored.len()));
        if metadata::is_deleting(&current.value) && !metadata::has_finalizers(&new) && self.finishes_deletion(&new) {
            let finished = self.finish(write, subject, current).await?;
            return finished.try_map(|revision| {
                let bytes = match (unconverted.zip(VersionForm::of(write.row, self.lister())), revision) {
                    (Some((object, version)), _) => version.encode(&with_version(object, revision)),
                    (None, Some(revision)) => {
                        self.form.with_revision(&stored, revision).map_err(|error| Status::internal_error(error.0))?
                    }
                    (None, None) => self.state_without_version(&new),
                };
                Ok(Written { bytes, created: false })
            });
        }
        let is_release = releases(&new, &stored, current);
        let addition = Addition::Change { current, stored: &stored, is_release };
        self.check_budget_of(write, subject, addition).await?;
        let spared = write.options.dry_run
            || self.same_as_stored(&new, current, &stored)
                && self.backend.holds(self, subject, current, &stored).await?;
        if spared {
            return self.unwritten(&stored, current).map(Attempt::Done);
        }
        if !metadata::is_deleting(&current.value)
            && let Err(error) = self.backend.check_headroom(self, &stored)
        {
            return subject.attempt(self, Err(error));
        }
        held.writing();
        traces::event("Transaction prepared", |_| {});
        let put = Put { ttl: self.ttl(), ..Put::replacing(current.revision, stored.clone()) };
        let purpose = if is_release { Purpose::Deletion } else { Purpose::current() };
        let answer = write.audit.timed(Layer::Storage, purpose.of(self.backend.put(self, subject, put))).await;
        held.answered(&answer);
        answer?.try_map(|committed| {
            traces::event("Txn call completed", |_| {});
            traces::event("Transaction committed", |_| {});
            self.written(key, &stored, committed, false)
        })
    }

    /// Returns whether a write changes nothing, and its version hides only defaults that the store does not have either.
    async fn lacks_only_defaults(
        &self,
        write: &Write<'_>,
        subject: Subject<'_>,
        (new, old): (&Value, &Value),
        current: &Current,
    ) -> Result<bool, Status> {
        if !metadata::unchanged(new, old) {
            return Ok(false);
        }
        let (stored, read) = self.to_be_stored(write.row, new.clone()).await?;
        Ok(self.same_as_stored(&read, current, &stored) && self.backend.holds(self, subject, current, &stored).await?)
    }

    /// Builds the result of a write that leaves the revision unchanged.
    pub(super) fn unwritten(&self, stored: &Bytes, current: &Current) -> Result<Written, Status> {
        let bytes = self.form.with_revision(stored, current.revision).map_err(|e| Status::internal_error(e.0))?;
        Ok(Written { bytes, created: false })
    }

    /// Checks the new state's resourceVersion, and fills it in for an unconditional update.
    fn check_version(&self, served: &Resource, name: &str, new: &mut Value, current: &Current) -> Result<(), Status> {
        // The request's version can be stricter than the stored one.
        let is_optional = self.row.strategy.traits().allows_unconditional_update
            && served.strategy.traits().allows_unconditional_update;
        match metadata::asked_version(new).map_err(Status::unknown_error)? {
            // An external object need not have a version.
            0 if !is_optional && current.revision > 0 => {
                let error = FieldError::invalid("metadata.resourceVersion", 0, "must be specified for an update");
                let resource = GroupKind::new(self.row.group.clone(), self.row.plural.clone());
                Err(Status::invalid(&resource, name, vec![error]))
            }
            asked if asked != 0 && asked != current.revision => Err(Status::stale(&self.group_resource(), name)),
            _ => {
                if metadata::text(new, "resourceVersion") != metadata::text(&current.value, "resourceVersion") {
                    metadata::metadata_mut(new).insert("resourceVersion", current.revision.to_string());
                }
                Ok(())
            }
        }
    }

    /// Checks the new state's uid against the existing one, which is empty if there is no object.
    fn check_uid(&self, write: &Write<'_>, name: &str, new: &Value, old_uid: &str) -> Result<(), Status> {
        let uid = metadata::text(new, "uid");
        if uid.is_empty() || uid == old_uid {
            return Ok(());
        }
        let key = self.key(write.namespace, name);
        let key = if write.options.dry_run { self.below_root(&key) } else { &key }; // without the storage prefix
        let why = format!(
            "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: Precondition failed: \
             UID in precondition: {uid}, UID in object meta: {old_uid}"
        );
        Err(Status::conflict(&self.group_resource(), name, why))
    }

    fn prepare(&self, write: &Write<'_>, new: &mut Value, old: &Value) {
        let strategy = &self.row.strategy;
        match write.subresource {
            "" => strategy.prepare_update(&write.context(&self.settings), new, old),
            "status" => strategy.prepare_status_update(&write.context(&self.settings), new, old),
            _ => strategy.prepare_subresource_update(&write.context(&self.settings), new, old),
        }
    }

    /// Advances the generation if the desired state changed, and restores the managers' timestamps if nothing did.
    /// Returns the state to store. Only that state can tell: a client's nulls, empty lists, status and server-owned
    /// fields differ from the stored object until then. `comparable` is `old` with the new notation of quantities.
    fn note_change(&self, write: &Write<'_>, new: &mut Value, old: &Value, comparable: &Value) -> Value {
        const MANAGERS: &[&str] = &["metadata", "managedFields"];
        let mut to_store = new.clone();
        // Upstream leaves this to the store, which a dry run does not reach.
        if !write.options.dry_run {
            to_store.remove_at(&["metadata", "selfLink"]);
        }
        if self.row.built_in {
            schema::normalize_empty(&self.row.schema, &mut to_store);
        }
        // Status is not desired state.
        if write.subresource != "status" && self.row.strategy.traits().counts_as_change(&to_store, comparable) {
            for object in [&mut *new, &mut to_store] {
                metadata::metadata_mut(object).insert("generation", metadata::generation(old) + 1);
            }
        }
        if keep_times_timed(old, &mut to_store) == Compared::EqualSlow
            && let Some(managers) = to_store.at(MANAGERS)
        {
            new.set(MANAGERS, managers.clone());
        }
        to_store
    }

    /// Returns whether a terminating object has nothing left to wait for: its grace period is zero.
    fn finishes_deletion(&self, object: &Value) -> bool {
        object.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64).unwrap_or(0) == 0
            && (self.row.strategy.traits().may_finish_deletion)(object)
    }

    /// Deletes a terminating object whose last finalizer the update removed. Returns the revision to report, if any.
    async fn finish(
        &self,
        write: &Write<'_>,
        subject: Subject<'_>,
        current: &Current,
    ) -> Result<Attempt<Option<u64>>, Status> {
        if write.options.dry_run {
            return Ok(Attempt::Done(Some(current.revision)));
        }

        let deletion = self.backend.delete(self, subject, current.revision);
        let removed_at = match write.audit.timed(Layer::Storage, deletion).await? {
            Attempt::Done(revision) => {
                self.release(&current.value).await;
                Some(revision)
            }
            // A concurrent update removed the last finalizer first.
            Attempt::Conflict(None) if current.is_latest => None,
            Attempt::Conflict(found) => return Ok(Attempt::Conflict(found)),
            Attempt::Failed(why, status) => return Ok(Attempt::Failed(why, status)),
        };
        let reports_removal = self.settings.features.enabled(compatibility::Change::VersionsInOutcomes);
        Ok(Attempt::Done(if reports_removal { removed_at } else { Some(current.revision) }))
    }

    /// Returns whether a write is a no-op for readers, and so keeps the resourceVersion.
    fn same_as_stored(&self, new: &Value, current: &Current, stored: &Bytes) -> bool {
        metadata::unchanged(new, &current.value) || self.form.is_served_as(stored, &current.bytes, current.revision)
    }
}

/// Sets an object's resourceVersion, or removes it.
fn with_version(mut object: Value, revision: Option<u64>) -> Value {
    match revision {
        Some(revision) => object.set(&["metadata", "resourceVersion"], revision.to_string()),
        None => {
            object.remove_at(&["metadata", "resourceVersion"]);
        }
    }
    object
}

/// Returns whether an update adds little, and removes a finalizer of an object that is being deleted, or changes only
/// another's metadata and removes a finalizer or an owner. A full store could not be emptied without such updates.
fn releases(new: &Value, stored: &Bytes, current: &Current) -> bool {
    let old = &current.value;
    let Some(old_metadata) = old.get("metadata") else { return false };
    let has_fewer = |list: &str| {
        let before = items(old_metadata, &[list]).len();
        before > 0 && items(new, &["metadata", list]).len() < before
    };
    let drops_finalizer = has_fewer("finalizers");
    if !drops_finalizer && !has_fewer("ownerReferences")
        || Demand::of(Some(current.bytes.len() as u64), stored.len() as u64, Purpose::Request) == Demand::Growth
    {
        return false;
    }
    if metadata::is_deleting(old) {
        return drops_finalizer;
    }
    let mut members = new.as_object().into_iter().flat_map(|members| members.iter());
    members.all(|(name, value)| name.as_str() == "metadata" || old.get(name) == Some(value))
}
