//! The address of a webhook.

use apimachinery::{
    Str, Value,
    meta::{go_url::GoUrl, ip},
};
use http::Uri;

use crate::{service::ServiceRef, tcp::unbracketed};

/// The address of a webhook.
#[derive(Clone, Debug, PartialEq)]
pub enum WebhookTarget {
    /// A URL: `https://host:port/path`.
    Url(Str),
    /// A service in this cluster.
    Service {
        /// The service.
        service: ServiceRef,
        /// The URL path; empty for the root.
        path: Str,
    },
}

impl WebhookTarget {
    /// Reads the target from a `clientConfig`.
    pub(super) fn of(config: &Value) -> Self {
        let Some(service) = config.get("service").filter(|s| s.as_object().is_some()) else {
            return WebhookTarget::Url(config.str_at(&["url"]).unwrap_or_default().into());
        };
        let text = |key: &str| Str::from(service.str_at(&[key]).unwrap_or_default());
        let port = service.get("port").and_then(Value::as_i64).and_then(|p| u16::try_from(p).ok()).unwrap_or(443);
        let service_ref = ServiceRef { namespace: text("namespace"), name: text("name"), port };
        WebhookTarget::Service { service: service_ref, path: text("path") }
    }

    /// Returns the host and port, if any.
    pub(super) fn host(&self) -> Option<(String, u16)> {
        match self {
            WebhookTarget::Service { service, .. } => Some((service.server_name(), service.port)),
            WebhookTarget::Url(url) => {
                let url: Uri = url.parse().ok()?;
                Some((url.host()?.to_owned(), url.port_u16().unwrap_or(443)))
            }
        }
    }

    /// Returns the host and port for metrics: the configured ones, ignoring redirects.
    pub(super) fn shown_host(&self) -> String {
        match self {
            WebhookTarget::Service { service, .. } => format!("{}:{}", service.server_name(), service.port),
            WebhookTarget::Url(url) => {
                let url = url.parse::<Uri>().ok();
                url.and_then(|url| url.authority().map(ToString::to_string)).unwrap_or_else(|| "none".to_owned())
            }
        }
    }

    /// Returns the scheme with the host, and the path. As in client-go, the path is absolute and has no empty or dot
    /// segments and no trailing slash.
    pub(super) fn origin_and_path(&self) -> (String, String) {
        let (origin, path) = match self {
            WebhookTarget::Service { service, path } => {
                (format!("https://{}:{}", service.server_name(), service.port), path.to_string())
            }
            WebhookTarget::Url(text) => match GoUrl::parse(text) {
                Ok(url) => (format!("{}://{}", url.scheme, url.host), url.escaped_path()),
                Err(_) => (text.to_string(), String::new()),
            },
        };
        let mut segments = Vec::new();
        for segment in path.split('/') {
            match segment {
                "" | "." => {}
                ".." => segments.truncate(segments.len().saturating_sub(1)),
                segment => segments.push(segment),
            }
        }
        (origin, format!("/{}", segments.join("/")))
    }

    /// Returns whether the webhook runs on this machine. Any other may have several backends, and only HTTP/1.1 spreads
    /// concurrent calls across them.
    pub(super) fn is_on_localhost(&self) -> bool {
        self.host().is_some_and(|(host, _)| {
            host.eq_ignore_ascii_case("localhost")
                || ip::parse_sloppy(unbracketed(&host)).is_some_and(|ip| ip.to_canonical().is_loopback())
        })
    }

    /// Returns whether the webhook is served by the API servers themselves, usually through an aggregated API.
    pub(super) fn is_api_server(&self) -> bool {
        matches!(self, WebhookTarget::Service { service: ServiceRef { namespace, name, port: 443 }, .. }
            if namespace == "default" && name == "kubernetes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, expect) in [("", "/"), ("/a/", "/a"), ("//a/./b/../c d", "/a/c%20d"), ("/a%2Fb%3F", "/a%2Fb%3F")] {
            let target = WebhookTarget::Url(format!("https://h:1{path}").into());
            assert_eq!(target.origin_and_path(), ("https://h:1".to_owned(), expect.to_owned()));
        }
    }

    #[test]
    fn localhost_is_recognized() {
        for (host, expect) in [("LocalHost", true), ("127.0.0.2:1", true), ("[::1]", true), ("192.0.2.1", false)] {
            assert_eq!(WebhookTarget::Url(format!("https://{host}").into()).is_on_localhost(), expect, "{host}");
        }
    }
}
