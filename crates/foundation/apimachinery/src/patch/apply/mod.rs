//! Server-side apply and field ownership tracking (KEP-555).
//!
//! [`apply`] merges an applied configuration; [`track_update`] tracks every other write. Both maintain
//! `metadata.managedFields`. The types determine ownership: atomic values are owned whole, lists of objects per item,
//! and maps per key. Appliers cannot change fields owned by others without forcing.

mod client_side;
mod compare;
mod element;
mod field_set;
mod hidden;
mod items;
mod managers;
mod merge;
mod mismatch;
mod moved;
mod of_value;
mod plain;
mod rebase;
mod reconcile;
mod remove;
mod scale;
mod times;
mod translate;
mod types;
mod updater;
mod validate;
mod whole;
mod withdrawn;

pub use field_set::{FieldSet, FieldSetError};
pub use managers::ManagedFieldsError;
use managers::{Entry, Managers, Operation, take_managers, without_managers};
pub use moved::MovedManagers;
pub use plain::{PlainError, apply_plain};
pub use rebase::rebase;
pub use scale::Scale;
pub use times::{Compared, keep_times};
use types::Type;
use updater::{Conflict, Failure, Updater};
pub use withdrawn::without_withdrawn;

use crate::{
    Str, Value,
    compatibility::Change,
    meta::{GroupVersion, GroupVersionKind},
    schema::Schema,
};

/// Schemas and conversions for the other versions of a kind.
pub trait Versions {
    /// Returns the schema of a version (`apps/v1`), or none if it no longer exists. Its entries are then dropped,
    /// unless it was a CRD's.
    fn schema(&self, version: &str) -> Option<&Schema>;
    /// Converts an object from version `from` to version `to`, both of which have a schema.
    ///
    /// # Errors
    /// The object cannot be converted.
    fn convert(&self, object: &Value, from: &str, to: &str) -> Result<Value, ConvertError>;

    /// Returns whether only complete objects convert, and not each of them to every version. Converting an object to
    /// its own version must then tell whether it is complete.
    fn needs_whole_objects(&self) -> bool {
        false
    }

    /// Returns whether a CRD defines the versions, which may then differ in their fields, and come and go. An entry holds
    /// whatever fields its version lacks, and outlasts that version. Differs: upstream fails such an apply, and drops
    /// such entries.
    fn is_of_crd(&self) -> bool {
        false
    }

    /// Returns whether objects are stored in this version, which must exist.
    fn is_storage_version(&self, _version: &str) -> bool {
        false
    }

    /// Returns whether a webhook converts the objects, or once did. Nothing else can rename a CRD's field.
    fn has_had_webhook(&self) -> bool {
        false
    }

    /// Returns whether clients may still write in a version, so that [`MovedManagers`] leaves its entries there.
    fn has_clients(&self, _version: &str) -> bool {
        false
    }

    /// Returns the live object without the enum variants that a configuration replaces, if there are any.
    fn without_replaced_variants(&self, _live: &Value, _config: &Value, _version: &str) -> Option<Value> {
        None
    }
}

/// A version conversion error, with the converter's message. It has no variants because callers treat all causes alike.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConvertError(pub Str);

/// The `Versions` implementation for single-version kinds.
pub struct OneVersion;

impl Versions for OneVersion {
    fn schema(&self, _: &str) -> Option<&Schema> {
        None
    }

    fn convert(&self, object: &Value, _: &str, _: &str) -> Result<Value, ConvertError> {
        Ok(object.clone())
    }
}

/// The fields that clients cannot set, and therefore cannot come to own, through an endpoint.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum ResetFields {
    /// Every field can be set.
    #[default]
    None,
    /// These fields and their descendants cannot be set.
    Exclude(FieldSet),
    /// Only fields at or below these paths can be set. Paths consist of member names, and `*` for any element.
    Include(Vec<Vec<Str>>),
}

