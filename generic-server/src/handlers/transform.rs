//! Renders stored objects for responses: unchanged, in another version or encoding, as metadata only, or as a table.

mod list_body;
mod messages;
mod posted;
mod tables;

use std::{fmt::Display, sync::Arc};

use apimachinery::{
    Map, Str, Value,
    codec::{Media, cbor, json, protobuf, scan},
    meta::{status::Status, time},
    object,
    schema::{self, raw},
};
use audit::{Layer, Recorder};
use bytes::{BufMut, Bytes, BytesMut};
use futures_util::TryStreamExt;
use http::StatusCode;
pub use posted::{posted, streamed};
use registry::{
    Lister, VersionForm, Written,
    decode::package_of,
    resource::{Printer, Resource},
};
use storage::cache::{FormId, Object, ReadAt};

use self::tables::Include;
use super::converted::batches_in_version;
use crate::{
    body::Body,
    negotiate::{Accepted, Form, Offer},
    pace::Pace,
    recorded::Shown,
    request::Request,
    response,
    response::{Response, encode},
    table::TableEntry,
};

/// The representation in which a request asks for a row's objects.
pub(crate) struct View {
    entry: Arc<TableEntry>,
    printer: Arc<dyn Printer>,
    accepted: Accepted,
    include: Include,
    /// The row's version, if not all objects are stored in it.
    version: Option<VersionForm>,
    /// The audit recorder for the response.
    audit: Recorder,
    /// The type name in upstream's messages, if different from the row's.
    shown_as: Option<&'static str>,
    /// The namespace and name in the request's path.
    named: (Str, Str),
    /// The turns of a list, or of a watch's initial events, if the request has come through the pipeline.
    pub(super) pace: Option<Pace>,
}

/// The metadata of a list.
pub(crate) struct ListMeta {
    /// The revision of the listed state.
    pub revision: u64,
    /// The continue token; empty on the last page.
    pub continuation: String,
    /// The number of remaining items, if known.
    pub remaining: Option<usize>,
    /// The shard that the list covers, if any.
    pub shard: Option<String>,
}

/// The resources whose status subresource upstream does not serve as a table.
const STATUS_WITHOUT_TABLE: [&str; 6] = [
    "apiservices",
    "customresourcedefinitions",
    "devicetaintrules",
    "podgroups",
    "resourceclaims",
    "resourcepoolstatusrequests",
];

impl View {
    /// Negotiates the view from the request's Accept header.
    pub(crate) fn of_request(request: &Request, entry: &Arc<TableEntry>) -> Result<Self, Status> {
        let offer = match request.info.subresource.as_str() {
            _ if !entry.row.built_in => &Offer::CUSTOM,
            "resize" | "ephemeralcontainers" | "approval" | "finalize" => &Offer::TABLELESS,
            "status" if STATUS_WITHOUT_TABLE.contains(&entry.row.plural.as_str()) => &Offer::TABLELESS,
            _ => &Offer::OBJECTS,
        };
        Self::with_printer(request, entry, offer, entry.row.printer.clone())
    }

    /// Like [`View::of_request`], with a printer other than the row's.
    pub(super) fn with_printer(
        request: &Request,
        entry: &Arc<TableEntry>,
        offer: &Offer,
        printer: Arc<dyn Printer>,
    ) -> Result<Self, Status> {
        let accepted = response::accepted(request, offer)?;
        let include = match accepted.form {
            Form::Table { .. } => Include::read(request)?,
            _ => Include::Metadata,
        };
        let version = entry.registry.as_ref().and_then(|registry| VersionForm::of(&entry.row, registry));
        let audit = request.audit.clone();
        let named = (request.info.namespace.clone(), request.info.name.clone());
        let pace = request.extensions.get().cloned();
        Ok(View { entry: entry.clone(), printer, accepted, include, version, audit, shown_as: None, named, pace })
    }

    /// Overrides the row's type name in upstream-compatible messages.
    pub(super) fn shown_as(mut self, go_type: &'static str) -> Self {
        self.shown_as = Some(go_type);
        self
    }

    /// Returns the encoding.
    pub(crate) fn media(&self) -> Media {
        self.accepted.media
    }

