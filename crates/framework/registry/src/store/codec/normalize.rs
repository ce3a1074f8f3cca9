//! Turns a built-in object, in any encoding and version that upstream can decode, into what upstream serves for it:
//! converted to the storage version, and with today's defaults.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use apimachinery::{
    Map, Str, Value,
    codec::{cbor, protobuf, scan},
    meta::GvkRef,
    schema,
    schema::{
        LazySchema, Schema, Shape, TypeId, builtin,
        builtin::{Scheme, foreign},
    },
};
use storage::cache::{DecodeError, Previous};

use crate::resource::{Conversion, Converter, Resource, Strategy};

/// The group whose kinds have all moved to other groups.
const EXTENSIONS: &str = "extensions";

/// A version that upstream has forgotten, but which differs from its successor only in name.
const RENAMED: &str = "autoscaling/v2beta2";

/// The size of protobuf from which a comparison with the previous state is worth trying, in bytes.
const LARGE_ENOUGH: usize = 2048;

/// The rules for reading one resource's stored objects.
pub struct Normalizer {
    kind: Str,
    /// Whether objects are of a built-in type. Others are only converted.
    typed: bool,
    pub(super) strategy: Arc<dyn Strategy>,
    stored: Version,
    others: Vec<Version>,
    /// Whether any object has been read that had [`foreign`] fields.
    pub(super) has_read_foreign: AtomicBool,
}

/// A version that has a row.
struct Version {
    api_version: Str,
    schema: LazySchema,
    conversion: Option<Arc<dyn Conversion>>,
}

impl Normalizer {
    /// Creates the rules for a row whose objects are stored as `api_version`. `versions` holds the rows of all versions.
    pub(super) fn new(row: &Resource, api_version: Str, versions: &[Resource]) -> Self {
        let other = |row: &Resource| match &row.conversion {
            Some(Converter::Rule(rule)) => Some(Version {
                api_version: row.api_version(),
                schema: row.schema.clone(),
                conversion: Some(rule.clone()),
            }),
            _ => None,
        };
        Normalizer {
            kind: row.kind.clone(),
            typed: row.built_in,
            strategy: row.strategy.clone(),
            stored: Version { api_version, schema: row.schema.clone(), conversion: None },
            others: versions.iter().filter_map(other).collect(),
            has_read_foreign: AtomicBool::new(false),
        }
    }

