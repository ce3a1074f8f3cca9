//! PATCH of an object, or of its status: JSON Patch, JSON Merge Patch, Strategic Merge Patch.

use apimachinery::{
    Value,
    codec::{Media, json, text},
    compatibility,
    meta::{
        GvkRef,
        field_error::FieldError,
        go_text::{no_type_in, quote},
        gvk::{GroupKind, GroupResource, GroupVersion},
        status::{Details, Status},
    },
    patch::{self, PatchError, go_format, json_patch, json_patch_findings, merge, strategic},
    request::RequestInfo,
    schema::{Notation, Origin, Schema, builtin::Scheme, raw},
    value::Size,
};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use registry::{
    Change, Registry, Write,
    decode::{check_name, check_namespace, inspect_update, refusal, type_text},
    options::{FieldValidation, WriteKind},
    resource::Resource,
};
use storage::cache::ReadAt;

use super::{Target, body, permission::Permitted, transform::View};
use crate::{memory::Covered, request::Request, response::Response};

/// Returns where upstream registers the kinds that a custom resource's Scale may have.
fn scale_scheme() -> &'static str {
    if compatibility::Change::ScaleSchemeMoved.applies() {
        "k8s.io/client-go/scale/util.go:147"
    } else {
        "k8s.io/client-go/scale/util.go:146"
    }
}

/// The kinds of patches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatchType {
    Json,
    Merge,
    Strategic,
    /// A configuration in YAML or CBOR.
    Apply(Media),
}

impl PatchType {
    const CUSTOM: [&str; 5] = [
        "application/strategic-merge-patch+json",
        "application/json-patch+json",
        "application/merge-patch+json",
        "application/apply-patch+yaml",
        "application/apply-patch+cbor",
    ];

    pub(super) fn read(request: &Request, row: &Resource) -> Result<Self, Status> {
        let content_type = request.header(http::header::CONTENT_TYPE);
        let essence = content_type.unwrap_or("").split(';').next().unwrap_or("").trim();
        let is_strategic = row.built_in || row.strategy.strategic_schema(&row.version).is_some();
        match essence {
            "application/json-patch+json" => Ok(PatchType::Json),
            "application/merge-patch+json" => Ok(PatchType::Merge),
            "application/strategic-merge-patch+json" if is_strategic => Ok(PatchType::Strategic),
            "application/apply-patch+yaml" => Ok(PatchType::Apply(Media::Yaml)),
            "application/apply-patch+cbor" if request.serves_cbor() => Ok(PatchType::Apply(Media::Cbor)),
            _ if row.built_in => {
                let text = "415: Unsupported Media Type";
                Err(Status::new(415, "UnsupportedMediaType", text).with_details(Details::default()))
            }
            _ => {
                let taken = usize::from(!is_strategic)..Self::CUSTOM.len() - usize::from(!request.serves_cbor());
                Err(Status::unsupported_media_type(&Self::CUSTOM[taken]))
            }
        }
    }

    /// Returns the encoding of an applied configuration.
    pub(super) fn applied(self) -> Option<Media> {
        match self {
            PatchType::Apply(media) => Some(media),
            _ => None,
        }
    }
}

/// Serves the request.
pub(super) async fn serve(target: &mut Target, warnings: &mut Vec<String>) -> Result<Response, Status> {
    let row = &target.entry.row;
    let kind = PatchType::read(&target.request, row)?;
    let view = View::of_request(&target.request, &target.entry)?;
    let write_kind = if kind.applied().is_some() { WriteKind::Apply } else { WriteKind::Patch };
    let bytes = body::read_body(&mut target.request).await?;
    let options = target.request.write_options(write_kind)?;
    body::record_patch(&target.request, &bytes, kind);
    let info = &target.request.info;
    let mut write = Write {
        row,
        namespace: &info.namespace,
        subresource: &info.subresource,
        user: &target.request.user,
        audit: &target.request.audit,
        options: &options,
        warnings,
    };
    let written = if let Some(media) = kind.applied() {
        let change = {
            let place = (info.namespace.as_str(), info.name.as_str(), info.subresource.as_str());
            registry::field_manager::Apply::read(row, &target.registry, place, (&bytes, media), &options)?
        };
        let change = Covered::new(&change, &target.request);
        target.registry.update(&mut write, &info.name, &Permitted::new(&change, &target.request)).await?
    } else {
        let document = match Document::read(kind, &bytes, options.field_validation) {
            Ok(document) => document,
            Err(malformed) => return Err(unless_missing(&target.registry, info, &bytes, malformed).await),
        };
        let versions = target.registry.versions();
        let change = Patch {
            document,
            row,
            versions,
            namespace: &info.namespace,
            name: &info.name,
            subresource: &info.subresource,
            notation: Mutex::default(),
        };
        target.registry.update(&mut write, &info.name, &Covered::new(&change, &target.request)).await?
    };
    target.after_write_of(options.dry_run, &written).await;
    traces::event("Object stored in database", |_| {});
    view.written(&target.registry, &written).await
}