    /// Disables indentation: watch events are one line each, whatever the client requests.
    pub(crate) fn compact(mut self) -> Self {
        self.accepted.pretty = false;
        self
    }

    /// Returns the negotiation result.
    pub(crate) fn accepted(&self) -> Accepted {
        self.accepted
    }

    /// Returns whether objects' JSON can be sent as is.
    pub(crate) fn is_raw(&self) -> bool {
        self.accepted == Accepted::JSON
    }

    /// Returns whether all objects are stored in the requested version.
    pub(crate) fn is_stored(&self) -> bool {
        self.version.is_none()
    }

    /// Returns whether the requested version needs remote conversion.
    pub(crate) fn is_remote(&self) -> bool {
        self.version.as_ref().is_some_and(VersionForm::is_remote)
    }

    /// Returns the requested version if it needs remote conversion, which may change labels.
    pub(super) fn remote_version(&self) -> Option<&VersionForm> {
        self.version.as_ref().filter(|version| version.is_remote())
    }

    /// Returns the requested version if a CRD's webhook converts to it.
    pub(super) fn webhook_version(&self) -> Option<&VersionForm> {
        self.version.as_ref().filter(|version| version.is_webhook())
    }

    /// Returns the request's row.
    pub(super) fn row(&self) -> &Resource {
        &self.entry.row
    }

    /// Returns a cached object's JSON in the requested version.
    pub(crate) async fn fetch(&self, lister: &Lister, object: &Arc<Object>) -> Result<Bytes, Status> {
        match &self.version {
            Some(version) => Box::pin(lister.in_version(version, object)).await,
            None => Ok(object.json()),
        }
    }

    /// Converts in bulk objects that are about to be fetched individually.
    pub(crate) async fn prepare(&self, lister: &Arc<Lister>, objects: Vec<Arc<Object>>) {
        // A failure here recurs when the object is fetched, and is reported to the client then.
        let _ = self.convert_all(lister, &objects).await;
    }

    /// Runs any remote conversions that the objects need.
    ///
    /// # Errors
    /// Returns the first conversion failure.
    pub(super) async fn convert_all(&self, lister: &Arc<Lister>, objects: &[Arc<Object>]) -> Result<(), Status> {
        if let Some(version) = self.remote_version() {
            let mut batches = batches_in_version(lister, version, objects.to_vec());
            while batches.try_next().await?.is_some() {}
        }
        Ok(())
    }

    /// Responds with one cached object. A webhook's earlier conversion serves only a read that upstream answers from its cache.
    pub(super) async fn object(
        &self,
        code: StatusCode,
        lister: &Lister,
        object: &Arc<Object>,
        at: ReadAt,
    ) -> Result<Response, Status> {
        self.audit.timed(Layer::Transform, std::pin::pin!(self.shown(code, lister, object, at))).await
    }

    async fn shown(
        &self,
        code: StatusCode,
        lister: &Lister,
        object: &Arc<Object>,
        at: ReadAt,
    ) -> Result<Response, Status> {
        let bytes = match self.webhook_version() {
            Some(version) if at == ReadAt::Latest => Box::pin(lister.reconvert(version, object)).await?,
            _ => self.fetch(lister, object).await?,
        };
        let form = self.form_id().filter(|_| !matches!(self.accepted.form, Form::MetadataList { .. }));
        let shown = match form {
            _ if self.is_raw() => bytes.clone(),
            // A kept encoding would outlive the conversion that it was made from.
            Some(form) if self.webhook_version().is_none() => {
                lister.cache().form(object, form, |object| self.encode_cached(object, &bytes, true))?
            }
            _ => return self.one(code, &bytes),
        };
        Ok(self.recorded(self.respond(code, self.whole(shown)), &bytes))
    }

    /// Builds the body of one document. Compact JSON ends with a line feed, which stored JSON lacks.
    fn whole(&self, bytes: Bytes) -> Body {
        let compact = self.accepted.media == Media::Json && !self.accepted.pretty;
        if compact && bytes.last() != Some(&b'\n') { Body::line(bytes) } else { Body::full(bytes) }
    }

