//! Creates objects.

use std::pin::pin;

use apimachinery::{
    Value,
    codec::scan,
    meta::{FieldError, Meta, status::Status, validation},
    request::{Verb, Verbs},
    schema,
    schema::Notation,
};
use audit::Layer;
use storage::{
    Expect, KeyValue,
    cache::{CacheEntry, ReadAt},
};
use traces::Span;

use super::{
    Change, Registry, Write, Written, as_sent,
    backend::{Put, Subject},
    budgets::Addition,
    consult::Turn,
    guaranteed_update::{Attempt, Failure, is_too_large},
    metadata,
    reserve::HeldReservation,
    validate,
};
use crate::{
    admission::{Attributes, Operation},
    decode::{check_name, check_namespace},
    store::field_manager,
};

/// The maximum attempts to generate an unused name.
const NAME_ATTEMPTS: usize = 8;

/// A create, across the names that it tries.
#[derive(Clone, Copy)]
struct Creation<'a> {
    /// The name before mutating admission; empty if the client left it to be generated.
    asked_name: &'a str,
    /// The update that found no object, if any.
    change: Option<&'a dyn Change>,
    /// The whole object, if admission has mutated it in another version.
    mutated: Option<&'a Value>,
    /// Finds what decoding has dropped from the document.
    notation: &'a (dyn Fn() -> Notation + Sync),
}

impl Registry {
    /// Creates an object. `object` is decoded and defaulted, in the version of `write.row`.
    #[boxed::future]
    pub async fn create(&self, write: &mut Write<'_>, object: Value) -> Result<Written, Status> {
        self.create_as_sent(write, object, &Notation::default).await
    }

    /// Like [`Registry::create`]. If the object is invalid, `notation` lets the errors show it as it was sent.
    #[boxed::future]
    pub async fn create_as_sent(
        &self,
        write: &mut Write<'_>,
        object: Value,
        notation: &(dyn Fn() -> Notation + Sync),
    ) -> Result<Written, Status> {
        match self.create_with(write, object, None, notation).await? {
            Attempt::Done(written) => Ok(written),
            Attempt::Failed(Failure::TooLarge, status) => Err(write.audit.client_error(*status)),
            Attempt::Failed(_, status) => Err(*status),
            Attempt::Conflict(_) => unreachable!("only an update is told of a conflict"),
        }
    }

    /// Creates an object, possibly for an update that found none. Only that update gets a conflict, which holds
    /// the existing object with that name.
    pub(super) async fn create_with(
        &self,
        write: &mut Write<'_>,
        mut object: Value,
        change: Option<&dyn Change>,
        notation: &(dyn Fn() -> Notation + Sync),
    ) -> Result<Attempt<Written>, Status> {
        if let Some(why) = self.row.strategy.refuse_create() {
            let name = metadata::text(&object, "name");
            return Err(Status::forbidden(&self.group_resource(), name, why));
        }
        self.check_size(&object)?;
        metadata::note_repeated_owners(&mut object, "", write.warnings);
        self.place(write, &mut object);
        if change.is_none() {
            metadata::wipe_system_fields(&mut object);
        }
        if !change.is_some_and(Change::tracks_fields) {
            field_manager::track(write, self, None, &mut object).await;
        }
        // Upstream records the fields of a PUT before it knows that the object is new, so these stay in managedFields.
        if change.is_some() {
            metadata::wipe_deletion(&mut object);
        }
        let name = metadata::text(&object, "name").to_owned();
        let attributes =
            write.attributes(Operation::Create, &name, None).with_whole_objects(self.whole_objects(write.row, None));
        if change.is_some() {
            attributes.rounds.note_create_by_update();
        }
        let mutated = self.admit(&attributes, &mut object, write.warnings).await?;
        metadata::note_repeated_owners(&mut object, metadata::AFTER_ADMISSION, write.warnings);
        if change.is_some() {
            // The object is created whatever its resourceVersion, but the value must parse.
            metadata::asked_version(&object).map_err(|why| write.audit.client_error(Status::unknown_error(why)))?;
            // Differs: upstream stores a renamed object under the name in the path.
            check_name(&object, &name)?;
            metadata::wipe_deletion(&mut object);
        }
        self.keep_in_place(write, &mut object)?;
        let object = self.in_version_of_rules(write.row, object, mutated.as_ref()).await?;
        let patched = attributes.rounds.take_notation();
        let notation = &|| patched.clone().unwrap_or_else(notation);
        let creation = Creation { asked_name: &name, change, mutated: mutated.as_ref(), notation };
        self.create_admitted(write, object, creation).await
    }

