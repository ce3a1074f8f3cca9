//! Reads and decodes request bodies.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::{Media, cbor, json, yaml},
    meta::{GvkRef, status::Status},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use registry::{
    decode::{Expected, NO_SCALE, decode_inspected, report},
    options::FieldValidation,
    resource::Resource,
};

use super::patch::PatchType;
use crate::{
    memory::{self, Buffered, unless_evicted},
    negotiate::{readable_media, request_media},
    offload,
    request::{Request, RequestBody},
};

/// The maximum body size of a write, in bytes.
pub(super) const LIMIT: usize = 3 << 20;

/// A body that was read ahead of its use.
#[derive(Clone)]
struct ReadAhead(Result<Bytes, Status>);

/// Returns whether the body may exceed `most` bytes.
pub(super) fn may_exceed(request: &Request, most: usize) -> bool {
    let size = request.body.as_ref().map(|body| (body.is_end_stream(), body.size_hint().upper()));
    size.is_some_and(|(ended, upper)| !ended && upper.is_none_or(|upper| upper > most as u64))
}

/// Reads the body now and saves the result for later. Returns its place in the budget for bodies.
pub(super) async fn read_ahead(request: &mut Request) -> Option<Buffered> {
    let (body, buffered) = match receive(request).await {
        Ok((bytes, buffered)) => (Ok(bytes), buffered),
        Err(status) => (Err(status), None),
    };
    request.extensions.insert(ReadAhead(body));
    buffered
}

/// Returns whether the read-ahead body was refused or could not be read.
pub(super) fn failed_ahead(request: &Request) -> bool {
    matches!(request.extensions.get(), Some(ReadAhead(Err(_))))
}

/// Estimates the memory that handling the read-ahead body takes, in bytes.
pub(super) fn memory_ahead(request: &Request) -> usize {
    match request.extensions.get() {
        Some(ReadAhead(Ok(bytes))) => memory::of_document(bytes, is_cbor(request) || bytes.starts_with(b"k8s\0")),
        _ => 0,
    }
}

fn is_cbor(request: &Request) -> bool {
    let media = request.header(http::header::CONTENT_TYPE).unwrap_or_default();
    media.as_bytes().windows(4).any(|part| part.eq_ignore_ascii_case(b"cbor"))
}

/// Estimates the number of values in the read-ahead body. Counts separators in text; protobuf can hold a value in a few
/// bytes, and CBOR a name and value in two.
pub(super) fn values_ahead(request: &Request) -> usize {
    match request.extensions.get() {
        Some(ReadAhead(Ok(bytes))) => {
            if is_cbor(request) {
                bytes.len() / 2
            } else {
                values(bytes)
            }
        }
        _ => 0,
    }
}

fn values(document: &[u8]) -> usize {
    const OF_A_MESSAGE: usize = 8;
    match document.starts_with(b"k8s\0") {
        true => document.len() / OF_A_MESSAGE,
        false => memory::count_any(document, b",\n"),
    }
}

/// Reads the whole request body, up to the size limit.
pub async fn read_body(request: &mut Request) -> Result<Bytes, Status> {
    let body = match request.extensions.remove() {
        Some(ReadAhead(body)) => body?,
        None => receive(request).await?.0,
    };
    traces::event("limitedReadBody succeeded", |a| a.int("len", body.len()));
    if body.len() > offload::INLINE && is_cbor(request) {
        cbor::check_size(&body).map_err(Status::request_entity_too_large)?;
    }
    Ok(body)
}

/// Reads the body, with its place in the budget for bodies unless it is small.
async fn receive(request: &mut Request) -> Result<(Bytes, Option<Buffered>), Status> {
    let Some(mut body) = request.body.take() else { return Ok((Bytes::new(), None)) };
    let announced = request.header(http::header::CONTENT_LENGTH).and_then(|l| l.parse::<usize>().ok());
    if announced.is_none_or(|announced| announced <= LIMIT)
        && let Some(whole) = collect(&mut body, announced.unwrap_or(LIMIT), request).await?
    {
        return Ok(whole);
    }
    drain(&mut body).await;
    Err(Status::request_entity_too_large(format!("limit is {LIMIT}")))
}

