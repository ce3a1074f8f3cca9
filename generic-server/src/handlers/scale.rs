//! The scale subresource: an object's desired replica count, in a format common to all kinds.

use apimachinery::{
    Str, Value, compatibility,
    fields::items,
    go_text::quote,
    meta::{
        Meta,
        field_error::FieldError,
        gvk::{GroupKind, GroupResource},
        names,
        selector::LabelSelector,
        status::Status,
        validation::{validate_kube_finalizers, validate_managed_fields, validate_object_meta},
    },
    object,
    request::Verb,
    schema::{Schema, Shape, builtin},
    value::Path,
};
use async_trait::async_trait;
use parking_lot::Mutex;
use registry::{
    Change, Write,
    decode::{check_name, check_namespace},
    field_manager::Configuration,
    options::{FieldValidation, WriteKind},
    resource::{Resource, SubresourceKind},
};
use storage::cache::ReadAt;

use super::{
    Target, body, get,
    patch::{Document, PatchType, unless_missing},
    scale_fields::{SCALE, ScaleFields},
    scale_view::ScaleView,
    warned,
};
use crate::{custom::unreadable_scale, response::Response};

/// The replicas that a patch sees if a custom resource has none.
const UNSET: i64 = i32::MIN as i64;

const REFUSED_UPSTREAM: &str = "the Go kube-apiserver refuses this apply, because it cannot convert the Scale of a \
                                custom resource; use a merge patch";

/// The paths of a scale's fields in an object.
struct Paths {
    replicas: Vec<Str>,
    status_replicas: Vec<Str>,
    selector: Option<Vec<Str>>,
    /// Whether the selector is a plain label map (replication controllers) rather than match labels and expressions.
    is_plain: bool,
}

impl Paths {
    fn of(row: &Resource) -> Self {
        match row.subresource("scale").map(|s| &s.kind) {
            Some(SubresourceKind::Scale { spec_replicas, status_replicas, selector }) => Paths {
                replicas: spec_replicas.clone(),
                status_replicas: status_replicas.clone(),
                selector: selector.clone(),
                is_plain: selector.as_ref().is_some_and(|path| is_map(&row.schema, path)),
            },
            _ => unreachable!("only rows with a scale come here"),
        }
    }

    /// Builds an object's scale. A custom resource must have the replicas field.
    fn scale_of(&self, row: &Resource, object: &Value) -> Result<Value, Status> {
        self.check_types(row, object)?;
        let path = self.replicas_path();
        if !row.built_in && object.at(&path).is_none() {
            let why = format!("the spec replicas field {} does not exist", quote(&format!(".{}", path.join("."))));
            return Err(Status::internal_error(why));
        }
        Ok(self.scale(object))
    }

    fn check_types(&self, row: &Resource, object: &Value) -> Result<(), Status> {
        let find = || unreadable_scale(object, [&self.replicas, &self.status_replicas], self.selector.as_deref());
        row.is_of_crd().then(find).flatten().map_or(Ok(()), |why| Err(Status::unknown_error(why)))
    }

    fn replicas_path(&self) -> Vec<&str> {
        self.replicas.iter().map(Str::as_str).collect()
    }

    /// Copies a scale's replicas and preconditions to its object.
    fn rescale(&self, scale: &Value, object: &mut Value) {
        object.set(&self.replicas_path(), scale.at(&["spec", "replicas"]).and_then(Value::as_i64).unwrap_or(0));
        let version = scale.at(&["metadata", "resourceVersion"]).cloned().unwrap_or(Value::from(""));
        object.set(&["metadata", "resourceVersion"], version);
        if let Some(uid) = scale.at(&["metadata", "uid"]) {
            object.set(&["metadata", "uid"], uid.clone());
        }
    }

