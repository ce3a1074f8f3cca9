//! Reads and decodes request bodies.

use apimachinery::{
    Value,
    codec::{Media, cbor, json},
    meta::{GvkRef, status::Status},
};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Body as _;
use registry::{
    decode::{Expected, NO_SCALE, decode_object, report},
    options::FieldValidation,
    resource::Resource,
};

use super::patch::PatchType;
use crate::{
    negotiate::{readable_media, request_media},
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

/// Reads the body now and saves the result for later.
pub(super) async fn read_ahead(request: &mut Request) {
    let body = receive(request).await;
    request.extensions.insert(ReadAhead(body));
}

/// Estimates the number of values in the read-ahead body. Counts separators in text; protobuf can hold a value in a few
/// bytes, and CBOR a name and value in two.
pub(super) fn values_ahead(request: &Request) -> usize {
    match request.extensions.get() {
        Some(ReadAhead(Ok(bytes))) => {
            let is_cbor = request.header(http::header::CONTENT_TYPE).is_some_and(|media| media.contains("cbor"));
            if is_cbor { bytes.len() / 2 } else { values(bytes) }
        }
        _ => 0,
    }
}

fn values(document: &[u8]) -> usize {
    const OF_A_MESSAGE: usize = 8;
    match document.starts_with(b"k8s\0") {
        true => document.len() / OF_A_MESSAGE,
        false => document.iter().filter(|byte| matches!(byte, b',' | b'\n')).count(),
    }
}

/// Reads the whole request body, up to the size limit.
pub async fn read_body(request: &mut Request) -> Result<Bytes, Status> {
    match request.extensions.remove() {
        Some(ReadAhead(body)) => body,
        None => receive(request).await,
    }
    .inspect(|body| traces::event("limitedReadBody succeeded", |a| a.int("len", body.len())))
}

async fn receive(request: &mut Request) -> Result<Bytes, Status> {
    let Some(mut body) = request.body.take() else { return Ok(Bytes::new()) };
    let too_large = || Status::request_entity_too_large(format!("limit is {LIMIT}"));
    let announced = request.header(http::header::CONTENT_LENGTH).and_then(|l| l.parse::<usize>().ok()).unwrap_or(0);
    if announced > LIMIT {
        drain(&mut body).await;
        return Err(too_large());
    }
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|e| Status::bad_request(format!("error reading the body: {e}")))?;
        let Ok(data) = frame.into_data() else { continue };
        if first.len() + rest.len() + data.len() > LIMIT {
            drain(&mut body).await;
            return Err(too_large());
        }
        if first.is_empty() {
            first = data; // single-chunk bodies are not copied
        } else {
            if rest.is_empty() {
                rest.reserve(announced.clamp(first.len() + data.len(), LIMIT));
                rest.extend_from_slice(&first);
                first = Bytes::from_static(b" ");
            }
            rest.extend_from_slice(&data);
        }
    }
    Ok(if rest.is_empty() { first } else { rest.freeze() })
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

/// Records a patch for auditing, converting CBOR to JSON.
pub(super) fn record_patch(request: &Request, bytes: &Bytes, kind: PatchType) {
    if kind.applied() != Some(Media::Cbor) {
        request.audit.patch(bytes);
    } else if request.audit.is_on()
        && let Ok(config) = cbor::decode(bytes)
    {
        request.audit.patch(&json::encode(&config).into());
    }
}

/// Returns the encoding of a request body.
pub(super) fn media_of(request: &Request) -> Result<Media, Status> {
    let readable = readable_media(&request.extensions);
    request_media(request.header(http::header::CONTENT_TYPE), readable)
        .ok_or_else(|| Status::unsupported_media_type(&readable.iter().map(|m| m.name()).collect::<Vec<_>>()))
}

/// Decodes the request body as the row's type, checks for unknown fields, and applies defaults.
pub async fn read_object(
    request: &mut Request,
    row: &Resource,
    kind: GvkRef<'_>,
    validation: FieldValidation,
    warnings: &mut Vec<String>,
) -> Result<Value, Status> {
    let media = media_of(request)?;
    let bytes = read_body(request).await?;
    // The custom resource server does not know the Scale type, so it has only this one error message for it.
    let refused = |status| if row.built_in || kind.kind == row.kind { status } else { Status::bad_request(NO_SCALE) };
    let (value, problems) = decode_object(&bytes, media, row, kind, validation).map_err(refused)?;
    report(&Expected { gvk: kind, row }, validation, problems, warnings).map_err(refused)?;
    request.audit.object(&value);
    Ok(value)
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