impl ResetFields {
    /// Excludes members by their paths: `&[&["status"]]`.
    pub fn exclude(paths: &[&[&str]]) -> Self {
        ResetFields::Exclude(FieldSet::of_fields(paths))
    }

    fn filter(&self, set: &FieldSet) -> FieldSet {
        match self {
            ResetFields::None => set.clone(),
            ResetFields::Exclude(fields) => set.recursive_difference(fields),
            ResetFields::Include(patterns) => set.include(patterns),
        }
    }
}

/// The manager and context of a write.
#[derive(Clone, Copy)]
pub struct Write<'a> {
    /// The field manager's name.
    pub manager: &'a str,
    /// The subresource that is written; empty for the object itself.
    pub subresource: &'a str,
    /// The kind in the version of the request. The objects are in that version.
    pub kind: &'a GroupVersionKind,
    /// The time, RFC 3339 in whole seconds.
    pub now: &'a str,
    /// The fields that clients cannot set through this endpoint.
    pub reset: &'a ResetFields,
    /// The kind's other versions.
    pub versions: &'a dyn Versions,
}

/// The reason an applied configuration was rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ApplyError {
    /// 400 `BadRequest`.
    #[error("{0}")]
    BadRequest(String),
    /// 409 `Conflict`: other managers own these fields.
    #[error("{message}")]
    Conflict {
        /// The Status message.
        message: String,
        /// The `FieldManagerConflict` causes, as message and field.
        causes: Vec<(String, String)>,
    },
    /// 500 without a reason: upstream's response to a configuration that does not match the type.
    #[error("{0}")]
    Internal(String),
}

/// Applies a configuration to the live object, if any. Returns the merged object with its managers, not yet defaulted,
/// pruned or validated. Without `force`, changing a field that another manager owns is a conflict.
pub fn apply(
    live: Option<&Value>,
    config: &Value,
    schema: &Schema,
    write: &Write<'_>,
    force: bool,
) -> Result<Value, ApplyError> {
    apply_with_warnings(live, config, schema, write, force, &mut Vec::new())
}

/// Does what [`apply`] does, and adds a warning with the cause and the remedy where upstream's error names neither.
pub fn apply_with_warnings(
    live: Option<&Value>,
    config: &Value,
    schema: &Schema,
    write: &Write<'_>,
    force: bool,
    warnings: &mut Vec<String>,
) -> Result<Value, ApplyError> {
    let found = crate::meta::kind_of(config);
    if found != *write.kind {
        // With an invalid apiVersion, upstream does not read the kind either.
        let is_invalid = GroupVersion::parse(config.str_at(&["apiVersion"]).unwrap_or_default()).is_err();
        let found = if is_invalid { GroupVersionKind::default() } else { found };
        return Err(ApplyError::BadRequest(format!("invalid object type: {found}")));
    }
    if managers::are_given_in(config) {
        return Err(ApplyError::BadRequest("metadata.managedFields must be nil".into()));
    }
    let zero = types::zero(schema);
    let live = live.unwrap_or(&zero);
    let managers = Managers::stored(live.at(&["metadata", "managedFields"]))
        .map_err(|e| ApplyError::Internal(format!("failed to decode managed fields: {e}")))?;
    let bare = without_managers(live);
    // A built-in object may be stored with list items that lack their keys.
    let is_untracked = managers.0.is_empty();
    let unfit_live = || {
        let (e, of) = (validate::validate(&bare, Type::root(schema), true).err()?, label(&bare, write.kind));
        Some(ApplyError::Internal(match is_untracked {
            true => format!(
                "failed to create manager for existing fields: failed to convert new object ({of}) to smd typed: {e}"
            ),
            false => format!("failed to create typed live object ({of}): {e}"),
        }))
    };
    validate::validate(config, Type::root(schema), false).map_err(|e| {
        let unfit = format!("failed to create typed patch object ({}): {e}", label(config, &found));
        unfit_live().filter(|_| is_untracked).unwrap_or(ApplyError::Internal(unfit))
    })?;
    // A custom resource may predate its schema.
    if let Some(error) = is_custom(schema).then(unfit_live).flatten() {
        return Err(error);
    }
    let job = Apply { bare: &bare, zero: &zero, config, schema, write, managers };
    let (mut object, managers) = job.run_as_kubectl(force).map_err(|failure| match failure {
        Failure::Conflicts(conflicts) => conflict(&conflicts),
        Failure::Mismatch { version, message } => {
            warnings.extend(mismatch::warning(live, &version, &job.version()));
            ApplyError::Internal(message)
        }
        Failure::Renamed { version, fields } => {
            ApplyError::BadRequest(mismatch::renamed(live, &fields, &version, &job.version()))
        }
        Failure::Other(message) => unfit_live().unwrap_or(ApplyError::Internal(message)),
    })?;
    if !is_custom(schema) {
        super::strategic::to_type(&mut object, Some(&bare), schema).map_err(|e| {
            let of = label(config, &found);
            ApplyError::Internal(format!(
                "failed to convert new object ({of}) to proper version: unable to convert unstructured object to {found}: {e}"
            ))
        })?;
    }
    set_managers(&mut object, managers);
    Ok(object)
}