    /// Creates an object, trying again if a generated name is taken or if it fits only without managedFields.
    async fn create_admitted(
        &self,
        write: &mut Write<'_>,
        mut object: Value,
        creation: Creation<'_>,
    ) -> Result<Attempt<Written>, Status> {
        let may_forget = !creation.change.is_some_and(Change::tracks_fields);
        let mut tries = if metadata::text(&object, "name").is_empty() { NAME_ATTEMPTS } else { 1 };
        loop {
            let mut named = object.clone();
            self.identify(&mut named);
            let name = named.at(&["metadata", "name"]).cloned().unwrap_or_default();
            match self.create_once(write, named, creation).await {
                Ok(Attempt::Conflict(_)) if tries > 1 => tries -= 1,
                Ok(Attempt::Conflict(taken)) if creation.change.is_none() => {
                    return Err(self.exists(name.as_str().unwrap_or_default(), &object, taken));
                }
                failed if is_too_large(&failed) && may_forget && metadata::forget_managers(&mut object) => {}
                done => return done,
            }
        }
    }

    /// Gives a new object its uid, its creation time and, if it asks for one, a name.
    fn identify(&self, object: &mut Value) {
        metadata::fill_system_fields(object);
        if metadata::text(object, "name").is_empty() {
            let mut base = metadata::text(object, "generateName").to_owned();
            // What can only be created is a request, such as a review, and clients give it no name.
            if base.is_empty() && !self.row.built_in && self.row.verbs == Verbs::CREATE {
                base = format!("{}-", self.row.singular);
            }
            if !base.is_empty() {
                metadata::metadata_mut(object).insert("name", self.row.strategy.traits().generate_name(&base));
            }
        }
    }

    async fn create_once(
        &self,
        write: &mut Write<'_>,
        mut object: Value,
        creation: Creation<'_>,
    ) -> Result<Attempt<Written>, Status> {
        let mut held = self.reserve(write, &mut object, None).await?;
        let written = self.create_reserved(write, object, creation, &mut held).await;
        held.commit_or_roll_back(matches!(written, Ok(Attempt::Done(_)))).await;
        written
    }

    /// Creates an object that already has its name and its reservations from the kind's pools.
    async fn create_reserved(
        &self,
        write: &mut Write<'_>,
        mut object: Value,
        Creation { asked_name, change, mutated, notation }: Creation<'_>,
        held: &mut HeldReservation,
    ) -> Result<Attempt<Written>, Status> {
        let strategy = self.row.strategy.clone();
        // Some kinds (jobs) copy their uid and name elsewhere in the object, so both are set first.
        write.warnings.extend((strategy.traits().early_warnings)(&object));
        strategy.prepare_create(&write.context(&self.settings), &mut object);
        if strategy.traits().has_generation() {
            metadata::metadata_mut(&mut object).insert("generation", 1);
        }
        let mut errors = self.consult(Turn::BeforeStrategy, write, Verb::Create, &object, None).await;
        errors.extend(self.findings_as_sent(write, &object, notation));
        if errors.is_empty() {
            errors = self.consult(Turn::OnceValid, write, Verb::Create, &object, None).await;
        }
        if errors.is_empty() {
            // The name rules common to all kinds are checked last.
            errors = validation::validate_path_names(Meta::of(&object));
        }
        let name = metadata::text(&object, "name").to_owned();
        if !errors.is_empty() {
            return Err(self.invalid(&name, errors));
        }
        write.warnings.extend(strategy.warnings(&object, None));
        if let Some(change) = change {
            change.may_create().await?;
        }
        let (mut completed, mut whole) = (None, None);
        if let Some(step) = &self.complete {
            let to_store = step.complete(write, &object, None, mutated).await?;
            whole = self.show_completed(&mut object, &to_store, None)?;
            completed = Some(to_store);
        }
        let shown_name = if asked_name.is_empty() { name.as_str() } else { asked_name };
        let attributes = write.attributes(Operation::Create, shown_name, None).with_whole_objects(whole);
        self.admission.validate(&attributes, &object, write.warnings).await?;
        let mut object = completed.unwrap_or(object);
        // Upstream leaves this to the store, which a dry run does not reach, and which ignores an invalid value.
        if !write.options.dry_run {
            if change.is_none() && matches!(metadata::asked_version(&object), Ok(1..)) {
                let why = "resourceVersion should not be set on objects to be created";
                return Err(write.audit.client_error(Status::unknown_error(why)));
            }
            metadata::metadata_mut(&mut object).retain(|key, _| !matches!(key, "resourceVersion" | "selfLink"));
        }
        let key = self.key(write.namespace, &name);
        let subject = Subject { key: &key, name: &name, verb: "create" };
        if self.row.built_in {
            schema::normalize_empty(&self.row.schema, &mut object);
        }
        let span = if write.options.dry_run { Span::NONE } else { self.create_span(&key) };
        span.event("About to Encode", |_| {});
        let (stored, object) = self.to_be_stored(write.row, object).await?;
        span.event("Encode succeeded", |a| a.int("len", stored.len()));
        if write.options.dry_run {
            #[allow(clippy::disallowed_methods, reason = "the store is read unless the entry is current")]
            let (taken, is_latest) = self.cache().peek(&key);
            let taken = if is_latest { taken } else { self.entry(&key, ReadAt::Latest).await? };
            return match taken {
                Some(taken) => Err(self.taken(&name, &object, Some(&taken))),
                None => {
                    self.check_budget_of(write, subject, Addition::Object(&stored)).await?;
                    Ok(Attempt::Done(Written { bytes: self.form.encode_unstored(&object), created: true }))
                }
            };
        }
        if let Err(refusal) = self.check_budget_of(write, subject, Addition::Object(&stored)).await {
            // Clients that create what may exist rely on the conflict.
            let taken = self.backend.get(self, subject).await?;
            return taken.map(|taken| Attempt::Conflict(Some(taken))).ok_or(refusal);
        }
        let then = self.encode_sequel(held.sequel(&object).await, object).await;
        held.writing();
        let put = Put { value: stored.clone(), then, expect: Expect::Absent, ttl: self.ttl() };
        let put = self.backend.put(self, subject, put);
        let answer = {
            let put = pin!(put);
            let put = pin!(storage::on_idle_wait(storage::IdleWait::Create, put, || held.waits_in_doubt()));
            write.audit.timed(Layer::Storage, span.within(put)).await
        };
        held.answered(&answer);
        answer?.try_map(|committed| {
            held.written(committed.last);
            span.event("Txn call succeeded", |_| {});
            self.written(&key, &stored, committed, true)
        })
    }