/// Reads a body of at most `expected` bytes. Returns `None` if it is over the limit. Memory is taken as the data
/// arrives, so a sender that stalls holds no more than twice what it sent.
async fn collect(
    body: &mut RequestBody,
    expected: usize,
    request: &Request,
) -> Result<Option<(Bytes, Option<Buffered>)>, Status> {
    let (mut first, mut all, mut buffered) = (Bytes::new(), Vec::new(), None);
    while let Some(frame) = unless_evicted(&mut buffered, body.frame()).await? {
        let frame = frame.map_err(|e| Status::bad_request(format!("error reading the body: {e}")))?;
        let Ok(data) = frame.into_data() else { continue };
        let length = first.len() + all.len() + data.len();
        if length > LIMIT {
            return Ok(None);
        }
        if length == data.len() && length <= offload::INLINE {
            first = data; // small single-chunk bodies are not copied
            continue;
        }
        let mut capacity = all.capacity();
        if length > capacity {
            capacity = (2 * length).max(offload::INLINE).min(expected).max(length);
        }
        if capacity > offload::INLINE {
            let buffered = buffered.get_or_insert_with(|| Buffered::new(&request.user.name));
            if !buffered.try_grow_to(capacity) {
                Box::pin(memory::wait_for_room(request, buffered, expected.max(capacity))).await?;
            }
        }
        all.reserve_exact(capacity - all.len());
        all.extend_from_slice(&std::mem::take(&mut first));
        all.extend_from_slice(&data);
    }
    buffered.iter().for_each(Buffered::complete);
    Ok(Some((if all.is_empty() { first } else { all.into() }, buffered)))
}

/// Discards a bounded amount of the body, because a client that is still sending would miss the response.
async fn drain(body: &mut RequestBody) {
    let mut left = 8 * LIMIT;
    while let Some(Ok(frame)) = body.frame().await {
        left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
        if left == 0 {
            return;
        }
    }
}

/// Records a patch for auditing, as JSON. One that cannot be decoded is left out. Differs: v1.36 records any patch
/// verbatim, and loses the whole event unless it is JSON.
pub(super) fn record_patch(request: &Request, bytes: &Bytes, kind: PatchType) {
    if request.audit.level() < audit::Level::Request {
        return;
    }
    let recorded = match kind.applied() {
        Some(Media::Cbor) => cbor::decode(bytes).ok().map(|config| json::encode(&config).into()),
        // Every upstream release takes this for JSON, so YAML in flow style still loses its event.
        Some(_) if bytes.trim_ascii_start().starts_with(b"{") => Some(bytes.clone()),
        Some(_) => yaml::decode(bytes).ok().map(|config| json::encode(&config).into()),
        None => json::decode(bytes).is_ok().then(|| bytes.clone()),
    };
    if let Some(patch) = recorded {
        request.audit.patch(&patch);
    }
}

/// Returns the encoding of a request body.
pub(super) fn media_of(request: &Request) -> Result<Media, Status> {
    let readable = readable_media(&request.extensions);
    request_media(request.header(http::header::CONTENT_TYPE), readable)
        .ok_or_else(|| Status::unsupported_media_type(&readable.iter().map(|m| m.name()).collect::<Vec<_>>()))
}

/// Decodes the request body as the row's type, checks for unknown fields, and applies defaults.
#[boxed::future]
pub async fn read_object(
    request: &mut Request,
    row: &Resource,
    kind: GvkRef<'_>,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
) -> Result<Value, Status> {
    read_inspected(request, row, kind, validation, warnings, &mut |_| {}).await.map(|(object, ..)| object)
}

/// Like [`read_object`], and first shows a JSON or YAML document to `inspect`. Also returns the body.
pub(super) async fn read_inspected(
    request: &mut Request,
    row: &Resource,
    kind: GvkRef<'_>,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
    inspect: &mut (dyn FnMut(&mut Value) + Send),
) -> Result<(Value, Bytes, Media), Status> {
    let media = media_of(request)?;
    let bytes = read_body(request).await?;
    // The custom resource server does not know the Scale type, so it has only this one error message for it.
    let refused = |status| if row.built_in || kind.kind == row.kind { status } else { Status::bad_request(NO_SCALE) };
    let expected = Expected { gvk: kind, row };
    let (value, problems) =
        decode_inspected(&bytes, media, &expected, validation, warnings, inspect).map_err(refused)?;
    report(&expected, validation, problems, warnings).map_err(refused)?;
    if let Some(lease) = memory::cover(request, &value, None)? {
        request.extensions.insert(Arc::new(lease));
    }
    request.audit.object(&value);
    Ok((value, bytes, media))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_documents_may_hold_many_values() {
        assert_eq!(values(b"{\"a\":[{},{},{}],\"b\":1}"), 3);
        assert_eq!(values(b"a:\n- {}\n- {}\n"), 3);
        assert_eq!(values(&[b"k8s\0".as_slice(), &[0; 60]].concat()), 8);
    }
}