/// One apply request.
struct Apply<'a> {
    bare: &'a Value,
    zero: &'a Value,
    config: &'a Value,
    schema: &'a Schema,
    write: &'a Write<'a>,
    managers: Managers,
}

impl Apply<'_> {
    /// Runs the apply. For kubectl, also takes over the fields set by client-side apply.
    fn run_as_kubectl(&self, force: bool) -> Result<(Value, Managers), Failure> {
        let kubectl = self.write.manager == "kubectl";
        let (object, managers) = match self.run(force) {
            Err(Failure::Conflicts(conflicts)) if kubectl => {
                let left = match client_side::owned(self.bare, self.schema, &self.version()) {
                    Some(owned) => conflicts.into_iter().filter(|c| !owned.has(&c.path)).collect(),
                    None => conflicts,
                };
                if left.is_empty() { self.run(true) } else { Err(Failure::Conflicts(left)) }
            }
            other => other,
        }?;
        let object = if kubectl { client_side::synced(object, self.config) } else { object };
        Ok((object, managers))
    }

    fn version(&self) -> Str {
        self.write.kind.api_version()
    }

    fn run(&self, force: bool) -> Result<(Value, Managers), Failure> {
        let version = self.version();
        let updater =
            Updater { schema: self.schema, version: &version, versions: self.write.versions, reset: self.write.reset };
        let mut managers = self.managers.clone();
        if managers.0.is_empty() {
            // Ownership was not tracked so far, so attribute existing fields to a prior manager.
            let entry = Entry { manager: "before-first-apply".into(), ..self.entry(&version, Operation::Update) };
            record_update(&updater, self.zero, self.bare, &mut managers, entry, self.write.now)?;
        }
        let applier = self.entry(&version, Operation::Apply);
        let changed = updater.apply(self.bare, self.config, &mut managers, applier.clone(), force)?;
        strip(&mut managers, &applier);
        if let Some(entry) = managers.0.iter_mut().find(|e| e.same_manager(&applier)) {
            let before = self.managers.0.iter().find(|e| e.same_manager(&applier));
            entry.time =
                if changed.is_some() { Some(self.write.now.into()) } else { before.and_then(|e| e.time.clone()) };
        }
        Ok((changed.unwrap_or_else(|| self.bare.clone()), managers))
    }

    fn entry(&self, version: &str, operation: Operation) -> Entry {
        Entry {
            manager: self.write.manager.into(),
            operation,
            subresource: self.write.subresource.into(),
            version: version.into(),
            time: None,
            set: FieldSet::new(),
        }
    }
}

