//! Reads CustomResourceDefinitions from files, and installs them.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Value,
    codec::{json, text, yaml},
    config::Untyped,
    meta::names,
};
use auth::{
    User,
    reload::{Content as _, Directory},
};
use bytes::Bytes;
use generic_server::pipeline::Pipeline;
use http::{Method, Request, header::CONTENT_TYPE};
use http_body_util::BodyExt as _;
use registry::printer::{condition, holds};

use super::ControlPlaneError;

const KIND: &str = "CustomResourceDefinition";
/// How long a CRD may take to be established. On the embedded store, it is when its write returns.
const ESTABLISHED_WITHIN: Duration = Duration::from_secs(60);

/// CRDs, each with its file.
pub(super) struct Manifests(Vec<(PathBuf, Value)>);

fn failed(path: &Path, reason: impl ToString) -> ControlPlaneError {
    ControlPlaneError::Crd { path: path.to_owned(), reason: reason.to_string() }
}

impl Manifests {
    /// Reads files and directories. Each must hold a CRD, so that a wrong path does not go unnoticed.
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, ControlPlaneError> {
        let mut found = Manifests(Vec::new());
        for path in paths {
            let before = found.0.len();
            if path.is_dir() {
                let directory = Directory::read(path).map_err(|error| failed(path, error))?;
                directory.files().try_for_each(|(file, content)| found.add(file, content))?;
            } else {
                found.add(path, &std::fs::read(path).map_err(|error| failed(path, crate::plain_io_error(&error)))?)?;
            }
            if found.0.len() == before {
                return Err(failed(path, format!("no {KIND} found")));
            }
        }
        Ok(found)
    }

    fn add(&mut self, file: &Path, content: &[u8]) -> Result<(), ControlPlaneError> {
        let (text, malformed) = text::decode(content);
        malformed.iter().for_each(|warning| tracing::warn!("{}: {warning}", file.display()));
        for (offset, document) in yaml::documents(&text).map_err(|error| failed(file, error))? {
            let parsed = Untyped::parse(document.as_bytes());
            let parsed =
                parsed.map_err(|error| failed(file, format!("the document at line {}: {error}", offset + 1)))?;
            let parsed = parsed.after_lines(offset);
            crate::files::warn(file, parsed.warnings());
            let items =
                parsed.document.get("items").and_then(Value::as_array).filter(|_| parsed.kind.ends_with("List"));
            let objects = items.unwrap_or(std::slice::from_ref(&parsed.document));
            let crds = objects.iter().filter(|object| object.str_at(&["kind"]) == Some(KIND));
            self.0.extend(crds.map(|crd| (file.to_owned(), crd.clone())));
        }
        Ok(())
    }

    /// Applies the CRDs, since a snapshot may have them already, and waits until they are served.
    pub(super) async fn install(&self, pipeline: &Arc<Pipeline>) -> Result<(), ControlPlaneError> {
        for (file, crd) in &self.0 {
            let name = crd.str_at(&["metadata", "name"]).unwrap_or_default();
            let installed = tokio::time::timeout(ESTABLISHED_WITHIN, install(pipeline, name, crd.clone())).await;
            let installed = installed.unwrap_or_else(|_| Err("it was not established in time".to_owned()));
            installed.map_err(|reason| failed(file, format!("cannot install the CRD {name:?}: {reason}")))?;
        }
        Ok(())
    }
}

async fn install(pipeline: &Arc<Pipeline>, name: &str, mut crd: Value) -> Result<(), String> {
    if let Some(problem) = names::dns1123_subdomain(name).first() {
        return Err(format!("metadata.name: {problem}"));
    }
    // What `kubectl get -o yaml` adds belongs to another server.
    for field in ["uid", "resourceVersion", "managedFields"] {
        crd.remove_at(&["metadata", field]);
    }
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}");
    let apply = format!("{path}?fieldManager=control-plane&force=true");
    let mut stored = send(pipeline, Method::PATCH, &apply, json::encode(&crd).into()).await?;
    while !holds(&stored, "Established") {
        if let Some(names) =
            condition(&stored, "NamesAccepted").filter(|names| names.str_at(&["status"]) == Some("False"))
        {
            return Err(names.str_at(&["message"]).unwrap_or_default().to_owned());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
        stored = send(pipeline, Method::GET, &path, Bytes::new()).await?;
    }
    Ok(())
}

/// Returns the response's object, or the message of its Status.
async fn send(pipeline: &Arc<Pipeline>, method: Method, path: &str, body: Bytes) -> Result<Value, String> {
    let request = Request::builder().method(method).uri(path).header(CONTENT_TYPE, "application/apply-patch+yaml");
    let request = request.body(body).map_err(|error| error.to_string())?;
    let (head, body) = pipeline.clone().handle_as(Arc::new(User::loopback()), request).await.into_parts();
    let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
    match json::decode(&body) {
        Ok(object) if head.status.is_success() => Ok(object),
        Ok(status) => Err(status.str_at(&["message"]).unwrap_or_default().to_owned()),
        Err(_) => Err(head.status.to_string()),
    }
}
