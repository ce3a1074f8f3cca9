//! Per-kind strategies as data: flags, plus small pure functions for kind-specific behavior.

use std::sync::{Arc, OnceLock};

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{field_error::FieldError, ip::Family, names::NameRule},
    object,
    patch::apply::ResetFields,
    schema::{
        LazySchema, TypeId,
        builtin::{self, Gated},
        decode,
    },
};
use registry::{
    features::{Feature, FeatureGate, Features},
    resource::{Generation, KindTraits, MetadataRevalidation, Strategy, WriteContext},
};

use crate::validation::{Errors, Field, declared::Declared};

/// A feature's effects on a kind, beyond its gated members ([`Gated`]).
#[derive(Clone, Copy)]
pub(crate) struct FeatureRules {
    /// The feature gate.
    pub(crate) gate: FeatureGate,
    /// Applies the feature's defaults when it is enabled.
    pub(crate) default: fn(&mut Value),
    /// Drops the feature's values when it is disabled. Receives the old object on update.
    pub(crate) take: fn(&mut Value, Option<&Value>),
}

impl FeatureRules {
    /// Creates rules for a feature that only applies defaults.
    pub(crate) const fn defaults(gate: FeatureGate, default: fn(&mut Value)) -> Self {
        FeatureRules { gate, default, take: |_, _| {} }
    }
}

