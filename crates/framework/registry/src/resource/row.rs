//! A row of the resource table.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    go_text::quote,
    meta::gvk::{GroupVersion, GroupVersionKind, GvkRef, GvrRef},
    request::Verbs,
    schema::{LazySchema, align_quantities},
};

use super::{Converter, Printer, Strategy};
use crate::features::{FeatureGate, Features};

/// The complete description of one resource in one version.
#[derive(Clone, boxed::ThreadSafe)]
pub struct Resource {
    /// The API group; empty for the core group.
    pub group: Str,
    /// The version served by this row.
    pub version: Str,
    /// The plural name in URLs.
    pub plural: Str,
    /// The singular name.
    pub singular: Str,
    /// The kind.
    pub kind: Str,
    /// The kind of a list.
    pub list_kind: Str,
    /// The short names.
    pub short_names: Vec<Str>,
    /// The categories (`all`).
    pub categories: Vec<Str>,
    /// Whether objects are namespaced.
    pub namespaced: bool,
    /// The supported verbs.
    pub verbs: Verbs,
    /// The discovery hash that shows whether two servers store the same version; none if the resource is not stored.
    pub storage_version_hash: Option<Str>,
    /// Subresources, by name.
    pub subresources: Vec<Subresource>,
    /// The shape of objects in this version. A built-in row's schema is a `Shape::Ref` into the facts table.
    pub schema: LazySchema,
    /// Whether objects are a built-in type (decoded as Go decodes a struct) or a custom resource (pruned and validated).
    pub built_in: bool,
    /// The key path under the storage prefix: `pods`, `deployments`, `services/specs`, `example.com/widgets`.
    pub storage_path: Str,
    /// The group and version that objects are stored in.
    pub storage_version: GroupVersion,
    /// The converter between other stored versions and this one; none if all objects are stored in this version.
    pub conversion: Option<Converter>,
    /// The kind's rules.
    pub strategy: Arc<dyn Strategy>,
    /// Table columns.
    pub printer: Arc<dyn Printer>,
    /// The selectable fields other than metadata.name and metadata.namespace.
    pub selectable_fields: Vec<SelectableField>,
    /// The error style for a selector on any other field.
    pub unknown_field: UnknownField,
    /// The deprecation notice, if the version is deprecated.
    pub deprecation: Option<Deprecation>,
    /// The conditions under which the resource can be served.
    pub availability: Availability,
}

/// The deprecation notice of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deprecation {
    /// A Warning header for every request.
    pub warning: Str,
    /// The Kubernetes minor version that removes it, like `1.38`; empty if unknown.
    pub removed_in: Str,
}

/// The conditions for serving a resource, in addition to being enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Availability {
    /// The required feature gate, if any.
    pub gate: Option<&'static str>,
    /// The minor version of Kubernetes 1 that introduced it; zero if every emulated version has it.
    pub introduced: u32,
    /// The minor version of Kubernetes 1 that removed it; zero if not removed as of this server's version.
    pub removed: u32,
}

impl Availability {
    /// Returns whether it has been removed as of a minor version.
    pub fn is_gone(&self, minor: u32) -> bool {
        self.removed != 0 && self.removed <= minor
    }
}

/// A field that field selectors can use.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectableField {
    /// The name in selectors: `spec.nodeName`.
    pub name: Str,
    /// The value's paths in the stored object; the first non-empty value wins.
    pub paths: Vec<Vec<Str>>,
    /// The value used when the field is absent.
    pub default: Str,
    /// Whether the field is selectable only in another version. All versions of a resource share one field numbering.
    pub hidden: bool,
    /// Whether the watch cache indexes this field.
    pub indexed: bool,
}

/// The error message with which a kind rejects a field selector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnknownField {
    /// Kinds without fields of their own: `"x" is not a known field selector: only "metadata.name", "metadata.namespace"`.
    #[default]
    OnlyMetadata,
    /// `field label not supported: x`
    Unsupported,
    /// `field label "x" not supported for Kind`
    UnsupportedForKind,
    /// `field label not supported for group/version, Kind=Kind: x`
    UnsupportedForVersion,
}

impl SelectableField {
    /// Creates a field whose name is also its path in the stored object.
    pub fn new(name: &str) -> Self {
        Self::at(name, &[name])
    }

    /// Creates a field whose selector name differs from its path in the stored object.
    pub fn at(name: &str, paths: &[&str]) -> Self {
        SelectableField {
            name: name.into(),
            paths: paths.iter().map(|p| split(p)).collect(),
            default: Str::default(),
            hidden: false,
            indexed: false,
        }
    }

    /// Adds an index, for a field that many clients select by.
    pub fn indexed(mut self) -> Self {
        self.indexed = true;
        self
    }

    /// Sets the value used when the field is absent.
    pub fn or(mut self, default: &str) -> Self {
        self.default = default.into();
        self
    }

