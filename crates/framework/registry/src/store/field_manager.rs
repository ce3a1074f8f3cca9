//! Tracks field ownership in `managedFields`, connecting writes to the apply engine.

use std::{
    cell::RefCell,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use apimachinery::{
    Str, Value,
    codec::{Media, cbor, yaml},
    compatibility,
    meta::{
        GroupResource, GvkRef, TimeForm, Timestamp,
        status::{Cause, Status},
    },
    patch::apply::{self, ApplyError, ConvertError, Versions},
    schema::{self, Notation, NotationReader, Schema, builtin},
    value::Size,
};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    decode,
    decode::deletion::DELETION_TIME,
    options::{FieldValidation, WriteOptions},
    resource::{Converter, Resource},
    store::{Change, Registry, Write},
};

/// The served versions of a stored resource, used to compare fields set through different versions.
///
/// The engine is pure, but a conversion may need a remote call. The engine then sees a failure, and is rerun once the
/// result is available.
#[derive(Default)]
struct Siblings<'a> {
    rows: &'a [Resource],
    /// The storage version's row, if a CRD defines it.
    of_crd: Option<&'a Resource>,
    answers: &'a [Answer],
    asked: RefCell<Option<Question>>,
}

/// A conversion request: an object and its source and target versions.
#[derive(Clone, PartialEq)]
struct Question {
    object: Value,
    from: Str,
    to: Str,
}

/// A conversion request and its result.
type Answer = (Question, Result<Value, ConvertError>);

const UNSERVED: ConvertError = ConvertError(Str::new_static("a version that is not served"));

/// The maximum number of remote conversions per write.
const MAX_QUESTIONS: usize = 64;

impl<'a> Siblings<'a> {
    fn of(registry: &'a Registry, answers: &'a [Answer]) -> Self {
        let of_crd = registry.row.is_of_crd().then_some(&*registry.row);
        Siblings { rows: registry.versions(), of_crd, answers, asked: RefCell::default() }
    }

    fn row(&self, version: &str) -> Option<&Resource> {
        self.rows.iter().find(|row| row.api_version() == version)
    }
}

impl Versions for Siblings<'_> {
    fn schema(&self, version: &str) -> Option<&Schema> {
        self.row(version).map(|row| &*row.schema)
    }

    fn is_of_crd(&self) -> bool {
        self.of_crd.is_some()
    }

    fn has_had_webhook(&self) -> bool {
        self.of_crd.is_some_and(|row| row.strategy.has_had_webhook())
    }

    fn is_storage_version(&self, version: &str) -> bool {
        // A resource with one version has no siblings.
        self.row(version).is_none_or(Resource::is_storage_version)
    }

    fn convert(&self, object: &Value, from: &str, to: &str) -> Result<Value, ConvertError> {
        let row = |version| self.row(version).ok_or(UNSERVED);
        let (from_row, to_row) = (row(from)?, row(to)?);
        if let (Some(Converter::Remote(_)), _) | (_, Some(Converter::Remote(_))) =
            (&from_row.conversion, &to_row.conversion)
        {
            let question = Question { object: object.clone(), from: from.into(), to: to.into() };
            if let Some((_, answer)) = self.answers.iter().find(|(known, _)| *known == question) {
                return answer.clone();
            }
            // Later questions may follow only from this one's failure.
            self.asked.borrow_mut().get_or_insert(question);
            return Err(ConvertError(Str::new_static("not known yet")));
        }
        let object = as_typed(from_row, object.clone());
        let stored = match &from_row.conversion {
            Some(Converter::Rule(rule)) => rule.to_sibling(object),
            _ => object,
        };
        let converted = match &to_row.conversion {
            Some(Converter::Rule(rule)) => rule.from_sibling(stored),
            _ => stored,
        };
        Ok(as_typed(to_row, converted))
    }
}

/// Drops the nulls and empty values of a built-in object, as upstream does by converting it through its Go types.
fn as_typed(row: &Resource, object: Value) -> Value {
    if !row.built_in {
        return object;
    }
    let Ok((mut typed, _)) = schema::decode(&row.schema, object.clone()) else { return object };
    schema::omit_empty(&row.schema, &mut typed);
    typed
}

