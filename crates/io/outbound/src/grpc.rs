//! Dialers for gRPC clients. As in grpc-go, they follow `HTTPS_PROXY` with or without TLS, unless an egress proxy is
//! configured.

use std::{io, path::Path, sync::Arc};

use http::Uri;
use net::Dial;

use crate::{
    connector::{Connector, HTTP2},
    environment::Environment,
    failure::transport,
    forward_proxy::Proxies,
    reloading::ReloadingTls,
    tcp::host_and_port,
    tls::{ClientError, Identity, Trust},
};

/// Returns a dialer for gRPC without TLS, or for a client that adds its own. `egress` replaces TCP.
///
/// # Errors
/// TLS, which a proxy may need, cannot be set up.
pub fn grpc_dialer(egress: Option<&Dial>) -> Result<Dial, ClientError> {
    Ok(dialer(egress, ReloadingTls::new((Trust::System, None), &Identity::default())?, false))
}

/// Returns the dialer for an etcd cluster, unless its members are reached directly. As in Go's client, none of them
/// goes through the environment's proxy if the first of `servers` is exempt from it.
///
/// # Errors
/// See [`grpc_dialer`].
pub fn etcd_dialer(egress: Option<&Dial>, servers: &[String]) -> Result<Option<Dial>, ClientError> {
    match (egress, servers.first()) {
        (None, Some(first)) if may_proxy(&Environment::current().proxies, first) => grpc_dialer(None).map(Some),
        _ => Ok(egress.cloned()),
    }
}

/// Returns a dialer for gRPC over TLS. `egress` replaces TCP. New connections follow the file that the bundle in
/// `trust` was read from, if given, and the files of `identity`.
///
/// # Errors
/// The CA bundle or the certificate is unusable.
pub fn grpc_tls_dialer(
    egress: Option<&Dial>,
    trust: (Trust<'_>, Option<&Path>),
    identity: &Identity,
) -> Result<Dial, ClientError> {
    Ok(dialer(egress, ReloadingTls::new(trust, identity)?, true))
}

/// Returns whether there is a proxy that an etcd address is not exempt from. A socket's path matches no exemption.
fn may_proxy(proxies: &Proxies, server: &str) -> bool {
    let server = server.trim();
    let address = server.split_once("://").map_or(server, |(_, address)| address);
    let uri = format!("https://{address}").parse::<Uri>();
    proxies.covers_https() && !uri.is_ok_and(|uri| proxies.select(&uri).is_none())
}

fn dialer(egress: Option<&Dial>, tls: ReloadingTls, with_tls: bool) -> Dial {
    let proxies = if egress.is_some() { Arc::default() } else { Environment::current().proxies };
    let dial = egress.cloned();
    Arc::new(move |address| {
        let connector = Connector {
            dial: dial.clone(),
            proxies: Arc::clone(&proxies),
            tls: tls.current(),
            server_name: None,
            alpn: &[HTTP2],
            allows_plain: false,
            expiry: None,
            spares: Arc::default(),
        };
        Box::pin(async move {
            let uri: Uri = format!("https://{address}").parse().map_err(io::Error::other)?;
            let stream = connector.tunnel(&uri).await?;
            if !with_tls {
                return Ok(stream);
            }
            let host = host_and_port(&uri).0;
            let secured = connector.secure(stream, host, connector.alpn).await;
            Ok(secured.map_err(|error| io::Error::other(transport(&error, host, &address)))?.0)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_etcd_server_decides() {
        let proxies = Proxies::parse("", "proxy.test:3128", "exempt.test");
        for direct in ["https://127.0.0.1:2379", "localhost:2379", "http://[::1]:2379", "http://a.exempt.test:2379"] {
            assert!(!may_proxy(&proxies, direct), "{direct}");
        }
        for proxied in ["http://etcd.test:2379", "etcd.test:2379", "unix:///run/etcd.sock"] {
            assert!(may_proxy(&proxies, proxied), "{proxied}");
            assert!(!may_proxy(&Proxies::parse("proxy.test:3128", "", ""), proxied), "{proxied}");
        }
    }
}
