//! The connection pools of one client.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, Uri, Version, header, uri::Authority};
use http_body::Body as _;
use hyper_util::client::legacy::{Client, ResponseFuture};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    ResponseBody, SendError,
    channel::{Channel, Closed, IDLE, http1_builder},
};
use crate::{
    body::{OutboundBody, full},
    connector::Connector,
    environment::Environment,
    failure::find,
    forward_proxy::ProxyUrl,
};

/// The streams that a server is assumed to allow on a connection (RFC 9113, section 6.5.2).
const ASSUMED_STREAMS: usize = 100;
/// The time for which a 503 does not replace HTTP/1.1 connections, so that an overloaded server gets few handshakes.
const MIN_LIFETIME: Duration = Duration::from_secs(1);

type Pool = Client<Connector, OutboundBody>;

/// A request extension that bypasses forward proxies.
#[derive(Clone)]
pub(crate) struct Direct;

pub(super) struct Pools {
    pub(super) connector: Connector,
    environment: Environment,
    /// HTTP/1.1 without forward proxies.
    direct: Pool,
    http1: Pool,
    /// Like `direct`, with a new connection for each request, as upstream.
    upgrades: Pool,
    channels: Mutex<Channels>,
}

/// Each server's channels, with the time of their last request. A channel has a reference per response in progress. A
/// request beyond a server's stream limit would wait for a watch to end, so a full channel is followed by another.
struct Channels {
    by_server: HashMap<Authority, Vec<(Arc<Channel>, Instant)>>,
    swept: Instant,
}

impl Pools {
    pub(super) fn new(connector: Connector, environment: &Environment) -> Self {
        let mut builder = http1_builder();
        let unproxied = Connector { proxies: Arc::default(), ..connector.clone() };
        let direct: Pool = builder.build(unproxied.clone());
        let http1 = if connector.proxies.is_empty() { direct.clone() } else { builder.build(connector.clone()) };
        let upgrades = builder.pool_max_idle_per_host(0).build(unproxied);
        let channels = Mutex::new(Channels { by_server: HashMap::new(), swept: Instant::now() });
        Pools { connector, environment: environment.clone(), direct, http1, upgrades, channels }
    }

    /// Sends a request over HTTP/1.1.
    pub(super) fn request(&self, mut request: Request<OutboundBody>) -> ResponseFuture {
        if request.headers().contains_key(header::UPGRADE) {
            return self.upgrades.request(request);
        }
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
    pub(super) async fn send(&self, request: Request<OutboundBody>) -> Result<Response<ResponseBody>, SendError> {
        let uri = request.uri().clone();
        let Some(server) = uri.authority().filter(|_| suits_http2(&request)) else {
            return match self.request(request).await {
                Ok(response) => Ok(ResponseBody::of(response, None)),
                Err(error) => Err(SendError { error, tls: None, uri: uri.into() }),
            };
        };
        let (mut channel, mut streams) = self.lease(server);
        if channel.state.allows(streams) || request.method() != Method::GET || !request.body().is_end_stream() {
            return self.send_on(channel, &uri, request).await;
        }
        // A burst of watches can fill a channel before the server has announced its limit. Those beyond it start over.
        let request = request.map(|_| Bytes::new());
        loop {
            let mut limit = channel.state.streams.subscribe();
            let is_beyond = async move { drop(limit.wait_for(|limit| *limit < streams).await) };
            tokio::select! {
                biased;
                () = is_beyond => {}
                outcome = self.send_on(channel, &uri, request.clone().map(full)) => return outcome,
            }
            (channel, streams) = self.lease(server);
        }
    }

    async fn send_on(
        &self,
        channel: Arc<Channel>,
        uri: &Uri,
        request: Request<OutboundBody>,
    ) -> Result<Response<ResponseBody>, SendError> {
        let sending = channel.client(&self.connector, &self.environment, uri).await.request(request);
        match sending.await {
            Ok(response) => {
                // Any of the pooled connections may lead to a retired pod, while a health check gets another.
                if response.status() == StatusCode::SERVICE_UNAVAILABLE
                    && response.version() != Version::HTTP_2
                    && channel.created.elapsed() >= MIN_LIFETIME
                {
                    channel.state.close();
                }
                Ok(ResponseBody::of(response, Some(channel)))
            }
            Err(error) => {
                if find::<Closed>(&error).is_some() {
                    channel.state.close();
                }
                let tls = channel.state.tls_error.get().cloned().map(Box::new);
                Err(SendError { error, tls, uri: uri.clone().into() })
            }
        }
    }

    /// Returns the first channel with a free stream, and its streams with that one.
    fn lease(&self, server: &Authority) -> (Arc<Channel>, usize) {
        let (mut all, now) = (self.channels.lock(), Instant::now());
        let is_usable = |(channel, used): &(Arc<Channel>, Instant)| !channel.state.is_closed() && now - *used < IDLE;
        if now - all.swept >= IDLE {
            all.by_server.retain(|_, channels| channels.iter().any(is_usable));
            all.swept = now;
        }
        let channels = all.by_server.entry(server.clone()).or_default();
        let limit = |channel: &Channel| *channel.state.streams.borrow();
        let likely = channels.first().map_or(ASSUMED_STREAMS, |(channel, _)| limit(channel));
        channels.retain(is_usable);
        if let Some((channel, used)) = channels.iter_mut().find(|(it, _)| Arc::strong_count(it) <= limit(it)) {
            *used = now;
            let streams = Arc::strong_count(channel);
            return (channel.clone(), streams);
        }
        let channel = Arc::new(Channel::new(likely));
        channels.push((channel.clone(), now));
        (channel, 1)
    }

    /// Gives later requests to a server new connections. Those in progress finish on the old ones.
    pub(super) fn reconnect(&self, server: &Authority) {
        self.channels.lock().by_server.remove(server);
        self.connector.spares.close(server);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_channels_are_dropped() {
        let pools = crate::client(crate::Trust::Anybody, None, None).expect("a client").pools();
        let [busy, other] = ["busy", "other"].map(Authority::from_static);
        let count_after_request = || {
            pools.lease(&busy);
            pools.channels.lock().by_server.values().map(Vec::len).sum::<usize>()
        };
        pools.lease(&other);
        drop((0..4 * ASSUMED_STREAMS).map(|_| pools.lease(&busy)).collect::<Vec<_>>());
        tokio::time::advance(IDLE / 2).await;
        assert_eq!(count_after_request(), 5);
        tokio::time::advance(IDLE / 2).await;
        assert_eq!(count_after_request(), 1);
    }
}
