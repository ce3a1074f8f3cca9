//! The strategy of custom resources.

use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
};

use apimachinery::{
    Str, Value,
    go_text::quote,
    meta::{
        GroupVersionKind, Meta,
        field_error::{FieldError, FieldErrorKind},
        refusal::{self, RefusalCause},
        validation::{validate_common_update, validate_object_meta},
    },
    patch::apply::{ResetFields, Versions},
    request::Verbs,
    schema,
    schema::{LazySchema, Schema, Semantics},
    value::Path,
};
use registry::resource::{Generation, KindTraits, Strategy, Subresource, SubresourceKind, WriteContext};

use super::{ScalePaths, cel, cel::RuleTree};

/// The strategy for one resource's objects, in all versions.
pub struct CustomStrategy {
    traits: KindTraits,
    versions: Vec<CustomVersion>,
    refuse_create: Box<dyn Fn() -> Option<&'static str> + Send + Sync>,
    conversions: Option<Arc<dyn Versions + Send + Sync>>,
    has_had_webhook: Box<dyn Fn() -> bool + Send + Sync>,
}

/// The rules of one version.
pub struct CustomVersion {
    version: Str,
    schema: LazySchema,
    /// The schema that objects are decoded, pruned and merged by, if it differs from the one that validates them.
    pub row_schema: LazySchema,
    /// Whether only the status subresource writes the status.
    pub has_status: bool,
    /// The scale subresource.
    pub scale: Option<ScalePaths>,
    /// The rules that are code.
    pub hooks: Option<Arc<dyn Hooks>>,
    /// The schema by which strategic merge patches apply, if they do.
    pub strategic_schema: Option<LazySchema>,
    props: Box<dyn Fn() -> Option<Value> + Send + Sync>,
    /// Its `x-kubernetes-validations`, compiled on first use.
    rules: OnceLock<Option<RuleTree>>,
    /// The semantics of new values, decided on first use.
    semantics: OnceLock<Semantics>,
}

/// The semantics of each part of one validation.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Pass {
    schema: Semantics,
    rules: Semantics,
}

/// Ends the warning about an update that only upstream's faults would refuse.
const EXCUSED: &str =
    "(the Go kube-apiserver refuses this by mistake; allowed so that the stored object stays writable)";

/// Defaulting and validation in code, after the schema's.
pub trait Hooks: Send + Sync {
    /// Completes an object that is about to be validated.
    fn default(&self, object: &mut Value);

    /// Appends to the errors that the schema found. `old` is set for updates.
    fn validate(&self, new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>);

    /// Converts an object to the storage version, if this is another one. That version's rules then apply too.
    fn to_storage(&self, _object: &Value) -> Option<Value> {
        None
    }
}

impl CustomStrategy {
    /// Creates the strategy. `refuse_create` says why objects cannot be created at the moment.
    pub fn new(
        versions: Vec<CustomVersion>,
        refuse_create: impl Fn() -> Option<&'static str> + Send + Sync + 'static,
    ) -> Self {
        let traits = KindTraits {
            has_status: versions.iter().any(|version| version.has_status),
            generation: Generation::Content,
            allows_unconditional_update: false,
            ..KindTraits::PLAIN
        };
        CustomStrategy {
            traits,
            versions,
            refuse_create: Box::new(refuse_create),
            conversions: None,
            has_had_webhook: Box::new(|| false),
        }
    }

    /// Sets what tells whether the CRD has a conversion webhook, or has had one.
    #[must_use]
    pub fn with_webhook_record(self, has_had_webhook: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        CustomStrategy { has_had_webhook: Box::new(has_had_webhook), ..self }
    }

    /// Sets the conversions that field management uses, instead of the rows'.
    pub(crate) fn converting(self, conversions: Arc<dyn Versions + Send + Sync>) -> Self {
        CustomStrategy { conversions: Some(conversions), ..self }
    }

    /// Returns the status and scale subresources of a kind in one version.
    pub fn subresources(&self, kind: GroupVersionKind) -> Vec<Subresource> {
        let Some(version) = self.rules(&kind.version) else { return Vec::new() };
        let subresource = |name, kind, response_kind| Subresource {
            name: Str::new_static(name),
            kind,
            response_kind,
            verbs: Verbs::STATUS,
            gate: None,
        };
        let status = version.has_status.then(|| subresource("status", SubresourceKind::Status, kind));
        let scale = version.scale.as_ref().map(ScalePaths::subresource_kind);
        let scale = scale.map(|kind| subresource("scale", kind, GroupVersionKind::new("autoscaling", "v1", "Scale")));
        status.into_iter().chain(scale).collect()
    }

