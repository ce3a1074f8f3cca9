//! `/openapi/v3`, its documents, and `/openapi/v2`, for the whole chain.

mod documents;

use std::{
    future::ready,
    sync::Arc,
    time::{Duration, SystemTime},
};

use apimachinery::{Str, meta::Status};
use arc_swap::{ArcSwap, ArcSwapOption};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, HeaderValue, StatusCode, header};

use self::documents::{Documents, Shared};
use crate::{
    body::{Body, BodyError, Piece},
    endpoint::Endpoint,
    offload,
    openapi::{Described, members::Encoding, remote::Merged, row::Published},
    request::Request,
    response::Response,
    table::{Lookup, ResourceTable, confirm, loaded},
};

/// OpenAPI of a chain of servers.
pub struct OpenApi {
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    published: Published,
    described: Described,
    made: ArcSwapOption<Documents>,
    shared: Arc<Shared>,
    /// The aggregated servers' part of the last v2 document.
    merged: ArcSwapOption<Merged>,
}

impl OpenApi {
    /// Creates the endpoint for these servers' tables. `published` provides custom resource schemas; `described`
    /// specifies what the built-in documents describe.
    pub fn new(
        tables: Vec<Arc<ArcSwap<ResourceTable>>>,
        published: Published,
        described: impl Into<Described>,
    ) -> Arc<Self> {
        let described = described.into();
        let (made, shared) = (ArcSwapOption::empty(), Arc::new(Shared::new(described)));
        Arc::new(OpenApi { tables, published, described, made, shared, merged: ArcSwapOption::empty() })
    }

    /// Returns the documents for the current rows, reusing those whose rows are unchanged.
    async fn made(&self) -> Result<Arc<Documents>, Status> {
        let tables = loaded(&self.tables)?;
        let before = self.made.load_full();
        if let Some(made) = &before
            && made.are_of(&tables)
        {
            return Ok(made.clone());
        }
        let described = self.described;
        let build =
            move |_: &Shared, published: &Published| Documents::after(before.as_deref(), tables, published, described);
        let made = Arc::new(self.build(build).await?);
        self.made.store(Some(made.clone()));
        Ok(made)
    }

    /// Runs work on another thread. Building a document takes up to seconds, and a request runs in its connection's
    /// task, where it would hold up the connection's other requests even if the reactor were handed over.
    async fn build<T, F>(&self, work: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Shared, &Published) -> T + Send + 'static,
    {
        let (shared, published) = (self.shared.clone(), self.published.clone());
        tokio::task::spawn_blocking(move || work(&shared, &published)).await.map_err(Status::internal_error)
    }

    /// Returns what the aggregated servers add to the v2 document with this hash, reusing the last result if possible.
    fn merged(&self, made: &Documents, own: &str) -> Option<Arc<Merged>> {
        let reused = |new: Merged| self.merged.load_full().filter(|old| old.hash == new.hash).unwrap_or(Arc::new(new));
        let merged = Merged::new(&made.remote_specs(), own).map(reused);
        self.merged.store(merged.clone());
        merged
    }
}

fn response(status: StatusCode, media: Option<&'static str>, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    if let Some(media) = media {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media));
    }
    response
}

/// Returns a document's body. Pieces that are not kept are built one at a time, as the client reads.
fn body(request: &Request, pieces: Vec<Arc<Piece>>) -> Body {
    if !pieces.iter().any(|piece| piece.is_on_demand()) {
        return Body::pieces(pieces);
    }
    let length: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
    let user = request.user.name.clone();
    let texts = stream::iter(pieces).then(move |piece: Arc<Piece>| text_of(piece, user.clone()));
    Body::large(texts, Some(length), length)
}

async fn text_of(piece: Arc<Piece>, user: Str) -> Result<Bytes, BodyError> {
    // Even a short text may come from a large schema.
    let size = if piece.is_on_demand() { usize::MAX } else { 0 };
    offload::sized(&user, size, || piece.text()).await.map_err(|status| BodyError::from(status.message))
}

/// The media types of one OpenAPI version: the `application/` subtype that clients request, and the response content
/// type.
type Offer = [(&'static str, Encoding, &'static str); 3];

const JSON: &str = "application/json";

const V2: Offer = {
    const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
    [
        ("json", Encoding::Json, JSON),
        ("com.github.proto-openapi.spec.v2@v1.0+protobuf", Encoding::Protobuf, PROTOBUF),
        ("com.github.proto-openapi.spec.v2.v1.0+protobuf", Encoding::Protobuf, PROTOBUF),
    ]
};

const V3: Offer = {
    const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v3.v1.0+protobuf";
    [
        ("json", Encoding::Json, JSON),
        ("com.github.proto-openapi.spec.v3@v1.0+protobuf", Encoding::Protobuf, PROTOBUF),
        ("com.github.proto-openapi.spec.v3.v1.0+protobuf", Encoding::Protobuf, PROTOBUF),
    ]
};