    fn scale(&self, object: &Value) -> Value {
        let at = |path: &[Str]| object.at(&path.iter().map(Str::as_str).collect::<Vec<_>>()).cloned();
        let mut metadata = Value::object();
        for key in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
            if let Some(value) = object.at(&["metadata", key]).filter(|value| value.as_str() != Some("")) {
                metadata.make_object().insert(key, value.clone());
            }
        }
        let mut spec = Value::object();
        if let Some(replicas) = at(&self.replicas).filter(|r| r.as_i64() != Some(0)) {
            spec.make_object().insert("replicas", replicas);
        }
        let replicas = at(&self.status_replicas).and_then(|v| v.as_i64()).unwrap_or(0);
        let mut status = object! { "replicas" => replicas };
        let selector = self.selector.as_ref().and_then(|path| at(path)).map(|selector| match selector {
            Value::String(text) => text,
            Value::Object(labels) if self.is_plain => LabelSelector::from_labels(&labels).to_string().into(),
            other => LabelSelector::from_value(&other).map(|s| s.to_string().into()).unwrap_or_default(),
        });
        if let Some(selector) = selector.filter(|s| !s.is_empty()) {
            status.make_object().insert("selector", selector);
        }
        object! {
            "kind" => "Scale", "apiVersion" => "autoscaling/v1",
            "metadata" => metadata, "spec" => spec, "status" => status,
        }
    }
}

/// Returns the Scale of an object whose row has that subresource. Admission sees this for writes through the
/// subresource.
pub fn scale_of(row: &Resource, object: &Value) -> Value {
    Paths::of(row).scale(object)
}

/// Applies a Scale, as mutated by admission, to its object.
pub fn rescale(row: &Resource, scale: &Value, object: &mut Value) {
    Paths::of(row).rescale(scale, object);
}

/// Returns whether a path leads to a map with arbitrary keys.
fn is_map(schema: &Schema, path: &[Str]) -> bool {
    let found = path.iter().try_fold(schema, |at, name| Some(&at.as_object()?.field(name)?.schema));
    found.is_some_and(|schema| matches!(schema.resolve().shape, Shape::Map(_)))
}

/// Serves the request.
#[boxed::future]
pub(super) async fn serve(mut target: Target) -> Result<Response, Status> {
    let view = ScaleView::of_request(&target)?;
    let paths = Paths::of(&target.entry.row);
    let verb = target.request.info.verb;
    if verb == Verb::Get {
        // The latest state is new enough for any resourceVersion, which only has to be well-formed.
        get::version(&target).map_err(|error| target.request.audit.client_error(error))?;
        let info = &target.request.info;
        let object = target.registry.get(&info.namespace, &info.name, ReadAt::Latest).await?;
        let object = target.registry.decode(&object.json())?;
        let object = target.registry.value_in_version(&target.entry.row, object).await?;
        let scale =
            paths.scale_of(&target.entry.row, &object).map_err(|error| target.request.audit.client_error(error))?;
        return view.answer(&scale);
    }
    let mut warnings = Vec::new();
    let answer = write(&mut target, &paths, &mut warnings).await.and_then(|scale| view.answer(&scale));
    warned(&target.request, answer, &warnings)
}

/// Updates the scale and returns the result.
async fn write(target: &mut Target, paths: &Paths, warnings: &mut Vec<String>) -> Result<Value, Status> {
    let verb = target.request.info.verb;
    let patch = match verb {
        Verb::Patch => Some(PatchType::read(&target.request, &target.entry.row)?),
        _ => None,
    };
    let write_kind = match patch {
        Some(PatchType::Apply(_)) => WriteKind::Apply,
        Some(_) => WriteKind::Patch,
        None => WriteKind::Update,
    };
    let options = target.request.write_options(write_kind)?;
    let change = if let Some(patch) = patch {
        read_patch(target, patch, options.field_validation).await?
    } else {
        let row = &target.entry.row;
        let mut scale = body::read_object(&mut target.request, row, SCALE, options.field_validation, warnings).await?;
        check_namespace(&scale, &target.request.info.namespace, row.namespaced)?;
        check_name(&scale, &target.request.info.name)?;
        registry::note_repeated_owners(&mut scale, "", warnings);
        NewScale::Whole(without_zero(scale))
    };
    let info = &target.request.info;
    let mut write = Write {
        row: &target.entry.row,
        namespace: &info.namespace,
        subresource: &info.subresource,
        user: &target.request.user,
        audit: &target.request.audit,
        options: &options,
        warnings,
    };
    let row = &target.entry.row;
    let fields = ScaleFields { row, versions: target.registry.versions(), options: &options };
    let change = SetReplicas {
        paths,
        row,
        version: &info.version,
        namespace: &info.namespace,
        name: &info.name,
        change,
        fields,
        scale: Mutex::default(),
    };
    let written = target.registry.update(&mut write, &info.name, &change).await?;
    let object = target.registry.decode(&written.bytes)?;
    Ok(paths.scale(&target.registry.value_in_version(&target.entry.row, object).await?))
}

