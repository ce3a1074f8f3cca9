//! Per-kind strategies as data: flags, plus small pure functions for kind-specific behavior.

mod kind_strategy;

use apimachinery::{
    Value,
    meta::{ip::Family, names::NameRule},
};
use registry::{
    features::{Feature, FeatureGate, Features},
    resource::{Generation, KindTraits, MetadataRevalidation, WriteContext},
};

pub(crate) use self::kind_strategy::KindStrategy;
use crate::validation::{Errors, Field};

/// A feature's effects on a kind, beyond its gated members ([`apimachinery::schema::builtin::Gated`]).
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
    /// For the rules that [`Rules::when`] selects, what replaces the kind's entry in `validation/metadata.rs`.
    pub(crate) metadata_revalidation: Option<MetadataRevalidation>,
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
        metadata_revalidation: None,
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