    /// Returns the schema of a version's row.
    pub fn schema(&self, version: &str) -> Option<LazySchema> {
        self.rules(version).map(|r| r.row_schema.clone())
    }

    fn rules(&self, version: &str) -> Option<&CustomVersion> {
        self.versions.iter().find(|r| r.version == version)
    }

    /// Returns the errors under one version's rules.
    pub(crate) fn errors_in(
        &self,
        version: &str,
        subresource: &str,
        new: &Value,
        old: Option<&Value>,
    ) -> Vec<FieldError> {
        self.rules(version).map_or_else(Vec::new, |rules| rules.errors(subresource, new, old))
    }

    /// Returns the errors under the request's version or, if there are none, under the storage version.
    fn errors(&self, cx: &WriteContext<'_>, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let errors = self.errors_in(cx.version, cx.subresource, new, old);
        let to_storage = |object| self.rules(cx.version)?.hooks.as_ref()?.to_storage(object);
        let Some(stored) = errors.is_empty().then(|| to_storage(new)).flatten() else { return errors };
        let version = stored.str_at(&["apiVersion"]).and_then(|api_version| api_version.rsplit('/').next());
        self.errors_in(version.unwrap_or_default(), cx.subresource, &stored, old.and_then(to_storage).as_ref())
    }

    fn apply_hooks(&self, cx: &WriteContext<'_>, object: &mut Value) {
        if let Some(hooks) = self.rules(cx.version).and_then(|rules| rules.hooks.as_ref()) {
            hooks.default(object);
        }
    }

    /// Returns whether the requested version's status is writable only through the subresource.
    fn guards_status(&self, cx: &WriteContext<'_>) -> bool {
        self.rules(cx.version).is_some_and(|r| r.has_status)
    }
}

impl CustomVersion {
    /// Creates a version without subresources. `props` returns the schema as written, or `None` if it has no CEL rules.
    pub fn new(version: Str, schema: LazySchema, props: impl Fn() -> Option<Value> + Send + Sync + 'static) -> Self {
        CustomVersion {
            version,
            row_schema: schema.clone(),
            schema,
            has_status: false,
            scale: None,
            hooks: None,
            strategic_schema: None,
            props: Box::new(props),
            rules: OnceLock::new(),
            semantics: OnceLock::new(),
        }
    }

    /// Validates a write as upstream does, unless one of its faults would leave a stored object unwritable.
    fn errors(&self, subresource: &str, new: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let semantics = *self.semantics.get_or_init(|| match self.hooks {
            Some(_) => Semantics::Exact, // no Go server serves a program's own resource
            None => Semantics::for_defaults_of(&self.schema),
        });
        let first = Pass { schema: semantics, rules: semantics };
        let Some(old) = old else { return self.create(first, new) };
        let run =
            |pass| if subresource == "status" { self.status(pass, new, old) } else { self.update(pass, new, old) };
        let errors = run(first);
        let Some(refusal) = errors.iter().find(|error| !error.tolerated) else { return errors };
        // An update that the registry refuses anyway needs no excuse.
        if !validate_common_update(Meta::of(new), Meta::of(old), !Meta::of(old).namespace().is_empty()).is_empty() {
            return errors;
        }
        let is_old_valid = |semantics: Semantics| semantics.validate(&self.schema, old, &Path::ROOT).is_empty();
        let exact_if = |is_needed| if is_needed { Semantics::Exact } else { semantics };
        let second = Pass {
            schema: exact_if(!is_old_valid(semantics) && is_old_valid(Semantics::Exact)),
            rules: exact_if(self.rules.get().and_then(Option::as_ref).is_some_and(|tree| tree.depends_on_semantics)),
        };
        match (second != first).then(|| run(second)) {
            Some(mut warnings) if warnings.iter().all(|error| error.tolerated) => {
                let detail = format!("{} {EXCUSED}", refusal.detail).trim_start().to_owned();
                warnings.push(FieldError { detail, tolerated: true, ..refusal.clone() });
                warnings
            }
            _ => errors,
        }
    }