/// The requested change to the scale.
enum NewScale {
    Whole(Value),
    Patched(Document),
    Applied(Configuration),
}

async fn read_patch(target: &mut Target, kind: PatchType, validation: FieldValidation) -> Result<NewScale, Status> {
    let bytes = body::read_body(&mut target.request).await?;
    body::record_patch(&target.request, &bytes, kind);
    let Some(media) = kind.applied() else {
        return match Document::read(kind, &bytes, validation) {
            Ok(document) => Ok(NewScale::Patched(document)),
            Err(malformed) => Err(unless_missing(&target.registry, &target.request.info, &bytes, malformed).await),
        };
    };
    Configuration::read(&bytes, media).map(NewScale::Applied)
}

/// Omits the replicas field if it is zero.
fn without_zero(mut scale: Value) -> Value {
    let path = ["spec", "replicas"];
    if scale.at(&path).and_then(Value::as_i64) == Some(0) {
        scale.remove_at(&path);
    }
    scale
}

/// Validates the metadata of a built-in object's Scale.
fn validate_metadata(scale: &Value) -> Vec<FieldError> {
    let at = Path::ROOT.field("metadata");
    if compatibility::Change::ScaleMetadataIgnored.applies() {
        return validate_managed_fields(items(scale, &["metadata", "managedFields"]), &at.field("managedFields"));
    }

    let mut errors = validate_object_meta(Meta::of(scale), true, names::name_is_dns_subdomain, &at);
    errors.extend(validate_kube_finalizers(Meta::of(scale), &at));
    errors
}

fn negative(replicas: i64) -> Option<FieldError> {
    (replicas < 0).then(|| FieldError::invalid("spec.replicas", replicas, "must be greater than or equal to 0"))
}

/// Writes the scale's replicas into the object.
struct SetReplicas<'a> {
    paths: &'a Paths,
    row: &'a Resource,
    version: &'a str,
    namespace: &'a str,
    name: &'a str,
    change: NewScale,
    fields: ScaleFields<'a>,
    /// The new Scale of the last attempt.
    scale: Mutex<Option<Value>>,
}

