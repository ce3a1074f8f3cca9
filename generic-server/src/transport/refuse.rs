//! Rejects the HTTP/1.1 requests that Go's server rejects before dispatch, with the same messages: a missing,
//! duplicate, or malformed Host, transfer codings other than chunked, and expectations other than 100-continue.
//! Also limits the number of headers in every protocol version.

use apimachinery::compatibility::Change;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use hyper::ext::ReasonPhrase;

use crate::Body;

/// The maximum total size of request headers; more gets a 431. Equals upstream's limit plus the slack that Go's reader
/// adds.
pub(super) const MAX_HEADER_BYTES: usize = (1 << 20) + 4096;
/// Upstream knows no limit; the parser needs one.
pub(super) const MAX_HEADERS: usize = 4096;
/// The limit on header values that upstream has from 1.37.2 on.
const MAX_HEADER_LINES: usize = 16_384;

/// Returns the number of header lines that an HTTP/1.1 request may have.
pub(super) fn max_header_lines() -> usize {
    if Change::MoreHeaderLines.applies() { MAX_HEADER_LINES } else { MAX_HEADERS }
}

/// Rejects a request with too many distinct header names. The HTTP/2 parser accepts enough of them to fill a
/// `HeaderMap`, which then panics when a proxy adds a header.
pub(super) fn too_many_headers(headers: &HeaderMap) -> Option<Response<Body>> {
    (headers.keys_len() > MAX_HEADERS).then(|| {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        response
    })
}

/// Returns an error response if the request must be rejected.
pub(super) fn refuse<B>(request: &Request<B>) -> Option<Response<Body>> {
    if request.version() > Version::HTTP_11 {
        return None;
    }
    let headers = request.headers();
    if has_strange_coding(headers) {
        return Some(answer(StatusCode::NOT_IMPLEMENTED, None, "Unsupported transfer encoding"));
    }
    let needs_host = request.version() == Version::HTTP_11 && request.method() != Method::CONNECT;
    let mut hosts = headers.get_all(header::HOST).iter();
    let problem = match (hosts.next(), hosts.next()) {
        (Some(_), Some(_)) => Some(None), // Go has a message, but does not send it to clients
        (None, _) if needs_host => Some(Some(("missing required Host header", &MISSING))),
        (Some(host), None) if !host.as_bytes().iter().all(|b| is_of_host(*b)) => {
            Some(Some(("malformed Host header", &MALFORMED)))
        }
        _ => None,
    };
    if let Some(problem) = problem {
        return Some(match problem {
            None => answer(StatusCode::BAD_REQUEST, None, "400 Bad Request"),
            Some((why, reason)) => answer(StatusCode::BAD_REQUEST, Some(reason), format!("400 Bad Request: {why}")),
        });
    }
    let expect = headers.get(header::EXPECT)?;
    let known = expect.is_empty() || expect.as_bytes().eq_ignore_ascii_case(b"100-continue");
    (!known).then(|| {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::EXPECTATION_FAILED;
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        response
    })
}

/// A custom reason phrase to follow the status code.
type Reason = &'static [u8];
static MISSING: Reason = b"Bad Request: missing required Host header";
static MALFORMED: Reason = b"Bad Request: malformed Host header";

fn answer(status: StatusCode, reason: Option<&Reason>, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    if let Some(reason) = reason {
        response.extensions_mut().insert(ReasonPhrase::from_static(reason));
    }
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

fn has_strange_coding(headers: &HeaderMap) -> bool {
    let codings = headers.get_all(header::TRANSFER_ENCODING).iter();
    codings.enumerate().any(|(i, coding)| i > 0 || !coding.as_bytes().eq_ignore_ascii_case(b"chunked"))
}

/// Returns whether Go accepts this byte in a Host header.
fn is_of_host(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!$%&'()*+,-.:;=[]_~".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the status code with which a request with these headers is rejected.
    fn check(version: Version, headers: &[(&str, &str)]) -> Option<u16> {
        let mut request = Request::builder().version(version).uri("/healthz");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        refuse(&request.body(()).expect("a request")).map(|response| response.status().as_u16())
    }

    #[test]
    fn hosts_codings_and_expectations_are_judged_as_go_does() {
        let one = Version::HTTP_11;
        for (headers, expect) in [
            (&[("host", "localhost:6443")][..], None),
            (&[("host", "[::1]:6443")], None),
            (&[("host", "")], None),
            (&[], Some(400)),
            (&[("host", "a"), ("host", "a")], Some(400)),
            (&[("host", "a/b")], Some(400)),
            (&[("host", "a b")], Some(400)),
            (&[("host", "a@b")], Some(400)),
            (&[("host", "a"), ("transfer-encoding", "Chunked")], None),
            (&[("host", "a"), ("transfer-encoding", "gzip, chunked")], Some(501)),
            (&[("host", "a"), ("transfer-encoding", "chunked"), ("transfer-encoding", "chunked")], Some(501)),
            (&[("host", "a"), ("expect", "100-Continue")], None),
            (&[("host", "a"), ("expect", "tea")], Some(417)),
        ] {
            assert_eq!(check(one, headers), expect, "{headers:?}");
        }
        assert_eq!(check(Version::HTTP_10, &[]), None);
        assert_eq!(check(Version::HTTP_2, &[]), None);
    }

    #[test]
    fn the_number_of_header_names_is_limited() {
        let status = |count: usize| {
            let request = (0..count).fold(Request::builder(), |request, i| request.header(format!("h{i}"), ""));
            let request = request.body(()).expect("a request");
            too_many_headers(request.headers()).map(|response| response.status().as_u16())
        };
        assert_eq!(status(MAX_HEADERS), None);
        assert_eq!(status(MAX_HEADERS + 1), Some(431));
    }
}
