//! The CustomResourceDefinition strategy.

use apimachinery::{
    Str, Value, go_text,
    meta::{Meta, MetaMut, field_error::FieldError},
    object,
    patch::apply::ResetFields,
    schema,
};
use registry::resource::{Generation, KindTraits, Strategy, WriteContext};

use super::{
    ALLOW_LOSS, CLEANUP, PROTECT, UNPROTECT,
    conditions::{Condition, HAD_WEBHOOK, TERMINATING, outdate_migration, set_condition},
    upgrade, validate,
    view::Definition,
    warnings,
};

/// The strategy for CRDs.
pub(super) struct DefinitionStrategy;

const TRAITS: KindTraits = KindTraits {
    has_status: true,
    generation: Generation::Members(&["spec"]),
    knows_standard_finalizers: false,
    allows_unconditional_update: false,
    keep_on_replace: keep_guard_annotations,
    marks_deletion: true,
    mark_deletion,
    upgrade,
    ..KindTraits::PLAIN
};

/// Keeps strict protection and an allowed loss, because operators replace their CRDs with copies that lack both.
///
/// Differs: upstream knows neither annotation.
fn keep_guard_annotations(new: &mut Value, old: &Value) {
    let stored = Meta::of(old);
    let strict = stored.annotation(PROTECT).filter(|value| *value != UNPROTECT);
    for (key, value) in [(PROTECT, strict), (ALLOW_LOSS, stored.annotation(ALLOW_LOSS))] {
        if let Some(value) = value
            && Meta::of(new).annotation(key).is_none()
        {
            MetaMut::of(new).set_annotation(key, value);
        }
    }
}

fn upgrade(definition: &mut Value) {
    if definition.str_at(&["apiVersion"]) == Some(upgrade::V1BETA1) {
        upgrade::from_v1beta1(definition);
    }
}

fn mark_deletion(definition: &mut Value) {
    if definition.at(&["metadata", "deletionGracePeriodSeconds"]).is_some() {
        return; // a second DELETE adds no marks
    }
    let finalizers = definition.at_mut(&["metadata", "finalizers"]);
    if finalizers.as_array().is_none() {
        *finalizers = Value::from(Vec::<Value>::new());
    }
    let list = finalizers.as_array_mut().expect("made a list above");
    if !list.iter().any(|f| f.as_str() == Some(CLEANUP)) {
        list.push(CLEANUP.into());
    }
    let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    set_condition(definition, &Condition::new(TERMINATING, true, "InstanceDeletionPending", message));
}

impl Strategy for DefinitionStrategy {
    fn traits(&self) -> &KindTraits {
        &TRAITS
    }

    fn default(&self, definition: &mut Value) {
        default_names(definition);
        if definition.at(&["spec", "conversion"]).is_none_or(Value::is_null) {
            definition.set(&["spec", "conversion"], object! { "strategy" => "None" });
        }
        // Upstream's internal type has no place for a webhook without members.
        let webhook = definition.at(&["spec", "conversion", "webhook"]).and_then(Value::as_object);
        if webhook.is_some_and(|members| members.iter().all(|(_, member)| member.is_null())) {
            definition.at_mut(&["spec", "conversion"]).make_object().remove("webhook");
        }
        let service = ["spec", "conversion", "webhook", "clientConfig", "service"];
        if let Some(service) = definition.at(&service).filter(|s| s.as_object().is_some())
            && service.get("port").is_none()
        {
            definition.set(&["spec", "conversion", "webhook", "clientConfig", "service", "port"], 443);
        }
        if definition.at(&["status", "storedVersions"]).and_then(Value::as_array).is_none_or(<[_]>::is_empty) {
            note_storage_version(definition);
        }
    }

    fn compacted(&self, definition: &Value) -> Option<Value> {
        upgrade::to_v1beta1(definition)
    }

    fn prepare_create(&self, _cx: &WriteContext<'_>, definition: &mut Value) {
        coerce_defaults(definition);
        reset_status(definition);
        note_storage_version(definition);
    }