    fn findings_as_sent(&self, write: &Write<'_>, object: &Value, notation: &dyn Fn() -> Notation) -> Vec<FieldError> {
        let cx = write.context(&self.settings);
        let mut found = validate::findings_of_new(&self.row, &cx, object);
        if let Some(notation) = (!found.is_empty()).then(notation).filter(|notation| !notation.is_empty()) {
            as_sent::show_in_errors(write.row, &mut found, (object, &notation), &|mut sent| {
                self.row.strategy.prepare_create(&cx, &mut sent);
                validate::findings_of_new(&self.row, &cx, &sent)
            });
        }
        found
    }

    /// Returns the error for a name already in use.
    fn exists(&self, name: &str, new: &Value, taken: Option<KeyValue>) -> Status {
        self.taken(name, new, taken.map(|kv| self.cache().entry_of(kv)).as_ref())
    }

    /// Returns the error for a name held by an object, noting whether that object is being deleted.
    fn taken(&self, name: &str, new: &Value, by: Option<&CacheEntry>) -> Status {
        let mut status = match metadata::text(new, "generateName") {
            "" => Status::already_exists(&self.group_resource(), name),
            _ => Status::generate_name_conflict(&self.group_resource(), name, 1),
        };
        let by = by.and_then(CacheEntry::object);
        if by.is_some_and(|object| scan::field(&object.json(), &["metadata", "deletionTimestamp"]).is_some()) {
            status.message = format!("object is being deleted: {}", status.message);
        }
        status
    }

    /// Sets the object's namespace from the request.
    pub(super) fn place(&self, write: &Write<'_>, object: &mut Value) {
        match (self.row.namespaced, object.str_at(&["metadata", "namespace"])) {
            (true, Some(found)) if found == write.namespace => {}
            (true, _) => drop(metadata::metadata_mut(object).insert("namespace", write.namespace)),
            (false, Some(_)) => drop(metadata::metadata_mut(object).remove("namespace")),
            (false, None) => {}
        }
    }

    /// Refuses an object that admission moved to another namespace, and restores a namespace that it removed.
    pub(super) fn keep_in_place(&self, write: &Write<'_>, object: &mut Value) -> Result<(), Status> {
        check_namespace(object, write.namespace, self.row.namespaced)?;
        self.place(write, object);
        Ok(())
    }

    /// Runs mutating admission, and undoes any damage to managedFields. Returns the whole object, if a plugin has
    /// mutated that in another version.
    pub(super) async fn admit(
        &self,
        attributes: &Attributes<'_>,
        object: &mut Value,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Value>, Status> {
        let managers = object.at(&["metadata", "managedFields"]).cloned();
        self.admission.mutate(attributes, object, warnings).await?;
        warnings.extend(metadata::restore_damaged_managers(object, managers));
        Ok(attributes.whole_objects().and_then(|whole| whole.mutated()))
    }
}
