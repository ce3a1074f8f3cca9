//! Converts between Rust values and the server's objects, and between the versions of a resource.

use std::{
    any::Any,
    collections::{BTreeMap, HashSet},
    fmt::Display,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Once},
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{
        GroupVersionKind, Meta,
        field_error::{BadValue, FieldError},
        status::Status,
    },
    patch::apply::{ConvertError, Versions},
    schema::{self, LazySchema, Schema, structural, structural::CheckOptions},
    value::Path,
};
use async_trait::async_trait;
use registry::resource::RemoteConversion;
use schemars::{JsonSchema, generate::SchemaSettings};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    error::DefinitionFault,
    metadata::{self, Author},
    quantity, strategic,
    structural::translate,
    variants,
};
use crate::custom::cel;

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
    /// The schema by which strategic merge patches apply.
    pub(super) strategic: LazySchema,
    /// Its JSON Schema, which still has the variants of enums.
    pub(super) source: Value,
    /// Whether the log says already that values lose a field.
    warned: Once,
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
        let mut props = translate(&root).map_err(|_| DefinitionFault::Recursive(name.clone()))?;
        quantity::constrain(&mut props, &SchemaSettings::draft2020_12().into_generator().into_root_schema_for::<T>());
        Self::checked(name, Value::from(props), Value::from(root), refused)
    }

    fn checked(name: String, props: Value, source: Value, refused: Vec<&'static str>) -> Result<Self, DefinitionFault> {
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
        let props = strategic::described(&props);
        let described = props.clone();
        let strategic = LazySchema::new(move || strategic::schema(&described));
        Ok(TypeInfo { name, props, schema: schema.into(), strategic, source, warned: Once::new(), refused })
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
    pub(super) fn encode<T: Object>(&self, value: &T, kind: &GroupVersionKind) -> Result<Value, Status> {
        Ok(self.logging_loss(self.encoded(value, kind).map_err(Status::internal_error)?))
    }

    fn encoded<T: Object>(&self, value: &T, kind: &GroupVersionKind) -> Result<Encoded, FieldError> {
        let unusable = |why: &dyn Display| FieldError::internal("", format!("cannot serialize a {}: {why}", self.name));
        let text = serde_json::to_vec(value).map_err(|why| unusable(&why))?;
        let mut object = json::decode(&text).map_err(|why| unusable(&why))?;
        object.set(&["apiVersion"], format!("{}/{}", kind.group, kind.version));
        object.set(&["kind"], kind.kind.clone());
        let pruned = schema::read_custom(&self.schema, &mut object).map_err(|why| unusable(&why))?;
        if pruned.is_empty() {
            return Ok(Encoded { object, lost: None });
        }
        // A pruned field is not lost if it deserializes to the same value.
        let tree = |value: &T| serde_json::to_value(value).unwrap_or_default();
        let (given, kept) = (tree(value), self.decode(&object).map(|value| tree(&value)).unwrap_or_default());
        let lost = pruned.into_iter().find(|path| {
            let pointer = format!("/{}", path.replace(['.', '['], "/").replace(']', ""));
            given.pointer(&pointer) != kept.pointer(&pointer)
        });
        Ok(Encoded { object, lost })
    }

    fn logging_loss(&self, Encoded { object, lost }: Encoded) -> Value {
        if let Some(field) = lost {
            self.warned.call_once(|| {
                tracing::warn!(r#type = %self.name, %field, "dropped a field that is not in the type's schema");
            });
        }
        object
    }
}

/// A value as an object.
struct Encoded {
    object: Value,
    /// A field that had a value, but is not in the schema.
    lost: Option<String>,
}

pub(super) type Defaulting<T> = Arc<dyn Fn(&mut T) + Send + Sync>;
pub(super) type Validation<T> = Arc<dyn Fn(&T, Option<&T>) -> Vec<FieldError> + Send + Sync>;

/// The functions that connect one version's type with the resource's type `T`.
pub(super) struct Conversions<T> {
    pub(super) describe: fn() -> Result<TypeInfo, DefinitionFault>,
    read: fn(&TypeInfo, &Value) -> Result<T, FieldError>,
    write: fn(&TypeInfo, T, &GroupVersionKind) -> Result<Encoded, FieldError>,
    /// Deserializes and serializes an object, without a conversion.
    echo: fn(&TypeInfo, &Value, &GroupVersionKind) -> Option<Value>,
}

impl<T> Conversions<T> {
    pub(super) fn of<V>() -> Self
    where
        V: Object + TryFrom<T, Error: Display + 'static> + TryInto<T, Error: Display + 'static>,
    {
        Conversions {
            describe: TypeInfo::of::<V>,
            read: |info, object| info.decode::<V>(object)?.try_into().map_err(refusal),
            write: |info, value, kind| info.encoded(&V::try_from(value).map_err(refusal)?, kind),
            echo: |info, object, kind| Some(info.encoded(&info.decode::<V>(object).ok()?, kind).ok()?.object),
        }
    }
}

/// Returns the error of a conversion, which names a field if it is a [`FieldError`].
fn refusal<E: Display + 'static>(error: E) -> FieldError {
    let own = (&error as &dyn Any).downcast_ref::<FieldError>().cloned();
    own.unwrap_or_else(|| FieldError::invalid("", BadValue::Omitted, format!("conversion failed: {error}")))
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
    /// Returns the value of an object in this version, without defaulting.
    fn decode(&self, object: &Value) -> Result<T, FieldError> {
        (self.conversions.read)(&self.info, object)
    }

    /// Returns the defaulted value of an object in this version.
    pub(super) fn read(&self, object: &Value) -> Result<T, FieldError> {
        if let Some(storage) = &self.storage {
            return storage.read(&self.in_storage_version(object)?);
        }
        let mut value = self.decode(object)?;
        if let Some(defaulting) = &self.defaulting {
            defaulting(&mut value);
        }
        Ok(value)
    }

    /// Returns a value as an object in this version.
    pub(super) fn write(&self, value: T) -> Result<Value, Status> {
        let encoded = (self.conversions.write)(&self.info, value, &self.kind);
        Ok(self.info.logging_loss(encoded.map_err(Status::internal_error)?))
    }

    /// Returns what this version's type keeps of an object.
    pub(super) fn echo(&self, object: &Value) -> Option<Value> {
        (self.conversions.echo)(&self.info, object, &self.kind)
    }

    /// Like [`Self::write`], for a value that a function has changed since it was read from `source`.
    pub(super) fn rewrite(&self, value: T, source: &Value) -> Result<Value, Status> {
        let mut object = self.written(value, self, source, Author::Edit).map_err(Status::internal_error)?;
        if Meta::of(source).is_terminating() && self.defaulting.is_some() {
            // Reading applied the defaults, but a finalizer among them would come too late.
            let late = self.read(source).ok().and_then(|value| self.write(value).ok()).unwrap_or_default();
            let known: HashSet<&str> = Meta::of(source).finalizers().collect();
            metadata::retain_finalizers(&mut object, |name| {
                known.contains(name) || !Meta::of(&late).has_finalizer(name)
            });
        }
        Ok(object)
    }

    /// Returns a value as an object in this version, with the metadata of the object that it came from.
    fn written(&self, value: T, from: &Codec<T>, source: &Value, author: Author) -> Result<Value, FieldError> {
        let encoded = (self.conversions.write)(&self.info, value, &self.kind)?;
        if let Some(lost) = encoded.lost.as_ref().filter(|_| author == Author::Edit) {
            return Err(FieldError::internal(lost, format_args!("is not in the schema of {}", self.info.name)));
        }
        let mut object = self.info.logging_loss(encoded);
        let held = || {
            let mut probe = object.clone();
            probe.set(&["metadata"], from.echo(source)?.get("metadata")?.clone());
            self.echo(&probe)?.get("metadata").cloned()
        };
        let metadata = metadata::merged(source.get("metadata"), object.get("metadata"), held, author)?;
        object.set(&["metadata"], metadata);
        // A finalizer that returns with each write would keep the object forever.
        if Meta::of(source).is_terminating() && author != Author::Edit {
            let known: HashSet<&str> = Meta::of(source).finalizers().collect();
            metadata::retain_finalizers(&mut object, |name| known.contains(name));
        }
        Ok(object)
    }

    /// Converts an object in this version to that of `T`, without defaulting.
    pub(super) fn in_storage_version(&self, object: &Value) -> Result<Value, FieldError> {
        let Some(storage) = &self.storage else { return Ok(object.clone()) };
        storage.written(self.decode(object)?, self, object, Author::Conversion)
    }

    /// Converts an object in the version of `T` to this one, without defaulting.
    pub(super) fn in_own_version(&self, object: &Value) -> Result<Value, FieldError> {
        let Some(storage) = &self.storage else { return Ok(object.clone()) };
        self.written(storage.decode(object)?, storage, object, Author::Conversion)
    }

    /// Applies the defaulting function to an object in this version.
    pub(super) fn defaulted(&self, object: &Value) -> Result<Value, FieldError> {
        match &self.storage {
            _ if self.defaulting.is_none() => Ok(object.clone()),
            Some(storage) => self.in_own_version(&storage.defaulted(&self.in_storage_version(object)?)?),
            None => self.written(self.read(object)?, self, object, Author::Defaulting),
        }
    }
}

