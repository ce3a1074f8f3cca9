//! The field managers of a Scale: the owners of the parent object's replicas field, mapped to the Scale's field path.

use std::collections::BTreeSet;

use apimachinery::{
    Str, Value,
    meta::{GvkRef, TimeForm, Timestamp, status::Status},
    patch::{
        apply,
        apply::{OneVersion, ResetFields, Scale, Versions},
    },
    schema::{Schema, builtin},
};
use registry::{
    options::WriteOptions,
    resource::{Resource, SubresourceKind},
};

/// The kind of a scale.
pub(super) const SCALE: GvkRef<'static> = GvkRef::new("autoscaling", "v1", "Scale");

const PATH: [&str; 2] = ["metadata", "managedFields"];

/// A write of a scale.
pub(super) struct ScaleFields<'a> {
    /// The version of the request.
    pub(super) row: &'a Resource,
    /// All versions of the kind; empty if there is just one.
    pub(super) versions: &'a [Resource],
    pub(super) options: &'a WriteOptions,
}

impl ScaleFields<'_> {
    /// Copies to a scale the parent object's managers that own the replicas.
    pub(super) fn show(&self, object: &Value, scale: &mut Value) {
        // Undecodable managers count as absent, as in other writes.
        let shown = self.with_paths(object, |paths| paths.of_parent(object.at(&PATH)));
        if let Ok(Some(fields)) = shown {
            scale.set(&PATH, fields);
        }
    }

    /// Records the fields that a scale update sets.
    pub(super) fn track(&self, old: &Value, new: &mut Value) {
        self.with_write(|write| apply::track_update(Some(old), new, scale_schema(), write));
    }

    /// Applies a configuration of the scale.
    pub(super) fn apply(&self, scale: &Value, config: &Value) -> Result<Value, Status> {
        let applied = self.with_write(|w| apply::apply(Some(scale), config, scale_schema(), w, self.options.force));
        applied.map_err(Status::from)
    }

    /// Updates the parent object's managers after a scale write.
    pub(super) fn carry_back(&self, scale: &Value, current: &Value, object: &mut Value) {
        let back = self
            .with_paths(current, |paths| paths.to_parent(object.at(&PATH), scale.at(&PATH), &self.row.api_version()));
        match back {
            Ok(Some(fields)) => object.set(&PATH, fields),
            Ok(None) => drop(object.remove_at(&PATH)),
            Err(_) => {}
        }
    }

    fn with_write<T>(&self, run: impl FnOnce(&apply::Write<'_>) -> T) -> T {
        let kind = SCALE.to_owned();
        let now = Timestamp::now().text(TimeForm::Seconds);
        run(&apply::Write {
            manager: &self.options.field_manager,
            subresource: "scale",
            kind: &kind,
            now: &now,
            reset: &ResetFields::None,
            versions: &OneVersion,
        })
    }

    /// Calls `run` with the replicas path in each version of the kind.
    fn with_paths<T>(&self, object: &Value, run: impl FnOnce(&Scale<'_>) -> T) -> T {
        let rows = self.versions.iter().chain([self.row]).filter(|row| row.group == self.row.group);
        let mut found: Vec<(Str, Option<Vec<Str>>)> = rows
            .map(|row| match self.row.strategy.versions().filter(|_| row.version != self.row.version) {
                Some(versions) => (row.api_version(), self.converted_path(versions, object, &row.api_version())),
                None => (row.api_version(), replicas_path(row).map(<[Str]>::to_vec)),
            })
            .collect();
        // The managers of a version that a CRD has lost are taken to name the paths of the request's.
        if self.row.is_of_crd() {
            let entries = object.at(&PATH).and_then(Value::as_array).unwrap_or_default();
            let mut removed: BTreeSet<&str> = entries.iter().filter_map(|it| it.str_at(&["apiVersion"])).collect();
            removed.retain(|version| {
                version.split_once('/').is_some_and(|(group, _)| group == self.row.group)
                    && found.iter().all(|(known, _)| known != version)
            });
            found.extend(removed.into_iter().map(|it| (it.into(), replicas_path(self.row).map(<[Str]>::to_vec))));
        }
        let names: Vec<Option<Vec<&str>>> =
            found.iter().map(|(_, path)| Some(path.as_ref()?.iter().map(Str::as_str).collect())).collect();
        let paths: Vec<_> = found.iter().zip(&names).map(|((v, _), path)| (v.as_str(), path.as_deref())).collect();
        run(&Scale { paths: &paths })
    }

    /// Returns the field that changes with the replicas in another version, for kinds that declare only one path.
    fn converted_path(&self, versions: &dyn Versions, object: &Value, to: &str) -> Option<Vec<Str>> {
        let managers = object.at(&PATH)?.as_array()?;
        managers.iter().find(|entry| entry.str_at(&["apiVersion"]) == Some(to))?;
        let path: Vec<&str> = replicas_path(self.row)?.iter().map(Str::as_str).collect();
        let convert = |object: &Value| versions.convert(object, &self.row.api_version(), to).ok();
        let (replicas, before) = (object.at(&path)?.as_i64()?, convert(object)?);
        [1, -1, 100].into_iter().find_map(|step| {
            let mut scaled = object.clone();
            scaled.set(&path, replicas.saturating_add(step));
            changed_field(&before, &convert(&scaled)?)
        })
    }
}

fn replicas_path(row: &Resource) -> Option<&[Str]> {
    match &row.subresource("scale")?.kind {
        SubresourceKind::Scale { spec_replicas, .. } => Some(spec_replicas),
        _ => None,
    }
}

/// Returns the path of the first field, outside lists, that has another value in `after`.
fn changed_field(before: &Value, after: &Value) -> Option<Vec<Str>> {
    let Some(members) = before.as_object() else {
        return (before != after && before.as_array().is_none()).then(Vec::new);
    };
    members.iter().find_map(|(name, member)| {
        let mut path = changed_field(member, after.get(name)?)?;
        path.insert(0, name.clone());
        Some(path)
    })
}

fn scale_schema() -> &'static Schema {
    builtin::schema_of(SCALE).expect("the table has Scale")
}
