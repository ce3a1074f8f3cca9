//! Takes names, subresources and columns from a CustomResourceDefinition, such as the one that kube derives.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    fields::{items, text},
    jsonpath::JsonPath,
    schema::{Shape, structural},
};
use registry::resource::{self, Deprecation, SelectableField};
use serde::Serialize;

use super::{
    codec::{Codecs, Object},
    columns::DeclaredTable,
    definition::Resource,
    error::DefinitionFault,
};
use crate::custom::{Columns, ScalePaths};

impl<T: Object> Resource<T> {
    /// Defines a stored resource from a CustomResourceDefinition, as in `Resource::<Lamp>::from_crd(Lamp::crd())` for a
    /// type that derives kube's `CustomResource`. `T` is its storage version. See [`Self::with_crd`].
    pub fn from_crd(definition: impl Serialize) -> Self {
        let spec = spec_of(definition);
        let versions = items(&spec, &["versions"]);
        let stored = versions.iter().find(|version| version.get("storage") == Some(&Value::Bool(true)));
        let version = stored.map_or("", |version| text(version, &["name"]));
        let mut resource = Self::stored(version, text(&spec, &["names", "kind"]), text(&spec, &["names", "plural"]));
        resource.declared.push(spec);
        resource
    }

    /// Adopts what a CustomResourceDefinition declares: names, scope, status, scale, selectable fields, printer columns,
    /// deprecation, and whether a version is served. The resource must have its versions, whose schemas still come from
    /// their types. Call it once for each version that has a definition of its own.
    pub fn with_crd(mut self, definition: impl Serialize) -> Self {
        self.declared.push(spec_of(definition));
        self
    }
}

fn spec_of(definition: impl Serialize) -> Value {
    Value::from(serde_json::to_value(definition).unwrap_or_default()).get("spec").cloned().unwrap_or_default()
}

fn mismatch(reason: impl Into<String>) -> DefinitionFault {
    DefinitionFault::InvalidCrd(reason.into())
}

/// The `spec`s of a resource's definitions.
pub(super) struct Declared(Vec<Value>);

impl Declared {
    /// Takes a resource's definitions, and sets what its methods can set too.
    pub(super) fn adopt<T>(group: &str, resource: &mut Resource<T>) -> Result<Self, DefinitionFault> {
        let declared = Declared(std::mem::take(&mut resource.declared));
        resource.namespaced &= declared.0.first().is_none_or(|spec| text(spec, &["scope"]) != "Cluster");
        let scope = if resource.namespaced { "Namespaced" } else { "Cluster" };
        for spec in &declared.0 {
            let own: [(&[&str], &str); 4] = [
                (&["group"], group),
                (&["names", "kind"], &resource.kind),
                (&["names", "plural"], &resource.plural),
                (&["scope"], scope),
            ];
            if let Some((path, own)) = own.into_iter().find(|(path, own)| text(spec, path) != *own) {
                return Err(mismatch(format!("spec.{} is {:?}, not {own:?}", path.join("."), text(spec, path))));
            }
            for (key, known) in [("shortNames", &mut resource.short_names), ("categories", &mut resource.categories)] {
                for name in items(spec, &["names", key]).iter().filter_map(Value::as_str) {
                    if !known.iter().any(|known| known == name) {
                        known.push(name.to_owned());
                    }
                }
            }
        }
        for version in declared.versions() {
            let name = text(version, &["name"]);
            let place = resource.versions.iter().position(|(own, _)| own == name);
            let place = place.ok_or_else(|| mismatch(format!("the resource has no type for the version {name:?}")))?;
            resource.has_status |= version.at(&["subresources", "status"]).is_some();
            if let Some(scale) = version.at(&["subresources", "scale"]).filter(|_| place == 0) {
                resource.scale = Some(ScalePaths {
                    replicas: text(scale, &["specReplicasPath"]).into(),
                    status_replicas: text(scale, &["statusReplicasPath"]).into(),
                    selector: scale.str_at(&["labelSelectorPath"]).map(Into::into),
                });
            }
        }
        if resource.scale.is_none() && declared.versions().any(|v| v.at(&["subresources", "scale"]).is_some()) {
            return Err(mismatch("the resource's own version has no scale, but another one has"));
        }
        Ok(declared)
    }

