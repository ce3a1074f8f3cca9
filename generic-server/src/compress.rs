//! Response filter that compresses large responses for clients that accept gzip.

use apimachinery::request::Verb;
use http::{HeaderValue, header};
use http_body::Body as _;

use crate::{body::Body, request::Request, response::Response};

/// Smaller responses are sent uncompressed, since compression costs more than it saves (same as upstream).
const THRESHOLD: u64 = 128 * 1024;

/// Which responses to a request are compressed.
#[derive(Clone, Copy)]
pub(crate) enum Eligible {
    /// Those that are known to be large, except proxied ones.
    Large,
    /// Those that are kept compressed, whatever their size. Differs: upstream does not compress OpenAPI v3.
    Kept,
}

impl Eligible {
    /// Only the output of the chain's own handlers and metrics may be compressed, and never a watch.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let info = &request.info;
        if info.verb == Verb::Watch || !takes_gzip(request.header(header::ACCEPT_ENCODING)?) {
            return None;
        }
        let is_at = |root: &&str| info.path.trim_end_matches('/') == *root;
        if info.is_resource || ["/api", "/apis", "/openapi/v2", "/metrics"].iter().any(is_at) {
            return Some(Eligible::Large);
        }
        info.path.starts_with("/openapi/v3/").then_some(Eligible::Kept)
    }

    pub(crate) fn includes(self, response: &Response) -> bool {
        let body = response.body();
        let is_eligible = match self {
            Eligible::Large => body.size_hint().lower() > THRESHOLD && !body.is_proxied(),
            Eligible::Kept => body.is_kept(),
        };
        is_eligible && !response.headers().contains_key(header::CONTENT_ENCODING)
    }
}

/// Returns whether the header lists gzip without parameters, matching upstream's parsing.
fn takes_gzip(accepted: &str) -> bool {
    accepted.split(',').any(|encoding| encoding.trim() == "gzip")
}

/// Compresses an eligible response.
pub(crate) fn compress(response: Response) -> Response {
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
            let response = response::bytes(http::StatusCode::OK, "application/json", body);
            assert_eq!(Eligible::Large.includes(&response), expect);
            assert!(!Eligible::Kept.includes(&response) && !Eligible::Large.includes(&compress(response)));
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
