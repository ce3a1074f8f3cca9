//! `s3://`: a prefix in a bucket of S3 or of a compatible server.

use std::{
    io::Read,
    ops::Range,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::Uri;
use object_store::{
    Error, ObjectStore as _, ObjectStoreExt as _, PutPayload, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder},
    path::Path,
};
use outbound::Trust;
use tokio::runtime::{Builder, Runtime};

use super::{
    Destination, PART,
    credentials::{Credentials, variable},
    transport::Transport,
};

pub(super) struct Bucket {
    store: AmazonS3,
    prefix: Path,
    /// Runs requests on their callers' threads. It starts late, because asynchronous code may not drop it.
    runtime: OnceLock<std::io::Result<Runtime>>,
}

impl Bucket {
    pub(super) fn new(bucket: &str, prefix: &str) -> Result<Self> {
        let prefix = Path::parse(prefix).map_err(|_| anyhow!("the prefix has an empty or invalid part"))?;
        Credentials::find()?;
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        ensure!(region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)), "AWS_REGION is invalid");
        let endpoint = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
        // These retries cover a connection that was closed while it was idle. The callers outlast an outage.
        let retry = RetryConfig { max_retries: 2, retry_timeout: Duration::from_secs(5), ..RetryConfig::default() };
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(region)
            .with_credentials(Arc::new(Credentials))
            .with_http_connector(transport(endpoint.as_deref())?)
            .with_retry(retry);
        let builder = match endpoint {
            Some(endpoint) => builder.with_endpoint(endpoint),
            // AWS's certificate does not cover a name with further dots.
            None => builder.with_virtual_hosted_style_request(!bucket.contains('.')),
        };
        Ok(Bucket { store: builder.build().map_err(described)?, prefix, runtime: OnceLock::new() })
    }

    fn runtime(&self) -> Result<&Runtime> {
        let runtime = self.runtime.get_or_init(|| Builder::new_current_thread().enable_all().build());
        runtime.as_ref().map_err(|error| anyhow!("cannot start a runtime: {error}"))
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }
}

fn transport(endpoint: Option<&str>) -> Result<Transport> {
    outbound::read_environment();
    if let Some(endpoint) = endpoint {
        let is_valid = |url: &Uri| {
            let (host, authority) = (url.host().unwrap_or_default(), url.authority().map(|it| it.as_str()));
            let has_address = !host.is_empty() && (url.port().is_some() || authority == Some(host));
            has_address && matches!(url.scheme_str(), Some("http" | "https")) && !endpoint.contains(['@', '?', '#'])
        };
        let url = endpoint.parse().ok().filter(is_valid).context("AWS_ENDPOINT_URL must be http[s]://HOST[:PORT]")?;
        if url.scheme_str() == Some("http") {
            return Ok(Transport(outbound::plain_client(None)?));
        }
    }
    let bundle = variable("AWS_CA_BUNDLE").map(std::fs::read).transpose().context("AWS_CA_BUNDLE")?;
    let trust = bundle.as_deref().map_or(Trust::System, Trust::Bundle);
    outbound::client(trust, None, None).map(Transport).context("AWS_CA_BUNDLE")
}

/// Keeps the first cause. Each of the others repeats it, with the whole URL.
fn described(error: Error) -> anyhow::Error {
    anyhow!("S3: {}", anyhow::Error::from(error).root_cause())
}

impl Destination for Bucket {
    fn put(&self, name: &str, content: &mut dyn Read, size: u64) -> Result<()> {
        let (runtime, path) = (self.runtime()?, self.path(name));
        let mut part = |start: u64| {
            let mut bytes = vec![0; (size - start).min(PART) as usize];
            content.read_exact(&mut bytes).map(|()| PutPayload::from(bytes))
        };
        if size <= PART {
            return runtime.block_on(self.store.put(&path, part(0)?)).map(drop).map_err(described);
        }
        let mut upload = runtime.block_on(self.store.put_multipart(&path)).map_err(described)?;
        let mut starts = (0..size).step_by(PART as usize);
        let sent = starts.try_for_each(|start| runtime.block_on(upload.put_part(part(start)?)).map_err(described));
        let done = sent.and_then(|()| runtime.block_on(upload.complete()).map(drop).map_err(described));
        done.inspect_err(|_| drop(runtime.block_on(upload.abort())))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>> {
        match self.runtime()?.block_on(self.store.get_range(&self.path(name), range)) {
            Err(Error::NotFound { .. }) => Ok(None),
            read => read.map(Some).map_err(described),
        }
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<()> {
        let mut objects = self.store.list(Some(&self.path(directory)));
        while let Some(object) = self.runtime()?.block_on(objects.next()).transpose().map_err(described)? {
            if let Some(name) = object.location.as_ref().strip_prefix(self.prefix.as_ref()) {
                visit(name.trim_start_matches('/'), object.size);
            }
        }
        Ok(())
    }

    fn delete(&self, names: Vec<String>) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut results = self.store.delete_stream(stream::iter(paths).boxed());
        while self.runtime()?.block_on(results.next()).transpose().map_err(described)?.is_some() {}
        Ok(())
    }
}
