//! Writes for subresources that do their own validation (binding, eviction). The object's strategy is bypassed, and
//! admission sees the posted body instead of the object.

use std::pin::pin;

use apimachinery::{
    Str, Value,
    meta::{Meta, status::Status},
};

use super::{
    Registry, Write, Written,
    backend::{Put, Subject},
    budgets::Addition,
    guaranteed_update::{Attempt, GuaranteedUpdate, State},
    metadata,
};
use crate::admission::{Attributes, Operation};

/// Preconditions on the object being written. Empty strings are not checked.
#[derive(Clone, Debug, Default)]
pub struct Preconditions {
    /// The expected uid.
    pub uid: Str,
    /// The expected resourceVersion.
    pub resource_version: Str,
}

impl Registry {
    /// Runs mutating admission on a document posted to a subresource of the object `name`.
    pub async fn mutate_posted(&self, write: &mut Write<'_>, name: &str, document: &mut Value) -> Result<(), Status> {
        let attributes = write.attributes(Operation::Create, name, None);
        metadata::note_repeated_owners(document, "", write.warnings);
        self.admit(&attributes, document, write.warnings).await?;
        metadata::note_repeated_owners(document, metadata::AFTER_ADMISSION, write.warnings);
        Ok(())
    }

    /// Runs validating admission on the final posted document.
    pub async fn validate_posted(&self, write: &mut Write<'_>, name: &str, document: &Value) -> Result<(), Status> {
        let attributes = write.attributes(Operation::Create, name, None);
        self.admission.validate(&attributes, document, write.warnings).await
    }

    /// Runs admission on a proxied request (exec, proxy) and its `options`.
    #[boxed::future]
    pub async fn admit_connect(&self, write: &mut Write<'_>, name: &str, options: &mut Value) -> Result<(), Status> {
        let attributes = Attributes { dry_run: false, ..write.attributes(Operation::Connect, name, None) };
        self.admission.mutate(&attributes, options, write.warnings).await?;
        self.admission.validate(&attributes, options, write.warnings).await
    }

    /// Applies `change` to the object in the storage version and writes the result. It is called again for each newer
    /// state, and must reject anything it does not allow.
    ///
    /// # Errors
    /// 404 if the object does not exist, 409 if a precondition fails, or an error from `change` or the store.
    pub async fn rewrite(
        &self,
        (namespace, name): (&str, &str),
        preconditions: &Preconditions,
        dry_run: bool,
        change: impl Fn(&mut Value) -> Result<(), Status> + Send + Sync,
    ) -> Result<Written, Status> {
        let key = self.key(namespace, name);
        let mut update = match dry_run {
            true => GuaranteedUpdate::begin_latest(self, (&key, name), "update").await?,
            false => GuaranteedUpdate::begin(self, (&key, name), "update").await?,
        };
        loop {
            let attempt = self.rewrite_once((&key, name), update.state(), preconditions, dry_run, &change).await;
            if let Some(written) = update.finish_or_refresh(attempt).await? {
                return Ok(written);
            }
        }
    }

    #[boxed::future]
    async fn rewrite_once(
        &self,
        (key, name): (&str, &str),
        state: &State,
        preconditions: &Preconditions,
        dry_run: bool,
        change: &(dyn Fn(&mut Value) -> Result<(), Status> + Send + Sync),
    ) -> Result<Attempt<Written>, Status> {
        let Some(current) = self.current(state, false)? else { return Err(self.not_found(name)) };
        // A dry run stops above the storage layer, which adds the prefix to all keys.
        let shown = if dry_run { self.below_root(key) } else { key };
        self.check_state(shown, name, &current.value, preconditions)?;
        let mut new = current.value.clone();
        change(&mut new)?;
        let stored = self.form.encode_normalized(&mut new);
        let subject = Subject { key, name, verb: "update" };
        let addition = Addition::Change { current: &current, stored: &stored, is_release: false };
        self.check_budget(Meta::of(&new).namespace(), subject, addition).await?;
        let is_unchanged = metadata::unchanged(&new, &current.value);
        if dry_run
            || is_unchanged && (current.is_latest || self.backend.holds(self, subject, &current, &stored).await?)
        {
            return self.unwritten(&stored, &current).map(Attempt::Done);
        }
        let span = self.update_span(key);
        let put = Put::replacing(current.revision, stored.clone());
        let put = self.backend.put(self, subject, put);
        span.within(pin!(put)).await?.try_map(|committed| self.written(key, &stored, committed, false))
    }

    fn check_state(&self, key: &str, name: &str, object: &Value, wanted: &Preconditions) -> Result<(), Status> {
        let meta = Meta::of(object);
        for (what, wanted, found) in
            [("UID", &wanted.uid, meta.uid()), ("ResourceVersion", &wanted.resource_version, meta.resource_version())]
        {
            if !wanted.is_empty() && wanted != found {
                let why = format!(
                    "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: Precondition \
                     failed: {what} in precondition: {wanted}, {what} in object meta: {found}"
                );
                return Err(Status::conflict(&self.group_resource(), name, why));
            }
        }
        Ok(())
    }
}
