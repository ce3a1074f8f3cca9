//! Converts between Rust values and the server's objects, and between the versions of a resource.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{
        GroupVersionKind,
        field_error::{BadValue, FieldError},
        status::Status,
    },
    schema::{self, LazySchema, structural, structural::CheckOptions},
    value::Path,
};
use async_trait::async_trait;
use registry::resource::RemoteConversion;
use schemars::{JsonSchema, generate::SchemaSettings};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{error::DefinitionFault, structural::translate};
use crate::custom::{Hooks, cel};

/// The fields that the server describes and fills in itself.
const OWN_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// A type that can be a whole API object: a struct with fields such as `spec` and `status`. It needs a `metadata` field
/// only if its code reads that, or if its resource is computed.
pub trait Object: Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static> Object for T {}

/// The commonly used metadata, for programs without k8s-openapi. Its `ObjectMeta` works as well.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectMeta {
    /// The name.
    pub name: String,
    /// The namespace; empty if the resource is cluster-scoped.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// The time of creation, in RFC 3339 form.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation_timestamp: Option<String>,
    /// The labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The annotations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// What the server knows about a Rust type.
pub(super) struct TypeInfo {
    /// The type's name.
    pub(super) name: String,
    /// Its structural schema, as a CRD would have it.
    pub(super) props: Value,
    pub(super) schema: LazySchema,
    /// The server's own fields that it refuses to deserialize.
    refused: Vec<&'static str>,
}

impl TypeInfo {
    pub(super) fn of<T: JsonSchema>() -> Result<Self, DefinitionFault> {
        let name = T::schema_name().into_owned();
        let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
        let mut root = settings.into_generator().into_root_schema_for::<T>().to_value();
        let is_strict = root["additionalProperties"] == false || root["unevaluatedProperties"] == false;
        let refused = OWN_FIELDS.into_iter().filter(|field| is_strict && root["properties"].get(field).is_none());
        let refused = refused.collect();
        if let Some(fields) = root.get_mut("properties").and_then(serde_json::Value::as_object_mut) {
            fields.retain(|field, _| !OWN_FIELDS.contains(&field.as_str()));
        }
        if let Some(required) = root.get_mut("required").and_then(serde_json::Value::as_array_mut) {
            required.retain(|field| !OWN_FIELDS.iter().any(|own| field == own));
        }
        let props = Value::from(translate(&root).map_err(|_| DefinitionFault::Recursive(name.clone()))?);
        let is_struct = props.str_at(&["type"]) == Some("object") && props.get("additionalProperties").is_none();
        if !is_struct || props.get("nullable").is_some() {
            return Err(DefinitionFault::NotAStruct(name));
        }
        let (schema, at) = (structural::parse(&props), Path::ROOT.field("schema"));
        let options = CheckOptions { status_subresource: false, default_rules: None, tolerance: Default::default() };
        let mut checked = structural::check(&props, &at, options);
        if checked.sound {
            checked.errors.extend(cel::definition_errors(&schema, false, &checked.faulty, &at));
        }
        if !checked.errors.is_empty() {
            return Err(DefinitionFault::InvalidSchema { name, errors: checked.errors });
        }
        Ok(TypeInfo { name, props, schema: schema.into(), refused })
    }

    /// Deserializes an object. The error names the field that does not fit.
    pub(super) fn decode<T: DeserializeOwned>(&self, object: &Value) -> Result<T, FieldError> {
        let mut object = object.clone();
        self.refused.iter().for_each(|field| drop(object.remove_at(&[field])));
        let misfit =
            |path: String, why: serde_json::Error| FieldError::invalid(path, BadValue::Omitted, why.to_string());
        let tree = serde_json::to_value(&object).map_err(|why| misfit(String::new(), why))?;
        serde_path_to_error::deserialize(tree).map_err(|error| {
            let path = error.path().iter().next().map(|_| error.path().to_string());
            misfit(path.unwrap_or_default(), error.into_inner())
        })
    }

    /// Serializes a value as an object of a kind.
    pub(super) fn encode<T: Serialize>(&self, value: &T, kind: &GroupVersionKind) -> Result<Value, Status> {
        let unusable =
            |why: &dyn std::fmt::Display| Status::internal_error(format!("cannot serialize a {}: {why}", self.name));
        let text = serde_json::to_vec(value).map_err(|why| unusable(&why))?;
        let mut object = json::decode(&text).map_err(|why| unusable(&why))?;
        object.set(&["apiVersion"], format!("{}/{}", kind.group, kind.version));
        object.set(&["kind"], kind.kind.clone());
        schema::read_custom(&self.schema, &mut object).map_err(|why| unusable(&why))?;
        Ok(object)
    }
}

pub(super) type Defaulting<T> = Arc<dyn Fn(&mut T) + Send + Sync>;
pub(super) type Validation<T> = Arc<dyn Fn(&T, Option<&T>) -> Vec<FieldError> + Send + Sync>;

/// The functions that connect one version's type with the resource's type `T`.
pub(super) struct Conversions<T> {
    pub(super) describe: fn() -> Result<TypeInfo, DefinitionFault>,
    read: fn(&TypeInfo, &Value) -> Result<T, FieldError>,
    write: fn(&TypeInfo, T, &GroupVersionKind) -> Result<Value, Status>,
}

impl<T> Conversions<T> {
    pub(super) fn of<V: Object + From<T> + Into<T>>() -> Self {
        Conversions {
            describe: TypeInfo::of::<V>,
            read: |info, object| info.decode::<V>(object).map(Into::into),
            write: |info, value, kind| info.encode(&V::from(value), kind),
        }
    }
}

