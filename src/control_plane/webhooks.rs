//! Points webhooks at a server of the test's own, and gives that server its address and certificate.

use std::{
    collections::BTreeMap,
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use apimachinery::{Value, array, object};
use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    ControlPlaneError,
    manifests::{CRD, Manifests, WEBHOOK_CONFIGURATIONS, kind, name},
};

/// What a [`Builder`](super::Builder) was told about webhooks.
#[derive(Clone, Debug, Default)]
pub(super) struct WebhookOptions {
    /// 0 stands for a free port.
    pub(super) port: u16,
    /// The paths of conversion webhooks, by the names of their CRDs.
    pub(super) conversions: BTreeMap<String, String>,
}

/// Where a test serves its webhooks over HTTPS, and with which certificate.
#[derive(Clone)]
pub struct WebhookServing {
    address: SocketAddr,
    directory: PathBuf,
    certificate: String,
    key: String,
    authority: String,
}

impl WebhookServing {
    /// Returns the address to listen on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the serving certificate as PEM. It is valid for 127.0.0.1 and localhost.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns the certificate's key as PEM, in PKCS #8.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the CA that issued the certificate, as PEM.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Returns the directory that has these three as `tls.crt`, `tls.key` and `ca.crt`, like a mounted Secret.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Chooses the port, and issues the certificate.
    pub(super) fn new(options: &WebhookOptions, data_dir: &Path) -> io::Result<Self> {
        let port = if options.port == 0 { platform::reserve_port()? } else { options.port };
        let directory = data_dir.join("webhooks");
        pki::ensure_local_server(&directory).map_err(io::Error::other)?;
        let read = |file: &str| fs::read_to_string(directory.join(file));
        let (certificate, key, authority) = (read("tls.crt")?, read("tls.key")?, read("ca.crt")?);
        Ok(WebhookServing { address: (Ipv4Addr::LOCALHOST, port).into(), directory, certificate, key, authority })
    }

    /// Points all admission and conversion webhooks at this address.
    pub(super) fn redirect(&self, options: &WebhookOptions, all: &mut Manifests) -> Result<(), ControlPlaneError> {
        let mut unused = options.conversions.clone();
        for object in all.objects_mut() {
            if kind(object) == CRD {
                unused.remove(name(object));
                self.redirect_conversion(options.conversions.get(name(object)), object);
            } else if WEBHOOK_CONFIGURATIONS.contains(&kind(object)) {
                for webhook in object.get_mut("webhooks").and_then(Value::as_array_mut).into_iter().flatten() {
                    let local = self.client_config(&path_of(webhook));
                    webhook.set(&["clientConfig"], local);
                }
            }
        }
        let Some((crd, _)) = unused.pop_first() else { return Ok(()) };
        let reason = format!("the CRD {crd:?} has a conversion webhook, but is not among the CRDs to install");
        Err(ControlPlaneError::Object { path: None, reason })
    }

    fn redirect_conversion(&self, path: Option<&String>, crd: &mut Value) {
        if path.is_none() && crd.str_at(&["spec", "conversion", "strategy"]) != Some("Webhook") {
            return;
        }
        crd.set(&["spec", "conversion", "strategy"], "Webhook");
        let webhook = crd.at_mut(&["spec", "conversion", "webhook"]);
        let local = self.client_config(&path.cloned().unwrap_or_else(|| path_of(webhook)));
        webhook.set(&["clientConfig"], local);
        if webhook.get("conversionReviewVersions").is_none() {
            webhook.set(&["conversionReviewVersions"], array!["v1"]);
        }
    }

    fn client_config(&self, path: &str) -> Value {
        object! {
            "url" => format!("https://{}/{}", self.address, path.trim_start_matches('/')),
            "caBundle" => STANDARD.encode(&self.authority),
        }
    }
}

impl std::fmt::Debug for WebhookServing {
    /// Omits the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WebhookServing").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Returns the path in a webhook's service reference or URL.
fn path_of(webhook: &Value) -> String {
    let url = webhook.str_at(&["clientConfig", "url"]).and_then(|url| url.parse::<http::Uri>().ok());
    let path = webhook.str_at(&["clientConfig", "service", "path"]).or(url.as_ref().map(http::Uri::path));
    path.unwrap_or_default().to_owned()
}