/// Negotiates `Accept` like Go's OpenAPI handlers: best clauses first, each matched against the offer in order.
fn negotiate(headers: &HeaderMap, offer: &Offer) -> Option<(Encoding, &'static str)> {
    let accept = headers.get(header::ACCEPT).and_then(|v| v.to_str().ok()).filter(|a| !a.is_empty()).unwrap_or("*/*");
    let mut clauses: Vec<(f32, &str)> = accept
        .split(',')
        .map(|clause| {
            let mut parts = clause.split(';').map(str::trim);
            let media = parts.next().unwrap_or_default();
            let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok());
            (quality.unwrap_or(1.0), media)
        })
        .collect();
    clauses.sort_by(|a, b| b.0.total_cmp(&a.0)); // stable: the first listed wins ties
    clauses.into_iter().find_map(|(_, media)| {
        let (kind, sub) = media.split_once('/')?;
        let fits = |name: &str| (kind == "application" || kind == "*") && (sub == name || sub == "*");
        offer.iter().find(|(name, ..)| fits(name)).map(|(_, encoding, answered)| (*encoding, *answered))
    })
}

/// Returns the time a year from now in Go's format: `Sat, 27 Nov 2027 10:00:00 UTC`.
fn in_a_year() -> String {
    let then = SystemTime::now() + Duration::from_secs(365 * 24 * 60 * 60);
    httpdate::fmt_http_date(then).replace("GMT", "UTC")
}

fn empty(status: StatusCode) -> Response {
    response(status, None, Body::empty())
}

/// Returns whether the client already has the document with this hash.
fn has(request: &Request, hash: &str) -> bool {
    let known = request.headers.get(header::IF_NONE_MATCH).and_then(|v| v.to_str().ok());
    known.and_then(|known| known.strip_prefix('"')?.strip_suffix('"')) == Some(hash)
}

/// Sets the caching headers for a document with this hash.
fn hashed(mut out: Response, hash: &str, immutable: bool) -> Response {
    let etag = format!("\"{hash}\"");
    let headers = out.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("Accept"));
    if let Ok(etag) = HeaderValue::from_str(&etag) {
        headers.insert(header::ETAG, etag);
    }
    if immutable {
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("public, immutable"));
        if let Ok(expires) = HeaderValue::from_str(&in_a_year()) {
            headers.insert(header::EXPIRES, expires);
        }
    }
    out
}

#[async_trait]
impl Endpoint for OpenApi {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        self.answer(&request).await
    }

    fn listed(&self) -> Vec<String> {
        vec!["/openapi/v3/".to_owned()]
    }
}

impl OpenApi {
    async fn answer(&self, request: &Request) -> Result<Response, Status> {
        let mut made = self.made().await?;
        let name = match request.uri.path().strip_prefix("/openapi/").unwrap_or_default() {
            "v2" => return self.answer_v2(request, made).await,
            "v3" => return Ok(response(StatusCode::OK, Some("text/plain; charset=utf-8"), Body::full(made.index()))),
            path => path.strip_prefix("v3/").unwrap_or_default(),
        };
        if made.document(name).is_none()
            && let Some((group, version)) = name.strip_prefix("apis/").and_then(|rest| rest.split_once('/'))
        {
            if let Some(remote) = made.remote_document(name) {
                return answer_v3(request, &remote.hash, |encoding| ready(Ok(remote.pieces(encoding)))).await;
            }
            confirm(&self.tables, Lookup::Version(group, version)).await?;
            made = self.made().await?;
        }
        let Some(document) = made.document(name) else { return Ok(empty(StatusCode::NOT_FOUND)) };
        let hash = document.hash.clone();
        let pieces = |encoding| self.build(move |shared, published| document.pieces(encoding, shared, published));
        answer_v3(request, &hash, pieces).await
    }

    async fn answer_v2(&self, request: &Request, made: Arc<Documents>) -> Result<Response, Status> {
        let Some((encoding, media)) = negotiate(&request.headers, &V2) else {
            return Ok(empty(StatusCode::NOT_ACCEPTABLE));
        };
        let own = made.v2_hash(&self.published, self.described);
        let remote = self.merged(&made, own);
        let hash = remote.as_ref().map_or_else(|| own.into(), |remote| remote.hash.clone());
        if has(request, &hash) {
            return Ok(hashed(empty(StatusCode::NOT_MODIFIED), &hash, false));
        }
        let pieces = self.build(move |shared, published| made.v2(encoding, shared, published, remote.as_deref()));
        Ok(hashed(response(StatusCode::OK, Some(media), body(request, pieces.await?)), &hash, false))
    }
}

/// Responds with the v3 document that has this hash, and that `pieces` encodes.
async fn answer_v3<F>(request: &Request, hash: &str, pieces: impl FnOnce(Encoding) -> F) -> Result<Response, Status>
where
    F: Future<Output = Result<Vec<Arc<Piece>>, Status>>,
{
    let Some((encoding, media)) = negotiate(&request.headers, &V3) else {
        return Ok(empty(StatusCode::NOT_ACCEPTABLE));
    };
    let asked = request.query.get("hash");
    if asked.is_some_and(|asked| asked != hash) {
        let mut out = response(StatusCode::MOVED_PERMANENTLY, Some(JSON), Body::empty());
        if let Ok(to) = HeaderValue::from_bytes(format!("{}?hash={hash}", request.uri.path()).as_bytes()) {
            out.headers_mut().insert(header::LOCATION, to);
        }
        return Ok(out);
    }
    if has(request, hash) {
        return Ok(hashed(empty(StatusCode::NOT_MODIFIED), hash, asked.is_some()));
    }
    let body = body(request, pieces(encoding).await?);
    Ok(hashed(response(StatusCode::OK, Some(media), body), hash, asked.is_some()))
}

#[cfg(test)]
mod tests;
