//! Applies a kind's rules as the registry's `Strategy`.

use std::sync::{Arc, OnceLock};

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{field_error::FieldError, ip::Family},
    object,
    patch::apply::ResetFields,
    schema::{
        LazySchema, TypeId,
        builtin::{self, Gated},
        decode,
    },
};
use registry::{
    features::{FeatureGate, Features},
    resource::{KindTraits, MetadataRevalidation, Strategy, WriteContext},
};

use super::{Rules, SubresourceRules, restore};
use crate::validation::{Errors, Field, declared::Declared};

/// A strategy that applies a kind's rules.
pub(crate) struct KindStrategy {
    rules: Rules,
    schema: LazySchema,
    blank: OnceLock<Option<Value>>,
    /// The kind's feature-gated members.
    gated: OnceLock<Vec<(FeatureGate, Gated)>>,
    declared: OnceLock<Declared>,
    features: Features,
    /// The family of the first service address range.
    family: Family,
}

impl KindStrategy {
    /// Creates the strategy for a kind with this schema.
    pub(crate) fn new(mut rules: Rules, schema: LazySchema, metadata_revalidation: MetadataRevalidation) -> Self {
        rules.traits.metadata_revalidation = metadata_revalidation;
        rules.traits.upgrade = crate::retired::upgrade;
        let features = Features::default();
        KindStrategy {
            rules,
            schema,
            blank: OnceLock::new(),
            gated: OnceLock::new(),
            declared: OnceLock::new(),
            features,
            family: Family::V4,
        }
    }

    /// Sets the primary family of service addresses.
    pub(crate) fn with_family(self, family: Family) -> Self {
        KindStrategy { family, ..self }
    }

    /// Returns the status of an empty object, with the fields that Go always serializes.
    fn blank_status(&self) -> Option<Value> {
        let made = || {
            let id = builtin::in_release(self.definition()?, self.features.release());
            decode(builtin::schema(id), object! {}).ok()?.0.get("status").cloned()
        };
        self.blank.get_or_init(made).clone()
    }

    fn declared(&self, cx: &WriteContext<'_>) -> &Declared {
        self.declared.get_or_init(|| {
            Declared::of(&self.definition().map(builtin::name).unwrap_or_default(), cx.features.release())
        })
    }

    /// Adds the errors of the declared rules, with the paths of the request's version.
    fn check_declared(&self, cx: &WriteContext<'_>, new: &Value, old: Option<&Value>, errors: &mut Errors) {
        for mut error in self.declared(cx).supersede(new, old, errors) {
            error.field = (self.rules.declared_path)(cx.version, error.field);
            errors.push(error);
        }
    }

    fn definition(&self) -> Option<TypeId> {
        self.schema.as_object()?.definition
    }

    fn subresource(&self, name: &str) -> Option<&'static SubresourceRules> {
        self.rules.subresources.iter().find(|rules| rules.name == name)
    }

    /// Drops members of disabled features, unless the old object already used the feature.
    fn drop_disabled(&self, cx: &WriteContext<'_>, new: &mut Value, old: Option<&Value>) {
        let of_status = cx.subresource == "status";
        let gated = self.gated.get_or_init(|| {
            // The fields of a later release's gates are unknown, so no request can have them.
            let release = self.features.release().max(cx.features.release());
            let all = self.definition().into_iter().flat_map(builtin::gated);
            all.map(|gated| (FeatureGate::named(gated.gate).expect("the table names gates: a test reads it"), gated))
                .filter(|(gate, _)| gate.definition().at(release).is_some())
                .collect()
        });
        for (_, gated) in gated.iter().filter(|(gate, _)| !cx.features.enabled(*gate)) {
            if old.map_or_else(|| gated.is_in(new), |old| gated.is_introduced(new, old)) {
                gated.drop_from(new, of_status);
            }
        }
        for feature in self.rules.features.iter().filter(|feature| !cx.features.enabled(feature.gate)) {
            (feature.take)(new, old);
        }
    }
}

impl Strategy for KindStrategy {
    fn traits(&self) -> &KindTraits {
        &self.rules.traits
    }

    fn with_features(&self, features: &Features) -> Option<Arc<dyn Strategy>> {
        if *features == self.features {
            return None;
        }
        let older = self.rules.older.filter(|(gate, _)| !features.enabled(*gate)).map(|(_, rules)| *rules);
        let newer = self.rules.newer.filter(|(gate, _)| features.enabled(*gate)).map(|(_, rules)| *rules);
        let rules = older.or(newer).unwrap_or(self.rules);
        let revalidation = rules.metadata_revalidation.unwrap_or(self.rules.traits.metadata_revalidation);
        let kind = KindStrategy::new(rules, self.schema.clone(), revalidation);
        Some(Arc::new(KindStrategy { features: features.clone(), family: self.family, ..kind }))
    }

    fn default(&self, object: &mut Value) {
        (self.rules.defaults)(object);
        for feature in self.rules.features.iter().filter(|feature| self.features.enabled(feature.gate)) {
            (feature.default)(object);
        }
    }

    fn default_request(&self, object: &mut Value) {
        (self.rules.on_request)(object);
    }

    fn counts_empty_values(&self) -> bool {
        self.rules.counts_empty_values
    }