    /// Returns the built-in type of the storage version.
    pub(super) fn built_in_type(&self) -> Option<&'static Schema> {
        Some(builtin::schema(self.stored.schema.as_object()?.definition?))
    }

    /// Applies the defaults that a reader would to an object in the storage version.
    pub(super) fn default(&self, object: &mut Value) {
        if self.typed {
            schema::apply_defaults(&self.stored.schema, object);
            self.strategy.default(object);
            self.strategy.default_on_read(object);
        }
    }

    /// Returns whether a reader would leave an object as it is: it lacks no default, and has no [`foreign`] field.
    pub(super) fn leaves_unchanged(&self, object: &Value) -> bool {
        let mut read = object.clone();
        // A reader defaults the spec's own members even if the spec is an unmodified part of a stored object.
        if let Some(Value::Object(spec)) = read.get_mut("spec") {
            *spec = Map::from_sorted(spec.iter().cloned().collect());
        }
        self.default(&mut read);
        read == *object && foreign::without(&self.stored.schema, &read).is_none()
    }

    /// Decodes, converts and defaults a stored value, and hides its [`foreign`] fields.
    pub(super) fn read(&self, stored: &[u8], previous: Previous<'_>) -> Result<Value, DecodeError> {
        let whole = self.read_with_previous_spec(stored, previous).map_or_else(|| self.read_whole(stored), Ok)?;
        let Some(object) = self.typed.then(|| foreign::without(&self.stored.schema, &whole)).flatten() else {
            return Ok(whole);
        };
        self.has_read_foreign.store(true, Relaxed);
        Ok(object)
    }

    /// Returns a new value with the foreign fields of the one that it replaces, or `None` if it gets none.
    pub(super) fn with_foreign(&self, new: &[u8], old: &[u8]) -> Option<Value> {
        let old = self.read_whole(old).ok()?;
        foreign::without(&self.stored.schema, &old)?;
        let mut new = self.read_whole(new).ok()?;
        foreign::carry_over(&self.stored.schema, &mut new, &old);
        foreign::without(&self.stored.schema, &new).map(|_| new)
    }

    fn read_whole(&self, stored: &[u8]) -> Result<Value, DecodeError> {
        let (mut object, version, fits) = self.decode(stored)?;
        // An object that does not fit its type stays readable, so that it can be repaired or deleted.
        if !fits {
            object = conform(version, object).map_or_else(|| self.clamped(stored), Ok)?;
        }
        if let Some(conversion) = &version.conversion {
            schema::apply_defaults(&version.schema, &mut object);
            object = conversion.to_storage(object);
            if self.typed {
                object = conform(&self.stored, object.clone()).unwrap_or(object);
            }
        }
        self.default(&mut object);
        Ok(object)
    }

    /// Like [`Normalizer::read_whole`], for protobuf that has exactly the spec of the object's previous state. That spec
    /// is normalized already, so its text is copied, as in a patch. Most writes of large objects change only the status.
    fn read_with_previous_spec(&self, stored: &[u8], previous: Previous<'_>) -> Option<Value> {
        if !self.typed || stored.len() < LARGE_ENOUGH || !stored.starts_with(protobuf::MAGIC) {
            return None;
        }
        let of_spec = &self.built_in_type()?.as_object()?.field("spec")?.schema;
        if protobuf::envelope(stored).ok()?.api_version != self.stored.api_version {
            return None;
        }
        let previous = previous()?;
        let spec = scan::field(&previous, &["spec"])?;
        let (mut object, ..) = self.decode(&protobuf::without_member(stored, "spec", spec)?).ok()?;
        object.make_object().insert("spec", schema::decode_stored(of_spec, &previous.slice_ref(spec)).ok()?);
        self.default(&mut object);
        Some(object)
    }

    /// Decodes a value that does not fit its type. It does afterwards, if values that are out of range were the reason.
    fn clamped(&self, stored: &[u8]) -> Result<Value, DecodeError> {
        let (mut object, version, _) = self.decode(stored)?;
        schema::clamp(&version.schema, &mut object);
        Ok(conform(version, object.clone()).unwrap_or(object))
    }

    /// Decodes a value and upgrades it to a version that has a row. Also returns that version, and whether the object
    /// is known to have the exact shape of its type.
    fn decode(&self, stored: &[u8]) -> Result<(Value, &Version, bool), DecodeError> {
        let is_protobuf = stored.starts_with(protobuf::MAGIC);
        let mut object = if is_protobuf { self.read_protobuf(stored)? } else { read_untyped(stored)? };
        let text = |key| object.str_at(&[key]).unwrap_or("");
        let (version, is_retired) = self.version(text("apiVersion"), text("kind"))?;
        if is_retired {
            (self.strategy.traits().upgrade)(&mut object);
            object.make_object().insert("apiVersion", &version.api_version);
        }
        Ok((object, version, !self.typed || is_protobuf && !is_retired))
    }

    /// Decodes upstream's protobuf. A retired version without a definition of its own has its successor's layout.
    fn read_protobuf(&self, stored: &[u8]) -> Result<Value, DecodeError> {
        let failed = |error: protobuf::ProtoError| DecodeError(error.to_string());
        let envelope = protobuf::envelope(stored).map_err(failed)?;
        let (version, is_retired) = self.version(envelope.api_version, envelope.kind)?;
        let own = is_retired.then(|| retired_type(envelope.api_version, envelope.kind)).flatten();
        match (own, &version.schema.shape) {
            (Some(id), _) | (None, &Shape::Ref(id)) => protobuf::decode_as(builtin::in_all_releases(id), stored),
            _ => protobuf::decode(stored),
        }
        .map_err(failed)
    }

    /// Returns the version to read an object in, and whether its own is a retired one that this replaces.
    ///
    /// # Errors
    /// Another kind, or a version that upstream cannot decode either. Guessing its layout would lose data.
    fn version(&self, api_version: &str, kind: &str) -> Result<(&Version, bool), DecodeError> {
        let unexpected = || {
            let found = format!("{api_version} {kind}");
            DecodeError(format!("found {found:?}, expected {} {}", self.stored.api_version, self.kind))
        };
        if kind != self.kind {
            return Err(unexpected());
        }
        let all = || std::iter::once(&self.stored).chain(&self.others);
        if let Some(version) = all().find(|version| version.api_version == api_version) {
            return Ok((version, false));
        }
        let (group, version) = split(api_version);
        let gvk = GvkRef::new(group, version, kind);
        let is_of_a_release = || builtin::by_gvk(gvk).is_some() || Scheme::of_group(group).knows(gvk);
        let is_known = !self.typed || api_version == RENAMED || is_of_a_release();
        let successor = all().find(|version| group == EXTENSIONS || split(&version.api_version).0 == group);
        successor.filter(|_| is_known).map(|version| (version, true)).ok_or_else(unexpected)
    }
}

/// Gives an object the shape that a round trip through its Go type would, if it fits that type.
fn conform(version: &Version, object: Value) -> Option<Value> {
    let shape = foreign::widened(&version.schema);
    let (mut object, _) = schema::decode(shape, object).ok()?;
    schema::normalize_read(shape, &mut object);
    Some(object)
}

/// Decodes JSON or CBOR.
pub(super) fn read_untyped(stored: &[u8]) -> Result<Value, DecodeError> {
    match stored.starts_with(cbor::SELF_DESCRIBED) {
        true => cbor::decode(stored).map_err(|e| DecodeError(e.to_string())),
        false => schema::raw::decode(stored).map_err(|e| DecodeError(e.to_string())),
    }
}

/// Returns the group and the version.
fn split(api_version: &str) -> (&str, &str) {
    api_version.rsplit_once('/').unwrap_or(("", api_version))
}

/// Looks up the definition of a kind in a retired version. Packages are named after their group's first label.
fn retired_type(api_version: &str, kind: &str) -> Option<TypeId> {
    let (group, version) = split(api_version);
    builtin::by_name(&format!("{}.{version}.{kind}", group.split('.').next()?))
}
