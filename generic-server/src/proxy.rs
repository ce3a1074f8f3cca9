//! Proxies requests, streaming bodies in both directions and passing upgrades through.

mod pieces;
pub mod upgrade;

use apimachinery::{meta::status::Status, request::Verb};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, Version, header};
use http_body_util::BodyExt as _;
use outbound::{Balancer, HttpsClient, ResponseBody};
use pieces::Pieces;
use streaming::throttle::{Rate, join};
use upgrade::{Answer, switch};

use crate::{
    body::Body,
    grants::{Ending, StreamGrants},
    relaying,
    request::Request,
    response::{NO_CACHE, Response},
    transport::{LongTarget, Peer},
};

/// Hop-by-hop headers (RFC 9110, 7.6.1), including proxy credentials.
const HOP_BY_HOP: [HeaderName; 7] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRANSFER_ENCODING,
];

/// CORS headers, which a backend must not set on this server's behalf.
const CORS: [HeaderName; 4] = [
    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
    header::ACCESS_CONTROL_ALLOW_HEADERS,
    header::ACCESS_CONTROL_ALLOW_METHODS,
    header::ACCESS_CONTROL_ALLOW_ORIGIN,
];

/// The most trailers that a proxied message may announce. hyper keeps a list of them, which takes about twenty times the
/// memory of their text.
const MAX_TRAILERS: usize = 1000;

/// An error forwarding a request.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ForwardError {
    /// The backend is unreachable.
    #[error("{0}")]
    Unreachable(String),
    /// The backend responded with a protocol that the client did not request.
    #[error("{0}")]
    Protocol(String),
    /// The backend accepted the upgrade, but the connection failed.
    #[error("{0}")]
    Broken(String),
}

const TOO_LONG: &str = "a URL over 65534 bytes cannot be proxied";

/// Parses the URL to forward a request to.
///
/// # Errors
/// 414 if the URL or the request's own is too long for the HTTP client, and 400 if it is malformed.
pub fn target_of(request: &Request, url: &str) -> Result<Uri, Status> {
    if url.len() >= usize::from(u16::MAX) || request.extensions.get::<LongTarget>().is_some() {
        return Err(Status::new(StatusCode::URI_TOO_LONG.as_u16(), "", TOO_LONG));
    }
    url.parse().map_err(|error| Status::bad_request(format!("invalid URL: {error}")))
}

/// Returns the headers to forward to another server: strips credentials and hop-by-hop headers, and adds forwarding
/// headers that describe the client and the original request.
pub fn headers_of(request: &Request) -> HeaderMap {
    let mut headers = request.headers.clone();
    let protocol = headers.get(header::UPGRADE).filter(|_| wants_upgrade(&request.headers)).cloned();
    let takes_trailers = tokens(&headers, &header::TE).any(|token| token.eq_ignore_ascii_case("trailers"));
    strip(&mut headers);
    if takes_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if let Some(protocol) = protocol {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, protocol);
    }
    headers.remove(header::AUTHORIZATION);
    headers.remove(header::HOST);
    forwarded(&mut headers, request);
    headers
}

/// Forwards the request to `target` with the given headers (see [`headers_of`]) and returns the response.
///
/// # Errors
/// The backend is unreachable, switches protocols without the client requesting it, or vice versa.
pub async fn forward(
    client: &HttpsClient,
    request: &mut Request,
    target: Uri,
    headers: HeaderMap,
) -> Result<Response, ForwardError> {
    forward_at(client, request, target, headers, None).await
}

/// Like `forward`, for a target that is one of a balancer's endpoints. If it cannot be reached, others are tried.
///
/// # Errors
/// See [`forward`].
pub async fn forward_balanced(
    client: &HttpsClient,
    balancer: &Balancer,
    request: &mut Request,
    target: Uri,
    headers: HeaderMap,
) -> Result<Response, ForwardError> {
    relay(client, Some(balancer), request, target, headers, None).await
}

/// Like `forward`, but limits an upgraded connection to the given rate in each direction.
///
/// # Errors
/// See [`forward`].
#[boxed::future]
pub async fn forward_at(
    client: &HttpsClient,
    request: &mut Request,
    target: Uri,
    headers: HeaderMap,
    rate: Option<Rate>,
) -> Result<Response, ForwardError> {
    relay(client, None, request, target, headers, rate).await
}