    fn embedded(&self, object: &Value) -> Vec<FieldError> {
        schema::validate_embedded(&self.schema, object, &Path::ROOT)
    }

    fn lists(&self, object: &Value) -> Vec<FieldError> {
        schema::validate_lists(&self.schema, object, &Path::ROOT)
    }

    /// Returns the errors of the new object's lists, unless the old one has some too.
    fn ratcheted_lists(&self, new: &Value, old: &Value) -> Vec<FieldError> {
        let errors = self.lists(new);
        if errors.is_empty() || self.lists(old).is_empty() { errors } else { Vec::new() }
    }

    fn scale_errors(&self, object: &Value) -> Vec<FieldError> {
        let scale = self.scale.iter();
        scale.flat_map(|scale| scale.spec_errors(object).into_iter().chain(scale.status_errors(object))).collect()
    }

    /// Validates a new object.
    fn create(&self, pass: Pass, object: &Value) -> Vec<FieldError> {
        let mut errors = pass.schema.validate(&self.schema, object, &Path::ROOT);
        errors.extend(self.scale_errors(object));
        errors.extend(self.embedded(object));
        errors.extend(self.lists(object));
        self.run_rules(pass.rules, object, None, &mut errors);
        errors
    }

    /// Appends what the CEL rules and the hooks find.
    fn run_rules(&self, semantics: Semantics, new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
        self.run_cel(semantics, new, old, errors);
        if let Some(hooks) = &self.hooks {
            hooks.validate(new, old, errors);
        }
    }

    /// Appends rule violations, unless the existing errors prevent evaluation.
    fn run_cel(&self, semantics: Semantics, new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
        let compile = || RuleTree::of_object(&self.schema, &(self.props)()?);
        let Some(tree) = self.rules.get_or_init(compile) else { return };
        use FieldErrorKind::{NotSupported, Required, TooLong, TooMany, TypeInvalid};
        let blocks = |e: &FieldError| matches!(e.kind, NotSupported | Required | TooLong | TooMany | TypeInvalid);
        // The registry reports the errors in the metadata, but they block the rules too.
        let meta = Meta::of(new);
        let in_metadata = validate_object_meta(meta, !meta.namespace().is_empty(), |_, _| Vec::new(), &Path::ROOT);
        if errors.iter().chain(&in_metadata).any(blocks) {
            let why = "some validation rules were not checked because the object was invalid; correct the existing errors to \
                       complete validation";
            let error = FieldError::invalid("", Value::Null, why);
            refusal::record_error(&error, || RefusalCause::RulesSkipped);
            errors.push(error);
            return;
        }
        errors.extend(cel::run_with(semantics, tree, new, old, &Path::ROOT));
    }

    /// Returns the errors that an update introduces.
    fn update(&self, pass: Pass, new: &Value, old: &Value) -> Vec<FieldError> {
        let mut errors = ratchet(pass.schema, &self.schema, old, new, &Path::ROOT);
        errors.extend(self.scale_errors(new));
        errors.extend(self.embedded(new));
        errors.extend(self.ratcheted_lists(new, old));
        self.run_rules(pass.rules, new, Some(old), &mut errors);
        errors
    }

    /// Returns the errors that a status update introduces.
    fn status(&self, pass: Pass, new: &Value, old: &Value) -> Vec<FieldError> {
        let mut errors = Vec::new();
        if let (Some(status), Some(schema)) = (new.get("status"), self.status_schema()) {
            let at = Path::ROOT.field("status");
            errors.extend(ratchet(pass.schema, schema, old.get("status").unwrap_or(&Value::Null), status, &at));
        }
        errors.extend(self.scale.iter().flat_map(|scale| scale.status_errors(new)));
        errors.extend(self.ratcheted_lists(new, old));
        self.run_rules(pass.rules, new, Some(old), &mut errors);
        errors
    }

    fn status_schema(&self) -> Option<&Schema> {
        self.schema.as_object()?.field("status").map(|f| &f.schema)
    }
}

/// Returns the errors that are new in an update, and records the ratcheting metric.
fn ratchet(semantics: Semantics, schema: &Schema, old: &Value, new: &Value, at: &Path<'_>) -> Vec<FieldError> {
    let (errors, compared) = semantics.ratchet(schema, old, new, at);
    cel::compared(compared);
    errors
}