/// Reruns a function until it has all the remote conversions it needs.
async fn with_answers<T>(registry: &Registry, mut run: impl FnMut(&Siblings<'_>) -> T) -> T {
    let mut answers: Vec<Answer> = Vec::new();
    loop {
        let siblings = Siblings::of(registry, &answers);
        let result = run(&siblings);
        let Some(question) = siblings.asked.into_inner() else { return result };
        if answers.len() == MAX_QUESTIONS {
            return result;
        }
        let row = registry.versions().iter().find(|row| row.api_version() == question.to);
        let answer = match row {
            Some(row) => {
                let converted = registry.value_of_request(row, question.object.clone()).await;
                converted.map_err(|status| ConvertError(status.message.into()))
            }
            None => Err(UNSERVED),
        };
        answers.push((question, answer));
    }
}

/// Calls `run` with the apply engine's view of a write.
fn with_write<T>(
    row: &Resource,
    siblings: &Siblings<'_>,
    manager: &str,
    subresource: &str,
    run: impl FnOnce(&apply::Write<'_>) -> T,
) -> T {
    let kind = row.gvk().to_owned();
    let now = Timestamp::now().text(TimeForm::Seconds);
    run(&apply::Write {
        manager,
        subresource,
        kind: &kind,
        now: &now,
        reset: &row.strategy.reset_fields(&row.version, subresource),
        versions: row.strategy.versions().unwrap_or(siblings),
    })
}

/// Records in `new` the fields this write sets. An update has the old object, also in the request version, and the
/// notation of the new one.
pub(crate) async fn track(
    write: &Write<'_>,
    registry: &Registry,
    update: Option<(&Value, &Notation)>,
    new: &mut Value,
) {
    let old = update.map(|(old, _)| old);
    let (row, manager) = (write.row, &write.options.field_manager);
    let mut written = new.clone();
    if row.built_in {
        decode::as_encoded(row, &mut written);
        // An entry's zero time counts: it sorts first, and is no request for a reset.
        if !written.as_object().zip(new.as_object()).is_some_and(|(written, new)| written.shares(new))
            && let Some(managers) = new.at(&["metadata", "managedFields"])
        {
            written.set(&["metadata", "managedFields"], managers.clone());
        }
    }
    if let Some((old, notation)) = update {
        notation.restore(&mut written, NotationReader::FieldManager);
        if let Some(time) = notation.metadata(DELETION_TIME) {
            written.set(&["metadata", DELETION_TIME], time.clone());
        }
        schema::raw::clear_rewritten(&mut written, old);
    }
    let tracked = with_answers(registry, |siblings| {
        let mut tracked = written.clone();
        with_write(row, siblings, manager, write.subresource, |w| {
            apply::track_update(old, &mut tracked, &row.schema, w);
        });
        tracked
    })
    .await;
    drop(written); // lets `new` change in place
    match tracked.at(&["metadata", "managedFields"]) {
        Some(managers) => new.set(&["metadata", "managedFields"], managers.clone()),
        None => {
            new.remove_at(&["metadata", "managedFields"]);
        }
    }
}

/// Returns a part of `stored` without the fields that an apply withdraws, although its version does not show them.
pub(super) fn without_withdrawn(
    write: &Write<'_>,
    registry: &Registry,
    stored: &Value,
    (new, old): (&Value, &Value),
    part_of: &dyn Fn(&Value) -> Value,
) -> Option<Value> {
    with_write(write.row, &Siblings::of(registry, &[]), &write.options.field_manager, write.subresource, |w| {
        apply::without_withdrawn(stored, (new, old), part_of, &registry.row.schema, w)
    })
}

/// Records the managed fields of a virtual object (a review), which is returned but not stored.
pub fn track_virtual(row: &Resource, options: &WriteOptions, new: &mut Value) {
    let alone = Siblings::default();
    with_write(row, &alone, &options.field_manager, "", |w| apply::track_update(None, new, &row.schema, w));
    omit_zero_times(new);
}

/// Records the managed fields of an object that is posted to a subresource and differs in kind from the resource.
/// `kind` is the (group, version, kind) of a built-in type.
pub fn track_posted(kind: GvkRef<'_>, subresource: &str, options: &WriteOptions, document: &mut Value) {
    let Some(schema) = builtin::schema_of(kind) else { return };
    let now = Timestamp::now().text(TimeForm::Seconds);
    let write = apply::Write {
        manager: &options.field_manager,
        subresource,
        kind: &kind.to_owned(),
        now: &now,
        reset: &apply::ResetFields::None,
        versions: &apply::OneVersion,
    };
    apply::track_update(None, document, schema, &write);
    omit_zero_times(document);
}

/// Makes null of the zero times in the metadata of an object that is returned without being stored.
fn omit_zero_times(object: &mut Value) {
    if let Some(metadata) = object.get_mut("metadata") {
        schema::omit_empty(builtin::object_meta(), metadata);
    }
}

/// Parses an apply configuration. Returns the object (empty for a null body) and a report of any duplicate keys.
pub(crate) fn parse_applied(
    bytes: &Bytes,
    media: Media,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
) -> Result<(Value, Option<String>), Status> {
    if media == Media::Cbor {
        let config = cbor::decode(bytes)
            .map_err(|error| Status::bad_request(format!("error decoding {}: {error}", body_name())))?;
        return Ok((if config.is_null() { Value::object() } else { config }, None));
    }
    let strict = validation != FieldValidation::Ignore;
    let bad = |e: yaml::YamlError| {
        // Upstream's first check lets pass what looks like JSON.
        Status::bad_request(
            match compatibility::Change::PatchSyntaxCheckedFirst.applies()
                && !bytes.trim_ascii_start().starts_with(b"{")
            {
                true => format!("error encoding patch: {e}"),
                false => format!("error decoding {}: error converting YAML to JSON: {e}", body_name()),
            },
        )
    };
    let decoded = yaml::decode_fully(bytes).map_err(bad)?;
    warnings.extend(decoded.warnings.iter().map(ToString::to_string));
    warnings.extend(super::beyond_yaml::warning(bytes).map(str::to_owned));
    let (config, repeated) = (decoded.value, decoded.duplicates.filter(|_| strict));
    let config = match config {
        Value::Object(_) => config,
        Value::Null => Value::object(),
        other => {
            let found = match other {
                Value::Array(_) => "array",
                Value::String(_) => "string",
                Value::Bool(_) => "bool",
                _ => "number",
            };
            return Err(Status::bad_request(format!(
                "error decoding {}: error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {found} into Go \
                 value of type map[string]interface {{}}",
                body_name()
            )));
        }
    };
    if let (Some(repeated), FieldValidation::Strict) = (&repeated, validation) {
        return Err(refuse_repeated(repeated));
    }
    Ok((config, repeated))
}

fn refuse_repeated(report: &str) -> Status {
    Status::bad_request(format!("error strict decoding {}: error converting YAML to JSON: {report}", body_name()))
}

/// Returns what errors call the body of an apply.
fn body_name() -> &'static str {
    if compatibility::Change::PatchSyntaxCheckedFirst.applies() { "patch" } else { "YAML" }
}

/// An applied configuration, as it was read.
pub struct Configuration {
    object: Value,
    /// The warnings from reading the document.
    warnings: Vec<String>,
    /// The report of duplicate keys. It counts only once the merge has succeeded.
    repeated: Option<String>,
}

impl Configuration {
    /// Parses a request's body.
    pub fn read(bytes: &Bytes, media: Media) -> Result<Self, Status> {
        let mut warnings = Vec::new();
        let (object, repeated) = parse_applied(bytes, media, FieldValidation::Warn, &mut warnings)?;
        Ok(Configuration { object, warnings, repeated })
    }

    /// Returns the object to merge, and adds the warnings from reading it.
    pub fn object(&self, warnings: &mut Vec<String>) -> &Value {
        warnings.extend_from_slice(&self.warnings);
        &self.object
    }

    /// Warns about duplicate keys, or refuses them. Call it after the merge.
    pub fn report_duplicates(&self, validation: FieldValidation, warnings: &mut Vec<String>) -> Result<(), Status> {
        match (&self.repeated, validation) {
            (Some(report), FieldValidation::Strict) => return Err(refuse_repeated(report)),
            (Some(report), FieldValidation::Warn) => warnings.extend(decode::repeated_keys(report)),
            _ => {}
        }
        Ok(())
    }
}

/// A server-side apply.
pub struct Apply<'a> {
    row: &'a Resource,
    registry: &'a Registry,
    namespace: &'a str,
    name: &'a str,
    subresource: &'a str,
    options: &'a WriteOptions,
    config: Configuration,
    /// That of the last result, unless it was a new object.
    notation: Mutex<Option<Notation>>,
    /// Whether a remote conversion has failed in the last merge.
    has_failed_conversion: AtomicBool,
}

