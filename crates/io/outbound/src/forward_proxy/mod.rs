//! Forward proxies (HTTP, HTTPS and SOCKS5), and Go's rules for which URLs go through one.

pub(crate) mod connect;
mod no_proxy;
mod socks;

use apimachinery::meta::go_url::{GoUrl, unescape};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderValue, Uri};
use net::Stream;

use self::no_proxy::NoProxy;
use crate::tcp::{host_and_port, unbracketed};

/// The protocol of a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    Https,
    Socks5,
}

/// A proxy's address and credentials.
#[derive(Clone)]
pub(crate) struct ProxyUrl {
    pub(crate) scheme: Scheme,
    pub(crate) host: String,
    /// `host:port`
    pub(crate) address: String,
    /// The username and password.
    user: Option<(Vec<u8>, Vec<u8>)>,
}

impl ProxyUrl {
    /// Parses a URL with a host and a supported scheme.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let url = GoUrl::parse(text).ok().filter(|url| !url.hostname().is_empty())?;
        let (scheme, default) = match url.scheme.as_str() {
            "http" => (Scheme::Http, "80"),
            "https" => (Scheme::Https, "443"),
            "socks5" | "socks5h" => (Scheme::Socks5, "1080"),
            _ => return None,
        };
        let (host, port) = (url.hostname(), if url.port().is_empty() { default } else { url.port() });
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Some(ProxyUrl { scheme, host: host.to_owned(), address, user: url.user.map(user_info) })
    }

    /// Returns the value of `Proxy-Authorization`, if the proxy takes credentials in that header.
    pub(crate) fn authorization(&self) -> Option<HeaderValue> {
        let (name, password) = self.user.as_ref().filter(|_| self.scheme != Scheme::Socks5)?;
        let encoded = STANDARD.encode([name.as_slice(), password.as_slice()].join(&b':'));
        let mut value = HeaderValue::try_from(format!("Basic {encoded}")).expect("base64 is valid in a header");
        value.set_sensitive(true);
        Some(value)
    }

    /// Turns a connection to the proxy into one to a server.
    ///
    /// # Errors
    /// The proxy refuses. Returns Go's message.
    pub(crate) async fn tunnel(&self, stream: &mut Box<dyn Stream>, host: &str, port: u16) -> Result<(), String> {
        let address = format!("{host}:{port}");
        if self.scheme == Scheme::Socks5 {
            let connected = socks::connect(stream, unbracketed(host), port, self.user.as_ref()).await;
            return connected.map_err(|why| format!("socks connect tcp {}->{address}: {why}", self.address));
        }
        let mut headers = format!("Host: {address}\r\nUser-Agent: Go-http-client/1.1\r\n");
        if let Some(value) = self.authorization() {
            headers.extend(["Proxy-Authorization: ", value.to_str().unwrap_or_default(), "\r\n"]);
        }
        let reply = connect::request(stream, &address, &headers).await?;
        match reply.status.split_once(' ') {
            _ if reply.code == 200 => Ok(()),
            Some((_, reason)) => Err(reason.to_owned()),
            None => Err("unknown status code".to_owned()),
        }
    }
}

/// Decodes the username and password of a URL.
pub(crate) fn user_info(text: &str) -> (Vec<u8>, Vec<u8>) {
    let (name, password) = text.split_once(':').unwrap_or((text, ""));
    (unescape(name), unescape(password))
}

/// The choice of a proxy for each URL. The default uses none.
#[derive(Default)]
pub(crate) struct Proxies {
    http: Option<ProxyUrl>,
    https: Option<ProxyUrl>,
    /// The hosts that are reached directly; `None` exempts not even the loopback addresses.
    exempt: Option<NoProxy>,
}

impl Proxies {
    /// Uses one proxy for every URL.
    pub(crate) fn always(proxy: ProxyUrl) -> Self {
        Proxies { http: Some(proxy.clone()), https: Some(proxy), exempt: None }
    }

    /// Parses the values of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    pub(crate) fn parse(http: &str, https: &str, no_proxy: &str) -> Self {
        let parse = |name: &str, text: &str| {
            if text.is_empty() {
                return None;
            }
            let url = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
            let proxy = ProxyUrl::parse(&url);
            // The value itself may hold a password.
            match &proxy {
                Some(proxy) => tracing::info!(name, address = proxy.address, "using a proxy from the environment"),
                None => {
                    tracing::warn!(name, "ignoring an invalid proxy variable; set it to an http, https or socks5 URL")
                }
            }
            proxy
        };
        let exempt = Some(NoProxy::parse(no_proxy));
        Proxies { http: parse("HTTP_PROXY", http), https: parse("HTTPS_PROXY", https), exempt }
    }

    /// Returns whether any URL with TLS may go through a proxy.
    pub(crate) fn covers_https(&self) -> bool {
        self.https.is_some()
    }

    /// Returns whether every URL is reached directly.
    pub(crate) fn is_empty(&self) -> bool {
        self.http.is_none() && self.https.is_none()
    }

    /// Returns the proxy for a URL, if any.
    pub(crate) fn select(&self, uri: &Uri) -> Option<&ProxyUrl> {
        let proxy = if uri.scheme_str() == Some("http") { self.http.as_ref() } else { self.https.as_ref() }?;
        let (host, port) = host_and_port(uri);
        let is_exempt = self.exempt.as_ref().is_some_and(|exempt| exempt.matches(unbracketed(host), port));
        (!is_exempt).then_some(proxy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_values_are_parsed() {
        let check = |text: &str, expect: Option<(Scheme, &str)>| {
            let proxy = Proxies::parse("", text, "").https;
            assert_eq!(proxy.as_ref().map(|proxy| (proxy.scheme, proxy.address.as_str())), expect, "{text}");
        };
        check("proxy:3128", Some((Scheme::Http, "proxy:3128")));
        check("ann:word@proxy", Some((Scheme::Http, "proxy:80")));
        check("HTTPS://proxy/", Some((Scheme::Https, "proxy:443")));
        check("socks5h://[2001:db8::1]", Some((Scheme::Socks5, "[2001:db8::1]:1080")));
        check("ftp://proxy", None);
        check("http://pro xy", None);
        let proxy = ProxyUrl::parse("http://a%40b:c%3Ad@proxy").expect("valid");
        assert_eq!(proxy.authorization().expect("credentials"), format!("Basic {}", STANDARD.encode("a@b:c:d")));
    }

    #[test]
    fn schemes_have_their_own_proxy() {
        let is_proxied = |proxies: &Proxies, url: &str| proxies.select(&url.parse().expect("a URL")).is_some();
        let plain_only = Proxies::parse("proxy", "", "other:80");
        assert!(is_proxied(&plain_only, "http://h") && !is_proxied(&plain_only, "https://h"));
        assert!(!is_proxied(&plain_only, "http://other") && !is_proxied(&plain_only, "http://[::1]:1"));
        assert!(is_proxied(&Proxies::always(ProxyUrl::parse("http://proxy").expect("valid")), "https://127.0.0.1"));
    }
}
