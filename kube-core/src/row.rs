//! A builder that declares each resource table row in one line and derives the remaining fields from the names.

use std::sync::Arc;

use apimachinery::{
    Str, meta,
    meta::GvkRef,
    request::{Verb, Verbs},
    schema::{LazySchema, Schema, Shape, builtin},
};
use registry::{
    features::{Feature, FeatureGate},
    printer::{self, Table},
    resource::{
        Availability, Conversion, Converter, Deprecation, Resource, SelectableField, Subresource, SubresourceKind,
        UnknownField,
    },
};

use crate::{
    conversion::Renamed,
    strategy::{KindStrategy, Rules},
    validation::metadata_revalidation,
};

/// The methods that a proxy forwards; discovery lists them as verbs.
const PROXY: Verbs = Verbs::of(&[Verb::Create, Verb::Delete, Verb::Get, Verb::Patch, Verb::Update]);
/// The verbs for exec, attach and port-forward.
const STREAM: Verbs = Verbs::of(&[Verb::Create, Verb::Get]);

/// The number of releases from the deprecation of an alpha or beta version to its removal.
const DEPRECATION_PERIOD: u32 = 3;

/// Returns the minor version that was given to [`Row::deprecated_since`].
pub(crate) fn deprecated_in(deprecation: &Deprecation) -> Option<u32> {
    deprecation.removed_in.strip_prefix("1.")?.parse::<u32>().ok()?.checked_sub(DEPRECATION_PERIOD)
}

/// Takes the release of removal out of a row's deprecation. For mutating policies, upstream names v1 in its place.
pub(crate) fn drop_removal_date(row: &mut Resource) {
    let Some(minor) = row.deprecation.as_ref().and_then(deprecated_in) else { return };
    let mut warning = format!("{} {} is deprecated in v1.{minor}+", row.api_version(), row.kind);
    if row.group == "admissionregistration.k8s.io" {
        warning = format!("{warning}; use {}/v1 {}", row.group, row.kind);
    }
    row.deprecation = Some(Deprecation { warning: warning.into(), removed_in: Str::default() });
}

/// Gives a row a release's variant of its type. A declared row has the fields of all releases.
pub(crate) fn use_type_of_release(row: &mut Resource, release: u32) {
    if let Shape::Ref(id) = row.schema.shape {
        row.schema = Schema::of(Shape::Ref(builtin::in_release(id, release))).into();
    }
}

/// A group and version to build rows for.
#[derive(Clone, Copy)]
pub(crate) struct GroupVersion(pub(crate) &'static str, pub(crate) &'static str);

impl GroupVersion {
    /// Returns the API version, such as `v1` or `apps/v1`.
    pub(crate) fn api_version(self) -> Str {
        let GroupVersion(group, version) = self;
        if group.is_empty() { Str::new_static(version) } else { Str::from(format!("{group}/{version}")) }
    }

    /// Starts a stored, namespaced resource. `hash` is its storage version hash.
    pub(crate) fn namespaced(self, plural: &'static str, kind: &'static str, hash: &'static str) -> Row {
        self.row(plural, kind, true).stored(plural, hash)
    }

    /// Starts a stored, cluster-scoped resource. `hash` is its storage version hash.
    pub(crate) fn cluster(self, plural: &'static str, kind: &'static str, hash: &'static str) -> Row {
        self.row(plural, kind, false).stored(plural, hash)
    }

    /// Starts a namespaced resource that is not stored, such as a review or binding.
    pub(crate) fn virtual_namespaced(self, plural: &'static str, kind: &'static str) -> Row {
        self.row(plural, kind, true).only(Verbs::CREATE)
    }

    /// Starts a cluster-scoped resource that is not stored.
    pub(crate) fn virtual_cluster(self, plural: &'static str, kind: &'static str) -> Row {
        self.row(plural, kind, false).only(Verbs::CREATE)
    }