    fn versions(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().flat_map(|spec| items(spec, &["versions"]))
    }

    fn version(&self, name: &str) -> Option<&Value> {
        self.versions().find(|version| text(version, &["name"]) == name)
    }

    /// Returns whether a version is served. If not, it only reads what was stored in it.
    pub(super) fn serves(&self, name: &str) -> bool {
        self.version(name).and_then(|version| version.get("served")) != Some(&Value::Bool(false))
    }

    /// Adds the rest to the rows, which are in the order of the codecs.
    pub(super) fn describe<T: Object>(
        &self,
        rows: &mut [resource::Resource],
        codecs: &Codecs<T>,
    ) -> Result<(), DefinitionFault> {
        let inherited = self.columns(&codecs.0[0].kind.version)?;
        let fields = self.selectable_fields(codecs)?;
        for (row, codec) in rows.iter_mut().zip(&codecs.0) {
            let name = |key| self.0.iter().find_map(|spec| spec.str_at(&["names", key]).map(Str::from));
            row.singular = name("singular").unwrap_or_else(|| row.singular.clone());
            row.list_kind = name("listKind").unwrap_or_else(|| row.list_kind.clone());
            for (version, path) in &fields {
                let is_own = *version == row.version;
                match row.selectable_fields.iter_mut().find(|field| field.name == *path) {
                    Some(field) => field.hidden &= !is_own,
                    None => {
                        row.selectable_fields.push(SelectableField { hidden: !is_own, ..SelectableField::new(path) })
                    }
                }
            }
            let own = self.columns(&row.version)?.map(|columns| (columns, None));
            if let Some((columns, codec)) = own.or_else(|| Some((inherited.clone()?, Some(codec.clone())))) {
                row.printer = Arc::new(DeclaredTable::new(columns, codec, row.printer.clone()));
            }
            let Some(version) = self.version(&row.version) else { continue };
            if version.get("deprecated") == Some(&Value::Bool(true)) {
                let usual = || format!("{} {} is deprecated", row.api_version(), row.kind).into();
                let warning = version.str_at(&["deprecationWarning"]).map_or_else(usual, Str::from);
                row.deprecation = Some(Deprecation { warning, removed_in: Str::default() });
            }
        }
        Ok(())
    }

    /// Returns a version's printer columns, if it declares any.
    fn columns(&self, version: &str) -> Result<Option<Arc<Columns>>, DefinitionFault> {
        let columns = self.version(version).map_or(&[][..], |version| items(version, &["additionalPrinterColumns"]));
        for column in columns {
            let (name, path, kind) = (text(column, &["name"]), text(column, &["jsonPath"]), text(column, &["type"]));
            if JsonPath::parse(path).is_err() {
                return Err(mismatch(format!("the column {name:?} has the invalid path {path:?}")));
            }
            if !["string", "integer", "number", "boolean", "date"].contains(&kind) {
                return Err(mismatch(format!("the column {name:?} has the unknown type {kind:?}")));
            }
        }
        Ok((!columns.is_empty()).then(|| Arc::new(Columns::of(columns))))
    }

    /// Returns the selectable fields, each with its version.
    fn selectable_fields<T>(&self, codecs: &Codecs<T>) -> Result<Vec<(Str, &str)>, DefinitionFault> {
        let mut fields = Vec::new();
        for codec in &codecs.0 {
            let declared = self.version(&codec.kind.version).map_or(&[][..], |v| items(v, &["selectableFields"]));
            for path in declared.iter().map(|field| text(field, &["jsonPath"]).trim_start_matches('.')) {
                let found = structural::resolve_path(&codec.info.schema, &format!(".{path}"), false);
                let is_scalar = |shape: &Shape| matches!(shape, Shape::String(_) | Shape::Integer(_) | Shape::Boolean);
                if !found.is_ok_and(|(_, field)| is_scalar(&field.shape)) {
                    let expected = "a string, integer or boolean";
                    return Err(DefinitionFault::InvalidPath { path: path.to_owned(), expected });
                }
                fields.push((codec.kind.version.clone(), path));
            }
        }
        Ok(fields)
    }
}