#[boxed::future]
async fn relay(
    client: &HttpsClient,
    balancer: Option<&Balancer>,
    request: &mut Request,
    target: Uri,
    mut headers: HeaderMap,
    rate: Option<Rate>,
) -> Result<Response, ForwardError> {
    // A target made from the request's URI would lack the query.
    if request.extensions.get::<LongTarget>().is_some() {
        return Err(ForwardError::Unreachable(TOO_LONG.to_owned()));
    }
    // Without this, hyper takes a GET of unknown length to have no body.
    if request.method == Method::GET
        && request.body.is_some()
        && request.headers.contains_key(header::TRANSFER_ENCODING)
    {
        headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    let upgrade = headers.contains_key(header::UPGRADE);
    let mut body = request.body.take().map_or_else(Body::empty, Body::wrap);
    // The response is cut off only while its client reads it, so the upload needs a cutoff of its own.
    if !http_body::Body::is_end_stream(&body) {
        body = StreamGrants::of(&request.extensions).without_upload().limit(body, Ending::Abort);
    }
    relaying::set(true);
    let response = send(client, balancer, request.method.clone(), target, headers, body).await;
    // An HTTP/1.1 body arrives one chunk at a time. In the connection's task, each would be a write of its own.
    relaying::set(response.as_ref().is_ok_and(|response| response.version() == Version::HTTP_2));
    let mut response = response?;
    check_protocol(upgrade, response.status(), response.headers())?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let headers = std::mem::take(response.headers_mut());
        let backend = Answer::of(response);
        let joined = switch(request, headers, move |client| async move {
            if let Ok(backend) = backend.connection().await {
                join(client, backend, rate).await;
            }
        });
        return joined.map_err(|status| ForwardError::Protocol(status.message));
    }
    strip(response.headers_mut());
    shield(response.headers_mut());
    // Some clients expect each of a watch's events in one chunk.
    let is_divided =
        request.info.verb != Verb::Watch && request.extensions.get::<Peer>().is_some_and(|peer| !peer.http2);
    Ok(response
        .map(|body| if is_divided { Body::wrap(Pieces::new(body.checked())) } else { Body::wrap(body.checked()) }))
}

/// Adds upstream's default User-Agent if there is none. Upstream sends it with upgrades and with its own requests, but
/// not with other proxied requests.
pub fn with_user_agent(mut headers: HeaderMap) -> HeaderMap {
    headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static("Go-http-client/1.1"));
    headers
}

/// Sends a request to another server.
async fn send(
    client: &HttpsClient,
    balancer: Option<&Balancer>,
    method: Method,
    target: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<http::Response<ResponseBody>, ForwardError> {
    let mut outgoing = http::Request::new(body.boxed_unsync());
    *outgoing.method_mut() = method;
    *outgoing.uri_mut() = target;
    *outgoing.version_mut() = Version::HTTP_11;
    *outgoing.headers_mut() = if headers.contains_key(header::UPGRADE) { with_user_agent(headers) } else { headers };
    client.send_balanced(outgoing, balancer).await.map_err(|error| ForwardError::Unreachable(error.to_string()))
}

/// Refuses a dry run of a connect subresource, whose backend would carry the request out.
///
/// # Errors
/// 400 if the request has the parameter, whatever its value.
pub fn refuse_dry_run(request: &Request) -> Result<(), Status> {
    if request.query.has("dryRun") { Err(Status::bad_request("dryRun is not supported")) } else { Ok(()) }
}

/// Checks that a backend switches protocols if and only if requested. An error response is also valid.
fn check_protocol(upgrade: bool, status: StatusCode, headers: &HeaderMap) -> Result<(), ForwardError> {
    let switches = status == StatusCode::SWITCHING_PROTOCOLS;
    if upgrade && !switches && status.as_u16() < 400 {
        return Err(ForwardError::Protocol(format!("invalid upgrade response: status code {}", status.as_u16())));
    }
    if switches && !upgrade {
        let protocol = headers.get(header::UPGRADE).and_then(|v| v.to_str().ok()).unwrap_or_default();
        let why = format!("backend tried to switch protocol {protocol:?} when \"\" was requested");
        return Err(ForwardError::Protocol(why));
    }
    Ok(())
}

/// Strips headers reserved for this server from a backend's response. This server's default cache directives precede
/// the backend's, as they do upstream.
fn shield(headers: &mut HeaderMap) {
    for name in &CORS {
        headers.remove(name);
    }
    let said: Vec<HeaderValue> = headers.get_all(header::CACHE_CONTROL).iter().cloned().collect();
    if !said.is_empty() {
        headers.insert(header::CACHE_CONTROL, NO_CACHE);
        for value in said {
            headers.append(header::CACHE_CONTROL, value);
        }
    }
}

/// Returns the items of a list-valued header across all its lines.
fn tokens<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    headers.get_all(name).iter().filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(',')).map(str::trim)
}

/// Returns whether the client requests a protocol upgrade.
pub fn wants_upgrade(headers: &HeaderMap) -> bool {
    headers.contains_key(header::UPGRADE)
        && tokens(headers, &header::CONNECTION).any(|token| token.eq_ignore_ascii_case("upgrade"))
}

