//! Requests for the objects of one namespace.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use apimachinery::{Value, array, codec::json, fields::text, object};
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::BodyExt as _;
use kube_core::simulated::LocalLogs;
use outbound::{ContentSource, Credentials, HttpsClient, Identity, Kubeconfig, KubeconfigFiles, Trust};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Api {
    client: HttpsClient,
    config: Kubeconfig,
    token: Option<String>,
    pub(crate) namespace: String,
    pub(crate) server: Uri,
    /// The CAs of the server's certificate, as PEM.
    pub(crate) authorities: Vec<u8>,
}

pub(crate) fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn read(source: &ContentSource) -> Result<Vec<u8>> {
    match source {
        ContentSource::File(path) => fs::read(path).with_context(|| path.display().to_string()),
        ContentSource::Inline(content) => Ok(content.clone()),
    }
}

impl Api {
    pub(crate) fn new(kubeconfig: &KubeconfigFiles, namespace: &str) -> Result<Self> {
        let (config, of_context) = kubeconfig.load()?;
        let authorities = config.authorities.as_ref().map(read).transpose()?.unwrap_or_default();
        let trust = match &authorities[..] {
            _ if config.insecure => Trust::Anybody,
            [] => Trust::System,
            bundle => Trust::Bundle(bundle),
        };
        let identity = match &config.identity {
            Some((certificate, key)) => {
                Some(Identity { certificate: read(certificate)?, key: read(key)?, files: None })
            }
            None => None,
        };
        let token = match &config.credentials {
            Credentials::Token(token) => Some(token.clone()),
            Credentials::TokenFile(path) => Some(fs::read_to_string(path).context("tokenFile")?.trim().to_owned()),
            _ if identity.is_some() => None,
            _ => bail!("the kubeconfig's user has neither a client certificate nor a token"),
        };
        let client = outbound::client(trust, config.server_name.clone(), identity.as_ref())?;
        let namespace =
            [namespace, &of_context].into_iter().find(|name| !name.is_empty()).unwrap_or("default").to_owned();
        Ok(Api { client, server: config.server.parse()?, config, token, namespace, authorities })
    }

    /// Returns the server's host, without brackets, and its port.
    pub(crate) fn address(&self) -> (&str, u16) {
        (self.server.host().unwrap_or_default().trim_matches(['[', ']']), self.server.port_u16().unwrap_or(443))
    }

    /// Returns the path of a collection, in a group version such as `apis/apps/v1`.
    pub(crate) fn collection(&self, version: &str, resource: &str) -> String {
        format!("/{version}/namespaces/{}/{resource}", escaped(&self.namespace))
    }

    /// Returns the path of an object of the core group.
    pub(crate) fn path(&self, resource: &str, name: &str) -> String {
        format!("{}/{}", self.collection("api/v1", resource), escaped(name))
    }

    /// Returns null if there is no such object.
    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        self.send(Method::GET, path, None).await
    }

    /// Returns null for a 404. A PATCH is a merge patch.
    pub(crate) async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let media = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        self.exchange(method, path, media, body.map(json::encode).unwrap_or_default()).await
    }

    /// Adds to the log of the container with this ID.
    pub(crate) async fn append_log(&self, id: &str, text: Vec<u8>) -> Result<()> {
        let path = format!("{}?namespace={}&id={}", LocalLogs::PATH, escaped(&self.namespace), escaped(id));
        self.exchange(Method::POST, &path, "text/plain", text).await.map(drop)
    }

    async fn exchange(&self, method: Method, path: &str, media: &str, body: Vec<u8>) -> Result<Value> {
        let server = self.config.server.trim_end_matches('/');
        let mut request = Request::builder().method(method).uri(format!("{server}{path}"));
        request = request.header(header::CONTENT_TYPE, media).header(header::USER_AGENT, "kube-apiserver-run-as");
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}").into_bytes());
        }
        let request = request.body(outbound::full(body))?;
        let exchange = async {
            let response = self.client.request(request).await.map_err(|error| anyhow!(outbound::root_cause(&error)))?;
            anyhow::Ok((response.status(), response.into_body().collect().await?.to_bytes()))
        };
        let answer = tokio::time::timeout(TIMEOUT, exchange).await.unwrap_or_else(|late| Err(late.into()));
        match answer.with_context(|| format!("cannot reach {server}"))? {
            (StatusCode::NOT_FOUND | StatusCode::NO_CONTENT, _) => Ok(Value::Null),
            (status, body) if status.is_success() => Ok(json::decode(&body)?),
            (status, body) => bail!("{status}: {}", text(&json::decode(&body).unwrap_or_default(), &["message"])),
        }
    }

    /// Writes a kubeconfig for this server and namespace with another token, and the server's CAs beside it.
    pub(crate) fn write_kubeconfig(&self, path: &Path, token: &str) -> Result<()> {
        let Kubeconfig { server, server_name, insecure, .. } = &self.config;
        let mut cluster = object! { "server" => server.as_str(), "insecure-skip-tls-verify" => *insecure };
        server_name.iter().for_each(|name| cluster.set(&["tls-server-name"], name.as_str()));
        if !self.authorities.is_empty() {
            let file = path.with_file_name("ca.crt");
            fs::write(&file, &self.authorities)?;
            cluster.set(&["certificate-authority"], file.display().to_string());
        }
        let context = object! { "cluster" => "pod", "user" => "pod", "namespace" => self.namespace.as_str() };
        let config = object! {
            "apiVersion" => "v1", "kind" => "Config", "current-context" => "pod",
            "clusters" => array![object! { "name" => "pod", "cluster" => cluster }],
            "users" => array![object! { "name" => "pod", "user" => object! { "token" => token } }],
            "contexts" => array![object! { "name" => "pod", "context" => context }],
        };
        Ok(fs::write(path, json::encode(&config))?)
    }
}
