//! Sends object_store's requests with the server's own client, which follows the proxy variables.

use std::time::Duration;

use async_trait::async_trait;
use http::{Method, Response, Uri};
use http_body_util::BodyExt as _;
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};
use outbound::HttpsClient;
use tokio::time::timeout;

use super::{PART, responses};

/// For how long a server may be silent, and for how long when it joins parts.
const TIMEOUT: Duration = Duration::from_secs(10);
const POST_TIMEOUT: Duration = Duration::from_secs(120);
/// The slowest upload that does not count as silence, in bytes a second.
const SLOWEST: u64 = 32 << 10;
/// The largest response, in bytes.
const MAX_RESPONSE: usize = 2 * PART as usize;

#[derive(Clone, Debug)]
pub(super) struct Transport {
    pub(super) client: HttpsClient,
    /// The number of parts in the URL's prefix.
    pub(super) depth: usize,
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let silence = if request.method() == Method::POST { POST_TIMEOUT } else { TIMEOUT };
        let sending = Duration::from_secs(request.body().content_length() as u64 / SLOWEST);
        let timed_out = |_| HttpError::new_boxed(HttpErrorKind::Timeout, "the request timed out".into());
        let (head, body) = request.into_parts();
        let (url, headers) = (head.uri.clone(), head.headers.clone());
        let request = http::Request::from_parts(head, outbound::full(body.collect().await?.to_bytes()));
        let response = timeout(silence + sending, self.client.request(request)).await.map_err(timed_out)?;
        let (head, mut body) = response.map_err(|error| failed(&error, &url))?.into_parts();
        let mut content = Vec::new();
        while let Some(frame) = timeout(silence, body.frame()).await.map_err(timed_out)? {
            content.extend_from_slice(&frame.map_err(|error| failed(&error, &url))?.into_data().unwrap_or_default());
            if content.len() > MAX_RESPONSE {
                return Err(HttpError::new_boxed(HttpErrorKind::Decode, "the response is too large".into()));
            }
        }
        if !head.status.is_success() {
            content = responses::error_text(&String::from_utf8_lossy(&content), &headers).into();
        } else if url.query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2")) {
            content = responses::without_odd_keys(&String::from_utf8_lossy(&content), self.depth).into();
        }
        Ok(Response::from_parts(head, content.into()))
    }
}

/// Every request may be repeated, since a name always has the same content.
fn failed(error: &(dyn std::error::Error + 'static), url: &Uri) -> HttpError {
    let (host, address) = (url.host().unwrap_or_default(), url.authority().map_or("", |it| it.as_str()));
    HttpError::new_boxed(HttpErrorKind::Request, outbound::transport(error, host, address).into())
}
