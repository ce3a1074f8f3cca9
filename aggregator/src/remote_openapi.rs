//! Downloads the OpenAPI documents of remote servers. The last usable ones are kept while a server is down or sends
//! others that are not.

use std::{sync::Arc, time::Duration};

use apimachinery::config::{map, object, text, unmarshal};
use generic_server::{
    offload,
    openapi::{InvalidDocument, RemoteSpec},
};
use http::{HeaderValue, StatusCode};
use tokio::{sync::watch, time::timeout};

use crate::{
    backends::Backend,
    download::{Download, Failures, Get},
    problem::{Cause, Problem},
};

const GET: Get =
    Get { user: "system:aggregator", group: None, accept: Some("application/json"), timeout: Duration::from_secs(60) };
/// The time after which documents are requested again although the server's resources have not changed.
const INTERVAL: Duration = Duration::from_secs(60);

/// Keeps a server's documents up to date. `changes` signals that it has become available or has other resources.
pub(crate) async fn follow(backend: &Backend, changes: watch::Receiver<()>) {
    tokio::join!(Version::V2.follow(backend, changes.clone()), Version::V3.follow(backend, changes));
}

#[derive(Clone, Copy)]
enum Version {
    V2,
    V3,
}

impl Version {
    async fn follow(self, backend: &Backend, mut changes: watch::Receiver<()>) {
        let (mut etag, mut failures) = (None, Failures::default());
        while !matches!(timeout(failures.delay(INTERVAL), changes.changed()).await, Ok(Err(_))) {
            if backend.state.load().is_ok() {
                failures.note(backend, self.name(), self.refresh(backend, &mut etag).await);
                let before = backend.openapi_problems[self as usize].swap(failures.last.clone().map(Arc::new));
                if before.as_deref() != failures.last.as_ref() {
                    backend.recheck.notify_one();
                }
            }
        }
    }

    async fn refresh(self, backend: &Backend, etag: &mut Option<HeaderValue>) -> Result<(), Problem> {
        let download = match self {
            Version::V2 => GET.download(backend, "/openapi/v2", etag.as_ref()).await?,
            Version::V3 => download_v3(backend, etag.as_ref()).await?,
        };
        let (text, new_etag) = match download {
            Download::Unchanged => return Ok(()),
            Download::Changed(text, etag) => (Some(text), etag),
            Download::Missing(_) => (None, None),
        };
        // Both versions are updated in one task, so neither overwrites the other. Any update may convert a document.
        let spec = offload::once(usize::MAX, || self.with(&backend.openapi.load_full(), text.as_deref()));
        backend.openapi.store(Arc::new(spec.map_err(Problem::document)?));
        *etag = new_etag;
        Ok(())
    }

    fn with(self, spec: &RemoteSpec, text: Option<&[u8]>) -> Result<RemoteSpec, InvalidDocument> {
        match self {
            Version::V2 => spec.with_v2(text),
            Version::V3 => spec.with_v3(text),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Version::V2 => "OpenAPI v2",
            Version::V3 => "OpenAPI v3",
        }
    }
}

/// Downloads the v3 document that the server's index names for the group version.
async fn download_v3(backend: &Backend, etag: Option<&HeaderValue>) -> Result<Download, Problem> {
    let index = match GET.download(backend, "/openapi/v3", None).await? {
        Download::Changed(index, _) => index,
        refused => return Ok(refused),
    };
    let entry = object("handler3.OpenAPIV3DiscoveryGroupVersion", [text("serverRelativeURL")]);
    let shape = object("handler3.OpenAPIV3Discovery", [map("paths", entry)]);
    let index = offload::once(index.len(), || unmarshal(&shape, &index));
    let (index, _) = index.map_err(|error| Problem::document(error).context("/openapi/v3"))?;
    match index.str_at(&["paths", &format!("apis/{}/{}", backend.group, backend.version), "serverRelativeURL"]) {
        Some(path) if !path.starts_with('/') => Err(Problem::document(format!("/openapi/v3: {path:?} is not a path"))),
        Some(path) => match GET.download(backend, path, etag).await {
            // The document has changed since the index was read, or another replica has answered.
            Err(Problem { cause: Cause::Status(StatusCode::MOVED_PERMANENTLY), .. }) => {
                GET.download(backend, path.split_once('?').map_or(path, |(path, _)| path), etag).await
            }
            download => download,
        },
        None => Ok(Download::Missing(Problem::document("/openapi/v3 lacks the group version"))),
    }
}
