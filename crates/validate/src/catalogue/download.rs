//! Downloads schemas, and keeps them under the names that kubeconform's cache has.

use std::{
    cell::OnceCell,
    fs,
    io::{self, Write as _},
    path::Path,
    time::Duration,
};

use apimachinery::Value;
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use http::{Request, header::LOCATION};
use http_body_util::{BodyExt as _, Limited};
use outbound::{Backoff, Call, ClientError, HttpsClient, Trust};

use super::{Catalogue, parse, read};

const MAX_SCHEMA: usize = 16 << 20;
const MAX_REDIRECTS: usize = 10;
const RETRIES: Backoff = Backoff { initial: Duration::from_millis(500), factor: 3.0, jitter: 0.2, attempts: 4 };

pub(super) struct Downloader<'a> {
    catalogue: &'a Catalogue,
    secure: OnceCell<Result<HttpsClient, ClientError>>,
}

impl<'a> Downloader<'a> {
    pub(super) fn new(catalogue: &'a Catalogue) -> Self {
        outbound::read_environment();
        Downloader { catalogue, secure: OnceCell::new() }
    }

    /// Returns a schema, or `None` if the server has none.
    pub(super) async fn get(&self, url: &str) -> Result<Option<Value>, String> {
        let name: String = digest(&SHA256, url.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let (cache, marker) = (self.catalogue.cache.as_deref(), format!(".{name}.missing"));
        // A damaged entry is downloaded again.
        if let Some(Ok(Some(schema))) = cache.map(|cache| read(&cache.join(&name))) {
            return Ok(Some(schema));
        }
        let attempt = || async {
            match self.request(url).await {
                Ok((200, body)) => Ok(Some(body)),
                Ok((404 | 410, _)) => Ok(None),
                // A schema may be published later, so its absence is remembered only for when the server fails.
                _ if cache.is_some_and(|cache| cache.join(&marker).exists()) => Ok(None),
                Ok((status, _)) => Err((status == 429 || status >= 500, format!("the server answered {status}"))),
                Err(why) => Err((false, why)),
            }
        };
        let body = RETRIES.retry(attempt, |error: &(bool, String)| error.0).await.map_err(|(_, why)| why)?;
        let schema = body.as_deref().map(parse).transpose()?;
        match (cache, body) {
            (Some(cache), Some(body)) => {
                keep(cache, &name, &body).map_err(|why| format!("cannot write to --cache: {why}"))?
            }
            // A full cache may be read-only.
            (Some(cache), None) => drop(keep(cache, &marker, b"")),
            (None, _) => {}
        }
        Ok(schema)
    }

    async fn request(&self, url: &str) -> Result<(u16, Bytes), String> {
        let timeout = self.catalogue.timeout;
        match tokio::time::timeout(timeout, self.follow(url.to_owned())).await {
            Ok(answer) => answer.map_err(|error| outbound::root_cause(&*error)),
            Err(_) => Err(format!("no answer within {timeout:?}")),
        }
    }

    async fn follow(&self, mut url: String) -> Result<(u16, Bytes), Box<dyn std::error::Error + Send + Sync>> {
        for _ in 0..MAX_REDIRECTS {
            // `outbound::get` refuses plain HTTP, also after a redirect.
            let Some(rest) = url.strip_prefix("http://") else {
                let trust = if self.catalogue.is_insecure { Trust::Anybody } else { Trust::System };
                let client = self.secure.get_or_init(|| outbound::client(trust, None, None)).clone()?;
                let fetched =
                    outbound::get(&client, &url, None, Call { timeout: self.catalogue.timeout, limit: MAX_SCHEMA })
                        .await?;
                return Ok((fetched.status, fetched.body));
            };
            let client = outbound::plain_client(None)?;
            let (head, body) = client.request(Request::get(&url).body(outbound::full(""))?).await?.into_parts();
            url = match head
                .headers
                .get(LOCATION)
                .filter(|_| head.status.is_redirection())
                .map(|next| next.to_str())
                .transpose()?
            {
                None => return Ok((head.status.as_u16(), Limited::new(body, MAX_SCHEMA).collect().await?.to_bytes())),
                Some(next) if next.contains("://") => next.to_owned(),
                Some(next) if next.starts_with('/') => {
                    format!("http://{}{next}", rest.split('/').next().unwrap_or(rest))
                }
                Some(next) => format!("http://{}/{next}", rest.rsplit_once('/').map_or(rest, |(parent, _)| parent)),
            };
        }
        Err("too many redirects".into())
    }
}

/// Writes an entry so that a concurrent run sees all of it or nothing.
fn keep(cache: &Path, name: &str, body: &[u8]) -> io::Result<()> {
    fs::create_dir_all(cache)?;
    let mut file = tempfile::Builder::new().make_in(cache, |path| fs::File::create_new(path))?;
    file.write_all(body)?;
    file.persist(cache.join(name)).map(drop).map_err(|error| error.error)
}
