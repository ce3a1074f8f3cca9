//! Response filter that compresses large responses for clients that accept gzip.

use apimachinery::request::Verb;
use http::{HeaderValue, header};
use http_body::Body as _;

use crate::{body::Body, request::Request, response::Response};

/// Smaller responses are sent uncompressed, since compression costs more than it saves (same as upstream).
const THRESHOLD: u64 = 128 * 1024;

/// Returns whether the response may be compressed: output of the chain's own handlers and metrics, but never a watch.
pub(crate) fn allowed(request: &Request) -> bool {
    let info = &request.info;
    let ours = info.is_resource
        || ["/api", "/apis", "/openapi/v2", "/metrics"].iter().any(|root| info.path.trim_end_matches('/') == *root);
    ours && info.verb != Verb::Watch && takes_gzip(request.header(header::ACCEPT_ENCODING).unwrap_or(""))
}

/// Returns whether the header lists gzip without parameters, matching upstream's parsing.
fn takes_gzip(accepted: &str) -> bool {
    accepted.split(',').any(|encoding| encoding.trim() == "gzip")
}

/// Returns whether a response is known to be large.
pub(crate) fn is_large(response: &Response) -> bool {
    response.body().size_hint().lower() > THRESHOLD
}

/// Compresses a response known to be large. Endless streams and proxied responses are left unchanged.
pub(crate) fn compress(response: Response) -> Response {
    if !is_large(&response) || response.body().is_proxied() || response.headers().contains_key(header::CONTENT_ENCODING)
    {
        return response;
    }
    with_gzip_headers(response.map(Body::gzip))
}

/// Compresses a watch that begins with a list, if the client accepts that.
pub(crate) fn watch_list(request: &Request, response: Response) -> Response {
    match request.header(header::ACCEPT_ENCODING).is_some_and(takes_gzip) {
        true => with_gzip_headers(response.map(Body::gzip_stream)),
        false => response,
    }
}

fn with_gzip_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response;

    #[test]
    fn gzip_is_taken_where_it_is_named_plainly() {
        let check = |accepted: &str, expect: bool| assert_eq!(takes_gzip(accepted), expect, "{accepted}");
        check("", false);
        check("gzip", true);
        check("deflate, gzip", true);
        check(" gzip ,br", true);
        check("gzip;q=0.5", false);
        check("x-gzip", false);
        check("*", false);
        check("GZIP", false);
    }

    #[test]
    fn only_large_answers_of_known_size_are_compressed() {
        let check = |body: Body, expect: bool| {
            let response = compress(response::bytes(http::StatusCode::OK, "application/json", body));
            let encoding = response.headers().get(header::CONTENT_ENCODING).and_then(|value| value.to_str().ok());
            assert_eq!(encoding == Some("gzip"), expect);
            assert_eq!(response.headers().contains_key(header::VARY), expect);
        };
        check(Body::full(vec![b'x'; 128 * 1024]), false);
        check(Body::full(vec![b'x'; 128 * 1024 + 1]), true);
        check(Body::chunks([vec![b'x'; 200_000].into()], Some(200_000)), true);
        check(Body::chunks([vec![b'x'; 200_000].into()], None), false);
        check(Body::large(futures_util::stream::empty(), None, 200_000), true);
        check(Body::large(futures_util::stream::empty(), None, 100_000), false);
        check(Body::wrap(Body::full(vec![b'x'; 200_000])), false);
        check(Body::empty(), false);
    }
}
