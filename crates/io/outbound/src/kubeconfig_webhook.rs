//! A webhook configured by a kubeconfig file. The files that the kubeconfig refers to may change at runtime.

use std::path::Path;

use bytes::Bytes;
use net::Dial;
use x509::pem::{Bundle, authorities_of};

use crate::{
    authenticator::{Authenticator, follow},
    failure::CallError,
    kubeconfig::{ContentSource, KubeconfigError, Settings},
    webhook::{Access, Call, Webhook, WebhookTarget},
};

/// A webhook client configured by a kubeconfig file.
pub struct KubeconfigWebhook(pub(crate) Webhook);

impl KubeconfigWebhook {
    /// Checks a kubeconfig file, without reading the files it references.
    ///
    /// # Errors
    /// The file is unusable.
    pub fn validate(path: &Path) -> Result<(), KubeconfigError> {
        Settings::load(path).map(drop)
    }

    /// Reads a kubeconfig file and the files it references.
    ///
    /// # Errors
    /// One of the files is unusable.
    pub fn load(path: &Path) -> Result<Self, KubeconfigError> {
        Self::load_through(path, None)
    }

    /// Loads a webhook that connects through `dial`, if given.
    ///
    /// # Errors
    /// One of the files is unusable.
    pub fn load_through(path: &Path, dial: Option<&Dial>) -> Result<Self, KubeconfigError> {
        let settings = Settings::load(path)?;
        settings.warn(path);
        Self::new(path, settings, dial)
    }

    /// Creates a client from the settings that were read from `path`.
    pub(crate) fn new(path: &Path, settings: Settings, dial: Option<&Dial>) -> Result<Self, KubeconfigError> {
        let authenticator = Authenticator::load(path, &settings)?;
        let Settings { config, proxy, disables_compression, cluster_info, .. } = settings;
        let authorities = config.authorities.unwrap_or(ContentSource::Inline(Vec::new()));
        let source = (authorities, format!("{}: certificate-authority-data", path.display()));
        let access = Access {
            bundle: follow(
                "CA bundle of a kubeconfig",
                [source],
                |[pem]| pem,
                |[(name, pem)]| authorities_of(name, pem, Bundle::Servers).map(drop),
            )?,
            insecure: config.insecure,
            server_name: config.server_name,
            dial: dial.cloned(),
            proxy,
            allows_http2: true,
            accepts_gzip: !disables_compression,
        };
        let webhook = Webhook::with_access(WebhookTarget::Url(config.server.as_str().into()), access);
        let webhook = webhook.authenticated(authenticator, cluster_info);
        webhook.check()?;
        Ok(KubeconfigWebhook(webhook))
    }

    /// Returns the client that it wraps.
    pub fn client(&self) -> &Webhook {
        &self.0
    }

    /// Sends a document and returns the response body.
    ///
    /// # Errors
    /// The call fails.
    pub async fn call(&self, document: impl Into<Bytes>, call: Call) -> Result<Bytes, CallError> {
        self.0.call(document, call).await
    }