    fn row(self, plural: &'static str, kind: &'static str, namespaced: bool) -> Row {
        let GroupVersion(group, version) = self;
        let id = builtin::by_gvk(GvkRef::new(group, version, kind)).expect("every row's kind is in the facts table");
        let schema = LazySchema::from(Schema::of(Shape::Ref(id)));
        Row(Resource {
            group: Str::new_static(group),
            version: Str::new_static(version),
            plural: Str::new_static(plural),
            singular: Str::from(kind.to_ascii_lowercase()),
            kind: Str::new_static(kind),
            list_kind: Str::from(format!("{kind}List")),
            short_names: Vec::new(),
            categories: Vec::new(),
            namespaced,
            verbs: Verbs::STANDARD,
            storage_version_hash: None,
            subresources: Vec::new(),
            schema: schema.clone(),
            built_in: true,
            storage_path: Str::new_static(plural),
            storage_version: meta::GroupVersion::new(Str::new_static(group), Str::new_static(version)),
            conversion: None,
            strategy: Arc::new(KindStrategy::new(Rules::PLAIN, schema.clone(), metadata_revalidation(group, kind))),
            printer: printer::metadata().printer(),
            selectable_fields: Vec::new(),
            unknown_field: UnknownField::default(),
            deprecation: None,
            availability: Availability::default(),
        })
    }
}

/// A row builder.
pub(crate) struct Row(Resource);