/// Updates the managers of `new` after a non-apply write: the writer takes ownership of the changed fields. `old` is
/// the previous object in the same version, or `None` on create.
///
/// `managedFields` in `new` are honored, except through a subresource: a client may give up fields, or reset all with
/// `[{}]` or `[]`. Objects without managers remain untracked until their first apply.
pub fn track_update(old: Option<&Value>, new: &mut Value, schema: &Schema, write: &Write<'_>) {
    let wanted = take_managers(new);
    let live = old.and_then(|o| o.at(&["metadata", "managedFields"]));
    if write.subresource.is_empty() && is_reset(wanted.as_ref(), is_custom(schema)) {
        if old.is_some() {
            return;
        }
        return track(old, new, schema, write, Managers::default(), live, false);
    }
    let own = if write.subresource.is_empty() && wanted.as_ref() != live {
        wanted.as_ref().and_then(|w| Managers::decode(Some(w)).ok()).filter(|m| !m.0.is_empty())
    } else {
        None
    };
    match (own, old) {
        (Some(managers), _) => track(old, new, schema, write, managers, live, false),
        (None, old) => {
            let managers = Managers::stored(live).unwrap_or_default();
            if old.is_none() || !managers.0.is_empty() {
                track(old, new, schema, write, managers, live, true);
            }
        }
    }
}

fn track(
    old: Option<&Value>,
    new: &mut Value,
    schema: &Schema,
    write: &Write<'_>,
    mut managers: Managers,
    live: Option<&Value>,
    as_stored: bool,
) {
    let version = write.kind.api_version();
    let updater = Updater { schema, version: &version, versions: write.versions, reset: write.reset };
    let bare = old.map_or_else(|| types::zero(schema), without_managers);
    let entry = Entry {
        manager: write.manager.into(),
        operation: Operation::Update,
        subresource: write.subresource.into(),
        version: version.as_str().into(),
        time: None,
        set: FieldSet::new(),
    };
    let keep = |new: &mut Value| {
        if let Some(live) = live {
            new.set(&["metadata", "managedFields"], live.clone());
        }
    };
    // A new custom resource cannot be converted to a foreign manager's version, and so starts without any managers.
    let is_foreign =
        |entry: &Entry| entry.version != updater.version && write.versions.schema(&entry.version).is_none();
    // Later releases also keep an existing one's managers if a client sends such an entry.
    let is_unconvertible = || old.is_none() || !as_stored && Change::ManagedFieldsAlwaysKept.applies();
    if is_custom(schema) && is_unconvertible() && managers.0.iter().any(is_foreign) {
        return keep(new);
    }
    // A write of the scale can leave two entries for one manager, which any later write reduces to one.
    let has_repeats = live.and_then(Value::as_array).is_some_and(|entries| entries.len() != managers.0.len());
    let is_same = as_stored && old.is_some() && !has_repeats && updater.is_same(&bare, new);
    // The schema of a custom resource may have changed since the last write.
    if is_same && updater.is_reconciled(&managers) {
        return keep(new);
    }
    let fits = !is_custom(schema)
        || (validate::validate(new, updater.ty(), true).is_ok()
            && validate::validate(&bare, updater.ty(), true).is_ok());
    if !fits {
        // An object that does not match its type cannot be tracked, so keep the managers unchanged.
        return keep(new);
    }
    match record_update(&updater, &bare, new, &mut managers, entry, write.now) {
        Ok(()) => {
            managers.cap();
            set_managers(new, managers);
            managers::reuse_stored(new, live);
        }
        // The objects cannot be compared, as when a conversion webhook is down. Differs: v1.36 drops all managers.
        Err(_) => keep(new),
    }
}