/// Returns the error for a malformed patch, or 404: upstream reads a patch only once it has the object.
pub(super) async fn unless_missing(
    registry: &Registry,
    info: &RequestInfo,
    patch: &Bytes,
    malformed: Status,
) -> Status {
    if compatibility::Change::PatchSyntaxCheckedFirst.applies()
        && json::decode_strict(patch).is_err_and(|error| !matches!(error, json::JsonError::NumberRange(_)))
    {
        return Status::bad_request("invalid JSON patch");
    }
    let found = registry.get(&info.namespace, &info.name, ReadAt::Latest).await;
    found.err().filter(Status::is_not_found).unwrap_or(malformed)
}

/// A patch as it was sent.
pub(super) struct Document {
    kind: PatchType,
    patch: Value,
    text: Bytes,
    /// Strict decoding errors in the patch itself: duplicate members, and unknown ones in operations.
    oddities: Vec<String>,
    repeats_key: bool,
    validation: FieldValidation,
    /// The warning about characters that decoding replaced.
    replaced: Option<String>,
}

impl Document {
    /// Reads a patch that is not an applied configuration.
    pub(super) fn read(kind: PatchType, bytes: &Bytes, validation: FieldValidation) -> Result<Self, Status> {
        // A strategic merge patch reports the decoder's message without a prefix.
        let prefix = if kind == PatchType::Strategic { "" } else { "error decoding patch: " };
        let (patch, mut oddities) =
            json::decode_strict(bytes).map_err(|e| Status::bad_request(format!("{prefix}{e}")))?;
        Size::of(&patch).map_err(Status::request_entity_too_large)?; // applying it copies it
        let repeats_key = !oddities.is_empty();
        match kind {
            PatchType::Json if validation != FieldValidation::Ignore => {
                let unknown = json_patch::strict_errors(&patch).map_err(|e| refuse(&e))?;
                if !unknown.is_empty() || repeats_key {
                    oddities = json_patch_findings(bytes);
                }
            }
            PatchType::Json => oddities.clear(),
            PatchType::Merge if validation != FieldValidation::Ignore => {
                merge::check_type(&patch).map_err(|e| refuse(&e))?
            }
            PatchType::Merge | PatchType::Strategic | PatchType::Apply(_) => {}
        }
        let replaced = text::replaced_in_json(bytes).map(|warning| warning.to_string());
        Ok(Document { kind, patch, text: bytes.clone(), oddities, repeats_key, validation, replaced })
    }

    /// Applies the patch to an object of this type. The result is not yet decoded.
    pub(super) fn applied_to(&self, current: &Value, schema: &Schema) -> Result<Value, Status> {
        let patched = match self.kind {
            PatchType::Json => json_patch::apply(current, &self.patch),
            PatchType::Merge => merge::apply(current, &self.patch),
            PatchType::Strategic | PatchType::Apply(_) => strategic::apply(current, &self.patch, schema),
        }
        .map_err(|e| refuse(&e))?;
        match patched {
            Value::Object(_) => Ok(patched),
            other => Err(self.invalid(&other, no_type_in(&other))),
        }
    }