/// All versions of a resource. The first is that of `T` itself.
pub(super) struct Codecs<T>(pub(super) Vec<Arc<Codec<T>>>);

impl<T> Codecs<T> {
    pub(super) fn of(&self, api_version: &str) -> Result<&Codec<T>, Status> {
        let version = api_version.rsplit('/').next().unwrap_or_default();
        let found = self.0.iter().find(|codec| codec.kind.version == version);
        found
            .map(Arc::as_ref)
            .ok_or_else(|| Status::internal_error(format!("cannot convert from or to {api_version:?}")))
    }

    pub(super) fn of_object(&self, object: &Value) -> Result<&Codec<T>, Status> {
        self.of(object.str_at(&["apiVersion"]).unwrap_or_default())
    }

    /// Returns the value of an object in any version.
    pub(super) fn read(&self, object: &Value) -> Result<T, Status> {
        self.of_object(object)?.read(object).map_err(|why| unreadable(object, &self.0[0], &why))
    }

    /// Returns an object of any version as readers see it in the version of `to`.
    pub(super) fn shown(&self, object: &Value, to: &Codec<T>) -> Result<Value, Status> {
        let from = self.of_object(object)?;
        if from.kind == to.kind {
            return Ok(object.clone());
        }
        self.converted(object, from, to).map_err(|why| unreadable(object, to, &why))
    }