    /// Responds with the result of a write.
    pub(crate) async fn written(&self, lister: &Lister, written: &Written) -> Result<Response, Status> {
        let code = if written.created { StatusCode::CREATED } else { StatusCode::OK };
        self.bytes(code, lister, &written.bytes).await
    }

    /// Responds with one object, given its bytes in the stored version.
    pub(crate) async fn bytes(&self, code: StatusCode, lister: &Lister, bytes: &Bytes) -> Result<Response, Status> {
        self.audit.timed(Layer::Transform, self.shown_bytes(code, lister, bytes)).await
    }

    async fn shown_bytes(&self, code: StatusCode, lister: &Lister, bytes: &Bytes) -> Result<Response, Status> {
        let object = self.shared_object(lister, bytes);
        let bytes = match &self.version {
            Some(version) => lister.bytes_in_version(version, bytes).await?,
            None => bytes.clone(),
        };
        if self.is_raw() {
            return Ok(self.recorded(self.respond(code, self.whole(bytes.clone())), &bytes));
        }
        let shown = match object {
            Some(object) => self.encode_changed(lister, &object, &bytes, true),
            None if matches!(self.accepted.form, Form::MetadataList { .. }) => return self.one(code, &bytes),
            None => self.encode_one(&bytes, true),
        };
        let response = match shown {
            Ok(shown) => self.respond(code, self.whole(shown)),
            // The write has happened, so it must not look like a failure. Clients go by the content type.
            Err(_) => response::bytes(code, Media::Json.name(), Body::line(bytes.clone())),
        };
        Ok(self.recorded(response, &bytes))
    }

    fn one(&self, code: StatusCode, bytes: &Bytes) -> Result<Response, Status> {
        if let Form::MetadataList { .. } = self.accepted.form {
            return Err(match self.entry.row.built_in {
                true => self.not_a_list("PartialObjectMetadataList"),
                false => Status::unknown_error("content is not a list"),
            });
        }
        Ok(self.recorded(self.respond(code, self.whole(self.encode_one(bytes, true)?)), bytes))
    }

    /// Attaches this JSON as the response's audited object, regardless of its encoding.
    fn recorded(&self, mut response: Response, json: &Bytes) -> Response {
        if self.audit.wants_response() && matches!(self.accepted.form, Form::Whole | Form::Aggregated { .. }) {
            response.extensions_mut().insert(Shown::json(vec![json.clone()]));
        }
        response
    }

    /// Encodes an object's JSON in the requested form. `columns` includes column definitions in a single-row table.
    pub(crate) fn encode_one(&self, bytes: &Bytes, columns: bool) -> Result<Bytes, Status> {
        Ok(match self.accepted.form {
            Form::Table { .. } => self.encode_table(&decode_lazily(bytes)?, columns),
            Form::Metadata { .. } | Form::MetadataList { .. } => self.encode_metadata(bytes)?,
            Form::Whole | Form::Aggregated { .. } => self.encode_json(bytes)?,
        })
    }

    /// Re-encodes a document in the requested encoding.
    fn encode_json(&self, json: &Bytes) -> Result<Bytes, Status> {
        if self.media() != Media::Protobuf {
            return Ok(encode(&decode(json)?, self.accepted).into());
        }
        match protobuf::transcode(json) {
            Some(transcoded) => Ok(transcoded.into()),
            None => protobuf::encode(&decode(json)?).map(Bytes::from).map_err(|error| unservable(json, error)),
        }
    }

    fn encode_metadata(&self, bytes: &Bytes) -> Result<Bytes, Status> {
        let beta = matches!(self.accepted.form, Form::Metadata { beta: true } | Form::MetadataList { beta: true });
        let metadata = self.metadata_document(bytes, None, beta)?;
        if self.accepted.media == Media::Json && !self.accepted.pretty {
            return Ok(metadata);
        }
        self.encode_json(&metadata)
    }