impl Row {
    /// Sets the short names.
    pub(crate) fn short(mut self, names: &[&'static str]) -> Self {
        self.0.short_names = names.iter().copied().map(Str::new_static).collect();
        self
    }

    /// Adds the resource to a category.
    pub(crate) fn category(mut self, name: &'static str) -> Self {
        self.0.categories.push(Str::new_static(name));
        self
    }

    /// Restricts the resource to these verbs.
    pub(crate) fn only(mut self, verbs: Verbs) -> Self {
        self.0.verbs = verbs;
        self
    }

    /// Sets the key path below the storage prefix, if it differs from the plural name.
    pub(crate) fn path(mut self, path: &'static str) -> Self {
        self.0.storage_path = Str::new_static(path);
        self
    }

    /// Sets a different group and version for storage.
    pub(crate) fn stored_as(mut self, version: GroupVersion, conversion: impl Conversion + 'static) -> Self {
        self.0.storage_version = meta::GroupVersion::new(Str::new_static(version.0), Str::new_static(version.1));
        self.0.conversion = Some(Converter::Rule(Arc::new(conversion)));
        self
    }

    /// Adds a status subresource.
    pub(crate) fn status(self) -> Self {
        self.subresource("status", SubresourceKind::Status, None, Verbs::STATUS)
    }

    /// Adds a scale subresource. `selector` is the path of the label selector.
    pub(crate) fn scale(self, selector: &str) -> Self {
        let path = |text: &str| text.split('.').map(Str::from).collect::<Vec<_>>();
        let kind = SubresourceKind::Scale {
            spec_replicas: path("spec.replicas"),
            status_replicas: path("status.replicas"),
            selector: Some(path(selector)),
        };
        self.subresource("scale", kind, Some(GvkRef::new("autoscaling", "v1", "Scale")), Verbs::STATUS)
    }

    /// Adds a subresource with custom handling whose body is the resource's own kind.
    pub(crate) fn sub(self, name: &'static str, verbs: Verbs) -> Self {
        self.subresource(name, SubresourceKind::Other, None, verbs)
    }

    /// Like `sub`, but behind a feature gate.
    pub(crate) fn gated_sub(self, name: &'static str, verbs: Verbs, gate: FeatureGate) -> Self {
        self.sub(name, verbs).gate_sub(name, gate)
    }

    /// Puts a subresource that the row has behind a feature gate.
    pub(crate) fn gate_sub(mut self, name: &str, gate: impl Into<Feature>) -> Self {
        let gate = gate.into().name();
        self.0.subresources.iter_mut().filter(|sub| sub.name == name).for_each(|sub| sub.gate = Some(gate));
        self
    }

    /// Adds a create-only subresource with custom handling whose body is another kind.
    pub(crate) fn post(self, name: &'static str, kind: GvkRef<'static>) -> Self {
        self.subresource(name, SubresourceKind::Other, Some(kind), Verbs::CREATE)
    }

    /// Adds a subresource that streams to and from a node. `options` is the kind of its query.
    pub(crate) fn stream(self, name: &'static str, options: &'static str) -> Self {
        self.subresource(name, SubresourceKind::Other, Some(GvkRef::new("", "v1", options)), STREAM)
    }

    /// Adds a proxy subresource. `options` is the kind of its query.
    pub(crate) fn proxy(self, options: &'static str) -> Self {
        self.subresource("proxy", SubresourceKind::Proxy, Some(GvkRef::new("", "v1", options)), PROXY)
    }

    /// Sets the selectable fields and how unknown ones are rejected.
    pub(crate) fn fields(mut self, refusal: UnknownField, fields: impl IntoIterator<Item = SelectableField>) -> Self {
        self.0.selectable_fields = fields.into_iter().collect();
        self.0.unknown_field = refusal;
        self
    }

    /// Sets the kind's rules.
    pub(crate) fn strategy(mut self, rules: Rules) -> Self {
        self.0.strategy = Arc::new(KindStrategy::new(
            rules,
            self.0.schema.clone(),
            metadata_revalidation(&self.0.group, &self.0.kind),
        ));
        self
    }

    /// Sets the kind's Table columns.
    pub(crate) fn table(mut self, table: Table) -> Self {
        self.0.printer = table.printer();
        self
    }

    /// Serves the resource only if a feature gate is enabled.
    pub(crate) fn gated(mut self, gate: FeatureGate) -> Self {
        self.0.availability.gate = Some(gate.name());
        self
    }

    /// Sets the Kubernetes 1.x minor version that introduced the resource. Servers emulating an older one omit it.
    pub(crate) fn since(mut self, minor: u32) -> Self {
        self.0.availability.introduced = minor;
        self
    }

    /// Serves the resource only when emulating a version before this one.
    pub(crate) fn until(mut self, minor: u32) -> Self {
        self.0.availability.removed = minor;
        self
    }

    /// Marks the resource as deprecated in a minor version and removed three later. `instead` is the replacement with
    /// the same kind, if any.
    pub(crate) fn deprecated_since(mut self, minor: u32, instead: Option<GroupVersion>) -> Self {
        let (api_version, kind) = (self.0.api_version(), &self.0.kind);
        let gone = minor + DEPRECATION_PERIOD;
        let other = instead.map(|GroupVersion(group, version)| format!("; use {group}/{version} {kind}"));
        let other = other.unwrap_or_default();
        let warning = format!("{api_version} {kind} is deprecated in v1.{minor}+, unavailable in v1.{gone}+{other}");
        let removed_in = Str::from(format!("1.{gone}"));
        self.0.deprecation = Some(Deprecation { warning: warning.into(), removed_in });
        self
    }

    /// Declares that this version differs from the storage version only in name.
    pub(crate) fn renamed_from(self, stored: GroupVersion) -> Self {
        let conversion = Renamed::new(self.0.api_version(), stored.api_version());
        self.stored_as(stored, conversion)
    }

    /// Sets the warning returned for every request.
    pub(crate) fn deprecated(mut self, warning: &'static str) -> Self {
        self.0.deprecation = Some(Deprecation { warning: Str::new_static(warning), removed_in: Str::default() });
        self
    }

    /// Builds the row, sorting subresources by name as discovery lists them.
    pub(crate) fn build(mut self) -> Resource {
        self.0.subresources.sort_by(|a, b| a.name.cmp(&b.name));
        self.0
    }

    fn stored(mut self, path: &'static str, hash: &'static str) -> Self {
        self.0.storage_path = Str::new_static(path);
        self.0.storage_version_hash = Some(Str::new_static(hash));
        self
    }

    fn subresource(
        mut self,
        name: &'static str,
        kind: SubresourceKind,
        response: Option<GvkRef<'static>>,
        verbs: Verbs,
    ) -> Self {
        let response_kind = response.unwrap_or_else(|| self.0.gvk()).to_owned();
        let name = Str::new_static(name);
        self.0.subresources.push(Subresource { name, kind, response_kind, verbs, gate: None });
        self
    }
}
