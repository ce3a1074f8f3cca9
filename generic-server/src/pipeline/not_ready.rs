//! Filter that rejects requests until the server first becomes ready, if `--send-retry-after-while-not-ready-once` is
//! set.

use http::{HeaderValue, StatusCode, header};

use super::{Pipeline, Stop};
use crate::{request::Request, response, transport::Peer};

/// Prefixes of the server status paths, which are always served.
const EXEMPT: [&str; 4] = ["/readyz", "/livez", "/healthz", "/metrics"];

/// Rejects a request that arrives too early.
pub(super) fn step(pipeline: &Pipeline, request: &Request) -> Result<(), Stop> {
    if pipeline.ready.as_ref().is_none_or(|ready| ready.is_cancelled()) {
        return Ok(());
    }
    // A request without a connection comes from this process, which may need it to become ready.
    let is_own = request.extensions.get::<Peer>().is_none();
    if is_own || EXEMPT.iter().any(|path| request.info.path.starts_with(path)) {
        return Ok(());
    }
    let text = "The apiserver hasn't been fully initialized yet, please try again later.\n";
    let mut response = response::text(StatusCode::SERVICE_UNAVAILABLE, text);
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("5"));
    Err(Stop::Response(response))
}