/// The definition of a kind's strategy.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    /// The kind's static properties.
    pub(crate) traits: KindTraits,
    /// Whether a new object keeps its submitted status.
    pub(crate) keeps_status: bool,
    /// Whether objects hold credentials.
    pub(crate) is_confidential: bool,
    /// Whether an update advances the generation for a field that is then dropped because its gate is off.
    pub(crate) counts_dropped_fields: bool,
    /// Whether an update advances the generation for an empty value in place of an absent one.
    pub(crate) counts_empty_values: bool,
    /// Fills in the zeros that upstream's internal type adds to an invalid request, and that admission sees.
    pub(crate) on_request: fn(&mut Value),
    /// Whether an apply to the status creates a missing object.
    pub(crate) status_apply_creates: bool,
    /// Whether a status update validates the changes of the metadata again.
    pub(crate) revalidates_metadata_with_status: bool,
    /// Whether `revalidate` and the checks of metadata around it apply to subresources too.
    pub(crate) revalidates_subresources: bool,
    /// Applies defaults that depend on other members.
    pub(crate) defaults: fn(&mut Value),
    /// Completes a stored object. Receives the primary family of service addresses.
    pub(crate) on_read: fn(&mut Value, Family),
    /// Per-feature defaulting and dropping.
    pub(crate) features: &'static [FeatureRules],
    /// Alternative rules for when a feature is disabled.
    pub(crate) older: Option<(FeatureGate, &'static Rules)>,
    /// Alternative rules for when a feature is enabled.
    pub(crate) newer: Option<(Feature, &'static Rules)>,
    /// Initializes a new object after its status is cleared.
    pub(crate) create: fn(&WriteContext<'_>, &mut Value),
    /// Reconciles an update with the old object after the old status is restored.
    pub(crate) update: fn(&WriteContext<'_>, &mut Value, &Value),
    /// Members that a status update leaves unchanged.
    pub(crate) status_leaves: &'static [&'static [&'static str]],
    /// Adjusts a status update after everything but metadata and status is restored from the old object.
    pub(crate) status_update: fn(&WriteContext<'_>, &mut Value, &Value),
    /// Validates an object, excluding metadata. Also runs on updates unless the kind has `validate_update`.
    pub(crate) validate: fn(&WriteContext<'_>, &Field<'_>, &mut Errors),
    /// Validates an update (new, old). It calls the kind's `validate` itself where upstream does.
    pub(crate) validate_update: Option<fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors)>,
    /// Validates the new object of an update, where upstream does so before checking metadata changes
    /// ([`MetadataRevalidation::WholeThenChanges`]). `validate_update` then covers the rest.
    pub(crate) revalidate: Option<fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors)>,
    /// Validates a status update (new, old).
    pub(crate) validate_status: fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors),
    /// Translates the path of a declared rule's error to the request's version, which is the first argument.
    pub(crate) declared_path: fn(&str, String) -> String,
    /// Rules for subresources, other than status, that modify the object.
    pub(crate) subresources: &'static [SubresourceRules],
    /// Members that no field manager can acquire through the main resource ("", if not just the status) or the named
    /// subresource.
    pub(crate) resets: &'static [(&'static str, &'static [&'static [&'static str]])],
    /// Returns warnings for an object. Receives the old object on update.
    pub(crate) warn: fn(&Features, &Value, Option<&Value>) -> Vec<String>,
}

/// A kind's rules for a subresource that modifies the object.
#[derive(Clone, Copy)]
pub(crate) struct SubresourceRules {
    /// The subresource name.
    pub(crate) name: &'static str,
    /// Restores the members that the subresource may not change.
    pub(crate) update: fn(&WriteContext<'_>, &mut Value, &Value),
    /// Validates an update (new, old), excluding metadata.
    pub(crate) validate: fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors),
}

/// `generation` of kinds that track spec changes.
pub(crate) const SPEC: &[&str] = &["spec"];

impl Rules {
    /// A kind without status and generation, named by an RFC 1123 subdomain.
    pub(crate) const PLAIN: Rules = Rules {
        traits: KindTraits::PLAIN,
        keeps_status: false,
        is_confidential: false,
        counts_dropped_fields: false,
        counts_empty_values: false,
        on_request: |_| {},
        status_apply_creates: false,
        revalidates_metadata_with_status: true,
        revalidates_subresources: false,
        defaults: |_| {},
        on_read: |_, _| {},
        features: &[],
        older: None,
        newer: None,
        create: |_, _| {},
        update: |_, _, _| {},
        status_leaves: &[&["spec"]],
        status_update: |_, _, _| {},
        validate: |_, _, _| {},
        validate_update: None,
        revalidate: None,
        validate_status: |_, _, _, _| {},
        declared_path: |_, path| path,
        subresources: &[],
        resets: &[],
        warn: |_, _, _| Vec::new(),
    };
    /// A kind with a status.
    pub(crate) const STATUS: Rules = Rules::PLAIN.with_status();
    /// A kind with a status and a generation that tracks the spec.
    pub(crate) const WORKLOAD: Rules = Rules::STATUS.counts(SPEC);
    /// A kind with a generation that tracks the spec, and no status.
    pub(crate) const COUNTED: Rules = Rules::PLAIN.counts(SPEC);

    /// Adds a status that only the status subresource can write.
    pub(crate) const fn with_status(mut self) -> Self {
        self.traits.has_status = true;
        self
    }

    /// Marks the objects as holding credentials.
    pub(crate) const fn confidential(mut self) -> Self {
        self.is_confidential = true;
        self
    }

    /// Disallows unconditional updates.
    pub(crate) const fn conditional(mut self) -> Self {
        self.traits.allows_unconditional_update = false;
        self
    }

    /// Allows PUT to create objects.
    pub(crate) const fn create_on_update(mut self) -> Self {
        self.traits.allows_create_on_update = true;
        self
    }

    /// Sets the name validator.
    pub(crate) const fn names(mut self, rule: NameRule) -> Self {
        self.traits.names = rule;
        self
    }

    /// Allows any qualified name as a finalizer.
    pub(crate) const fn any_finalizers(mut self) -> Self {
        self.traits.knows_standard_finalizers = false;
        self
    }

    /// Sets the members whose changes increment the generation.
    pub(crate) const fn counts(mut self, members: &'static [&'static str]) -> Self {
        self.traits.generation = Generation::Members(members);
        self
    }

    /// Makes DELETE return the object.
    pub(crate) const fn returns_deleted(mut self) -> Self {
        self.traits.returns_deleted_object = true;
        self
    }

    /// Orphans dependents when a DELETE has no propagation policy.
    pub(crate) const fn orphans(mut self) -> Self {
        self.traits.orphans_by_default = true;
        self
    }

    /// Sets the annotations that represent fields of upstream's internal type.
    pub(crate) const fn hidden_annotations(mut self, names: &'static [&'static str]) -> Self {
        self.traits.hidden_annotations = names;
        self
    }

    /// Sets the computed defaults.
    pub(crate) const fn defaults(mut self, rule: fn(&mut Value)) -> Self {
        self.defaults = rule;
        self
    }

    /// Sets per-feature defaulting and dropping.
    pub(crate) const fn features(mut self, rules: &'static [FeatureRules]) -> Self {
        self.features = rules;
        self
    }

    /// Sets alternative rules for when a feature is disabled.
    pub(crate) const fn unless(mut self, gate: FeatureGate, older: &'static Rules) -> Self {
        self.older = Some((gate, older));
        self
    }

    /// Sets alternative rules for when a feature is enabled.
    pub(crate) const fn when(mut self, gate: Feature, newer: &'static Rules) -> Self {
        self.newer = Some((gate, newer));
        self
    }

    /// Sets the check that rejects request bodies.
    pub(crate) const fn refuse(mut self, rule: fn(&Value) -> Option<String>) -> Self {
        self.traits.refuse_document = rule;
        self
    }

    /// Sets the initializer for new objects.
    pub(crate) const fn create(mut self, rule: fn(&WriteContext<'_>, &mut Value)) -> Self {
        self.create = rule;
        self
    }

    /// Sets the object validator.
    pub(crate) const fn validate(mut self, rule: fn(&WriteContext<'_>, &Field<'_>, &mut Errors)) -> Self {
        self.validate = rule;
        self
    }

    /// Sets the update validator.
    pub(crate) const fn validate_update(
        mut self,
        rule: fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors),
    ) -> Self {
        self.validate_update = Some(rule);
        self
    }

    /// Sets the validator for an update's new object, which runs before metadata changes are checked.
    pub(crate) const fn revalidate(mut self, rule: fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors)) -> Self {
        self.revalidate = Some(rule);
        self
    }

    /// Sets the status update validator.
    pub(crate) const fn validate_status(
        mut self,
        rule: fn(&WriteContext<'_>, &Field<'_>, &Field<'_>, &mut Errors),
    ) -> Self {
        self.validate_status = rule;
        self
    }

    /// Sets the translation of paths for a kind whose versions nest their members differently.
    pub(crate) const fn declared_path(mut self, rule: fn(&str, String) -> String) -> Self {
        self.declared_path = rule;
        self
    }

    /// Sets the members that a status update leaves unchanged.
    pub(crate) const fn status_leaves(mut self, members: &'static [&'static [&'static str]]) -> Self {
        self.status_leaves = members;
        self
    }

    /// Prevents status updates from changing metadata, and thus from taking ownership of it.
    pub(crate) const fn status_alone(mut self) -> Self {
        self.status_update = |_, new, old| restore_metadata(new, old);
        self.resets = &[("status", &[&["metadata"], &["spec"]])];
        self
    }

    /// Sets the function that adjusts status updates.
    pub(crate) const fn status_update(mut self, rule: fn(&WriteContext<'_>, &mut Value, &Value)) -> Self {
        self.status_update = rule;
        self
    }

    /// Sets the function that returns object warnings.
    pub(crate) const fn warn(mut self, rule: fn(&Features, &Value, Option<&Value>) -> Vec<String>) -> Self {
        self.warn = rule;
        self
    }

    /// Sets the function that returns status warnings.
    pub(crate) const fn warn_status(mut self, rule: fn(&Value) -> Vec<String>) -> Self {
        self.traits.warnings_on_status_update = rule;
        self
    }

    /// Sets the function that restores members an update may not change.
    pub(crate) const fn update(mut self, rule: fn(&WriteContext<'_>, &mut Value, &Value)) -> Self {
        self.update = rule;
        self
    }
}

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
        let kind = KindStrategy::new(rules, self.schema.clone(), self.rules.traits.metadata_revalidation);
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
        (self.rules.status_update)(cx, new, old);
        self.drop_disabled(cx, new, Some(old));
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

/// Restores the old client-editable metadata, for subresources that should not change it.
pub(crate) fn restore_metadata(new: &mut Value, old: &Value) {
    for member in ["deletionTimestamp", "selfLink", "labels", "annotations", "finalizers", "ownerReferences"] {
        restore(new, old, &["metadata", member]);
    }
}

/// Copies the old object's value at a path to the new one, or removes it if the old object has none.
pub(crate) fn restore(new: &mut Value, old: &Value, path: &[&str]) {
    match old.at(path) {
        Some(value) if new.at(path) != Some(value) => new.set(path, value.clone()),
        Some(_) => {}
        None => {
            new.remove_at(path);
        }
    }
}