impl<'a> Apply<'a> {
    /// Reads the applied configuration.
    pub fn read(
        row: &'a Resource,
        registry: &'a Registry,
        (namespace, name, subresource): (&'a str, &'a str, &'a str),
        (bytes, media): (&Bytes, Media),
        options: &'a WriteOptions,
    ) -> Result<Self, Status> {
        let config = Configuration::read(bytes, media)?;
        // Merging copies the configuration several times, and puts the defaults of list keys into field sets.
        Size::of(&config.object).map_err(Status::request_entity_too_large)?;
        if !row.built_in {
            schema::try_apply_defaults(&row.schema, &mut config.object.clone())
                .map_err(Status::request_entity_too_large)?;
        }
        let (notation, has_failed_conversion) = Default::default();
        Ok(Apply { row, registry, namespace, name, subresource, options, config, notation, has_failed_conversion })
    }

    async fn merged(
        &self,
        current: Option<&Value>,
        config: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<Value, Status> {
        let manager = &self.options.field_manager;
        let merge = |siblings: &Siblings<'_>| {
            self.has_failed_conversion.store(siblings.answers.iter().any(|(_, answer)| answer.is_err()), SeqCst);
            with_write(self.row, siblings, manager, self.subresource, |write| {
                let (schema, force, mut warnings) = (&self.row.schema, self.options.force, Vec::new());
                (apply::apply_with_warnings(current, config, schema, write, force, &mut warnings), warnings)
            })
        };
        let (merged, of_last_run) = with_answers(self.registry, merge).await;
        warnings.extend(of_last_run);
        merged.map_err(refuse)
    }
}

/// Returns whether two objects differ at most in their managed fields.
pub(super) fn same_fields(one: &Value, other: &Value) -> bool {
    fn same_except(one: Option<&Value>, other: Option<&Value>, except: &str) -> bool {
        let (Some(Value::Object(one)), Some(Value::Object(other))) = (one, other) else { return false };
        one.iter()
            .filter(|(name, _)| name.as_str() != except)
            .eq(other.iter().filter(|(name, _)| name.as_str() != except))
    }
    same_except(Some(one), Some(other), "metadata")
        && same_except(one.get("metadata"), other.get("metadata"), "managedFields")
}

#[async_trait]
impl Change for Apply<'_> {
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        let may_create = match self.subresource {
            "" => true,
            "status" => self.row.strategy.status_apply_creates(),
            _ => false,
        };
        if current.is_none() && !may_create {
            return Ok(None);
        }
        let config = self.config.object(warnings);
        let object = self.merged(current, config, warnings).await?;
        self.config.report_duplicates(self.options.field_validation, warnings)?;
        let uid = config.str_at(&["metadata", "uid"]).unwrap_or("");
        if current.is_none() && !uid.is_empty() {
            let resource = GroupResource::new(self.row.group.clone(), self.row.plural.clone());
            let why =
                format!("uid mismatch: the provided object specified uid {uid}, and no existing object was found");
            return Err(Status::conflict(&resource, self.name, why));
        }
        decode::check_namespace(&object, self.namespace, self.row.namespaced)?;
        decode::check_name(&object, self.name)?;
        let (row, kind) = (self.row, self.row.gvk());
        // An apply that changes no field adds no defaults. The object lacks those that its storage version prunes.
        if !row.built_in && current.is_some_and(|current| same_fields(current, &object)) {
            return Ok(Some(object));
        }
        decode::check_convertible(row, kind, &object).map_err(|why| {
            let namespace = config.str_at(&["metadata", "namespace"]).unwrap_or_default();
            let name = config.str_at(&["metadata", "name"]).unwrap_or_default();
            let of = format!("{namespace}/{name}; {}", kind.to_owned());
            Status::unknown_error(format!("failed to convert to unversioned ({of}): {}", why.message))
        })?;
        if row.built_in {
            let mut notation = self.notation.lock();
            *notation = current.map(|_| Notation::of(&row.schema, &object));
        }
        let is_rewritten = schema::raw::is_in(object.str_at(&["apiVersion"]).unwrap_or_default(), &row.kind)
            && current.is_some_and(|current| !same_fields(current, &object));
        // Unknown fields that the merge lets pass get no warning, under any field validation.
        let mut object = decode::conform_applied(row, kind, object, &mut Vec::new())
            .map_err(|e| decode::refusal(e, Status::unknown_error))?;
        if let Some(current) = current.filter(|_| is_rewritten) {
            schema::raw::forget_immutable_text(&mut object, |_| true);
            // Decoding may have dropped the change, and then no later step sees one.
            warnings.extend(super::as_sent::raw_text_warning(&object, current, self.subresource, true));
        }
        Ok(Some(object))
    }

    fn is_client_error(&self) -> bool {
        !self.has_failed_conversion.load(SeqCst)
    }

    fn notation(&self) -> Notation {
        if !self.row.built_in {
            return decode::deletion::of_applied(self.row, &self.config.object);
        }
        let of_update = self.notation.lock().clone();
        of_update.unwrap_or_else(|| Notation::of(&self.row.schema, &self.config.object))
    }

    fn tracks_fields(&self) -> bool {
        true
    }
}

fn refuse(error: ApplyError) -> Status {
    match error {
        ApplyError::BadRequest(text) => Status::bad_request(text),
        ApplyError::Internal(text) => Status::unknown_error(text),
        ApplyError::Conflict { message, causes } => {
            let causes = causes.into_iter().map(|(message, field)| Cause {
                reason: Str::new_static("FieldManagerConflict"),
                message,
                field,
            });
            Status::apply_conflict(message, causes.collect())
        }
    }
}