    fn prepare_update(&self, _cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        match old.get("status") {
            Some(status) => new.set(&["status"], status.clone()),
            None => reset_status(new),
        }
        if new.get("spec") != old.get("spec") {
            coerce_defaults(new);
            outdate_migration(new, Meta::of(old).generation());
            note_removed_webhook(new, old);
        }
        note_storage_version(new);
    }

    fn prepare_status_update(&self, _cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        if let Some(spec) = old.get("spec") {
            new.set(&["spec"], spec.clone());
        }
    }

    fn validate(&self, _cx: &WriteContext<'_>, definition: &Value) -> Vec<FieldError> {
        validate::create(definition)
    }

    fn validate_update(&self, _cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        validate::update(new, old)
    }

    fn validate_status_update(&self, _cx: &WriteContext<'_>, new: &Value, _old: &Value) -> Vec<FieldError> {
        validate::status(new)
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        warnings::added(new, old)
    }

    fn reset_fields(&self, _version: &str, subresource: &str) -> ResetFields {
        match subresource {
            // A status update may change the metadata.
            "status" => ResetFields::exclude(&[&["spec"]]),
            _ => ResetFields::exclude(&[&["status"]]),
        }
    }

    fn name_errors(&self, definition: &Value, name: &str, prefix: bool) -> Vec<String> {
        validate::name(definition, name, prefix)
    }
}

/// Defaults the names that derive from the kind.
fn default_names(definition: &mut Value) {
    let kind = definition.str_at(&["spec", "names", "kind"]).unwrap_or_default().to_owned();
    let missing = |key: &str| definition.str_at(&["spec", "names", key]).unwrap_or_default().is_empty();
    let (singular, list_kind) = (missing("singular"), missing("listKind"));
    if kind.is_empty() {
        return;
    }
    if singular {
        definition.set(&["spec", "names", "singular"], go_text::to_lower(&kind));
    }
    if list_kind {
        definition.set(&["spec", "names", "listKind"], format!("{kind}List"));
    }
}

/// Removes unknown and empty fields from the metadata of embedded resources in defaults.
fn coerce_defaults(definition: &mut Value) {
    let versions = Definition(definition).versions();
    let coerced: Vec<_> =
        versions.map(|version| schema::structural::with_coerced_defaults(version.schema()?)).collect();
    for (i, props) in coerced.into_iter().enumerate() {
        if let Some(props) = props
            && let Some(versions) = definition.at_mut(&["spec", "versions"]).as_array_mut()
        {
            versions[i].set(&["schema", "openAPIV3Schema"], props);
        }
    }
}

/// Resets the status to empty.
fn reset_status(definition: &mut Value) {
    let names = object! { "plural" => "", "kind" => "" };
    let status = object! { "conditions" => Value::Null, "acceptedNames" => names, "storedVersions" => Value::Null };
    definition.set(&["status"], status);
}

/// Records that objects may have fields that a webhook renamed, once the spec no longer tells.
fn note_removed_webhook(new: &mut Value, old: &Value) {
    if Definition(old).has_conversion_webhook() && !Definition(new).has_conversion_webhook() {
        let message = "a conversion webhook may have renamed fields that managers of earlier versions applied";
        set_condition(new, &Condition::new(HAD_WEBHOOK, true, "WebhookRemoved", message));
    }
}

/// Records that objects may now be stored in the storage version.
fn note_storage_version(definition: &mut Value) {
    let Some(name) = Definition(definition).storage_version().map(|v| v.name()) else { return };
    let stored: Vec<Str> = definition
        .at(&["status", "storedVersions"])
        .and_then(Value::as_array)
        .unwrap_or_default()
        .iter()
        .filter_map(|v| v.as_shared_str().cloned())
        .collect();
    if !stored.contains(&name) {
        let all: Vec<Str> = stored.into_iter().chain([name]).collect();
        definition.set(&["status", "storedVersions"], all);
    }
}