    /// Builds a PartialObjectMetadata from an object's bytes. See [`scan::raw_metadata`] for `version_end`.
    fn metadata_document(&self, bytes: &Bytes, version_end: Option<usize>, beta: bool) -> Result<Bytes, Status> {
        let document = metadata_document(bytes, version_end, beta)?;
        let hidden = self.entry.row.strategy.traits().hidden_annotations;
        if !hidden.iter().any(|name| scan::field(&document, &["metadata", "annotations", name]).is_some()) {
            return Ok(document);
        }
        let mut value = decode(&document)?;
        self.hide_annotations(value.at_mut(&["metadata"]));
        Ok(json::encode(&value).into())
    }

    /// Removes the annotations that represent fields of upstream's internal type.
    fn hide_annotations(&self, metadata: &mut Value) {
        for name in self.entry.row.strategy.traits().hidden_annotations {
            if metadata.remove_at(&["annotations", name]).is_some()
                && metadata.get("annotations").and_then(Value::as_object).is_some_and(Map::is_empty)
            {
                metadata.remove_at(&["annotations"]);
            }
        }
    }

    /// Encodes a value of the row's version in the requested form.
    pub(crate) fn encode_value(&self, value: &Value, columns: bool) -> Result<Bytes, Status> {
        match self.accepted.form {
            Form::Whole | Form::Aggregated { .. } => Ok(encode(value, self.accepted).into()),
            _ => self.encode_one(&json::encode(value).into(), columns),
        }
    }

    /// Responds with an uncached document.
    pub(super) fn document(&self, code: StatusCode, value: &Value) -> Result<Response, Status> {
        let bytes = match self.accepted.form {
            Form::Whole | Form::Aggregated { .. } => encode(value, self.accepted).into(),
            Form::MetadataList { .. } => return Err(self.not_a_list("PartialObjectMetadataList")),
            Form::Metadata { .. } => self.encode_metadata(&json::encode(value).into())?,
            Form::Table { .. } => self.encode_table(value, true),
        };
        Ok(self.respond(code, self.whole(bytes)))
    }

    /// Responds with a list of uncached documents.
    pub(super) fn documents(&self, values: Vec<Value>) -> Result<Response, Status> {
        self.check_list()?;
        let now = time::Timestamp::now().seconds();
        let list = match self.accepted.form {
            Form::Table { .. } => {
                let rows = values.iter().map(|value| self.table_row(value, now)).collect();
                self.table(Value::object(), rows, true)
            }
            Form::MetadataList { beta } => {
                let item = |value: &Value| {
                    let metadata = value.get("metadata").cloned();
                    object! {
                        "kind" => "PartialObjectMetadata", "apiVersion" => meta_version(beta), "metadata" => metadata,
                    }
                };
                let items = (!values.is_empty()).then(|| values.iter().map(item).collect::<Vec<_>>());
                object! {
                    "kind" => "PartialObjectMetadataList", "apiVersion" => meta_version(beta),
                    "metadata" => Value::object(), "items" => items,
                }
            }
            _ => {
                let row = &self.entry.row;
                let item = |mut value: Value| {
                    value.remove_at(&["kind"]);
                    value.remove_at(&["apiVersion"]);
                    value
                };
                object! {
                    "kind" => &row.list_kind, "apiVersion" => row.api_version(), "metadata" => Value::object(),
                    "items" => values.into_iter().map(item).collect::<Vec<_>>(),
                }
            }
        };
        Ok(self.respond(StatusCode::OK, Body::full(encode(&list, self.accepted))))
    }

    /// Wraps an encoded object in a watch event.
    pub(crate) fn watch_frame(&self, kind: &str, object: &Bytes) -> Bytes {
        match self.accepted.media {
            Media::Protobuf => return protobuf::watch_frame(kind, object).into(),
            Media::Cbor => return cbor::watch_frame(kind, object).into(),
            Media::Json | Media::Yaml => {}
        }
        let mut frame = BytesMut::with_capacity(object.len() + kind.len() + 24);
        frame.put_slice(b"{\"type\":\"");
        frame.put_slice(kind.as_bytes());
        frame.put_slice(b"\",\"object\":");
        frame.put_slice(object.trim_ascii_end());
        frame.put_slice(b"}\n");
        frame.freeze()
    }

