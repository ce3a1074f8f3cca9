//! Downloads schemas, and keeps them under the names that kubeconform's cache has.

use std::{
    cell::{Cell, OnceCell},
    fs,
    io::{self, Write as _},
    path::Path,
    time::Duration,
};

use apimachinery::{
    Value,
    meta::go_url::{GoUrl, unescape},
};
use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use http::{
    Request, Uri,
    header::{AUTHORIZATION, LOCATION, USER_AGENT},
};
use http_body_util::{BodyExt as _, Limited};
use outbound::{Backoff, ClientError, HttpsClient, Trust};

use super::{Catalogue, parse, read};
use crate::boundary::Boundary;

const MAX_SCHEMA: usize = 16 << 20;
const MAX_REDIRECTS: usize = 10;
const RETRIES: Backoff = Backoff { initial: Duration::from_millis(500), factor: 3.0, jitter: 0.2, attempts: 4 };

pub(super) struct Downloader<'a> {
    catalogue: &'a Catalogue,
    pub(super) boundary: &'a Boundary,
    secure: OnceCell<Result<HttpsClient, ClientError>>,
    /// Whether a request has failed, so that others need not wait for the same.
    has_failed: Cell<bool>,
}

impl<'a> Downloader<'a> {
    pub(super) fn new(catalogue: &'a Catalogue, boundary: &'a Boundary) -> Self {
        outbound::read_environment();
        Downloader { catalogue, boundary, secure: OnceCell::new(), has_failed: Cell::new(false) }
    }

    pub(super) fn has_cached(&self, url: &str) -> bool {
        self.catalogue.cache.as_ref().is_some_and(|cache| cache.join(sha256(url)).exists())
    }

    /// Returns a schema, or `None` if the server has none.
    pub(super) async fn get(&self, url: &str) -> Result<Option<Value>, String> {
        let name = sha256(url);
        let (cache, marker) = (self.catalogue.cache.as_deref(), format!(".{name}.missing"));
        // A damaged entry is downloaded again.
        let readable = cache.filter(|cache| !self.boundary.is_crossed(cache, &cache.join(&name)));
        if let Some(Ok(Some(schema))) = readable.map(|cache| read(&cache.join(&name))) {
            return Ok(Some(schema));
        }
        let was_missing = cache.is_some_and(|cache| cache.join(&marker).exists());
        if was_missing && self.has_failed.get() {
            return Ok(None);
        }
        let attempt = || async {
            match self.request(url).await {
                Ok((200, body)) => Ok(Some(body)),
                Ok((404 | 410, _)) => Ok(None),
                // A schema may be published later, so its absence is remembered only for when the server fails.
                _ if was_missing => {
                    self.has_failed.set(true);
                    Ok(None)
                }
                Ok((status, _)) => Err((status == 429 || status >= 500, format!("the server answered {status}"))),
                Err(why) => Err((false, why)),
            }
        };
        let body = RETRIES.retry(attempt, |error: &(bool, String)| error.0).await.map_err(|(_, why)| why)?;
        let schema = body.as_deref().map(parse).transpose()?;
        if self.catalogue.is_cache_read_only {
            return Ok(schema);
        }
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
        match tokio::time::timeout(timeout, self.follow(url)).await {
            Ok(answer) => answer.map_err(|error| outbound::root_cause(&*error)),
            Err(_) => Err(format!("no answer within {timeout:?}")),
        }
    }

    async fn follow(&self, first: &str) -> Result<(u16, Bytes), Box<dyn std::error::Error + Send + Sync>> {
        let mut url = first.to_owned();
        for _ in 0..MAX_REDIRECTS {
            let client = if url.starts_with("https://") {
                let trust = if self.catalogue.is_insecure { Trust::Anybody } else { Trust::System };
                self.secure.get_or_init(|| outbound::client(trust, None, None)).clone()?
            } else if first.starts_with("https://") {
                return Err("the server redirects to a URL without TLS".into());
            } else {
                outbound::plain_client(None)?
            };
            let bare = GoUrl::parse(&url)?.user.map_or(url.clone(), |user| url.replacen(&format!("{user}@"), "", 1));
            let mut request = Request::get(bare).header(USER_AGENT, "kube-apiserver-validate");
            if let Some(user) = GoUrl::parse(first)?.user.filter(|_| is_same_server(first, &url)) {
                let pair = unescape(&if user.contains(':') { user.to_owned() } else { format!("{user}:") });
                request = request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)));
            }
            let (answer, server) = (client.request(request.body(outbound::full(""))?).await, GoUrl::parse(&url)?);
            let (head, body) =
                answer.map_err(|error| outbound::transport(&error, server.hostname(), &server.host))?.into_parts();
            let Some(next) = head.headers.get(LOCATION).filter(|_| head.status.is_redirection()) else {
                return Ok((head.status.as_u16(), Limited::new(body, MAX_SCHEMA).collect().await?.to_bytes()));
            };
            url = server.join(&GoUrl::parse(next.to_str()?)?);
        }
        Err("too many redirects".into())
    }
}

/// Returns whether two URLs have one scheme, host and port.
pub(super) fn is_same_server(one: &str, other: &str) -> bool {
    let server = |url: &str| {
        let uri: Uri = url.parse().ok()?;
        Some((uri.scheme()?.clone(), uri.host()?.to_lowercase(), uri.port_u16()))
    };
    server(one).is_some_and(|one| Some(one) == server(other))
}

pub(crate) fn sha256(text: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

/// Writes an entry so that a concurrent run sees all of it or nothing.
pub(crate) fn keep(cache: &Path, name: &str, body: &[u8]) -> io::Result<()> {
    fs::create_dir_all(cache)?;
    let mut file = tempfile::Builder::new().make_in(cache, |path| fs::File::create_new(path))?;
    file.write_all(body)?;
    file.persist(cache.join(name)).map(drop).map_err(|error| error.error)
}
