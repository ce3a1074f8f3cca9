//! Error reporting and forced deletion for stored objects that cannot be decrypted or decoded.

use apimachinery::{
    Value,
    compatibility::Change,
    go_text::quote,
    meta::{
        field_error::FieldError,
        gvk::GroupKind,
        status::{Cause, Details, Status, reason},
    },
};
use storage::{
    Error as StoreError,
    cache::{Broken, CacheEntry, ReadAt, ReadFailure},
};

use super::{Deleted, Lister, Registry, Write};
use crate::admission::Operation;

/// The maximum number of corrupt objects that a list reports.
const MAX_NAMED: usize = 100;

impl Lister {
    /// Returns the get or delete error for an unreadable object.
    pub fn unreadable(&self, entry: &CacheEntry) -> Status {
        let CacheEntry::Broken(broken) = entry else { return Status::internal_error("the object can be read") };
        if self.is_deletable(broken) {
            Status::internal_error(corrupt(self.below_root(&broken.key), broken))
        } else if broken.failure == ReadFailure::Decoding {
            Status::unknown_error(&broken.error.0)
        } else {
            Status::internal_error(&broken.error.0)
        }
    }

    /// Returns whether a value is reported as corrupt, which invites its unsafe deletion.
    fn is_deletable(&self, broken: &Broken) -> bool {
        self.settings.deletes_unreadable && broken.failure != ReadFailure::UnsupportedCompression
    }

    /// Returns the update error for an unreadable object.
    pub(super) fn unreadable_state(&self, entry: &CacheEntry) -> Status {
        match entry {
            CacheEntry::Broken(broken) if self.is_deletable(broken) => Status::internal_error(what(broken)),
            _ => self.unreadable(entry),
        }
    }

    /// Returns the list error that names these unreadable objects, or only the first without the
    /// AllowUnsafeMalformedObjectDeletion feature gate.
    pub fn unreadable_items(&self, entries: &[&CacheEntry]) -> Status {
        let broken = entries.iter().filter_map(|entry| match entry {
            CacheEntry::Broken(broken) => Some(broken),
            CacheEntry::Object(_) => None,
        });

        // The list ends at the first value that is not reported as corrupt.
        let final_error = broken.clone().take(MAX_NAMED).find(|b| !self.is_deletable(b));
        let final_error = final_error.map(|b| format!("unable to transform key {}: {}", quote(&b.key), b.error.0));
        let mut causes: Vec<Cause> = broken
            .take_while(|b| self.is_deletable(b))
            .take(MAX_NAMED)
            .map(|b| Cause { field: b.key.to_string(), ..Cause::new("UnexpectedServerResponse", corrupt(&b.key, b)) })
            .collect();
        if causes.is_empty() {
            return Status::internal_error(final_error.unwrap_or_default());
        }

        let resource = self.group_resource();
        let mut message = format!("failed to read one or more {resource} from the storage");
        let names_cause = self.settings.features.enabled(Change::ListErrorNamesCause);
        if let Some((first, others)) = causes.split_first().filter(|_| names_cause) {
            let more = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
            message = format!("{message}: {}{more}", first.message);
        }
        if let Some(error) = final_error {
            causes.push(Cause::new("UnexpectedServerResponse", error));
        } else if entries.len() + usize::from(names_cause) > MAX_NAMED {
            // Releases that name a cause stop at the limit, and do not look whether more follow.
            causes.push(Cause::new("FieldValueTooMany", "too many errors, the list is truncated"));
        }
        Status::new(500, reason::STORE_READ_ERROR, message).with_details(Details {
            name: "list".into(),
            group: resource.group,
            kind: resource.resource,
            causes,
            ..Details::default()
        })
    }

    /// Returns how many unreadable objects a list looks for.
    pub fn most_unreadable(&self) -> usize {
        if self.settings.deletes_unreadable { MAX_NAMED + 1 } else { 1 }
    }

    /// Strips the root prefix, giving the key that upstream passes to its storage.
    pub(super) fn below_root<'a>(&self, key: &'a str) -> &'a str {
        let below = self.prefix.len().saturating_sub(self.row.storage_path.len() + 2);
        key.get(below..).unwrap_or(key)
    }

    /// Rejects with 422 unless the object `name` exists and is unreadable, and with 500 if another server may read it.
    async fn unreadable_entry(&self, namespace: &str, name: &str) -> Result<CacheEntry, Status> {
        let (key, by_storage) =
            (self.key(namespace, name), self.settings.features.enabled(Change::UnsafeDeletionInStorage));
        match self.entry(&key, ReadAt::Latest).await? {
            Some(CacheEntry::Broken(broken)) if broken.failure == ReadFailure::UnsupportedCompression => {
                Err(Status::internal_error(&broken.error.0))
            }
            Some(entry @ CacheEntry::Broken(_)) => Ok(entry),
            None if by_storage => Err(Status::not_found(&self.group_resource(), name)),
            Some(_) if by_storage => {
                let why = format!(
                    "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: unsafe \
                     deletion is not allowed because the object is decodable from storage"
                );
                Err(Status::conflict(&self.group_resource(), name, why))
            }
            _ => {
                // Upstream names the resource where a kind should be.
                let kind = GroupKind::new(self.row.group.clone(), self.row.plural.clone());
                let why = "is exclusively used to delete corrupt object(s), try again by removing this option";
                let field = "ignoreStoreReadErrorWithClusterBreakingPotential";
                Err(Status::invalid(&kind, name, vec![FieldError::invalid(field, true, why)]))
            }
        }
    }
}

impl Registry {
    /// Deletes the unreadable object `name`, ignoring preconditions and finalizers. Rejects any other.
    #[boxed::future]
    pub async fn delete_unreadable(&self, write: &mut Write<'_>, name: &str) -> Result<Deleted, Status> {
        let key = self.key(write.namespace, name);
        // Only the revision that was found unreadable is deleted, so an object that is repaired meanwhile stays.
        let entry = self.unreadable_entry(write.namespace, name).await?;
        let attributes = write.attributes(Operation::Delete, name, None);
        self.admission.mutate(&attributes, &mut Value::Null, write.warnings).await?;
        self.admission.validate(&attributes, &Value::Null, write.warnings).await?;
        if write.options.dry_run {
            return Ok(Deleted::Unread);
        }
        match self.store.delete(&key, entry.revision()).await {
            // Another request may have deleted it first.
            Ok(_) | Err(StoreError::Conflict { current: None }) => Ok(Deleted::Unread),
            Err(error) => Err(self.store_error(error, "delete", name)),
        }
    }
}

/// Formats upstream's storage error.
fn corrupt(key: &str, broken: &Broken) -> String {
    let what = what(broken);
    format!("StorageError: corrupt object, Code: 7, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: {what}")
}

/// Describes which step failed and why.
fn what(broken: &Broken) -> String {
    let (step, revision) = if broken.failure == ReadFailure::Decoding {
        ("object not decodable", broken.revision)
    } else {
        ("data from the storage is not transformable", 0)
    };
    format!("{step} revision={revision}: {}", broken.error.0)
}