/// One version of a resource whose type is `T`.
pub(super) struct Codec<T> {
    pub(super) kind: GroupVersionKind,
    pub(super) info: TypeInfo,
    pub(super) conversions: Conversions<T>,
    pub(super) defaulting: Option<Defaulting<T>>,
    pub(super) validation: Option<Validation<T>>,
    /// The version of `T` itself, unless this is it.
    pub(super) storage: Option<Arc<Codec<T>>>,
}

impl<T> Codec<T> {
    /// Returns the defaulted value of an object in this version.
    pub(super) fn read(&self, object: &Value) -> Result<T, FieldError> {
        let mut value = (self.conversions.read)(&self.info, object)?;
        if let Some(defaulting) = &self.defaulting {
            defaulting(&mut value);
        }
        Ok(value)
    }

    /// Returns a value as an object in this version.
    pub(super) fn write(&self, value: T) -> Result<Value, Status> {
        (self.conversions.write)(&self.info, value, &self.kind)
    }

    /// Like [`Self::write`], with the metadata of the object that the value was read from. Only labels and annotations
    /// are taken from the value, and none are removed, because its type need not hold them.
    pub(super) fn rewrite(&self, value: T, source: &Value) -> Result<Value, Status> {
        let mut object = self.write(value)?;
        let mut metadata = source.get("metadata").cloned().unwrap_or_else(Value::object);
        for map in ["labels", "annotations"] {
            for (key, text) in object.at(&["metadata", map]).and_then(Value::as_object).into_iter().flatten() {
                metadata.set(&[map, key], text.clone());
            }
        }
        object.set(&["metadata"], metadata);
        Ok(object)
    }

    fn errors(&self, new: &Value, old: Option<&Value>) -> Result<Vec<FieldError>, FieldError> {
        let new = self.read(new)?;
        let Some(validation) = &self.validation else { return Ok(Vec::new()) };
        Ok(validation(&new, old.and_then(|old| self.read(old).ok()).as_ref()))
    }
}

impl<T> Hooks for Codec<T> {
    fn default(&self, object: &mut Value) {
        // Validation reports an object that does not fit the type.
        if self.defaulting.is_some()
            && let Ok(value) = self.read(object)
            && let Ok(defaulted) = self.rewrite(value, object)
        {
            *object = defaulted;
        }
    }

    fn validate(&self, new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
        let mut found = match self.errors(new, old) {
            Ok(found) => found,
            Err(misfit) if errors.is_empty() => vec![misfit],
            Err(_) => return, // the schema has said why
        };
        // Ratcheting: stricter rules must not keep an older object from being updated or losing its finalizers.
        if let Some(old) = old.filter(|_| !found.is_empty()) {
            let known = self.errors(old, Some(old)).unwrap_or_else(|misfit| vec![misfit]);
            let known: HashSet<String> = known.iter().map(ToString::to_string).collect();
            let mut compared = HashMap::new();
            found.retain(|error| {
                let field = enclosing_field(&error.field, new, old);
                let is_unchanged = || is_unchanged(&field, new, old);
                !known.contains(&error.to_string()) || !*compared.entry(field.join(".")).or_insert_with(is_unchanged)
            });
        }
        errors.extend(found);
    }

    fn to_storage(&self, object: &Value) -> Option<Value> {
        self.storage.as_ref()?.rewrite(self.read(object).ok()?, object).ok()
    }
}

/// Returns the longest chain of field names at the start of an error's path that either object has.
fn enclosing_field<'a>(path: &'a str, new: &Value, old: &Value) -> Vec<&'a str> {
    let mut names: Vec<&str> = path.split('[').next().unwrap_or_default().split('.').collect();
    while new.at(&names).is_none() && old.at(&names).is_none() && names.pop().is_some() {}
    names
}

/// Returns whether an update leaves a field as it is. The whole object does not include its metadata.
fn is_unchanged(field: &[&str], new: &Value, old: &Value) -> bool {
    if !field.is_empty() {
        return new.at(field) == old.at(field);
    }
    let mut members = [new, old].into_iter().filter_map(Value::as_object).flat_map(|object| object.keys());
    members.all(|name| name == "metadata" || new.get(name) == old.get(name))
}

/// All versions of a resource. The first is that of `T` itself.
pub(super) struct Codecs<T>(pub(super) Vec<Arc<Codec<T>>>);

impl<T> Codecs<T> {
    fn of(&self, api_version: &str) -> Result<&Codec<T>, Status> {
        let version = api_version.rsplit('/').next().map(Str::from).unwrap_or_default();
        let found = self.0.iter().find(|codec| codec.kind.version == version);
        found
            .map(Arc::as_ref)
            .ok_or_else(|| Status::internal_error(format!("cannot convert from or to {api_version:?}")))
    }

    /// Returns the value of an object in any version.
    pub(super) fn read(&self, object: &Value) -> Result<T, Status> {
        let codec = self.of(object.str_at(&["apiVersion"]).unwrap_or_default())?;
        codec.read(object).map_err(|misfit| {
            let name = object.str_at(&["metadata", "name"]).unwrap_or_default();
            Status::internal_error(format!("{name:?} does not fit the type {}: {misfit}", codec.info.name))
        })
    }
}

/// The conversions are local, but unlike a [`registry::resource::Conversion`] they can fail.
#[async_trait]
impl<T> RemoteConversion for Codecs<T> {
    async fn convert(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        let target = self.of(api_version)?;
        objects.iter().map(|object| target.rewrite(self.read(object)?, object)).collect()
    }
}
