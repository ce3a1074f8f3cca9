//! `s3://`: a prefix in a bucket of S3 or of a compatible server.

use std::{
    io::Read,
    net::Ipv4Addr,
    ops::Range,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{StatusCode, Uri};
use object_store::{
    Error, MultipartUpload, ObjectStore as _, ObjectStoreExt as _, PutPayload, RetryConfig, RetryError,
    aws::{AmazonS3, AmazonS3Builder, Checksum},
    path::Path,
};
use outbound::{HttpsClient, Trust};
use tokio::runtime::{Builder, Runtime};

use super::{
    Destination, PART,
    credentials::{Credentials, variable},
    transport::Transport,
};

/// The variable that puts the bucket's name into the host or the path. Its values are those of the AWS CLI's
/// `addressing_style`.
const STYLE: &str = "AWS_S3_ADDRESSING_STYLE";

pub(super) struct Bucket {
    store: AmazonS3,
    /// The same, with a checksum on each upload. A bucket with Object Lock requires that, and some servers reject it.
    with_checksums: AmazonS3,
    needs_checksums: AtomicBool,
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
            .with_http_connector(Transport { client: client(endpoint.as_deref())?, depth: prefix.parts().count() })
            // Not every server has it.
            .with_disable_bulk_delete(true)
            .with_retry(retry);
        let is_virtual = match variable(STYLE).as_deref() {
            Some("virtual") => true,
            Some("path") => false,
            // AWS's certificate does not cover a name with further dots.
            Some("auto") | None => endpoint.is_none() && !bucket.contains('.'),
            Some(_) => bail!("{STYLE} must be auto, path or virtual"),
        };
        let builder = builder.with_virtual_hosted_style_request(is_virtual);
        let builder = match endpoint {
            Some(endpoint) if is_virtual => builder.with_endpoint(virtual_host(&endpoint, bucket)?),
            Some(endpoint) => builder.with_endpoint(endpoint),
            None => builder,
        };
        Ok(Bucket {
            store: builder.clone().build().map_err(described)?,
            with_checksums: builder.with_checksum_algorithm(Checksum::SHA256).build().map_err(described)?,
            needs_checksums: AtomicBool::new(false),
            prefix,
            runtime: OnceLock::new(),
        })
    }

    fn runtime(&self) -> Result<&Runtime> {
        let runtime = self.runtime.get_or_init(|| Builder::new_current_thread().enable_all().build());
        runtime.as_ref().map_err(|error| anyhow!("cannot start a runtime: {error}"))
    }

    /// Sends the first bytes of an object. If the bucket calls that a bad request, it tries checksums, and keeps to
    /// them if they help.
    fn begin_upload<T>(&self, send: impl Fn(&AmazonS3) -> Result<T, Error>) -> Result<T> {
        if self.needs_checksums.load(Relaxed) {
            return send(&self.with_checksums).map_err(described);
        }
        let refusal = match send(&self.store) {
            Err(error) if status(&error) == Some(StatusCode::BAD_REQUEST) => described(error),
            sent => return sent.map_err(described),
        };
        let sent =
            send(&self.with_checksums).map_err(|error| anyhow!("{refusal}; with a checksum: {}", described(error)))?;
        self.needs_checksums.store(true, Relaxed);
        Ok(sent)
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }
}

fn client(endpoint: Option<&str>) -> Result<HttpsClient> {
    outbound::read_environment();
    if let Some(endpoint) = endpoint {
        let is_valid = |url: &Uri| {
            let (host, authority) = (url.host().unwrap_or_default(), url.authority().map(|it| it.as_str()));
            let has_address = !host.is_empty() && (url.port().is_some() || authority == Some(host));
            has_address && matches!(url.scheme_str(), Some("http" | "https")) && !endpoint.contains(['@', '?', '#'])
        };
        let url = endpoint.parse().ok().filter(is_valid).context("AWS_ENDPOINT_URL must be http[s]://HOST[:PORT]")?;
        if url.scheme_str() == Some("http") {
            return Ok(outbound::plain_client(None)?);
        }
    }
    let bundle = variable("AWS_CA_BUNDLE").map(std::fs::read).transpose().context("AWS_CA_BUNDLE")?;
    let trust = bundle.as_deref().map_or(Trust::System, Trust::Bundle);
    outbound::client(trust, None, None).context("AWS_CA_BUNDLE")
}

/// Puts the bucket's name before the host of a valid endpoint.
fn virtual_host(endpoint: &str, bucket: &str) -> Result<String> {
    let url: Uri = endpoint.parse()?;
    let host = url.host().unwrap_or_default();
    ensure!(
        !host.starts_with('[') && host.parse::<Ipv4Addr>().is_err(),
        "{STYLE}=virtual needs a host name in AWS_ENDPOINT_URL, and not an IP address"
    );
    // A host name has no case, so it would name another bucket.
    let is_label = |label: &str| !label.is_empty() && !label.contains(|c: char| c.is_ascii_uppercase() || c == '_');
    ensure!(bucket.split('.').all(is_label), "{STYLE}=virtual needs a bucket whose name is a lowercase host name");
    Ok(endpoint.trim_end_matches('/').replacen("://", &format!("://{bucket}."), 1))
}

/// Keeps the first cause. Each of the others repeats it, with the whole URL.
fn described(error: Error) -> anyhow::Error {
    anyhow!("S3: {}", anyhow::Error::from(error).root_cause())
}

fn status(error: &Error) -> Option<StatusCode> {
    anyhow::Chain::new(error).find_map(|cause| cause.downcast_ref::<RetryError>())?.status()
}

/// Starts a multipart upload with its first part.
async fn put_first_part(store: &AmazonS3, path: &Path, part: PutPayload) -> Result<Box<dyn MultipartUpload>, Error> {
    let mut upload = store.put_multipart(path).await?;
    if let Err(error) = upload.put_part(part).await {
        let _ = upload.abort().await;
        return Err(error);
    }
    Ok(upload)
}

impl Destination for Bucket {
    fn put(&self, name: &str, content: &mut dyn Read, size: u64) -> Result<()> {
        let (runtime, path) = (self.runtime()?, self.path(name));
        let mut part = |start: u64| {
            let mut bytes = vec![0; (size - start).min(PART) as usize];
            content.read_exact(&mut bytes).map(|()| PutPayload::from(bytes))
        };
        let first = part(0)?;
        if size <= PART {
            return self.begin_upload(|store| runtime.block_on(store.put(&path, first.clone()))).map(drop);
        }
        let mut upload =
            self.begin_upload(move |store| runtime.block_on(put_first_part(store, &path, first.clone())))?;
        let mut starts = (PART..size).step_by(PART as usize);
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
        while let Some(result) = self.runtime()?.block_on(results.next()) {
            match result {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(described(error)),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_goes_before_host() {
        let check = |endpoint, bucket| virtual_host(endpoint, bucket).ok();
        assert_eq!(check("https://s3.test", "a-1").as_deref(), Some("https://a-1.s3.test"));
        assert_eq!(check("http://s3.test:9000/", "a.b").as_deref(), Some("http://a.b.s3.test:9000"));
        for endpoint in ["http://127.0.0.1:9000", "http://[::1]"] {
            assert_eq!(check(endpoint, "a"), None, "{endpoint}");
        }
        for bucket in ["A", "a_b", "a..b"] {
            assert_eq!(check("https://s3.test", bucket), None, "{bucket}");
        }
    }
}
