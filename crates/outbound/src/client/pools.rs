//! The connection pools of one client.

use std::{
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, Request, Response, header};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use hyper_util::{
    client::legacy::{Builder, Client, Error, ResponseFuture},
    rt::{TokioExecutor, TokioTimer},
};
use tokio::time::Instant;

use crate::{
    body::{OutboundBody, full},
    connector::{Connector, HTTP1, HTTP2},
    environment::Environment,
    forward_proxy::ProxyUrl,
    stream_limit::StreamLimit,
};

/// How long an idle connection is kept.
const IDLE: Duration = Duration::from_secs(90);
/// The streams on one HTTP/2 connection, unless the server allows fewer.
const MAX_STREAMS: usize = 100;
/// The bytes that a server may send ahead on one stream. The connection's window holds those of all its streams, so a
/// stalled reader blocks nobody else.
const STREAM_WINDOW: u32 = 1 << 20;
/// The maximum bytes and lines of a response's head.
const MAX_HEAD: (u32, usize) = (1 << 20, 1000);

type Pool = Client<Connector, OutboundBody>;
/// A pool, and the time of its last request.
type UsedPool = (Arc<Pool>, Instant);

/// A request extension that bypasses forward proxies.
#[derive(Clone)]
pub(crate) struct Direct;

pub(super) struct Pools {
    pub(super) connector: Connector,
    builder: Builder,
    /// HTTP/1.1 without forward proxies.
    direct: Pool,
    http1: Pool,
    /// Pools that offer HTTP/2, unless it is disabled. Each has one connection per server, and a reference per
    /// response in progress. A request beyond a server's stream limit would wait for a watch to end, so a full pool is
    /// followed by another.
    http2: Option<Mutex<Vec<UsedPool>>>,
    stream_limit: StreamLimit,
}

impl Pools {
    pub(super) fn new(connector: Connector, environment: &Environment) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE)
            .http1_max_buf_size(MAX_HEAD.0 as usize)
            .http1_max_headers(MAX_HEAD.1)
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            // Each frame that was under way when its request was cancelled can count as an error, and never expires.
            .http2_max_local_error_reset_streams(None)
            .http2_max_header_list_size(MAX_HEAD.0)
            .http2_initial_stream_window_size(STREAM_WINDOW)
            .http2_initial_connection_window_size(STREAM_WINDOW * (MAX_STREAMS as u32 + 1))
            .http2_keep_alive_interval(environment.ping_interval)
            .http2_keep_alive_timeout(environment.ping_timeout)
            .http2_keep_alive_while_idle(true);
        let direct: Pool = builder.build(Connector { proxies: Arc::default(), ..connector.clone() });
        let http1 = if connector.proxies.is_empty() { direct.clone() } else { builder.build(connector.clone()) };
        Pools {
            connector,
            builder,
            direct,
            http1,
            http2: environment.allows_http2.then(Mutex::default),
            stream_limit: StreamLimit::new(MAX_STREAMS),
        }
    }

    /// Sends a request over HTTP/1.1.
    pub(super) fn request(&self, mut request: Request<OutboundBody>) -> ResponseFuture {
        if is_direct(&request) {
            return self.direct.request(request);
        }
        // Without TLS there is no tunnel: the proxy reads each request.
        let is_plain = request.uri().scheme_str() == Some("http");
        let proxy = self.connector.proxies.select(request.uri()).filter(|_| is_plain);
        if let Some(credentials) = proxy.and_then(ProxyUrl::authorization) {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, credentials);
        }
        self.http1.request(request)
    }

    /// Sends a request over HTTP/2 if possible.
    pub(super) async fn send(&self, request: Request<OutboundBody>) -> Result<Response<ResponseBody>, Error> {
        let Some(pools) = self.http2.as_ref().filter(|_| suits_http2(&request)) else {
            return Ok(self.request(request).await?.map(|body| ResponseBody { body, _lease: None }));
        };
        if request.method() != Method::GET || !request.body().is_end_stream() {
            let (pool, _) = self.lease(pools);
            return Ok(pool.request(request).await?.map(|body| ResponseBody { body, _lease: Some(pool) }));
        }
        // A burst of watches can fill a pool before the server has announced its limit. Those beyond it start over.
        let (request, mut limit) = (request.map(|_| Bytes::new()), self.stream_limit.subscribe());
        loop {
            let (pool, streams) = self.lease(pools);
            let is_beyond = async { drop(limit.wait_for(|limit| *limit < streams).await) };
            let response = tokio::select! {
                biased;
                () = is_beyond => continue,
                response = pool.request(request.clone().map(full)) => response?,
            };
            return Ok(response.map(|body| ResponseBody { body, _lease: Some(pool) }));
        }
    }

    /// Returns the first pool with a free stream, and its streams with that one. Drops those that a burst has left idle.
    fn lease(&self, pools: &Mutex<Vec<(Arc<Pool>, Instant)>>) -> (Arc<Pool>, usize) {
        let limit = MAX_STREAMS.min(*self.stream_limit.borrow());
        let (mut pools, now) = (pools.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        pools.retain(|(pool, used)| Arc::strong_count(pool) > 1 || now.duration_since(*used) < IDLE);
        if let Some((pool, used)) = pools.iter_mut().find(|(pool, _)| Arc::strong_count(pool) <= limit) {
            *used = now;
            let streams = Arc::strong_count(pool);
            return (pool.clone(), streams);
        }
        let stream_limit = Some(self.stream_limit.clone());
        let pool =
            Arc::new(self.builder.build(Connector { alpn: &[HTTP2, HTTP1], stream_limit, ..self.connector.clone() }));
        pools.push((Arc::clone(&pool), now));
        (pool, 1)
    }
}

/// Returns whether a request bypasses forward proxies, as upstream's protocol upgrades do.
fn is_direct(request: &Request<OutboundBody>) -> bool {
    request.headers().contains_key(header::UPGRADE) || request.extensions().get::<Direct>().is_some()
}

/// Returns whether a request can be sent over HTTP/2, which needs TLS and takes the host from the URL.
fn suits_http2(request: &Request<OutboundBody>) -> bool {
    request.uri().scheme_str() == Some("https") && !is_direct(request) && !request.headers().contains_key(header::HOST)
}

/// The body of a response. It occupies one of its connection's streams until it is dropped.
pub struct ResponseBody {
    body: Incoming,
    _lease: Option<Arc<Pool>>,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_pools_are_dropped() {
        let pools = crate::client(crate::Trust::Anybody, None, None).expect("a client").pools();
        let http2 = pools.http2.as_ref().expect("enabled");
        let count_after_request = || {
            pools.lease(http2);
            http2.lock().expect("not poisoned").len()
        };
        let mut burst: Vec<_> = (0..4 * MAX_STREAMS).map(|_| pools.lease(http2)).collect();
        let watch = burst.pop();
        drop(burst);
        assert_eq!(count_after_request(), 4);
        tokio::time::advance(IDLE / 2).await;
        assert_eq!(count_after_request(), 4);
        tokio::time::advance(IDLE / 2).await;
        assert_eq!(count_after_request(), 2);
        drop(watch);
        assert_eq!(count_after_request(), 1);
    }
}
