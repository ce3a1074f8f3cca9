//! Audit filter. Emits a request's audit events; the request's [`Recorder`] collects their content during processing.

use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

use apimachinery::{
    Str, Value,
    codec::{Media, cbor, json, protobuf, yaml},
    meta::{
        go_text::{escape_html, quote},
        go_url::GoUrl,
        status::{Status, reason},
    },
    request::Verb,
};
use audit::{Attributes, Document, Layer, Recorder, Stage};
use auth::User;
use bytes::Bytes;
use http::{StatusCode, header};

use super::{StepRecorder, Stop};
use crate::{
    metrics::PipelineStep,
    negotiate::Accepted,
    recorded::{Completion, Exposure, OfTunnel, SentStatus, Shown, managed_fields},
    request::{Request, source_ips},
    response,
    response::Response,
    transport::LongTarget,
};

/// Emits a request's first event. Rejects the request if the event is required and was not stored.
pub(super) async fn step(request: &Request, recorder: &mut StepRecorder<'_>) -> Result<(), Stop> {
    recorder.enter(PipelineStep::Audit);
    if request.audit.is_on() {
        begin(request, Some(&request.user), recorder.received());
        let deadline = recorder.audit_deadline();
        if !request.audit.emit(Stage::RequestReceived).wait_until(deadline).await {
            return Err(Stop::Response(not_stored(request)));
        }
    }
    recorder.passed();
    Ok(())
}

/// Emits the events of a request around the write that stands for it, which returns the JSON of its result.
pub(super) async fn around(
    request: &Request,
    object: &Value,
    deadline: Instant,
    write: impl Future<Output = Result<Bytes, Status>>,
) -> Result<(), Status> {
    let audit = &request.audit;
    begin(request, Some(&request.user), Instant::now());
    if !audit.emit(Stage::RequestReceived).wait_until(deadline).await {
        audit.refused();
        return Err(Status::internal_error("failed to store audit event"));
    }
    audit.object(object);
    let result = write.await;
    match &result {
        Ok(json) => {
            audit.answered(200, None);
            note(audit, vec![json.clone()], false);
        }
        Err(status) => {
            audit.answered(status.code, Some(Exposure::of(&request.info).audited(Arc::new(status.clone()), audit)));
        }
    }
    audit.emit(Stage::ResponseComplete).wait_until(deadline).await;
    result.map(drop)
}

/// Evaluates the policy for a request once its user is known (`None` if unauthenticated).
fn begin(request: &Request, user: Option<&User>, received: Instant) {
    let info = &request.info;
    let attributes = Attributes {
        user: user.map(|user| (user.name.as_str(), user.groups.as_slice())),
        verb: info.verb_name(),
        is_resource: info.is_resource,
        path: &info.path,
        group: &info.group,
        version: &info.version,
        resource: &info.resource,
        subresource: &info.subresource,
        namespace: &info.namespace,
        name: &info.name,
    };
    request.audit.begin(&attributes, || audit::Request {
        uri: uri_of(request),
        source_ips: source_ips(request),
        user_agent: request.headers.get(header::USER_AGENT).map(|v| v.as_bytes().to_vec()).unwrap_or_default(),
        user: user.map(shown).unwrap_or_default(),
        received: SystemTime::now().checked_sub(received.elapsed()),
        is_measured: info.verb != Verb::Watch,
    });
}

/// Starts auditing a request that was rejected before its user was known. It produces a single event.
pub(super) fn refused_early(request: &Request, received: Instant) {
    if request.audit.is_on() {
        begin(request, None, received);
    }
}

/// Returns the response to a request whose first event was not stored.
fn not_stored(request: &Request) -> Response {
    request.audit.refused();
    tracing::error!("failed to store audit event, rejecting the request; check the audit backend");
    let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
    let text = format!("Internal Server Error: {}: failed to store audit event\n", quote(target));
    let mut response = response::text(StatusCode::INTERNAL_SERVER_ERROR, escape_html(&text));
    response.extensions_mut().insert(Unrecorded);
    response
}

/// A response extension that suppresses audit events.
#[derive(Clone, Copy)]
struct Unrecorded;

/// The audit state of a request at response time.
pub(super) struct Answered {
    /// The request's event recorder.
    pub(super) audit: Recorder,
    /// Whether the request is long-running, so the start of its response is also an event.
    pub(super) lasts: bool,
    /// Whether it was rejected before a user was authenticated.
    pub(super) is_early: bool,
    /// Whether errors can be sent in an encoding that the client accepts. Upstream records only those.
    pub(super) is_negotiated: bool,
    /// What its errors may quote.
    pub(super) exposure: Exposure,
    /// The panic message, if the request panicked.
    pub(super) panicked: Option<String>,
    /// When the response, or the status to build it from, became available.
    pub(super) made: Instant,
    /// The deadline for waiting on backends.
    pub(super) patience: Instant,
}

