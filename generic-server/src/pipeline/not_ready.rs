//! Filter that rejects requests until the server first becomes ready, if `--send-retry-after-while-not-ready-once` is
//! set.

use http::{HeaderValue, StatusCode, header};
use tokio_util::sync::CancellationToken;

use crate::{request::Request, response, response::Response, transport::Peer};

/// Prefixes of the server status paths, which are always served.
const EXEMPT: [&str; 4] = ["/readyz", "/livez", "/healthz", "/metrics"];

/// Returns the response to a request that arrives too early. `ready` is canceled once the server is ready.
pub(super) fn refused(ready: Option<&CancellationToken>, request: &Request) -> Option<Response> {
    ready.filter(|ready| !ready.is_cancelled())?;
    // A request without a connection comes from this process, which may need it to become ready.
    let is_own = request.extensions.get::<Peer>().is_none();
    let is_exempt = is_own || EXEMPT.iter().any(|path| request.info.path.starts_with(path));
    (!is_exempt).then(|| {
        let text = "The apiserver hasn't been fully initialized yet, please try again later.\n";
        let mut response = response::text(StatusCode::SERVICE_UNAVAILABLE, text);
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("5"));
        response
    })
}