#[async_trait]
impl Change for SetReplicas<'_> {
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        let Some(current) = current else { return Ok(None) };
        self.paths.check_types(self.row, current)?;
        let mut before = self.paths.scale(current);
        if !self.row.built_in && current.at(&self.paths.replicas_path()).is_none() {
            before.set(&["spec", "replicas"], UNSET);
        }
        self.fields.show(current, &mut before);
        let mut scale = match &self.change {
            NewScale::Applied(config) => {
                let merged = self.fields.apply(&before, config.object(warnings))?;
                config.report_duplicates(self.fields.options.field_validation, warnings)?;
                if self.row.is_of_crd() && merged.get("spec") != before.get("spec") {
                    warnings.push(REFUSED_UPSTREAM.to_owned());
                }
                self.decoded(merged, warnings)?
            }
            NewScale::Whole(scale) => self.tracked(&before, scale.clone()),
            NewScale::Patched(patch) => self.tracked(&before, self.patched(&before, patch, warnings)?),
        };
        check_namespace(&scale, self.namespace, self.row.namespaced)?;
        check_name(&scale, self.name)?;
        // The uid in a PUT is a precondition, for which the registry refuses it first.
        let is_of_another = self.replaces() && !["", Meta::of(current).uid()].contains(&Meta::of(&scale).uid());
        if self.row.built_in && !is_of_another {
            scale.set(&["metadata", "namespace"], self.namespace);
            let mut errors = validate_metadata(&scale);
            if !errors.is_empty() {
                errors.extend(negative(scale.at(&["spec", "replicas"]).and_then(Value::as_i64).unwrap_or(0)));
            }
            self.refuse(errors)?;
        }
        let mut object = current.clone();
        self.paths.rescale(&scale, &mut object);
        self.fields.carry_back(&scale, current, &mut object);
        if self.row.namespaced {
            scale.set(&["metadata", "namespace"], self.namespace);
        }
        *self.scale.lock() = Some(scale);
        Ok(Some(object))
    }

    fn is_client_error(&self) -> bool {
        true
    }

    fn scale(&self) -> Option<Value> {
        self.scale.lock().clone()
    }

    fn requested_version(&self) -> Option<&str> {
        Some(self.version)
    }

    fn tracks_fields(&self) -> bool {
        true
    }

    fn admitted(&self, new: &mut Value, current: &Value) -> Result<(), Status> {
        let path = self.paths.replicas_path();
        let replicas = new.at(&path).and_then(Value::as_i64).unwrap_or(0);
        let (meta, old) = (Meta::of(new), Meta::of(current));
        if !self.row.built_in {
            if replicas == UNSET {
                let path = format!(".{}", path.join("."));
                return Err(Status::bad_request(format!("the spec replicas field {} cannot be empty", quote(&path))));
            }
            // A custom resource needs a resourceVersion, but its scale does not.
            if meta.resource_version().is_empty() {
                new.set(&["metadata", "resourceVersion"], old.resource_version());
            }
            new.set(&["metadata", "uid"], old.uid());
            return Ok(());
        }
        self.refuse(negative(replicas).into_iter().collect())?;
        if !meta.uid().is_empty() && meta.uid() != old.uid() {
            let resource = GroupResource::new(self.row.group.clone(), format!("{}/scale", self.row.plural));
            let why =
                format!("Precondition failed: UID in precondition: {}, UID in object meta: {}", meta.uid(), old.uid());
            return Err(Status::conflict(&resource, self.name, why));
        }
        Ok(())
    }

    fn replaces(&self) -> bool {
        matches!(self.change, NewScale::Whole(_))
    }
}

impl SetReplicas<'_> {
    fn refuse(&self, errors: Vec<FieldError>) -> Result<(), Status> {
        match errors.is_empty() {
            true => Ok(()),
            false => Err(Status::invalid(&GroupKind::new("autoscaling", "Scale"), self.name, errors)),
        }
    }

    fn patched(&self, scale: &Value, patch: &Document, warnings: &mut Vec<String>) -> Result<Value, Status> {
        let schema = builtin::schema_of(SCALE).expect("the table has Scale");
        let mut patched = patch.applied_to(scale, schema)?;
        let findings = patch.respell(self.row, SCALE, scale, &mut patched)?;
        match self.row.built_in {
            true => patch.check_built_in(SCALE, self.name, &patched, warnings)?,
            false => patch.check_kind(SCALE, &patched)?,
        }
        let scale = patch.decode(self.row, SCALE, patched, findings, warnings)?;
        Ok(without_zero(scale))
    }

    fn tracked(&self, before: &Value, mut scale: Value) -> Value {
        self.fields.track(before, &mut scale);
        scale
    }

    /// Decodes an applied configuration, once it is merged.
    fn decoded(&self, merged: Value, warnings: &mut Vec<String>) -> Result<Value, Status> {
        let mut problems = Vec::new();
        let scale = registry::decode::conform(self.row, SCALE, merged, &mut problems).map_err(Status::unknown_error)?;
        match self.fields.options.field_validation {
            FieldValidation::Warn => warnings.extend(problems),
            FieldValidation::Strict if !problems.is_empty() => {
                return Err(Status::bad_request(format!("strict decoding error: {}", problems.join(", "))));
            }
            _ => {}
        }
        Ok(without_zero(scale))
    }
}
