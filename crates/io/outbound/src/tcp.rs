//! Opens TCP connections with the settings of Go's default dialer.

use std::{io, time::Duration};

use http::Uri;
use hyper_util::client::legacy::connect::{HttpConnector, dns::Name};
use tokio::net::TcpStream;
use tower::ServiceExt as _;

/// The time that all addresses of a host have together.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The silence before the first keepalive probe, the time between probes, and their number.
const KEEPALIVE: (Duration, Duration, u32) = (Duration::from_secs(30), Duration::from_secs(15), 9);

/// Connects to `host:port`, racing the host's address families (RFC 8305).
pub(crate) async fn connect(address: &str) -> io::Result<TcpStream> {
    let uri: Uri = format!("http://{address}").parse().map_err(io::Error::other)?;
    let resolve = |name: Name| async move { net::dns::lookup(name.as_str(), 0).await.map(Vec::into_iter) };
    let mut tcp = HttpConnector::new_with_resolver(tower::service_fn(resolve));
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(TIMEOUT));
    tcp.set_keepalive(Some(KEEPALIVE.0));
    tcp.set_keepalive_interval(Some(KEEPALIVE.1));
    tcp.set_keepalive_retries(Some(KEEPALIVE.2));
    Ok(tcp.oneshot(uri).await.map_err(io::Error::other)?.into_inner())
}

/// Removes the brackets around an IPv6 address.
pub(crate) fn unbracketed(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// Returns a URL's host, as written, and its port or its scheme's default.
pub(crate) fn host_and_port(uri: &Uri) -> (&str, u16) {
    let default = if uri.scheme_str() == Some("http") { 80 } else { 443 };
    (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(default))
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn connections_are_kept_alive() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let stream = super::connect(&listener.local_addr().expect("bound").to_string()).await.expect("connects");
        assert!(socket2::SockRef::from(&stream).keepalive().expect("an option"));
    }
}
