//! `/statusz`: the server's start time and version information.

use std::{sync::Arc, time::SystemTime};

use apimachinery::{
    Value,
    meta::{TimeForm, Timestamp, status::Status},
    object,
};
use async_trait::async_trait;
use registry::features::{Minor, Versions};

use super::{heading, page};
use crate::{endpoint::Endpoint, pages::Index, request::Request, response::Response};

/// Paths that serve the API and say nothing about the state of the server.
const API_PATHS: [&str; 5] = ["/.well-known", "/api", "/apis", "/openapi", "/openid"];

/// The `/statusz` page.
pub(crate) struct Statusz {
    started: SystemTime,
    /// The version without the leading `v`.
    version: &'static str,
    emulated: Minor,
    index: Arc<Index>,
}

impl Statusz {
    /// Creates the page for a server starting now. `version` looks like `v1.36.2`; `index` provides the paths.
    pub(crate) fn new(version: &'static str, versions: Versions, index: Arc<Index>) -> Self {
        let emulated = Minor(versions.emulated);
        Statusz { started: SystemTime::now(), version: version.trim_start_matches('v'), emulated, index }
    }

    fn uptime(&self) -> u64 {
        self.started.elapsed().map_or(0, |time| time.as_secs())
    }

    /// Returns the first segments of the paths that are useful for debugging.
    fn paths(&self) -> Vec<String> {
        let mut paths: Vec<String> =
            self.index.paths().iter().filter_map(|path| Some(format!("/{}", path.split('/').nth(1)?))).collect();
        paths.retain(|path| !API_PATHS.contains(&path.as_str()));
        paths.dedup();
        paths
    }

    fn text(&self) -> String {
        let up = self.uptime();
        format!(
            "{}Started: {}\nUp: {} hr {:02} min {:02} sec\nGo version: {}\nBinary version: {}\nEmulation version: {}\n\
             Paths: {}\n",
            heading("statusz"),
            httpdate::fmt_http_date(self.started),
            up / 3600,
            up / 60 % 60,
            up % 60,
            concat!("rust ", env!("CARGO_PKG_RUST_VERSION")),
            self.version,
            self.emulated,
            self.paths().join(" "),
        )
    }

    fn document(&self) -> Value {
        let since = self.started.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |time| time.as_secs());
        object! {
            "startTime" => Timestamp::new(since.cast_signed(), 0).text(TimeForm::Seconds),
            "uptimeSeconds" => self.uptime().cast_signed(),
            "goVersion" => concat!("rust ", env!("CARGO_PKG_RUST_VERSION")),
            "binaryVersion" => self.version,
            "emulationVersion" => self.emulated.to_string(),
            "paths" => self.paths(),
        }
    }
}

#[async_trait]
impl Endpoint for Statusz {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        page(&request, "Statusz", || self.text(), || self.document())
    }
}
