//! Runs a resource's defaulting and validation, and completes writes that come through another version.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{
    Value,
    codec::json,
    meta::{
        GroupKind, Meta,
        field_error::{FieldError, FieldErrorKind},
        status::Status,
    },
};
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use registry::{Complete, Previous, Write, admission::PartialVersions};

use super::{
    codec::{Codec, Codecs, Object},
    context::RequestContext,
    metadata::copy,
};
use crate::custom::{CustomStrategy, Hooks};

type Findings = BoxFuture<'static, Result<Vec<FieldError>, Status>>;
pub(super) type AsyncValidation<T> = Arc<dyn Fn(RequestContext, T, Option<T>) -> Findings + Send + Sync>;

impl<T> Codec<T> {
    /// Returns what the validation function finds, or why the object does not fit the type. An object in another version
    /// must only convert, since [`Completion`] checks the result.
    pub(super) fn errors(&self, new: &Value, old: Option<&Value>) -> Result<Vec<FieldError>, FieldError> {
        if self.storage.is_some() {
            return self.in_storage_version(new).map(|_| Vec::new());
        }
        self.defaulted(new)?; // `default` cannot report its failure
        let new = self.read(new)?;
        let Some(validation) = &self.validation else { return Ok(Vec::new()) };
        Ok(validation(&new, old.and_then(|old| self.read(old).ok()).as_ref()))
    }
}

impl<T> Hooks for Codec<T> {
    fn default(&self, object: &mut Value) {
        // Validation reports a failure.
        if let Ok(defaulted) = self.defaulted(object) {
            *object = defaulted;
        }
    }

    fn validate(&self, new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
        let mut found = match self.errors(new, old) {
            Ok(found) => found,
            Err(misfit) if errors.is_empty() => vec![misfit],
            Err(_) => return, // the schema has said why
        };
        if let Some(old) = old.filter(|_| !found.is_empty()) {
            ratchet(&mut found, &self.errors(old, Some(old)).unwrap_or_else(|misfit| vec![misfit]), new, old);
        }
        errors.extend(found);
    }
}

/// Removes the errors that the old object has in the same unchanged field. Stricter rules must not keep an older object
/// from being updated or losing its finalizers.
fn ratchet(found: &mut Vec<FieldError>, known: &[FieldError], new: &Value, old: &Value) {
    let known: HashSet<String> = known.iter().map(ToString::to_string).collect();
    let mut compared = HashMap::new();
    found.retain(|error| {
        let field = enclosing_field(&error.field, new, old);
        let is_unchanged = || is_unchanged(&field, new, old);
        error.kind == FieldErrorKind::Internal
            || !known.contains(&error.to_string())
            || !*compared.entry(field.join(".")).or_insert_with(is_unchanged)
    });
}

/// Returns the longest chain of field names at the start of an error's path that either object has.
fn enclosing_field<'a>(path: &'a str, new: &Value, old: &Value) -> Vec<&'a str> {
    let mut names: Vec<&str> = path.split('[').next().unwrap_or_default().split('.').collect();
    while new.at(&names).is_none() && old.at(&names).is_none() && names.pop().is_some() {}
    names
}

/// Returns whether an update leaves a field as it is. The whole object does not include its metadata.
fn is_unchanged(field: &[&str], new: &Value, old: &Value) -> bool {
    if !field.is_empty() {
        return new.at(field) == old.at(field);
    }
    let mut members = [new, old].into_iter().filter_map(Value::as_object).flat_map(|object| object.keys());
    members.all(|name| name == "metadata" || new.get(name) == old.get(name))
}

/// Restores the managers' times, and the order that follows from them, if nothing else has changed. Field management
/// sees a change in a value that the conversion then normalizes, such as `2m` for `120s`.
fn keep_times(new: &mut Value, old: &Value) {
    const MANAGERS: &[&str] = &["metadata", "managedFields"];
    let untimed = |object: &Value| -> HashSet<_> {
        let entries = object.at(MANAGERS).and_then(Value::as_array).unwrap_or_default();
        let encode = |mut entry: Value| {
            entry.remove_at(&["time"]);
            json::encode(&entry)
        };
        entries.iter().cloned().map(encode).collect()
    };
    let mut restored = new.clone();
    copy(&mut restored, old, MANAGERS);
    if restored == *old && untimed(new) == untimed(old) {
        *new = restored;
    }
}

/// The last step of a write, which has the whole object in the version of `T`.
pub(super) struct Completion<T> {
    pub(super) codecs: Arc<Codecs<T>>,
    pub(super) strategy: Arc<CustomStrategy>,
    pub(super) has_status: bool,
    pub(super) validation: Option<AsyncValidation<T>>,
}