    /// Returns whether upstream decodes and encodes a top-level field to apply this strategic merge patch.
    fn rewrites(&self, field: &str) -> bool {
        let is_named = |name: &str| name == field || name.starts_with('$');
        !compatibility::Change::PartialStrategicPatch.applies()
            || self.patch.as_object().is_some_and(|members| members.keys().any(|name| is_named(name)))
    }

    /// Gives a result what upstream's has because it is patched as text: the notation of raw extensions, and the keys
    /// that an operation's value repeats. Returns the strict decoding errors, if there are such keys.
    pub(super) fn respell(
        &self,
        row: &Resource,
        kind: GvkRef<'_>,
        current: &Value,
        patched: &mut Value,
    ) -> Result<Vec<String>, Status> {
        if self.kind == PatchType::Strategic {
            raw::forget_immutable_text(patched, |field| self.rewrites(field));
        }
        let text = || match self.kind {
            PatchType::Json => patch::text::of_json_patch(current, &self.text),
            PatchType::Merge => patch::text::of_merge_patch(current, &self.text),
            PatchType::Strategic | PatchType::Apply(_) => None,
        };
        if self.repeats_key
            && self.kind == PatchType::Json
            && let Some(text) = text()
        {
            let parsed = registry::decode::parse_repeating(text.as_bytes(), row, kind);
            let (document, findings) = parsed.map_err(|why| self.invalid(patched, why.to_string()))?;
            *patched = document;
            return Ok(findings);
        }
        raw::keep_patched_text(patched, text);
        Ok(Vec::new())
    }

    /// Decodes the patched object as `kind` (group, version, kind). `findings` are those of [`Document::respell`].
    pub(super) fn decode(
        &self,
        row: &Resource,
        kind: GvkRef<'_>,
        patched: Value,
        findings: Vec<String>,
        warnings: &mut Vec<String>,
    ) -> Result<Value, Status> {
        warnings.extend(self.replaced.clone());
        let mut problems = self.oddities.clone();
        let origin = match self.kind {
            PatchType::Strategic => {
                registry::decode::check_convertible(row, kind, &patched)?;
                Origin::StrategicPatch
            }
            _ => Origin::Patch(&self.text),
        };
        let object = registry::decode::conform_from(row, kind, patched.clone(), origin, &mut problems)
            .map_err(|why| refusal(why, |why| self.invalid(&patched, why.to_string())))?;
        if self.kind == PatchType::Strategic {
            problems[self.oddities.len()..].sort(); // upstream's order, which decides what is truncated
        }
        if !findings.is_empty() {
            let mut unknown = problems.split_off(self.oddities.len());
            unknown.retain(|problem| !findings.contains(problem));
            problems.extend(findings.into_iter().chain(unknown));
        }
        self.judge(&patched, problems, warnings)?;
        Ok(object)
    }

    /// Reports strict decoding errors as warnings, or rejects the patch for them.
    fn judge(&self, patched: &Value, problems: Vec<String>, warnings: &mut Vec<String>) -> Result<(), Status> {
        match self.validation {
            FieldValidation::Ignore => {}
            FieldValidation::Warn => warnings.extend(problems),
            FieldValidation::Strict if problems.is_empty() => {}
            FieldValidation::Strict => {
                return Err(self.invalid(patched, format!("strict decoding error: {}", problems.join(", "))));
            }
        }
        Ok(())
    }

    /// Checks that a built-in object still decodes as its kind after its JSON is patched. A missing kind defaults to
    /// the original; without an apiVersion, only those two members are recognized.
    pub(super) fn check_built_in(
        &self,
        wanted: GvkRef<'_>,
        name: &str,
        patched: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        if self.kind == PatchType::Strategic {
            return Ok(());
        }
        let text = |key| type_text(patched, key, None).map_err(|why| self.invalid(patched, why.to_string()));
        let (api_version, kind) = (text("apiVersion")?, text("kind")?);
        if matches!(api_version.as_str(), "" | "/") {
            if !kind.is_empty() && Scheme::versions_of(wanted.group, &kind).is_empty() {
                let (kind, group, scheme) =
                    (quote(&kind), quote(wanted.group), quote(Scheme::of_group(wanted.group).current_name()));
                let why = format!(
                    "no kind {kind} is registered for the internal version of group {group} in scheme {scheme}"
                );
                return Err(self.invalid(patched, why));
            }
            self.judge(patched, unknown_members(patched, &["apiVersion", "kind"]), warnings)?;
            return Err(Status::bad_request(format!(
                "the name of the object ({name} based on URL) was undeterminable: name must be provided"
            )));
        }
        let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
        if version.contains('/') {
            return Err(self.invalid(patched, format!("unexpected GroupVersion string: {api_version}")));
        }
        let found = GvkRef::new(group, version, if kind.is_empty() { wanted.kind } else { kind.as_str() });
        if found == wanted { Ok(()) } else { Err(self.other_kind(wanted, found, patched)) }
    }