    /// Converts an object. The conversion from `T` may rely on its defaults.
    pub(super) fn converted(&self, object: &Value, from: &Codec<T>, to: &Codec<T>) -> Result<Value, FieldError> {
        let stored = from.in_storage_version(object)?;
        let mut defaulted = self.0[0].defaulted(&stored)?;
        // These have effects only once they are stored.
        for member in ["finalizers", "ownerReferences"] {
            metadata::copy(&mut defaulted, &stored, &["metadata", member]);
        }
        to.in_own_version(&defaulted)
    }
}

fn unreadable<T>(object: &Value, to: &Codec<T>, why: &FieldError) -> Status {
    let meta = Meta::of(object);
    let name = [meta.namespace(), meta.name()].join("/");
    let (name, GroupVersionKind { kind, version, .. }) = (name.trim_start_matches('/'), &to.kind);
    Status::internal_error(format!("{name:?} cannot be read as a {version} {kind}: {why}"))
}

/// The conversions are local, but unlike a [`registry::resource::Conversion`] they can fail.
#[async_trait]
impl<T> RemoteConversion for Codecs<T> {
    async fn convert(&self, objects: Vec<Value>, api_version: &str) -> Result<Vec<Value>, Status> {
        let target = self.of(api_version)?;
        objects.iter().map(|object| self.shown(object, target)).collect()
    }
}

impl<T> Versions for Codecs<T> {
    fn schema(&self, version: &str) -> Option<&Schema> {
        Some(&*self.of(version).ok()?.info.schema)
    }

    fn convert(&self, object: &Value, from: &str, to: &str) -> Result<Value, ConvertError> {
        let codec = |version| self.of(version).map_err(|status| ConvertError(status.message.into()));
        let (from, to) = (codec(from)?, codec(to)?);
        // Field management comes before validation, so these objects may break what a conversion relies on.
        match catch_unwind(AssertUnwindSafe(|| self.converted(object, from, to))) {
            Ok(converted) => converted.map_err(|why| ConvertError(why.to_string().into())),
            Err(_) => Err(ConvertError(Str::new_static("the conversion panicked"))),
        }
    }

    fn needs_whole_objects(&self) -> bool {
        true
    }

    fn without_replaced_variants(&self, live: &Value, config: &Value, version: &str) -> Option<Value> {
        variants::without_replaced(&self.of(version).ok()?.info.source, live, config)
    }
}