    fn status_apply_creates(&self) -> bool {
        self.rules.status_apply_creates
    }

    fn default_on_read(&self, object: &mut Value) {
        (self.rules.on_read)(object, self.family);
    }

    fn default_gates(&self) -> Vec<&'static str> {
        self.rules
            .features
            .iter()
            .map(|feature| feature.gate)
            .filter(|gate| self.features.enabled(*gate))
            .map(FeatureGate::name)
            .collect()
    }

    fn merges_equal_causes(&self) -> bool {
        self.features.enabled(Change::DistinctCauses)
    }

    fn is_confidential(&self) -> bool {
        self.rules.is_confidential
    }

    fn revalidates_metadata_with_status(&self) -> bool {
        self.rules.revalidates_metadata_with_status
    }

    fn revalidates_subresources(&self) -> bool {
        self.rules.revalidates_subresources
    }

    fn supersede_metadata_errors(
        &self,
        cx: &WriteContext<'_>,
        new: &Value,
        old: Option<&Value>,
        errors: &mut Vec<FieldError>,
    ) {
        if !errors.is_empty() {
            self.declared(cx).supersede_in_metadata(cx.features, new, old, errors);
        }
    }

    fn prepare_create(&self, cx: &WriteContext<'_>, object: &mut Value) {
        if self.rules.traits.has_status && !self.rules.keeps_status {
            let map = object.make_object();
            match self.blank_status() {
                Some(blank) => map.insert("status", blank),
                None => map.remove("status"),
            };
        }
        self.drop_disabled(cx, object, None);
        (self.rules.create)(cx, object);
    }

    fn validate(&self, cx: &WriteContext<'_>, object: &Value) -> Vec<FieldError> {
        let mut errors = Errors::with(cx.features);
        (self.rules.validate)(cx, &Field::root(object), &mut errors);
        self.check_declared(cx, object, None, &mut errors);
        errors.into_vec()
    }

    fn validate_update(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        let (new, old) = (Field::root(new), Field::root(old));
        let mut errors = Errors::with(cx.features);
        match self.rules.validate_update {
            Some(rule) => rule(cx, &new, &old, &mut errors),
            None if self.rules.revalidate.is_some() => {}
            None => (self.rules.validate)(cx, &new, &mut errors),
        }
        self.check_declared(cx, new.value(), Some(old.value()), &mut errors);
        errors.into_vec()
    }

    fn revalidate(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        let mut errors = Errors::with(cx.features);
        if let Some(rule) = self.rules.revalidate {
            rule(cx, &Field::root(new), &Field::root(old), &mut errors);
        }
        if errors.len() > 0 {
            // `validate_update` reports the replacements.
            self.declared(cx).supersede(new, Some(old), &mut errors);
        }
        errors.into_vec()
    }

    fn validate_status_update(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        let mut errors = Errors::with(cx.features);
        (self.rules.validate_status)(cx, &Field::root(new), &Field::root(old), &mut errors);
        self.declared(cx).check(new, Some(old), &mut errors);
        errors.into_vec()
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        (self.rules.warn)(&self.features, new, old)
    }

    fn prepare_update(&self, cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        if self.rules.traits.has_status {
            restore(new, old, &["status"]);
        }
        let sent = self.rules.counts_dropped_fields.then(|| new.clone());
        self.drop_disabled(cx, new, Some(old));
        if sent.is_some_and(|sent| !sent.semantic_eq(new)) {
            new.set(&["metadata", "generation"], apimachinery::meta::Meta::of(old).generation().saturating_add(1));
        }
        (self.rules.update)(cx, new, old);
    }

    fn prepare_status_update(&self, cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        let members = [new.as_object(), old.as_object()].into_iter().flatten().flat_map(|map| map.keys().cloned());
        let others: Vec<_> =
            members.filter(|k| !matches!(k.as_str(), "metadata" | "status" | "apiVersion" | "kind")).collect();
        for member in others {
            restore(new, old, &[&member]);
        }
        for path in self.rules.status_leaves {
            restore(new, old, path);
        }
        // A claim's rule compares devices by their share IDs, so it must not see those that are dropped.
        self.drop_disabled(cx, new, Some(old));
        (self.rules.status_update)(cx, new, old);
    }

    fn prepare_subresource_update(&self, cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        if let Some(rules) = self.subresource(cx.subresource) {
            (rules.update)(cx, new, old);
        }
        self.drop_disabled(cx, new, Some(old));
    }

    fn validate_subresource_update(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        let Some(rules) = self.subresource(cx.subresource) else { return self.validate_update(cx, new, old) };
        let mut errors = Errors::with(cx.features);
        (rules.validate)(cx, &Field::root(new), &Field::root(old), &mut errors);
        self.declared(cx).check(new, Some(old), &mut errors);
        errors.into_vec()
    }

    fn reset_fields(&self, _version: &str, subresource: &str) -> ResetFields {
        if let Some((_, members)) = self.rules.resets.iter().find(|(name, _)| *name == subresource) {
            return ResetFields::exclude(members);
        }
        match subresource {
            "" if self.rules.traits.has_status => ResetFields::exclude(&[&["status"]]),
            "status" => ResetFields::exclude(self.rules.status_leaves),
            _ => ResetFields::None,
        }
    }
}