/// Adds the changed fields to an updater's entry. Its timestamp changes only if there are any.
fn record_update(
    updater: &Updater<'_>,
    old: &Value,
    new: &Value,
    managers: &mut Managers,
    mut entry: Entry,
    now: &str,
) -> Result<(), Failure> {
    entry.set = strip_set(&updater.replaced(old, new, managers, &entry)?);
    if entry.set.is_empty() {
        return Ok(());
    }
    entry.time = Some(now.into());
    match managers.0.iter_mut().find(|e| e.same_manager(&entry)) {
        Some(before) => {
            entry.set = before.set.union(&entry.set);
            *before = entry;
        }
        None => managers.0.push(entry),
    }
    Ok(())
}

fn is_custom(schema: &Schema) -> bool {
    schema.as_object().is_none_or(|o| o.definition.is_none())
}

/// Returns whether a write requests a reset of all managers. Custom resources drop an empty list during decoding.
fn is_reset(managed_fields: Option<&Value>, custom: bool) -> bool {
    let blank = |entry: &Value| entry.as_object().is_some_and(|m| m.values().all(Value::is_null));
    match managed_fields {
        Some(Value::Array(entries)) => match entries.as_slice() {
            [] => !custom,
            [only] => blank(only),
            _ => false,
        },
        _ => false,
    }
}

/// Returns the server-set fields, which have no owner.
fn stripped() -> &'static FieldSet {
    static SET: std::sync::LazyLock<FieldSet> = std::sync::LazyLock::new(|| {
        FieldSet::of_fields(&[
            &["apiVersion"],
            &["kind"],
            &["metadata"],
            &["metadata", "name"],
            &["metadata", "namespace"],
            &["metadata", "creationTimestamp"],
            &["metadata", "selfLink"],
            &["metadata", "uid"],
            &["metadata", "clusterName"],
            &["metadata", "generation"],
            &["metadata", "managedFields"],
            &["metadata", "resourceVersion"],
        ])
    });
    &SET
}

fn strip_set(set: &FieldSet) -> FieldSet {
    set.difference(stripped())
}

fn strip(managers: &mut Managers, manager: &Entry) {
    if let Some(entry) = managers.0.iter_mut().find(|e| e.same_manager(manager)) {
        entry.set = strip_set(&entry.set);
    }
    managers.0.retain(|e| !e.set.is_empty());
}

fn set_managers(object: &mut Value, managers: Managers) {
    match managers.encode() {
        Some(fields) => object.set(&["metadata", "managedFields"], fields),
        None => drop(take_managers(object)),
    }
}

/// Returns whether `managedFields` is valid. If not, admission's changes to it are discarded.
pub fn is_valid(managed_fields: Option<&Value>) -> bool {
    check(managed_fields).is_ok()
}

/// Checks that `managedFields` can be decoded.
///
/// # Errors
/// Describes the first invalid entry.
pub fn check(managed_fields: Option<&Value>) -> Result<(), ManagedFieldsError> {
    Managers::decode(managed_fields).map(drop)
}

/// Formats an object for messages: `namespace/name; group/version, Kind=kind`.
fn label(object: &Value, kind: &GroupVersionKind) -> String {
    let text = |key| object.str_at(&["metadata", key]).unwrap_or_default();
    format!("{}/{}; {kind}", text("namespace"), text("name"))
}

fn conflict(conflicts: &[Conflict]) -> ApplyError {
    let causes: Vec<(String, String)> =
        conflicts.iter().map(|c| (format!("conflict with {}", c.manager), reconcile::shown(&c.path))).collect();
    let message = match causes.as_slice() {
        [(cause, field)] => format!("Apply failed with 1 conflict: {cause}: {field}"),
        many => {
            let mut lines = Vec::new();
            for (i, (c, (_, field))) in conflicts.iter().zip(many).enumerate() {
                if i == 0 || conflicts[i - 1].identifier != c.identifier {
                    lines.push(format!("conflicts with {}:", c.manager));
                }
                lines.push(format!("- {field}"));
            }
            format!("Apply failed with {} conflicts: {}", many.len(), lines.join("\n"))
        }
    };
    ApplyError::Conflict { message, causes }
}

#[cfg(test)]
mod tests;