    /// Returns the form's cache ID, or `None` if it should not be cached.
    pub(crate) fn form_id(&self) -> Option<FormId> {
        self.form_id_of(self.accepted.form)
    }

    fn form_id_of(&self, form: Form) -> Option<FormId> {
        let form = match (form, self.accepted.media, self.accepted.pretty) {
            (_, _, true) => return None,
            (Form::Whole, Media::Json, _) => 0,
            (Form::Whole, Media::Protobuf, _) => FormId::PROTOBUF.0,
            (Form::Whole, media, _) => 1 + media as u32,
            (Form::Metadata { beta }, media, _) => 8 + media as u32 * 2 + u32::from(beta),
            _ => return None,
        };
        Some(self.version.as_ref().map_or(FormId(form), |version| version.form(form)))
    }

    /// Builds a response in the negotiated encoding.
    pub(crate) fn respond(&self, code: StatusCode, body: Body) -> Response {
        let mut response = response::bytes(code, self.accepted.media.name(), body);
        if self.audit.wants_response() {
            response.extensions_mut().insert(Shown::Body(self.accepted));
        }
        response
    }

    /// Rejects a form that applies only to single objects.
    pub(crate) fn check_list(&self) -> Result<(), Status> {
        if matches!(self.accepted.form, Form::Metadata { .. }) { Err(self.not_an_object()) } else { Ok(()) }
    }

    fn not_an_object(&self) -> Status {
        let list = self.go_type("List");
        let message = format!("you requested PartialObjectMetadata, but the requested object is a list (*{list})");
        Status::new(406, "NotAcceptable", message)
    }

    fn not_a_list(&self, asked: &str) -> Status {
        not_a_list(asked, self.shown_as.map_or_else(|| self.go_type(""), str::to_owned).as_str())
    }

    /// Returns the row's type name in upstream's messages.
    fn go_type(&self, suffix: &str) -> String {
        if !self.entry.row.built_in {
            return format!("unstructured.Unstructured{suffix}");
        }
        // The internal type belongs to the storage group.
        let package = package_of(&self.entry.row.storage_version.group);
        format!("{package}.{}{suffix}", self.entry.row.kind)
    }
}

fn not_a_list(asked: &str, go_type: &str) -> Status {
    let message = format!("you requested {asked}, but the requested object is not a list (*{go_type})");
    Status::new(406, "NotAcceptable", message)
}

fn meta_version(beta: bool) -> &'static str {
    if beta { "meta.k8s.io/v1beta1" } else { "meta.k8s.io/v1" }
}

/// Decodes an object's JSON.
fn decode(bytes: &Bytes) -> Result<Value, Status> {
    raw::decode(bytes).map_err(|error| unservable(bytes, error))
}

/// Like [`decode`], for a table. It parses only the parts that the printer reads, and the others are copied as text.
fn decode_lazily(bytes: &Bytes) -> Result<Value, Status> {
    schema::decode_served(bytes).map_err(|error| unservable(bytes, error))
}

/// Builds the error for an object that cannot be encoded. It names the object, which may be failing a whole list.
fn unservable(json: &[u8], why: impl Display) -> Status {
    let text = |name: &str| scan::text(json, &["metadata", name]).unwrap_or_default();
    let place = match text("namespace") {
        namespace if namespace.is_empty() => String::new(),
        namespace => format!(" in namespace {namespace:?}"),
    };
    Status::internal_error(format!("the stored object {:?}{place} cannot be encoded: {why}", text("name")))
}

/// Builds a PartialObjectMetadata from an object's bytes without parsing the rest.
fn metadata_document(bytes: &Bytes, version_end: Option<usize>, beta: bool) -> Result<Bytes, Status> {
    let metadata =
        scan::raw_metadata(bytes, version_end).ok_or_else(|| Status::internal_error("an object without metadata"))?;
    let mut out = BytesMut::with_capacity(metadata.len() + 96);
    out.put_slice(b"{\"kind\":\"PartialObjectMetadata\",\"apiVersion\":\"");
    out.put_slice(meta_version(beta).as_bytes());
    out.put_slice(b"\",\"metadata\":");
    out.put_slice(metadata);
    out.put_u8(b'}');
    Ok(out.freeze())
}
