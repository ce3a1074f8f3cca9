//! Turns values, errors and plain text into responses. The one place where an error becomes HTTP.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Value,
    codec::{Media, cbor, json, protobuf, scan, yaml},
    compatibility::Change,
    meta::status::{Details, Quotes, Status, reason},
    request::Verb,
};
use bytes::Bytes;
use http::{HeaderValue, Response as HttpResponse, StatusCode, header};
use registry::features::Features;

pub use crate::negotiate::{Accepted, Form, Offer};
use crate::{
    body::Body,
    negotiate::negotiate,
    recorded::{SentError, SentStatus, Shown},
    request::Request,
};

/// A response of this server.
pub type Response = HttpResponse<Body>;

/// The default cache directives for every response.
pub(crate) const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache, private");

/// The number of headers in a typical response, including those that the pipeline and hyper add.
const USUAL_HEADERS: usize = 8;

/// Builds a plain-text response in the format of Go's `http.Error` and the health handlers.
pub fn text(code: StatusCode, body: impl Into<Bytes>) -> Response {
    let body: Bytes = body.into();
    let error = code.is_server_error().then(|| SentError(body.clone()));
    let mut response = HttpResponse::new(Body::full(body));
    if let Some(error) = error {
        response.extensions_mut().insert(error);
    }
    *response.status_mut() = code;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    response
}