/// Removes hop-by-hop headers, including those listed in the Connection header, and an excessive Trailer header.
pub fn strip(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = tokens(headers, &header::CONNECTION).filter_map(|name| name.parse().ok()).collect();
    for name in HOP_BY_HOP.iter().chain(&named) {
        headers.remove(name);
    }
    headers.remove(header::UPGRADE);
    if tokens(headers, &header::TRAILER).nth(MAX_TRAILERS).is_some() {
        headers.remove(header::TRAILER);
    }
}

/// Sets a header that the target trusts to come from this server. A value with control characters cannot be sent, and the
/// client's own header is removed even then.
pub fn replace_header(headers: &mut HeaderMap, name: &'static str, value: &[u8]) {
    headers.remove(name);
    if let Ok(value) = HeaderValue::from_bytes(value) {
        headers.insert(name, value);
    }
}

/// Adds headers that identify the client and how the request arrived.
fn forwarded(headers: &mut HeaderMap, request: &Request) {
    if let Some(peer) = request.extensions.get::<Peer>() {
        let client = peer.remote.ip().to_canonical().to_string();
        let before = headers.get_all("x-forwarded-for").iter().map(HeaderValue::as_bytes);
        let chain = before.chain([client.as_bytes()]).collect::<Vec<_>>().join(&b", "[..]);
        replace_header(headers, "x-forwarded-for", &chain);
    }
    replace_header(headers, "x-forwarded-uri", request.info.path.as_bytes());
    let host = request.headers.get(header::HOST).cloned();
    if let Some(host) = host.or_else(|| request.uri.authority().and_then(|a| HeaderValue::from_str(a.as_str()).ok())) {
        headers.insert("x-forwarded-host", host);
    }
    headers.insert("x-forwarded-proto", HeaderValue::from_static("https"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_cannot_supply_a_replaced_header() {
        for (path, expected) in [("/josé", Some("/josé".as_bytes())), ("/a\nb", None)] {
            let mut sent = headers(&[("x-forwarded-uri", "/forged")]);
            replace_header(&mut sent, "x-forwarded-uri", path.as_bytes());
            assert_eq!(sent.get("x-forwarded-uri").map(HeaderValue::as_bytes), expected);
        }
    }

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn what_is_about_the_connection_stays_behind() {
        let mut headers = headers(&[
            ("connection", "keep-alive, X-Mine"),
            ("x-mine", "1"),
            ("te", "trailers"),
            ("proxy-authorization", "Basic c2VjcmV0"),
            ("proxy-authenticate", "Basic"),
            ("accept", "*/*"),
        ]);
        strip(&mut headers);
        assert_eq!(headers.keys().map(HeaderName::as_str).collect::<Vec<_>>(), ["accept"]);
    }

    #[test]
    fn a_backend_speaks_for_itself_alone() {
        let mut answer = headers(&[
            ("access-control-allow-origin", "*"),
            ("access-control-allow-credentials", "true"),
            ("access-control-allow-methods", "GET"),
            ("access-control-allow-headers", "X"),
            ("cache-control", "public, max-age=86400"),
            ("etag", "1"),
        ]);
        shield(&mut answer);
        let left: Vec<_> = answer.iter().map(|(name, value)| (name.as_str(), value.to_str().expect("text"))).collect();
        let expect =
            [("cache-control", "no-cache, private"), ("cache-control", "public, max-age=86400"), ("etag", "1")];
        assert_eq!(left, expect);
        let mut silent = headers(&[("etag", "1")]);
        shield(&mut silent);
        assert!(!silent.contains_key(header::CACHE_CONTROL), "the pipeline says it");
    }

    #[test]
    fn the_protocol_is_switched_where_the_client_has_asked_for_it() {
        let check = |upgrade, code: u16, protocol: &'static str, expect: Result<(), &str>| {
            let status = StatusCode::from_u16(code).expect("a code");
            let found = check_protocol(upgrade, status, &headers(&[("upgrade", protocol)]));
            assert_eq!(found.map_err(|e| e.to_string()), expect.map_err(str::to_owned), "{upgrade} {code}");
        };
        check(true, 101, "SPDY/3.1", Ok(()));
        check(true, 404, "", Ok(()));
        check(true, 200, "", Err("invalid upgrade response: status code 200"));
        check(true, 302, "", Err("invalid upgrade response: status code 302"));
        check(false, 200, "", Ok(()));
        check(false, 101, "websocket", Err("backend tried to switch protocol \"websocket\" when \"\" was requested"));
    }

    #[test]
    fn the_default_user_agent_does_not_replace_the_clients() {
        assert_eq!(with_user_agent(headers(&[]))[header::USER_AGENT], "Go-http-client/1.1");
        assert_eq!(with_user_agent(headers(&[("user-agent", "kubectl")]))[header::USER_AGENT], "kubectl");
    }
}