    /// Returns the string that selectors compare, from an object in the storage version.
    pub fn value(&self, stored: &Value) -> Str {
        let texts = self.paths.iter().filter_map(|path| match path.iter().try_fold(stored, |v, k| v.get(k))? {
            Value::String(s) => Some(s.clone()),
            Value::Bool(b) => Some(Str::new_static(if *b { "true" } else { "false" })),
            Value::Int(i) => Some(Str::from(i.to_string())),
            Value::Float(f) => Some(Str::from(f.to_string())),
            _ => None,
        });
        texts.into_iter().find(|s| !s.is_empty()).unwrap_or_else(|| self.default.clone())
    }
}

fn split(path: &str) -> Vec<Str> {
    path.split('.').map(Str::from).collect()
}

/// A subresource of a row.
#[derive(Clone, Debug)]
pub struct Subresource {
    /// Its name: `status`, `scale`, `log`.
    pub name: Str,
    /// Its type, which determines the handler.
    pub kind: SubresourceKind,
    /// The kind of its documents, where they differ from the resource's.
    pub response_kind: GroupVersionKind,
    /// The supported verbs.
    pub verbs: Verbs,
    /// The feature gate it requires.
    pub gate: Option<&'static str>,
}

/// The type of a subresource, which determines its handler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubresourceKind {
    /// The object itself, where only the status may change.
    Status,
    /// A `Scale` of the object, with the paths of its fields in the object.
    Scale {
        /// The path of the desired replica count.
        spec_replicas: Vec<Str>,
        /// The path of the current replica count.
        status_replicas: Vec<Str>,
        /// The path of the label selector (an object or a string), if the kind has one.
        selector: Option<Vec<Str>>,
    },
    /// A proxy for any method and subpath. The server that owns the row registers the handler.
    Proxy,
    /// A custom handler, which the server that owns the row registers under `resource/subresource`.
    Other,
}

impl Resource {
    /// Returns the row's group, version and kind.
    pub fn gvk(&self) -> GvkRef<'_> {
        GvkRef::new(&self.group, &self.version, &self.kind)
    }

    /// Returns the row's group, version and resource.
    pub fn gvr(&self) -> GvrRef<'_> {
        GvrRef::new(&self.group, &self.version, &self.plural)
    }

    /// Returns the apiVersion: `v1` or `apps/v1`.
    pub fn api_version(&self) -> Str {
        if self.group.is_empty() { self.version.clone() } else { Str::from(format!("{}/{}", self.group, self.version)) }
    }

    /// Returns the name used in error messages: `pods` or `deployments.apps`.
    pub fn qualified(&self) -> Str {
        if self.group.is_empty() { self.plural.clone() } else { Str::from(format!("{}.{}", self.plural, self.group)) }
    }

    /// Returns whether objects are stored in the row's own version.
    pub fn is_storage_version(&self) -> bool {
        (&self.group, &self.version) == (&self.storage_version.group, &self.storage_version.version)
    }

    /// Returns whether a CRD defines the resource, and not a built-in type or one of a library server.
    #[doc(hidden)]
    pub fn is_of_crd(&self) -> bool {
        !self.built_in && self.strategy.strategic_schema(&self.version).is_none()
    }

    /// Hides the storage version hash from discovery unless the StorageVersionHash feature is enabled.
    pub fn show_hash(&mut self, features: &Features) {
        if let Some(hash) =
            self.storage_version_hash.as_mut().filter(|_| !features.enabled(FeatureGate::StorageVersionHash))
        {
            *hash = Str::default();
        }
    }

    /// Returns whether objects are persisted; reviews, bindings and componentstatuses are not.
    pub fn is_stored(&self) -> bool {
        self.storage_version_hash.is_some()
    }

    /// Returns the error message for a selector on `field`, or `None` if the field is known.
    pub fn refuse_field(&self, field: &str) -> Option<String> {
        let known = match field {
            "metadata.name" => true,
            "metadata.namespace" => self.namespaced || self.unknown_field == UnknownField::OnlyMetadata,
            _ => self.selectable_fields.iter().any(|f| f.name == field && !f.hidden),
        };
        (!known).then(|| match self.unknown_field {
            UnknownField::OnlyMetadata => {
                format!(
                    "{} is not a known field selector: only \"metadata.name\", \"metadata.namespace\"",
                    quote(field)
                )
            }
            UnknownField::Unsupported => format!("field label not supported: {field}"),
            UnknownField::UnsupportedForKind => format!("field label {} not supported for {}", quote(field), self.kind),
            UnknownField::UnsupportedForVersion => {
                format!("field label not supported for {}, Kind={}: {field}", self.api_version(), self.kind)
            }
        })
    }

    /// Returns whether two of the row's objects mean the same. In a built-in kind, `1Gi` equals `1073741824`.
    pub fn is_same(&self, a: &Value, b: &Value) -> bool {
        match self.built_in {
            true => align_quantities(&self.schema, a, b).as_ref().unwrap_or(a).semantic_eq(b),
            false => a == b,
        }
    }

    /// Returns the subresource called `name`.
    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|s| s.name == name)
    }
}

impl std::fmt::Debug for Resource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{} {}", self.group, self.version, self.plural)
    }
}