#[async_trait]
impl<T: Object> Complete for Completion<T> {
    fn partial_versions(&self) -> Option<Arc<dyn PartialVersions>> {
        if self.codecs.0.len() > 1 { Some(self.codecs.clone()) } else { None }
    }

    async fn complete(
        &self,
        write: &mut Write<'_>,
        new: &Value,
        old: Option<Previous<'_>>,
        mutated: Option<&Value>,
    ) -> Result<Value, Status> {
        let kind = GroupKind::new(write.row.group.clone(), write.row.kind.clone());
        let invalid = |errors| Status::invalid(&kind, Meta::of(new).name(), errors);
        let (storage, codec) = (&*self.codecs.0[0], self.codecs.of(&write.row.version)?);
        let (mut object, whole) = match codec.storage {
            None => (new.clone(), old.map(|old| old.shown.clone())),
            Some(_) => {
                // An object that an earlier program stored may not convert until this write repairs it.
                let whole = old.and_then(|old| self.codecs.shown(old.stored, storage).ok());
                let shown = mutated.map(|mutated| self.codecs.shown(mutated, codec)).transpose()?;
                let base = shown.as_ref().zip(mutated).or(old.map(|old| old.shown).zip(whole.as_ref()));
                let object = self.converted(codec, write.subresource, new, base, whole.as_ref());
                let object = object.map_err(|why| invalid(vec![why]))?;
                let errors = self.strategy.errors_in(&storage.kind.version, write.subresource, &object, whole.as_ref());
                if !errors.is_empty() {
                    return Err(invalid(errors));
                }
                // The response must not fail once the object is stored.
                self.codecs.converted(&object, storage, codec).map_err(|why| invalid(vec![why]))?;
                (object, whole)
            }
        };
        if let Some(whole) = &whole {
            self.count_generation(&mut object, whole);
            keep_times(&mut object, whole);
        }
        let errors = self.findings(write, &object, whole.as_ref()).await?;
        if errors.is_empty() { Ok(object) } else { Err(invalid(errors)) }
    }
}

impl<T: Object> Completion<T> {
    /// Converts a write to the version of `T`. `base` is the object that has the fields which the client's version
    /// lacks, as that version shows it and as it is.
    fn converted(
        &self,
        codec: &Codec<T>,
        subresource: &str,
        new: &Value,
        base: Option<(&Value, &Value)>,
        old: Option<&Value>,
    ) -> Result<Value, FieldError> {
        let (storage, after) = (&*self.codecs.0[0], codec.in_storage_version(new)?);
        let rebased = base.and_then(|base| self.codecs.rebased(codec, &after, base));
        let finished = |mut object: Value| {
            let Some(whole) = old.filter(|_| subresource == "status") else {
                if self.has_status {
                    copy(&mut object, old.unwrap_or(&after), &["status"]);
                }
                return storage.defaulted(&object);
            };
            let mut kept = whole.clone();
            copy(&mut kept, &object, &["status"]);
            // A conversion may keep a part of the status in an annotation.
            copy(&mut kept, rebased.as_ref().unwrap_or(&object), &["metadata"]);
            let defaulted = storage.defaulted(&kept)?;
            copy(&mut kept, &defaulted, &["status"]);
            Ok(kept)
        };
        if let Some(Ok(object)) = rebased.clone().map(&finished)
            && self.codecs.reads_back(codec, &object, new, &after)
        {
            return Ok(object);
        }
        finished(after.clone())
    }

    /// Increments the generation if the desired state differs in the version of `T`, whichever fields or annotations
    /// hold it in the request's.
    fn count_generation(&self, object: &mut Value, old: &Value) {
        let mut desired = object.clone();
        if self.has_status {
            copy(&mut desired, old, &["status"]);
        }
        copy(object, old, &["metadata", "generation"]);
        if !is_unchanged(&[], &desired, old) {
            object.set(&["metadata", "generation"], Meta::of(old).generation() + 1);
        }
    }

    /// Runs the asynchronous validation.
    async fn findings(&self, write: &Write<'_>, new: &Value, old: Option<&Value>) -> Result<Vec<FieldError>, Status> {
        let Some(validation) = &self.validation else { return Ok(Vec::new()) };
        let read = |object: &Value| self.codecs.0[0].read(object).ok();
        let context = RequestContext::of_write(write, Meta::of(new).name());
        // An object that does not fit the type comes here only if it did not before.
        let Some(value) = read(new) else { return Ok(Vec::new()) };
        let mut found = validation(context.clone(), value, old.and_then(read)).await?;
        if let Some(old) = old.filter(|_| !found.is_empty())
            && let Some(value) = read(old)
        {
            ratchet(&mut found, &validation(context, value, read(old)).await?, new, old);
        }
        Ok(found)
    }
}
