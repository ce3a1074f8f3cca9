//! Examines a stored CRD without serving it.

use std::sync::Arc;

use apimachinery::{Value, codec::json, meta::GroupResource};
use generic_server::custom::{CustomStrategy, cel::RuleTree};
use registry::{
    Backing, Lister,
    resource::{RemoteConversion, Resource},
};

use super::{BUILT_IN_PATHS, CreateGate, Dependencies, Webhook, has_names, rows, schemas::Schemas, strategy};
use crate::definition::Definition;

/// What a server would make of a stored CRD.
pub struct Inspection {
    /// The lister of its objects, whose cache is not started; `None` if the CRD would not be served.
    pub lister: Option<Arc<Lister>>,
    /// The CEL rules that do not compile, each with its version and the error.
    pub rule_errors: Vec<String>,
}

/// Builds the rows of a decoded CRD and compiles its rules, as serving it would.
pub fn inspect(definition: &Value, backing: &Backing) -> Inspection {
    let view = Definition(definition);
    let schemas = Schemas::new(view, json::encode(definition).into());
    let mut rule_errors = Vec::new();
    for version in view.versions() {
        let (name, mut faults) = (version.name(), Vec::new());
        if let Some(tree) = version.schema().and_then(|props| RuleTree::of_object(&schemas.parse(&name), props)) {
            tree.faults(&mut faults);
        }
        rule_errors.extend(faults.into_iter().map(|fault| format!("version {name}: {fault}")));
    }
    Inspection { lister: idle_lister(view, backing), rule_errors }
}

/// Builds the rows of a CRD's versions, without its conversion webhook.
pub(crate) fn unserved_rows(view: Definition<'_>) -> Vec<Resource> {
    rows::rows(view, &view.accepted_names(), false, &unserved_strategy(view), None)
}

/// Returns a CRD's conversion webhook, if it has one.
pub(crate) fn unserved_webhook(view: Definition<'_>, dependencies: &Dependencies) -> Option<Arc<dyn RemoteConversion>> {
    Some(Webhook::of(view, &unserved_strategy(view), &dependencies.services, &dependencies.metrics)?)
}

fn unserved_strategy(view: Definition<'_>) -> Arc<CustomStrategy> {
    let schemas = Schemas::new(view, json::encode(view.0).into());
    strategy::of(view, &schemas, CreateGate::new(GroupResource::new(view.group(), view.asked_names().plural)))
}

/// Returns a lister of a CRD's objects whose cache is not started; `None` if the CRD would not be served.
pub(crate) fn idle_lister(view: Definition<'_>, backing: &Backing) -> Option<Arc<Lister>> {
    let rows = unserved_rows(view);
    let stored = rows.iter().find(|row| row.is_storage_version());
    let stored = stored.filter(|row| has_names(view) && !BUILT_IN_PATHS.contains(&row.storage_path.as_str()));
    // This lister parses every object in full.
    stored.map(|row| Lister::custom(row.clone(), &rows, backing))
}