/// Returns the 404 response in plain text, as Go's `http.NotFound` sends it.
pub fn page_not_found() -> Response {
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// Returns the 404 response for a path that no server in the chain handles.
pub(crate) fn unknown_path(request: &Request) -> Response {
    if !Change::StatusForUnknownPaths.applies() {
        return page_not_found();
    }
    error(&Status::new(404, reason::NOT_FOUND, "404 page not found").quoting(Quotes::Names), wanted(request))
}

/// Copies the resourceVersion from an object's JSON into the Status that reports its write or removal, in the releases
/// that do so. A client can then wait for its own cache to reach that version.
#[doc(hidden)]
pub fn report_version(status: &mut Value, object: &[u8], features: &Features) {
    if features.enabled(Change::VersionsInOutcomes)
        && let Some(version) = scan::text(object, &["metadata", "resourceVersion"])
    {
        status.set(&["metadata", "resourceVersion"], &*version);
    }
}

/// Builds a response from encoded bytes.
pub fn bytes(code: StatusCode, content_type: &str, body: Body) -> Response {
    let mut response = HttpResponse::new(body);
    *response.status_mut() = code;
    response.headers_mut().reserve(USUAL_HEADERS);
    if let Ok(value) = HeaderValue::from_bytes(content_type.as_bytes()) {
        response.headers_mut().insert(header::CONTENT_TYPE, value);
    }
    response
}

/// Builds a response with the value in the negotiated encoding.
pub fn document(code: StatusCode, value: &Value, accepted: Accepted) -> Response {
    let mut response = object(code, Body::full(encode(value, accepted)), accepted);
    if value.str_at(&["kind"]) == Some("Status")
        && let Some(status) = Status::from_value(value)
    {
        response.extensions_mut().insert(SentStatus(Arc::new(status)));
    }
    response
}

/// Builds a response from an already encoded object.
pub fn object(code: StatusCode, body: Body, accepted: Accepted) -> Response {
    let mut response = bytes(code, content_type(accepted), body);
    response.extensions_mut().insert(Shown::Body(accepted));
    response
}

/// Prevents the response body from being recorded as an API object.
pub fn unrecorded(mut response: Response) -> Response {
    response.extensions_mut().remove::<Shown>();
    response
}

/// Encodes a value in the negotiated encoding.
pub fn encode(value: &Value, accepted: Accepted) -> Vec<u8> {
    match accepted.media {
        Media::Json if accepted.pretty => json::encode_document_pretty(value), // upstream adds a newline only if compact
        Media::Json => {
            let mut out = json::encode_document(value);
            out.push(b'\n');
            out
        }
        Media::Yaml => yaml::encode(value),
        Media::Cbor => cbor::encode(value),
        // Fall back to JSON for types without a protobuf message (upstream has one wherever it offers protobuf).
        Media::Protobuf => protobuf::encode(value).unwrap_or_else(|_| json::encode_document(value)),
    }
}

/// The maximum total length of all warnings, and the length each is truncated to beyond that, in characters.
const MAX_WARNINGS: usize = 4 * 1024;
const MAX_CUT_WARNING: usize = 256;

/// The warnings of a response, before any was truncated.
#[derive(Clone, Default)]
struct Warnings(Vec<String>);

/// Adds deduplicated Warning headers (RFC 7234, code 299). Skips warnings that are empty or contain control characters.
pub fn add_warnings(mut response: Response, warnings: &[String]) -> Response {
    if warnings.is_empty() {
        return response;
    }
    response.extensions_mut().get_or_insert_default::<Warnings>().0.extend_from_slice(warnings);
    for text in fitting(warnings) {
        let header = format!("299 - \"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        if let Ok(value) = HeaderValue::from_bytes(header.as_bytes()) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
    response
}

/// Puts a warning before those that [`add_warnings`] has added, within the same limit on their total length.
pub(crate) fn prepend_warning(mut response: Response, first: String) -> Response {
    let later = response.extensions_mut().remove::<Warnings>().unwrap_or_default().0;
    let warnings: Vec<String> = std::iter::once(first).chain(later).collect();
    response.headers_mut().remove(header::WARNING);
    add_warnings(response, &warnings)
}

/// Returns the texts to send. If one exceeds the total, all are truncated, and those after it fill what room is left.
fn fitting(warnings: &[String]) -> Vec<&str> {
    let mut seen = HashSet::new();
    let mut texts: Vec<&str> =
        warnings.iter().map(String::as_str).filter(|text| !text.is_empty() && seen.insert(*text)).collect();
    let length = |text: &str| (!text.contains(char::is_control)).then(|| text.chars().count());
    let mut total = 0;
    let Some(excess) = texts.iter().position(|text| {
        total += length(text).unwrap_or(0);
        total > MAX_WARNINGS
    }) else {
        texts.retain(|text| length(text).is_some());
        return texts;
    };
    let (mut kept, mut sent) = (Vec::new(), 0);
    for (i, text) in texts.into_iter().enumerate() {
        if i > excess && sent >= MAX_WARNINGS {
            break;
        }
        let cut = text.char_indices().nth(MAX_CUT_WARNING).map_or(text, |(end, _)| &text[..end]);
        if let Some(length) = length(cut) {
            sent += length;
            kept.push(cut);
        }
    }
    kept
}

/// Negotiates the encoding for errors. Errors have no alternate forms, so Accept clauses that request one are skipped.
/// Falls back to indented JSON.
pub fn wanted(request: &Request) -> Accepted {
    or_indented(negotiated(request))
}

/// Negotiates the encoding for errors. Returns `None` if no clause is usable.
pub(crate) fn negotiated(request: &Request) -> Option<Accepted> {
    negotiated_of(request, Offer::PLAIN)
}

/// Negotiates the encoding for errors raised before routing.
pub(crate) fn negotiated_early(request: &Request) -> Option<Accepted> {
    negotiated_of(request, Offer::PLAIN.outside_resources())
}

fn negotiated_of(request: &Request, offer: Offer) -> Option<Accepted> {
    let accept = request.header(header::ACCEPT);
    let offer = offered(request, accept, &offer);
    negotiate(accept, request.query.get("pretty"), request.header(header::USER_AGENT), &offer)
}

/// Returns the offer for a request. CBOR must be requested by name, so other requests skip checking whether it is
/// enabled.
fn offered(request: &Request, accept: Option<&str>, offer: &Offer) -> Offer {
    let is_named = offer.cbor && accept.is_some_and(|accept| accept.contains("cbor"));
    if is_named { offer.to(&request.extensions) } else { Offer { cbor: false, ..*offer } }
}

/// Returns the negotiated encoding, or indented JSON by default.
pub(crate) fn or_indented(negotiated: Option<Accepted>) -> Accepted {
    negotiated.unwrap_or(Accepted { pretty: true, ..Accepted::JSON })
}

/// Returns the Content-Type of the negotiated format.
pub fn content_type(accepted: Accepted) -> &'static str {
    match (accepted.media, accepted.form) {
        (Media::Json, Form::Aggregated { beta: false }) => {
            "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
        }
        (Media::Json, Form::Aggregated { beta: true }) => {
            "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList"
        }
        (Media::Protobuf, Form::Aggregated { beta: false }) => {
            "application/vnd.kubernetes.protobuf;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
        }
        (Media::Protobuf, Form::Aggregated { beta: true }) => {
            "application/vnd.kubernetes.protobuf;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList"
        }
        (Media::Cbor, Form::Aggregated { beta: false }) => {
            "application/cbor;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
        }
        (media, _) => media.name(),
    }
}

/// Negotiates a format from the offer, or fails with a 406 that lists the supported ones.
pub fn accepted(request: &Request, whole: &Offer) -> Result<Accepted, Status> {
    let accept = request.header(header::ACCEPT);
    let may_stream = request.info.is_resource && matches!(request.info.verb, Verb::List | Verb::Watch);
    let offer = &offered(request, accept, whole);
    let named = accept.unwrap_or("");
    let routed = !offer.routed || offer.has_media(named) || (may_stream && offer.has_sequence(named));
    let agreed = routed
        .then(|| negotiate(accept, request.query.get("pretty"), request.header(header::USER_AGENT), offer))
        .flatten();
    agreed.ok_or_else(|| not_acceptable(&whole.to(&request.extensions), may_stream, routed))
}

/// Builds the 406. Upstream's router sends it if no media type matches, and its negotiation does if only the parameters
/// mismatch.
fn not_acceptable(offer: &Offer, may_stream: bool, routed: bool) -> Status {
    if routed {
        return offer.not_acceptable();
    }
    let mut names: Vec<&str> = offer.routed_names().collect();
    if may_stream {
        names.extend(offer.media().filter_map(Media::stream_name));
    }
    let text = format!("406: Not Acceptable\n\nAvailable representations: {}", names.join(", "));
    Status::new(406, "NotAcceptable", text).with_details(Details::default())
}

/// Returns whether upstream would send this Status from its router. Such a Status has empty details.
pub(crate) fn is_of_router(status: &Status) -> bool {
    matches!(status.code, 404 | 405 | 406 | 415) && status.details.as_deref() == Some(&Details::default())
}

/// Builds an error response in the encoding that the client requested.
pub fn error(status: &Status, wanted: Accepted) -> Response {
    let wanted = match wanted.media {
        Media::Cbor if is_of_router(status) && !Offer::PLAIN.outside_resources().cbor => or_indented(None),
        _ => Accepted { form: Form::Whole, ..wanted },
    };
    let code = StatusCode::from_u16(status.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let value = status.to_value();
    let mut response = bytes(code, content_type(wanted), Body::full(encode(&value, wanted)));
    response.extensions_mut().insert(SentStatus(Arc::new(status.clone())));
    if let Some(seconds) = status.retry_after() {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

/// Returns the Status that a handler of this server put in a response.
#[doc(hidden)]
pub fn sent_status(response: &Response) -> Option<&Status> {
    response.extensions().get::<SentStatus>().map(|sent| &*sent.0)
}

/// Returns the Status for a request that has passed its deadline.
pub fn deadline_exceeded() -> Status {
    Status::timeout("request did not complete within the allotted timeout", 0)
}

/// Builds the response for an error from a step before the handlers. A 403 disables content sniffing in browsers.
pub(crate) fn refusal(status: &Status, wanted: Accepted) -> Response {
    if status.code == StatusCode::GATEWAY_TIMEOUT && status.message == deadline_exceeded().message {
        // Upstream sends this one as JSON that is labeled as text, so client-go reports that the request may still be
        // in progress.
        let mut response = error(status, or_indented(None));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        return response;
    }
    let mut response = error(status, wanted);
    if response.status() == StatusCode::FORBIDDEN {
        response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_warnings_are_truncated() {
        let check = |lengths: &[usize], expect: &[usize]| {
            let texts: Vec<String> = lengths.iter().enumerate().map(|(i, &width)| format!("{i:é<width$}")).collect();
            assert_eq!(fitting(&texts).iter().map(|text| text.chars().count()).collect::<Vec<_>>(), expect);
        };
        check(&[4000, 96], &[4000, 96]);
        check(&[4000, 97, 300], &[256, 97, 256]);
        check(&[300; 20], &[256; 16]);
        // The first that exceeds the total is always sent.
        check(&[256; 20], &[256; 17]);
    }

    #[test]
    fn control_characters_drop_warnings() {
        let late = format!("{}\n", "a".repeat(256));
        assert_eq!(fitting(&[late.clone(), "b".to_owned()]), ["b"]);
        assert_eq!(fitting(&[late, "b".repeat(5000)]), ["a".repeat(256), "b".repeat(256)]);
    }
}