impl Answered {
    /// Emits the events for a response that is about to be sent. For a streamed body, `ResponseComplete` is deferred
    /// until the body is dropped.
    pub(super) async fn record(self, mut response: Response) -> Response {
        if !self.audit.is_on() || response.extensions_mut().remove::<Unrecorded>().is_some() {
            return response;
        }
        let code = response.status().as_u16();
        if let Some(panic) = self.panicked {
            let message = format!("APIServer panic'd: {panic}");
            let status = Status::new(500, reason::INTERNAL_ERROR, message);
            self.audit.answered(500, Some(self.exposure.audited(Arc::new(status), &self.audit)));
            self.audit.emit(Stage::Panic).wait_until(self.patience).await;
            return response;
        }
        let is_shown = self.is_negotiated || response.status().is_success();
        let status = response.extensions().get::<SentStatus>().cloned().filter(|_| is_shown);
        let shown = response.extensions_mut().remove::<Shown>();
        if status.is_some() || shown.is_some() {
            self.audit.took(Layer::Serialize, self.made.elapsed());
        }
        let mut wanted = if self.audit.wants_response() { shown } else { None };
        // A deletion's `Status` is recorded from the body, since only that has its resourceVersion.
        let is_whole_success = response.status().is_success() && wanted.is_some();
        if let Some(status) = &status
            && self.audit.wants_response()
            && !is_whole_success
        {
            wanted = Some(Shown::json(vec![json::encode_document(&status.0.to_value()).into()]));
        }
        self.audit.answered(code, status.map(|status| self.exposure.audited(status.0, &self.audit)));
        let in_memory = response.body().is_in_memory();
        let response = match wanted {
            Some(Shown::Json { pieces, is_lean }) => {
                note(&self.audit, pieces, is_lean);
                response
            }
            Some(Shown::Body(accepted)) => capture(&self.audit, response, accepted),
            None => response,
        };
        // An in-memory body counts as written; only the connection knows about the rest.
        self.audit.took(Layer::Write, self.made.elapsed());
        if self.lasts || self.is_early {
            self.audit.emit(Stage::ResponseStarted).wait_until(self.patience).await;
        }
        if self.is_early {
            return response;
        }
        let switches = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if switches && let Some(tunnel) = response.extensions().get::<OfTunnel>() {
            tunnel.0.hold(Box::new(Completion(self.audit)));
            return response;
        }
        if in_memory || switches {
            self.audit.emit(Stage::ResponseComplete).wait_until(self.patience).await;
            return response;
        }
        let completion = Completion(self.audit);
        response.map(|body| body.holding(Box::new(completion)))
    }
}

/// Records the pieces of an object's JSON.
fn note(audit: &Recorder, pieces: Vec<Bytes>, is_lean: bool) {
    let omits = audit.omits_managed_fields() && !is_lean;
    audit.response(Document::Json(if omits { managed_fields::without(pieces) } else { pieces }));
}

/// Records a body in this encoding: immediately if it is in memory, otherwise as it is sent.
fn capture(audit: &Recorder, response: Response, accepted: Accepted) -> Response {
    let (parts, body) = response.into_parts();
    let (pieces, body) = body.in_memory();
    if let Some(pieces) = pieces {
        noted(audit, pieces, accepted);
        return Response::from_parts(parts, body);
    }
    let audit = audit.clone();
    let body = body.copied_to(Box::new(move |pieces| noted(&audit, pieces, accepted)));
    Response::from_parts(parts, body)
}

fn noted(audit: &Recorder, pieces: Vec<Bytes>, accepted: Accepted) {
    match json_of(pieces, accepted) {
        Ok(pieces) => note(audit, pieces, false),
        Err(why) => tracing::error!(error = why, "failed to encode a response body for the audit log"),
    }
}

/// Converts a body to compact JSON.
fn json_of(pieces: Vec<Bytes>, accepted: Accepted) -> Result<Vec<Bytes>, String> {
    if accepted.media == Media::Json && !accepted.pretty {
        return Ok(pieces);
    }
    let body = pieces.concat();
    let value = match accepted.media {
        Media::Json => json::decode(&body).map_err(|e| e.to_string())?,
        Media::Yaml => yaml::decode(&body).map_err(|e| e.to_string())?,
        Media::Protobuf => protobuf::decode(&body).map_err(|e| e.to_string())?,
        Media::Cbor => cbor::decode(&body).map_err(|e| e.to_string())?,
    };
    Ok(vec![json::encode_document(&value).into()])
}

/// Converts a user to its audit event form.
pub(super) fn shown(user: &User) -> audit::User {
    audit::User {
        name: user.name.clone(),
        uid: user.uid.clone(),
        groups: user.groups.clone(),
        extra: user.extra.clone(),
    }
}

/// Formats the path and query as Go's URL does.
fn uri_of(request: &Request) -> Str {
    let path = GoUrl { path: request.uri.path(), ..GoUrl::default() }.escaped_path();
    match request.extensions.get().map(LongTarget::query).or(request.uri.query()) {
        Some(query) => format!("{path}?{query}").into(),
        None => path.into(),
    }
}
