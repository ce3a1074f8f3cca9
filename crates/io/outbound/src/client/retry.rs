//! Sends a request until it has a response, or until the retry policy gives up.

use std::time::Duration;

use http::{Request, Response, Uri, request::Parts, uri::Authority};
use http_body::Body as _;
use tokio::time::sleep;

use super::{
    HttpsClient, ResponseBody, SendError,
    attempt::{Failed, attempt},
    policy::{Action, Failure, RequestKind, RetryPolicy},
    replay::Replay,
};
use crate::{balancer::Balancer, metrics};

/// The time that an endpoint has to accept a connection, as long as there is another to try.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);

impl HttpsClient {
    #[boxed::future]
    pub(super) async fn send_with_retries(
        &self,
        mut head: Parts,
        mut replay: Replay,
        balancer: Option<&Balancer>,
        timeout: Duration,
    ) -> Result<Response<ResponseBody>, SendError> {
        let (mut policy, mut unreachable) = (RetryPolicy::default(), Vec::<Authority>::new());
        let mut slow = Vec::<Authority>::new();
        let mut body = replay.rewind().expect("nothing was read");
        let kind = if head.method.is_safe() && body.is_end_stream() { RequestKind::Read } else { RequestKind::Write };
        loop {
            let endpoint = balancer.zip(head.uri.authority());
            let pending = endpoint.and_then(|(balancer, address)| balancer.begin(address, timeout));
            let endpoints = balancer.map_or(1, Balancer::len);
            let (pools, request) = (self.pools(), Request::from_parts(head.clone(), body));
            let is_connected = |address: &Authority| pools.connector.spares.has(address);
            let call_off = |waited| {
                if slow.iter().any(is_connected) {
                    Some(Failure::Overtaken)
                } else if waited >= FAILOVER_TIMEOUT && policy.may_fail_over(endpoints) {
                    Some(Failure::SlowDial)
                } else {
                    None
                }
            };
            let Failed(failure, error) = match attempt(|request| pools.send(request), request, &replay, call_off).await
            {
                Ok(response) => {
                    replay.forget();
                    return Ok(response.map(|body| body.holding(replay, pending)));
                }
                Err(failed) => failed,
            };
            if let Some(pending) = pending {
                pending.end(failure.outcome());
            }

            let rewound = replay.rewind();
            let mut next = None;
            match policy.decide(failure, if rewound.is_some() { kind } else { RequestKind::Spent }, endpoints) {
                Action::Fail => return Err(error.expect("an attempt is called off only if another can follow")),
                Action::Resend(Duration::ZERO) => {}
                Action::Resend(pause) => sleep(pause).await,
                Action::FailOver => {
                    unreachable.extend(head.uri.authority().cloned());
                    if failure == Failure::SlowDial {
                        slow.extend(head.uri.authority().cloned());
                    }
                }
                Action::FailBack => next = Some(slow.remove(slow.iter().position(is_connected).unwrap_or(0))),
            }
            metrics::resent(failure.label());
            body = rewound.expect("a spent request fails");
            if let Some(next) = next.or_else(|| balancer?.pick_except(&unreachable).ok()) {
                retarget(&mut head, next);
            }
        }
    }
}

/// Points a request at another endpoint.
fn retarget(head: &mut Parts, address: Authority) {
    if let Some(host) = head.headers.get_mut("x-forwarded-host")
        && head.uri.authority().is_some_and(|before| host == before.as_str())
        && let Ok(value) = address.as_str().parse()
    {
        *host = value;
    }
    let mut parts = head.uri.clone().into_parts();
    parts.authority = Some(address);
    if let Ok(uri) = Uri::from_parts(parts) {
        head.uri = uri;
    }
}
