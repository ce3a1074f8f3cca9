//! The requests that a control plane sends to its own server, as its administrator.

use std::sync::{Arc, Weak};

use admission::RestMapper;
use apimachinery::{
    Value,
    codec::json,
    meta::{GroupVersionKind, names},
    object,
};
use auth::User;
use bytes::Bytes;
use generic_server::pipeline::Pipeline;
use http::{Method, Request, header::CONTENT_TYPE};
use http_body_util::BodyExt as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const JSON: &str = "application/json";
pub(super) const STOPPED: &str = "the server has stopped";

/// A client without a connection, to be used on the server's runtime. Its errors are the messages of `Status`es.
#[derive(Clone)]
pub(super) struct Client {
    /// Weak, so that the server's thread frees the server.
    pub(super) pipeline: Weak<Pipeline>,
    pub(super) kinds: RestMapper,
}

impl Client {
    pub(super) async fn get(&self, path: &str) -> Result<Value, String> {
        self.send(Method::GET, path, JSON, Bytes::new()).await
    }

    /// Applies an object, after creating its namespace if that is missing. Returns its path, and what is stored.
    pub(super) async fn apply(&self, object: &Value) -> Result<(String, Value), String> {
        let text = |keys: &[&str]| object.str_at(keys).unwrap_or_default();
        let (api_version, kind) = (text(&["apiVersion"]), text(&["kind"]));
        let gvk = GroupVersionKind::from_api_version(api_version, kind);
        let entry = self.kinds.find_kind(gvk.as_ref()).await.map_err(|status| status.message)?;
        let entry = entry.ok_or_else(|| format!("the server has no kind {kind:?} in the version {api_version:?}"))?;
        let mut path = format!("/{}/{api_version}", if entry.row.group.is_empty() { "api" } else { "apis" });
        let name = segment("metadata.name", text(&["metadata", "name"]))?;
        if entry.row.namespaced {
            let namespace = Some(text(&["metadata", "namespace"])).filter(|name| !name.is_empty());
            let namespace = self.ensure("/api/v1/namespaces", namespace.unwrap_or("default")).await?;
            path = format!("{path}/namespaces/{namespace}");
        }
        let path = format!("{path}/{}/{name}", entry.row.plural);
        let apply = format!("{path}?fieldManager=control-plane&force=true");
        let stored = self.send(Method::PATCH, &apply, "application/apply-patch+yaml", json::encode(object).into());
        let stored = stored.await?;
        Ok((path, stored))
    }

    /// Requests a token of a service account, after creating the account and its namespace if they are missing.
    pub(super) async fn token(&self, namespace: &str, name: &str, seconds: i64) -> Result<String, String> {
        let namespace = self.ensure("/api/v1/namespaces", namespace).await?;
        let accounts = format!("/api/v1/namespaces/{namespace}/serviceaccounts");
        let name = self.ensure(&accounts, name).await?;
        let request = object! { "spec" => object! { "expirationSeconds" => seconds } };
        let issued = self.post(&format!("{accounts}/{name}/token"), &request).await?;
        issued.str_at(&["status", "token"]).map(str::to_owned).ok_or_else(|| "the server issued no token".to_owned())
    }

    /// Creates an object that has only a name, unless it exists. Returns the name as a segment of a path.
    async fn ensure(&self, collection: &str, name: &str) -> Result<String, String> {
        let segment = segment("name", name)?;
        let path = format!("{collection}/{segment}");
        if self.get(&path).await.is_err()
            && let Err(error) = self.post(collection, &object! { "metadata" => object! { "name" => name } }).await
        {
            // A controller or another call may have created it meanwhile.
            self.get(&path).await.map_err(|_| error)?;
        }
        Ok(segment)
    }

    async fn post(&self, path: &str, object: &Value) -> Result<Value, String> {
        self.send(Method::POST, path, JSON, json::encode(object).into()).await
    }

    async fn send(&self, method: Method, path: &str, content_type: &str, body: Bytes) -> Result<Value, String> {
        let request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, content_type);
        let request = request.body(body).map_err(|error| error.to_string())?;
        let pipeline = self.pipeline.upgrade().ok_or(STOPPED)?;
        let (head, body) = pipeline.handle_as(Arc::new(User::loopback()), request).await.into_parts();
        let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
        match json::decode(&body) {
            Ok(object) if head.status.is_success() => Ok(object),
            Ok(status) => Err(status.str_at(&["message"]).unwrap_or_default().to_owned()),
            Err(_) => Err(head.status.to_string()),
        }
    }
}

/// Encodes a name as one segment of a path.
fn segment(field: &str, name: &str) -> Result<String, String> {
    match names::path_segment_name(name).first() {
        Some(problem) => Err(format!("{field}: {problem}")),
        None if name.is_empty() => Err(format!("{field}: must not be empty")),
        None => Ok(utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()),
    }
}
