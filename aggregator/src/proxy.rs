//! Proxies requests to a remote server. Sends the user's identity in headers, streams bodies both ways, and passes
//! upgrades through.

use apimachinery::{codec::json, go_text::escape_header_key, meta::status::Status};
use async_trait::async_trait;
use auth::User;
use generic_server::{
    Body,
    audit::{Party, Recorder},
    endpoint::Endpoint,
    metrics::Terminated,
    pipeline::WatchSeat,
    proxy::ForwardError,
    request::Request,
    response::{Response, text},
};
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri,
    header::{CONTENT_LENGTH, LOCATION},
    uri::PathAndQuery,
};
use http_body_util::{BodyExt as _, Limited};
use outbound::ClientSpan;

use crate::{backends::Backend, download::TIMED_OUT, remote_discovery};

/// The length of the longest error that is read to find its cause.
const MAX_ERROR: usize = 16 << 10;

#[async_trait]
impl Endpoint for Backend {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        if self.state.load().is_err() {
            request.audit.blame(Party::Monitored);
            return Ok(unavailable());
        }
        request.audit.blame(Party::Aggregated);
        let client = match &self.client {
            Ok(client) => client,
            Err(why) => return Ok(terminated(StatusCode::INTERNAL_SERVER_ERROR, why)),
        };
        let Ok(address) = self.balancer.pick() else { return Ok(unavailable()) };
        let path = request.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let (host, url) = (address.host(), ["https://", address.as_str(), path].concat());
        let uri: Uri = generic_server::proxy::target_of(&request, &url)?;
        let mut headers = generic_server::proxy::headers_of(&request);
        // Upstream puts the backend here, not the host the client requested.
        if let Ok(backend) = HeaderValue::from_str(address.as_str()) {
            headers.insert("x-forwarded-host", backend);
        }
        if let Err(why) = identify(&mut headers, &request.user, self.proxied.sends_uids) {
            return Ok(unreachable(&why));
        }
        if let Ok(mut id) = HeaderValue::from_bytes(request.audit_id.as_bytes()) {
            id.set_sensitive(true); // keeps it from evicting the repeated headers from HPACK's table
            headers.insert("audit-id", id);
        }
        let span = match generic_server::proxy::wants_upgrade(&request.headers) {
            true => ClientSpan::default(),
            false => ClientSpan::begin(&request.method, &mut headers, &url),
        };
        let audit = request.audit.clone();
        let annotate = |key: String, why: &'static str| audit.annotate(key, why);
        // There is no telling when a remote watch is initialized, and a server that hangs must not hold seats.
        request.extensions.get::<WatchSeat>().into_iter().for_each(WatchSeat::release);
        // Clients request every group version's resources in turn, so one server must not keep them waiting.
        let is_discovery = !request.info.is_resource && request.info.path.trim_end_matches('/') == self.path();
        let forwarding = generic_server::proxy::forward_balanced(client, &self.balancer, &mut request, uri, headers);
        let forwarded = match is_discovery {
            true => tokio::time::timeout(remote_discovery::GET.timeout, forwarding).await,
            false => Ok(forwarding.await),
        };
        if !matches!(&forwarded, Ok(Ok(response)) if response.status() != StatusCode::SERVICE_UNAVAILABLE) {
            self.recheck.notify_one();
        }
        match forwarded.unwrap_or_else(|_| Err(ForwardError::Unreachable(TIMED_OUT.to_owned()))) {
            Ok(mut response) => {
                span.answered(response.status());
                if request.method == Method::PATCH && response.status() == StatusCode::INTERNAL_SERVER_ERROR {
                    response = Box::pin(attribute_patch_error(response, &audit)).await;
                }
                self.certificates.answered(host, annotate);
                let redirects = self.proxied.rejects_redirects && sends_elsewhere(&response);
                Ok(if redirects { redirected() } else { response.map(|body| body.holding(Box::new(span))) })
            }
            Err(error) => {
                let why = error.to_string();
                span.failed(&why);
                self.certificates.failed(host, &why, annotate);
                Ok(match error {
                    ForwardError::Unreachable(why) => unreachable(&why),
                    ForwardError::Protocol(why) | ForwardError::Broken(why) => {
                        text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
                    }
                })
            }
        }
    }

    fn is_aggregated(&self) -> bool {
        true
    }
}

/// Blames the client for a Status without a reason, which is how upstream's library refuses a typo in a patch or an apply.
async fn attribute_patch_error(response: Response, audit: &Recorder) -> Response {
    let length = response.headers().get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse::<usize>().ok());
    if length.is_none_or(|length| length > MAX_ERROR) {
        return response;
    }
    let (parts, body) = response.into_parts();
    let bytes = match Limited::new(body, MAX_ERROR).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => return unreachable(&error.to_string()),
    };
    if json::decode(&bytes).is_ok_and(|it| it.str_at(&["kind"]) == Some("Status") && it.get("reason").is_none()) {
        audit.blame(Party::Client);
    }
    Response::from_parts(parts, Body::full(bytes))
}

/// Returns whether a response is a redirect.
fn sends_elsewhere(response: &Response) -> bool {
    response.status().is_redirection() && response.headers().get(LOCATION).is_some_and(|to| !to.is_empty())
}

