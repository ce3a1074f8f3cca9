//! Builds the strategy of a CRD's objects.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Str, Value,
    schema::{LazySchema, Schema},
    value::Content,
};
use generic_server::custom::{CustomStrategy, CustomVersion, ScalePaths};

use super::{
    create_gate::{CreateGate, REFUSAL},
    schemas::{Schemas, preserving},
};
use crate::definition::{Definition, HAD_WEBHOOK, Version};

/// Creates the strategy for a CRD. Schemas are parsed on first use; versions with identical schemas share one.
pub(super) fn of<'a>(
    definition: Definition<'a>,
    schemas: &Arc<Schemas>,
    creates: Arc<CreateGate>,
) -> Arc<CustomStrategy> {
    let lazy = |version: Str| {
        let source = schemas.clone();
        let schema = LazySchema::new(move || source.parse(&version));
        let written = schema.clone();
        match schemas.preserves_unknown_fields {
            true => (schema, LazySchema::new(move || preserving(Schema::clone(&written)))),
            false => (schema, written),
        }
    };
    let mut known: HashMap<Option<Content<'a>>, (LazySchema, LazySchema)> = HashMap::new();
    let rules = |version: Version<'a>| {
        let both = known.entry(version.schema().map(Content)).or_insert_with(|| lazy(version.name()));
        let (schema, row_schema) = both.clone();
        let (source, name) = (schemas.clone(), version.name());
        let props = move || source.mention_rules().then(|| source.props(&name))?;
        let mut rules = CustomVersion::new(version.name(), schema, props);
        rules.row_schema = row_schema;
        rules.has_status = version.has_status();
        rules.scale = version.scale().map(scale_paths);
        rules
    };
    let versions = definition.versions().map(rules).collect();
    let strategy = CustomStrategy::new(versions, move || creates.is_closed().then_some(REFUSAL));
    let (has_webhook, source) = (definition.has_conversion_webhook(), schemas.clone());
    Arc::new(strategy.with_webhook_record(move || has_webhook || source.has_condition(HAD_WEBHOOK)))
}

fn scale_paths(scale: &Value) -> ScalePaths {
    let text = |key: &str| scale.get(key).and_then(Value::as_shared_str).cloned();
    ScalePaths {
        replicas: text("specReplicasPath").unwrap_or_default(),
        status_replicas: text("statusReplicasPath").unwrap_or_default(),
        selector: text("labelSelectorPath").filter(|p| !p.is_empty()),
    }
}
