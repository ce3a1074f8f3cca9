//! Turns an HTTP request into a [`Request`]: decodes its target, and resolves its verb and resource.

use std::{
    sync::{Arc, LazyLock},
    time::Instant,
};

use apimachinery::{
    Str,
    request::{Query, resolve, strict_percent_decode},
};
use audit::Recorder;
use auth::{User, header_text};
use http::{HeaderMap, HeaderName, StatusCode, request::Parts};

use super::Pipeline;
use crate::{
    negotiate::ServesCbor,
    request::{Request, RequestBody, RequestParts, mend_headers},
    response::{self, Response},
    transport::LongTarget,
};

pub(super) const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");

static ANONYMOUS: LazyLock<Arc<User>> = LazyLock::new(|| Arc::new(User::anonymous()));

/// Returns the anonymous request, or the response to a target that cannot be read.
pub(super) fn request(
    pipeline: &Pipeline,
    mut parts: Parts,
    mut body: RequestBody,
    received: Instant,
) -> Result<Request, Response> {
    mend_headers(&mut parts.headers);
    let long = parts.extensions.get::<LongTarget>();
    match long.map(|long| long.uri(&parts.uri)) {
        Some(Some(uri)) => parts.uri = uri,
        Some(None) => return Err(response::text(StatusCode::URI_TOO_LONG, "414 URI Too Long")),
        None => {}
    }
    let Some(path) = strict_percent_decode(parts.uri.path()) else {
        return Err(response::text(StatusCode::BAD_REQUEST, "400 Bad Request"));
    };
    let path = String::from_utf8_lossy(&path);
    let query = Query::parse(long.map(LongTarget::query).or(parts.uri.query()).unwrap_or(""));
    let mut info = resolve(parts.method.as_str(), &path, &query);
    if !pipeline.authorizes_selectors {
        info.forget_selectors();
    }
    let audit_id = audit_id(&parts.headers);
    let audit = Recorder::new(pipeline.auditor.as_ref(), &audit_id, received);
    body.report_to(&audit);
    let mut request = Request::from(RequestParts {
        method: parts.method,
        uri: parts.uri,
        headers: parts.headers,
        query,
        info,
        user: ANONYMOUS.clone(),
        authorizer: pipeline.authorizer.clone(),
        audit,
        audit_id,
        deadline: None,
        body: Some(body),
        extensions: parts.extensions,
    });
    request.extensions.insert(pipeline.lifecycle.clone());
    request.extensions.insert(pipeline.metrics.clone());
    if pipeline.serves_cbor {
        request.extensions.insert(ServesCbor);
    }
    Ok(request)
}

/// Returns the client's audit ID, or generates one.
fn audit_id(headers: &HeaderMap) -> Str {
    let own = headers.get(AUDIT_ID).map(header_text).filter(|id| !id.is_empty());
    let new = || Str::from(&*uuid::Uuid::new_v4().as_hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()));
    own.map_or_else(new, Str::from)
}