/// Builds the 502 for a backend that tries to redirect the client, along with its credentials.
fn redirected() -> Response {
    let mut response =
        Response::new(Body::full("the backend attempted to redirect this request, which is not permitted"));
    *response.status_mut() = StatusCode::BAD_GATEWAY;
    response
}

/// Builds the 503 for a backend known to be unavailable.
fn unavailable() -> Response {
    terminated(StatusCode::SERVICE_UNAVAILABLE, "service unavailable")
}

/// Builds the response to a request that is not forwarded.
fn terminated(code: StatusCode, why: &str) -> Response {
    let mut response = text(code, format!("{why}\n"));
    response.extensions_mut().insert(Terminated("aggregator"));
    response
}

/// Builds the 503 for a backend that is unexpectedly unreachable.
fn unreachable(why: &str) -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, format!("error trying to reach service: {why}\n"))
}

/// Sets the user's identity headers, removing any supplied by the client.
///
/// # Errors
/// Part of the identity cannot be sent in a header. Omitting it would identify a different user.
pub(crate) fn identify(headers: &mut HeaderMap, user: &User, sends_uids: bool) -> Result<(), String> {
    let is_claim =
        |name: &HeaderName| name.as_str().starts_with("x-remote-") || name.as_str().starts_with("impersonate-");
    let claimed: Vec<HeaderName> = headers.keys().filter(|name| is_claim(name)).cloned().collect();
    for name in claimed {
        headers.remove(name);
    }
    let mut add = |name: HeaderName, shown: &str, value: &str| {
        let invalid = || format!("net/http: invalid header field value for {shown:?}");
        // Receivers trim surrounding whitespace, which would change the value.
        let value = Some(value).filter(|value| value.trim_matches([' ', '\t']) == *value).ok_or_else(invalid)?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
        headers.try_append(name, value).map(|_| ()).map_err(|_| "net/http: too many headers".to_owned())
    };
    add(HeaderName::from_static("x-remote-user"), "X-Remote-User", &user.name)?;
    if sends_uids && !user.uid.is_empty() {
        add(HeaderName::from_static("x-remote-uid"), "X-Remote-Uid", &user.uid)?;
    }
    for group in &user.groups {
        add(HeaderName::from_static("x-remote-group"), "X-Remote-Group", group)?;
    }
    for (key, values) in &user.extra {
        let shown = format!("X-Remote-Extra-{}", escape_header_key(&key.to_ascii_lowercase()));
        let name: HeaderName = shown.parse().map_err(|_| format!("net/http: invalid header field name {shown:?}"))?;
        for value in values {
            add(name.clone(), &shown, value)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use apimachinery::Str;

    use super::*;

    #[test]
    fn identity_is_the_servers_word_not_the_clients() {
        let mut headers = HeaderMap::new();
        headers.insert("x-remote-user", HeaderValue::from_static("root"));
        headers.insert("x-remote-extra-a", HeaderValue::from_static("b"));
        headers.insert("impersonate-user", HeaderValue::from_static("root"));
        let user = User {
            name: "bob".into(),
            groups: vec!["a".into(), "b".into()],
            extra: vec![(Str::from("example.com/Scopes"), vec!["s".into()])],
            ..User::default()
        };
        identify(&mut headers, &user, true).expect("headers carry it");
        let all: Vec<String> = headers.iter().map(|(k, v)| format!("{k}={}", v.to_str().expect("text"))).collect();
        assert_eq!(
            all,
            ["x-remote-user=bob", "x-remote-group=a", "x-remote-group=b", "x-remote-extra-example.com%2fscopes=s"]
        );
    }

    #[test]
    fn an_identity_that_no_header_carries_whole_goes_nowhere() {
        let check = |user: User, expect: &str| {
            let refused = identify(&mut HeaderMap::new(), &user, true);
            assert_eq!(refused, Err(format!("net/http: invalid header field value for {expect:?}")), "{user:?}");
        };
        let named = |name: &str| User { name: name.into(), ..User::default() };
        check(named("bob\n"), "X-Remote-User");
        check(named("bob\u{7f}"), "X-Remote-User");
        check(named(" admin"), "X-Remote-User");
        check(User { uid: "1\0".into(), ..named("bob") }, "X-Remote-Uid");
        check(User { groups: vec!["a".into(), "untrusted\r\nx: y".into()], ..named("bob") }, "X-Remote-Group");
        let extra = vec![(Str::from("a b"), vec![Str::from("\u{1b}")])];
        check(User { extra, ..named("bob") }, "X-Remote-Extra-a%20b");
        assert_eq!(identify(&mut HeaderMap::new(), &named("j\u{fc}rgen"), true), Ok(()));
    }

    #[test]
    fn only_an_answer_with_a_place_sends_elsewhere() {
        let check = |code: u16, to: Option<&'static str>, expect: bool| {
            let mut answer = Response::new(Body::empty());
            *answer.status_mut() = StatusCode::from_u16(code).expect("a code");
            if let Some(to) = to {
                answer.headers_mut().insert(LOCATION, HeaderValue::from_static(to));
            }
            assert_eq!(sends_elsewhere(&answer), expect, "{code} {to:?}");
        };
        check(302, Some("https://elsewhere.example.com/"), true);
        check(307, Some("/here"), true);
        check(304, None, false);
        check(201, Some("/made"), false);
        check(302, Some(""), false);
    }
}
