//! Builds the rows for a CRD's versions.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str, Value,
    meta::{GroupVersion, GroupVersionKind, GvkRef},
    request::{Verb, Verbs},
};
use generic_server::{
    custom::{Columns, CustomStrategy, storage_hash},
    openapi::{Published, RowParts},
    table::TableEntry,
};
use registry::{
    Registry,
    resource::{Availability, Converter, Deprecation, Resource, SelectableField, UnknownField, compare_versions},
};

use super::{conversion::Rename, schemas::Schemas, webhook::Webhook};
use crate::definition::{Definition, Names, Version};

/// The grace period for in-flight requests on a replaced registry.
pub(super) const GRACE: Duration = Duration::from_secs(2);

/// The verbs that discovery lists for a terminating resource.
const TERMINATING: Verbs = Verbs::of(&[Verb::Delete, Verb::DeleteCollection, Verb::Get, Verb::List, Verb::Watch]);

/// Builds the rows of all versions, served or not; empty if there is no storage version.
pub(super) fn rows(
    definition: Definition<'_>,
    names: &Names,
    terminating: bool,
    strategy: &Arc<CustomStrategy>,
    webhook: Option<&Arc<Webhook>>,
) -> Vec<Resource> {
    let Some(stored_version) = definition.storage_version().map(|v| v.name()) else { return Vec::new() };
    let (group, plural) = (definition.group(), definition.asked_names().plural);
    let fields = selectable_fields(definition);
    let several = definition.versions().count() > 1;
    let lasting = definition.versions().filter(|v| v.is_served() && !v.is_deprecated()).map(|v| v.name());
    let best = lasting.min_by(|a, b| compare_versions(a, b));
    let row = |version: Version<'_>| {
        let name = version.name();
        let schema = |version: &str| strategy.schema(version).unwrap_or_default();
        let conversion = several.then(|| match webhook {
            Some(webhook) => Converter::Remote(webhook.clone()),
            None => {
                let (served, stored) = ((&*name, schema(&name)), (&*stored_version, schema(&stored_version)));
                Converter::Rule(Arc::new(Rename::new(&group, served, stored)))
            }
        });
        Resource {
            group: group.clone(),
            version: name.clone(),
            plural: plural.clone(),
            singular: names.singular.clone(),
            kind: names.kind.clone(),
            list_kind: names.list_kind.clone(),
            short_names: names.short_names.clone(),
            categories: names.categories.clone(),
            namespaced: definition.namespaced(),
            verbs: if terminating { TERMINATING } else { Verbs::STANDARD },
            storage_version_hash: Some(storage_hash(GvkRef::new(&group, &stored_version, &names.kind))),
            subresources: strategy.subresources(GroupVersionKind::new(group.clone(), name.clone(), names.kind.clone())),
            schema: schema(&name),
            built_in: false,
            storage_path: format!("{group}/{plural}").into(),
            storage_version: GroupVersion::new(group.clone(), stored_version.clone()),
            conversion,
            strategy: strategy.clone(),
            printer: Arc::new(Columns::of(version.list("additionalPrinterColumns"))),
            selectable_fields: fields_of(version, &fields),
            unknown_field: UnknownField::Unsupported,
            deprecation: deprecation(&group, version, &names.kind, best.as_ref())
                .map(|warning| Deprecation { warning, removed_in: Str::default() }),
            availability: Availability::default(),
        }
    };
    definition.versions().map(row).collect()
}

/// Builds the table entries of the served versions, which share a registry.
pub(super) fn entries(
    definition: Definition<'_>,
    rows: Vec<Resource>,
    registry: &Arc<Registry>,
    schemas: &Arc<Schemas>,
) -> Vec<Arc<TableEntry>> {
    let schemas = schemas.clone();
    let published: Published = Arc::new(move |row| schemas.published(&row.version));
    let entry = |row| TableEntry {
        row,
        registry: Some(registry.clone()),
        endpoints: HashMap::new(),
        after_write: None,
        openapi: RowParts::of(published.clone()),
    };
    let served = definition.versions().zip(rows).filter(|(version, _)| version.is_served());
    served.map(|(_, row)| Arc::new(entry(row))).collect()
}

/// Returns the selectable fields of all versions as one list, since the versions share their objects.
fn selectable_fields(definition: Definition<'_>) -> Vec<SelectableField> {
    let mut seen = HashSet::new();
    let fields = definition.versions().flat_map(own_fields).filter(|field| seen.insert(field.name.clone()));
    // An agent on every node lists its own objects by this field.
    fields.map(|field| SelectableField { indexed: field.name == "spec.nodeName", ..field }).collect()
}

/// Returns all fields, hiding those that are not selectable in this version.
fn fields_of(version: Version<'_>, all: &[SelectableField]) -> Vec<SelectableField> {
    let own: HashSet<Str> = own_fields(version).map(|field| field.name).collect();
    let known = |field: &SelectableField| SelectableField { hidden: !own.contains(&field.name), ..field.clone() };
    all.iter().map(known).collect()
}

fn own_fields(version: Version<'_>) -> impl Iterator<Item = SelectableField> {
    let paths = version.list("selectableFields").iter();
    paths.filter_map(|f| {
        f.str_at(&["jsonPath"]).map(|path| SelectableField::new(path.strip_prefix('.').unwrap_or(path)))
    })
}

/// Returns the warning for requests to a deprecated version. `best` is the first non-deprecated version.
fn deprecation(group: &str, version: Version<'_>, kind: &str, best: Option<&Str>) -> Option<Str> {
    if !version.is_deprecated() {
        return None;
    }
    if let Some(own) = version.0.get("deprecationWarning").and_then(Value::as_shared_str) {
        return Some(own.clone());
    }
    let name = version.name();
    let better = best.filter(|best| compare_versions(best, &name).is_lt());
    let advice = better.map(|best| format!("; use {group}/{best} {kind}")).unwrap_or_default();
    Some(format!("{group}/{name} {kind} is deprecated{advice}").into())
}
