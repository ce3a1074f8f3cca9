//! The events.k8s.io group: the newer Event API, stored as core Events.

mod conversion;
mod printer;
mod validation;

use apimachinery::meta::names;
use conversion::Reshaped;
pub(crate) use printer::EVENTS;
use registry::resource::{KindTraits, Resource, SelectableField as Field, UnknownField::Unsupported};

use crate::{
    row::{GroupVersion, Row},
    strategy::Rules,
};

const V1: GroupVersion = GroupVersion("events.k8s.io", "v1");
const CORE_V1: GroupVersion = GroupVersion("", "v1");

/// Rules for events, which expire after an hour.
const RULES: Rules = Rules {
    traits: KindTraits {
        expires: true,
        judges_metadata_last: true,
        may_have_dependents: false,
        allows_create_on_update: true,
        ..KindTraits::PLAIN
    },
    ..Rules::PLAIN.validate(validation::event).validate_update(validation::event_update)
};

/// Rules for events in the core group, which has never validated their names.
pub(crate) const CORE_RULES: Rules = RULES.names(names::any_name).any_finalizers();

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [V1.namespaced("events", "Event", "r2yiGXH7wu8=")
        .table(printer::EVENTS)
        .strategy(RULES)
        .short(&["ev"])
        .stored_as(CORE_V1, Reshaped)
        .fields(Unsupported, fields())]
    .into_iter()
    .map(Row::build)
    .collect()
}

/// Returns the selectable fields, mapping this group's names to stored paths. The order matches the core group's
/// because both share a registry.
fn fields() -> Vec<Field> {
    [
        ("regarding.apiVersion", "involvedObject.apiVersion"),
        ("regarding.fieldPath", "involvedObject.fieldPath"),
        ("regarding.kind", "involvedObject.kind"),
        ("regarding.name", "involvedObject.name"),
        ("regarding.namespace", "involvedObject.namespace"),
        ("regarding.resourceVersion", "involvedObject.resourceVersion"),
        ("regarding.uid", "involvedObject.uid"),
        ("reason", "reason"),
        ("reportingController", "reportingComponent"),
        ("type", "type"),
    ]
    .into_iter()
    .map(|(name, path)| Field::at(name, &[path]))
    .collect()
}