impl Strategy for CustomStrategy {
    fn traits(&self) -> &KindTraits {
        &self.traits
    }

    fn prepare_create(&self, cx: &WriteContext<'_>, object: &mut Value) {
        if self.guards_status(cx) {
            object.make_object().remove("status");
        }
        self.apply_hooks(cx, object);
    }

    fn validate(&self, cx: &WriteContext<'_>, object: &Value) -> Vec<FieldError> {
        self.errors(cx, object, None)
    }

    fn prepare_update(&self, cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        if self.guards_status(cx) {
            set_status(new, old.get("status").cloned());
        }
        self.apply_hooks(cx, new);
    }

    fn validate_update(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        self.errors(cx, new, Some(old))
    }

    /// Keeps only the status and the managed fields from a status update.
    fn prepare_status_update(&self, cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
        let status = new.get("status").cloned();
        let managed = new.at(&["metadata", "managedFields"]).cloned();
        *new = old.clone();
        match managed {
            Some(managed) => new.set(&["metadata", "managedFields"], managed),
            None => {
                new.remove_at(&["metadata", "managedFields"]);
            }
        }
        set_status(new, status);
        if let Some(hooks) = self.rules(cx.version).and_then(|rules| rules.hooks.as_ref()) {
            let mut defaulted = new.clone();
            hooks.default(&mut defaulted);
            set_status(new, defaulted.get("status").cloned());
        }
    }

    fn prepare_subresource_update(&self, cx: &WriteContext<'_>, new: &mut Value, _old: &Value) {
        self.apply_hooks(cx, new);
    }

    fn validate_status_update(&self, cx: &WriteContext<'_>, new: &Value, old: &Value) -> Vec<FieldError> {
        self.errors(cx, new, Some(old))
    }

    /// Treats uncompiled rules as slow: their cost is unknown until compilation, which is itself slow.
    fn takes_long(&self, version: &str) -> bool {
        self.rules(version).is_some_and(|rules| match rules.rules.get() {
            Some(tree) => tree.as_ref().is_some_and(RuleTree::takes_long),
            None => true,
        })
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        finalizer_warnings(new, old)
    }

    /// Returns whether readers see the schema's default in place of a status dropped from a write.
    fn leaves_defaults_to_readers(&self, version: &str) -> bool {
        let guarded = self.rules(version).filter(|r| r.has_status);
        guarded.and_then(CustomVersion::status_schema).is_some_and(|s| s.default.as_ref().is_some_and(|d| !d.is_null()))
    }

    fn reset_fields(&self, version: &str, subresource: &str) -> ResetFields {
        match subresource {
            "" if self.rules(version).is_some_and(|r| r.has_status) => ResetFields::exclude(&[&["status"]]),
            "status" => ResetFields::exclude(&[&["metadata"], &["spec"]]),
            _ => ResetFields::None,
        }
    }

    fn versions(&self) -> Option<&dyn Versions> {
        Some(&**self.conversions.as_ref()?)
    }

    fn has_had_webhook(&self) -> bool {
        (self.has_had_webhook)()
    }

    fn strategic_schema(&self, version: &str) -> Option<&Schema> {
        self.rules(version)?.strategic_schema.as_deref()
    }

    fn refuse_create(&self) -> Option<&'static str> {
        (self.refuse_create)()
    }
}

fn set_status(object: &mut Value, status: Option<Value>) {
    let object = object.make_object();
    match status {
        Some(status) => object.insert("status", status),
        None => object.remove("status"),
    };
}

/// Returns warnings for finalizers without a domain.
fn finalizer_warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let known: HashSet<&str> = old.into_iter().flat_map(|o| Meta::of(o).finalizers()).collect();
    let mut added: Vec<&str> = Meta::of(new).finalizers().filter(|f| !known.contains(f)).collect();
    added.sort_unstable();
    added.dedup();
    let bare =
        added.into_iter().filter(|f| !f.contains('/') && !matches!(*f, "orphan" | "foregroundDeletion" | "kubernetes"));
    bare.map(|f| {
        let path = if f.contains('.') { " including a path (/)" } else { "" };
        format!(
            "metadata.finalizers: {}: prefer a domain-qualified finalizer name{path} to avoid accidental conflicts with \
             other finalizer writers",
            quote(f)
        )
    })
    .collect()
}