    /// Checks that a patch does not change the kind of a custom resource's Scale.
    pub(super) fn check_kind(&self, wanted: GvkRef<'_>, patched: &Value) -> Result<(), Status> {
        let text = |key: &str| patched.str_at(&[key]).unwrap_or_default();
        let (version, kind) = (text("apiVersion"), text("kind"));
        if self.kind == PatchType::Strategic || version.is_empty() || kind.is_empty() {
            return Ok(());
        }
        let (group, version) = version.split_once('/').unwrap_or(("", version));
        let found = GvkRef::new(group, version, kind);
        if !Scheme::of_group(wanted.group).knows(found) || kind != wanted.kind {
            let (kind, version) = (quote(kind), quote(text("apiVersion")));
            let why = format!("no kind {kind} is registered for version {version} in scheme {:?}", scale_scheme());
            return Err(self.invalid(patched, why));
        }
        if found == wanted { Ok(()) } else { Err(self.other_kind(wanted, found, patched)) }
    }

    /// Builds the error for a patch that changes the object's kind.
    fn other_kind(&self, wanted: GvkRef<'_>, found: GvkRef<'_>, patched: &Value) -> Status {
        let why = registry::decode::other_kind(wanted, found, || registry::decode::check_readable(found, patched));
        self.invalid(patched, why.unwrap_or_else(|| registry::decode::unconverted(wanted, found)))
    }

    /// Builds the error for an invalid patch result.
    fn invalid(&self, patched: &Value, why: String) -> Status {
        let shown = match self.kind {
            PatchType::Strategic => go_format(&self.patch),
            _ => String::from_utf8_lossy(&json::encode(patched)).into_owned(),
        };
        invalid_patch(&shown, why)
    }
}

/// A patch that is applied to whatever the object's current state is.
struct Patch<'a> {
    document: Document,
    row: &'a Resource,
    /// The rows of all versions; empty if there is just one.
    versions: &'a [Resource],
    namespace: &'a str,
    name: &'a str,
    subresource: &'a str,
    notation: Mutex<Notation>,
}