    /// Sends a document for which a successful status is enough, with or without a body.
    ///
    /// # Errors
    /// The call fails.
    pub async fn notify(&self, document: impl Into<Bytes>, call: Call) -> Result<(), CallError> {
        match self.call(document, call).await {
            Err(error) if !error.is_empty_response() => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use http_body_util::{BodyExt as _, Full};
    use hyper::{Request, Response, body::Incoming, service::service_fn};
    use hyper_util::rt::TokioIo;
    use tokio::net::TcpListener;

    use super::*;

    /// Starts a plaintext server that responds by calling `answer` with the number of earlier requests and the request.
    async fn serve(answer: fn(usize, &Request<Incoming>) -> Response<Full<Bytes>>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let served = Arc::new(std::sync::atomic::AtomicUsize::new(0));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let served = served.clone();
                let service = service_fn(move |request: Request<Incoming>| {
                    let served = served.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                    let response = answer(served, &request);
                    async move {
                        request.into_body().collect().await?;
                        Ok::<_, hyper::Error>(response)
                    }
                });
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service),
                );
            }
        });
        address.to_string()
    }

    fn webhook(dir: &Path, server: &str, user: &str) -> KubeconfigWebhook {
        let text = format!(
            "clusters: [{{name: c, cluster: {{server: '{server}'}}}}]\nusers: [{{name: u, user: {{{user}}}}}]\n\
             contexts: [{{name: x, context: {{cluster: c, user: u}}}}]\ncurrent-context: x\n"
        );
        let path = dir.join("kubeconfig");
        std::fs::write(&path, text).expect("written");
        KubeconfigWebhook::load(&path).expect("valid")
    }

    const CALL: Call = Call { timeout: Duration::from_secs(20), limit: 100 };

    #[tokio::test]
    async fn who_asks_for_patience_is_called_again() {
        let dir = tempfile::tempdir().expect("a folder");
        let server = serve(|served, request| {
            assert_eq!(request.uri().query(), Some("timeout=20s"));
            let response = Response::builder().status(if served == 0 { 503 } else { 200 });
            let response = if served == 0 { response.header("retry-after", "0") } else { response };
            response.body(Full::new(request.uri().path().to_owned().into())).expect("a response")
        });
        let hook = webhook(dir.path(), &format!("http://{}/path", server.await), "");
        assert_eq!(hook.call(b"{}".to_vec(), CALL).await.as_deref(), Ok(&b"/path"[..]));
    }

    #[tokio::test]
    async fn a_notification_needs_only_a_successful_status() {
        let dir = tempfile::tempdir().expect("a folder");
        let server = serve(|served, _| {
            Response::builder()
                .status([200_u16, 204, 403, 200][served])
                .body(Full::new(Bytes::new()))
                .expect("a response")
        });
        let hook = webhook(dir.path(), &format!("http://{}", server.await), "");
        for delivered in [true, true, false] {
            assert_eq!(hook.notify("{}", CALL).await.is_ok(), delivered);
        }
        assert!(hook.call("{}", CALL).await.is_err());
    }

    #[tokio::test]
    async fn a_token_is_not_said_without_tls() {
        let dir = tempfile::tempdir().expect("a folder");
        let server = serve(|_, request| {
            let said = request.headers().contains_key("authorization");
            Response::new(Full::new(said.to_string().into()))
        });
        let hook = webhook(dir.path(), &format!("http://{}", server.await), "token: secret");
        assert_eq!(hook.call(b"{}".to_vec(), CALL).await.as_deref(), Ok(&b"false"[..]));
    }

    #[tokio::test]
    async fn credentials_stay_with_origin() {
        let dir = tempfile::tempdir().expect("a folder");
        let echo = |_, request: &Request<Incoming>| match request.uri().path().strip_prefix("/to/") {
            Some(host) => {
                let location = if host == "self" { "/".to_owned() } else { format!("http://{host}/") };
                Response::builder().status(307).header("location", location).body(Full::default()).expect("a response")
            }
            None => Response::new(Full::new(request.headers().contains_key("authorization").to_string().into())),
        };
        let (first, second) = (serve(echo).await, serve(echo).await);
        for (to, expect) in [("self", "true"), (second.as_str(), "false")] {
            let hook = webhook(dir.path(), &format!("http://ann:word@{first}/to/{to}"), "");
            assert_eq!(hook.call("{}", CALL).await.as_deref(), Ok(expect.as_bytes()));
        }
    }

    #[test]
    fn files_that_cannot_be_used_are_told() {
        let dir = tempfile::tempdir().expect("a folder");
        let load = |cluster: &str, user: &str| {
            let text = format!(
                "clusters: [{{name: c, cluster: {{server: 'https://h', {cluster}}}}}]\n\
                 users: [{{name: u, user: {{{user}}}}}]\n\
                 contexts: [{{name: x, context: {{cluster: c, user: u}}}}]\ncurrent-context: x\n"
            );
            std::fs::write(dir.path().join("kubeconfig"), text).expect("written");
            KubeconfigWebhook::load(&dir.path().join("kubeconfig")).map(|_| ()).expect_err("wrong").to_string()
        };
        std::fs::write(dir.path().join("empty"), " \n").expect("written");
        let why = load("", "tokenFile: empty");
        assert!(why.starts_with("read empty token from file"), "{why}");
        assert!(load("", "tokenFile: nowhere").contains("nowhere"));
        assert!(!load("certificate-authority: empty", "").is_empty());
        assert!(!load("", "client-certificate: empty, client-key: empty").is_empty());
        assert!(!load("", "token: \"a\\nb\"").contains("a\nb"), "secrets are not shown");
    }
}
