//! Serves the subresources that are streams, or that another server answers.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use apimachinery::{
    meta::{GroupVersionKind, status::Status},
    object,
    request::{Verb, Verbs},
};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, future::BoxFuture, stream::BoxStream};
use http::{HeaderName, HeaderValue, StatusCode};
use outbound::{HttpsClient, Trust};
use registry::{
    Registry, Write,
    options::WriteOptions,
    resource::{Resource, Subresource, SubresourceKind},
};

use super::context::RequestContext;
use crate::{
    body::Body,
    endpoint::Endpoint,
    handlers::warned,
    proxy,
    request::Request,
    response::{self, Response},
    transport::Lifecycle,
};

type Call<T> = Box<dyn Fn(RequestContext) -> BoxFuture<'static, Result<T, Status>> + Send + Sync>;

/// The server that a proxied request goes to.
#[derive(Clone)]
#[must_use]
pub struct ProxyTarget {
    url: String,
    headers: Vec<(String, String)>,
    client: Option<HttpsClient>,
}

impl ProxyTarget {
    /// Names a server by an `http` or `https` URL without a query. The path below the subresource and the request's query
    /// are appended to it.
    pub fn new(url: impl Into<String>) -> Self {
        ProxyTarget { url: url.into(), headers: Vec::new(), client: None }
    }

    /// Sets a header, in place of any that the client sent. The client's credentials are never forwarded.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the client for an `https` URL, in place of one that trusts the system's CAs. Make it once, with
    /// [`https_client`](super::https_client), because it holds the connections.
    pub fn client(self, client: HttpsClient) -> Self {
        ProxyTarget { client: Some(client), ..self }
    }
}

/// The user's function of such a subresource.
pub(super) enum Connector {
    Stream { content_type: String, open: Call<BoxStream<'static, Result<Bytes, Status>>> },
    Proxy(Call<ProxyTarget>),
}

impl Connector {
    /// Describes the subresource of a row.
    pub(super) fn describe(&self, name: &str, row: &Resource) -> Subresource {
        let (kind, verbs, response_kind) = match self {
            Connector::Stream { .. } => (SubresourceKind::Other, Verbs::of(&[Verb::Get]), row.gvk().to_owned()),
            Connector::Proxy(_) => {
                let verbs = Verbs::of(&[Verb::Create, Verb::Delete, Verb::Get, Verb::Patch, Verb::Update]);
                let options = GroupVersionKind { kind: options_kind(row).into(), ..row.gvk().to_owned() };
                (SubresourceKind::Proxy, verbs, options)
            }
        };
        Subresource { name: name.into(), kind, response_kind, verbs, gate: None }
    }
}

/// Returns the kind of the document that admission sees for a proxied request.
fn options_kind(row: &Resource) -> String {
    format!("{}ProxyOptions", row.kind)
}

/// A streamed or proxied subresource in one version.
pub(super) struct ConnectEndpoint {
    row: Resource,
    registry: Arc<Registry>,
    connector: Arc<Connector>,
    /// The clients for `http` and for `https`, made on first use.
    clients: [OnceLock<Result<HttpsClient, Status>>; 2],
}

impl ConnectEndpoint {
    pub(super) fn new(row: Resource, registry: Arc<Registry>, connector: Arc<Connector>) -> Self {
        ConnectEndpoint { row, registry, connector, clients: Default::default() }
    }

    async fn admit(&self, request: &Request, warnings: &mut Vec<String>) -> Result<(), Status> {
        let (info, row) = (&request.info, &self.row);
        let mut write = Write {
            row,
            namespace: &info.namespace,
            subresource: &info.subresource,
            user: &request.user,
            audit: &request.audit,
            options: &WriteOptions::default(),
            warnings,
        };
        let mut options =
            object! { "apiVersion" => row.api_version(), "kind" => options_kind(row), "path" => &info.rest };
        self.registry.admit_connect(&mut write, &info.name, &mut options).await
    }

    async fn forward(
        &self,
        request: &mut Request,
        choose: &Call<ProxyTarget>,
        warnings: &mut Vec<String>,
    ) -> Result<Response, Status> {
        proxy::refuse_dry_run(request)?;
        let below = path_below(request)?.to_owned();
        self.admit(request, warnings).await?;
        let ProxyTarget { url, headers: own, client } = choose(RequestContext::of(request)).await?;
        let client = client.map_or_else(|| self.default_client(url.starts_with("http://")), Ok)?;
        let query = request.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let base = if below.is_empty() { &url } else { url.trim_end_matches('/') };
        let target = proxy::target_of(request, &format!("{base}{below}{query}"))?;
        let mut headers = proxy::headers_of(request);
        for (name, value) in own {
            let name = HeaderName::try_from(name).map_err(Status::internal_error)?;
            headers.insert(name, HeaderValue::from_bytes(value.as_bytes()).map_err(Status::internal_error)?);
        }
        let answer = proxy::forward(&client, request, target, headers).await;
        answer.map_err(|error| Status::service_unavailable(format!("error trying to reach service: {error}")))
    }

    fn default_client(&self, is_plain: bool) -> Result<HttpsClient, Status> {
        let make = || if is_plain { outbound::plain_client(None) } else { outbound::client(Trust::System, None, None) };
        self.clients[usize::from(!is_plain)].get_or_init(|| make().map_err(Status::internal_error)).clone()
    }
}

/// Returns the path below the subresource as it was sent, with its leading slash. It cannot leave the target's own path.
fn path_below(request: &Request) -> Result<&str, Status> {
    let (info, path) = (&request.info, request.uri.path());
    // `/apis/GROUP/VERSION/RESOURCE/NAME/SUBRESOURCE`, with two more segments for a namespace.
    let segments = if info.namespace.is_empty() { 6 } else { 8 };
    let (own, below) = path.split_at(path.match_indices('/').nth(segments).map_or(path.len(), |(at, _)| at));
    let is_routed_alike = !own.to_ascii_lowercase().contains("%2f") && info.verb != Verb::Watch;
    if !is_routed_alike || info.rest.split(['/', '\\']).any(|segment| segment == "..") {
        return Err(Status::bad_request("the path of a proxied request must stay below its subresource"));
    }
    Ok(below)
}

#[async_trait]
impl Endpoint for ConnectEndpoint {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        let response = match &*self.connector {
            Connector::Stream { content_type, open } => {
                let pieces = AssertUnwindSafe(open(RequestContext::of(&request)).await?).catch_unwind();
                let pieces = pieces.map(|piece| piece.unwrap_or_else(|_| Err(Status::internal_error("a panic"))));
                let server_ends = request.extensions.get::<Lifecycle>().map(Lifecycle::stream_end);
                let pieces = pieces.map(|piece| piece.map_err(|status| status.message)).take_until(async {
                    match server_ends {
                        Some(ends) => ends.await,
                        None => std::future::pending().await,
                    }
                });
                response::bytes(StatusCode::OK, content_type, Body::stream(pieces))
            }
            Connector::Proxy(choose) => {
                let mut warnings = Vec::new();
                let answer = self.forward(&mut request, choose, &mut warnings).await;
                warned(&request, answer, &warnings)?
            }
        };
        Ok(response::unrecorded(response))
    }

    fn is_long_running(&self) -> bool {
        true
    }
}