impl Patch<'_> {
    fn patched(&self, current: &Value) -> Result<Value, Status> {
        let (row, document) = (self.row, &self.document);
        let strategic = row.strategy.strategic_schema(&row.version).filter(|_| document.kind == PatchType::Strategic);
        let Some(schema) = strategic else { return document.applied_to(current, &row.schema) };
        let versions = row.strategy.versions();
        let switched = versions.and_then(|all| all.without_replaced_variants(current, &document.patch, &row.version));
        document.applied_to(switched.as_ref().unwrap_or(current), schema)
    }

    /// Checks that a patch does not change the object's kind.
    fn of_its_kind(&self, mut patched: Value, warnings: &mut Vec<String>) -> Result<Value, Status> {
        let row = self.row;
        if row.built_in {
            self.document.check_built_in(row.gvk(), self.name, &patched, warnings)?;
            patched.set(&["kind"], row.kind.clone());
            patched.set(&["apiVersion"], row.api_version());
            return Ok(patched);
        }
        if let Some(why) = registry::decode::no_text_in(&patched) {
            return Err(self.document.invalid(&patched, why));
        }
        if let Err(why) = GroupVersion::parse(patched.str_at(&["apiVersion"]).unwrap_or("")) {
            return Err(self.document.invalid(&patched, why.to_string()));
        }
        let is_missing = |key: &str| patched.get(key).is_none_or(|value| value.is_null() || value.as_str() == Some(""));
        if is_missing("kind") {
            let why = format!("Object 'Kind' is missing in '{}'", json::encode_text(&patched));
            return Err(self.document.invalid(&patched, why));
        }
        if is_missing("apiVersion") {
            return Err(Status::internal_error("Object 'apiVersion' is missing in 'object has no apiVersion field'"));
        }
        let mut errors = Vec::new();
        let found_kind = patched.str_at(&["kind"]).unwrap_or("").to_owned();
        for (key, want) in [("kind", row.kind.clone()), ("apiVersion", row.api_version())] {
            match patched.str_at(&[key]) {
                Some(found) if *found == *want => {}
                found => errors.push(FieldError::invalid(key, found.unwrap_or(""), format!("must be {want}"))),
            }
        }
        match errors.is_empty() {
            true => Ok(patched),
            false => {
                let version = patched.str_at(&["apiVersion"]).unwrap_or("");
                let group = version.split_once('/').map_or("", |(group, _)| group);
                Err(Status::invalid(&GroupKind::new(group, found_kind.as_str()), self.name, errors))
            }
        }
    }

    /// Reports the members that become unknown when a patch sets a nonexistent version.
    fn unknown_elsewhere(&self, patched: &Value) -> Vec<String> {
        let row = self.row;
        let version = patched.str_at(&["apiVersion"]).unwrap_or("");
        let is_known = version == row.api_version() || self.versions.iter().any(|row| row.api_version() == version);
        let of_group = version.split_once('/').is_some_and(|(group, _)| group == row.group);
        if row.built_in || is_known || !of_group || patched.str_at(&["kind"]) != Some(row.kind.as_str()) {
            return Vec::new();
        }
        unknown_members(patched, &["apiVersion", "kind", "metadata"])
    }
}

#[async_trait]
impl Change for Patch<'_> {
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        let Some(current) = current else { return Ok(None) };
        let row = self.row;
        let mut patched = self.patched(current)?;
        let findings = self.document.respell(row, row.gvk(), current, &mut patched)?;

        *self.notation.lock() = inspect_update(row, self.subresource, &mut patched);
        self.document.judge(&patched, self.unknown_elsewhere(&patched), warnings)?;
        let patched = self.of_its_kind(patched, warnings)?;
        let kind = row.gvk();
        let object = self.document.decode(row, kind, patched, findings, warnings)?;
        check_namespace(&object, self.namespace, row.namespaced)?;
        check_name(&object, self.name)?;
        Ok(Some(object))
    }

    fn is_client_error(&self) -> bool {
        true
    }

    fn notation(&self) -> Notation {
        self.notation.lock().clone()
    }

    fn merge_patch(&self) -> Option<&Value> {
        (self.document.kind == PatchType::Merge).then_some(&self.document.patch)
    }

    /// [`Document::respell`] has already dropped the text of what a strategic merge patch rewrites.
    fn compacts_raw_text(&self) -> bool {
        self.document.kind != PatchType::Strategic
    }
}

fn unknown_members(object: &Value, known: &[&str]) -> Vec<String> {
    let members = object.as_object().into_iter().flat_map(|members| members.keys());
    let unknown = members.filter(|key| !known.contains(&key.as_str()));
    unknown.map(|key| format!("unknown field {}", quote(key))).collect()
}

fn invalid_patch(shown: &str, why: String) -> Status {
    let error = FieldError::invalid("patch", shown, why);
    Status::invalid(&GroupKind::new("", ""), "", vec![error])
}

/// Converts a patch failure into an error for the client.
fn refuse(error: &PatchError) -> Status {
    match error {
        PatchError::BadRequest(text) => Status::bad_request(text.clone()),
        PatchError::Unprocessable(_) => Status::generic(422, "", &GroupResource::default(), "", "", 0),
        PatchError::TooLarge(text) => Status::request_entity_too_large(text),
        PatchError::Invalid { value, detail } => invalid_patch(value, detail.clone()),
        PatchError::Internal(text) => Status::unknown_error(text),
    }
}
