//! Dialers for gRPC clients. As in grpc-go, they follow `HTTPS_PROXY` with or without TLS, unless an egress proxy is
//! configured.

use std::{io, sync::Arc};

use http::Uri;
use traces::Dial;

use crate::{
    connector::{Connector, HTTP2},
    environment::Environment,
    tcp::host_and_port,
    tls::{ClientError, Identity, Trust, tls_config},
};

/// Returns a dialer for gRPC without TLS, or for a client that adds its own. `egress` replaces TCP.
///
/// # Errors
/// TLS, which a proxy may need, cannot be set up.
pub fn grpc_dialer(egress: Option<&Dial>) -> Result<Dial, ClientError> {
    Ok(dialer(connector(egress, Trust::System, None)?, false))
}

/// Like [`grpc_dialer`], but returns `egress` as it is unless the environment names a proxy.
///
/// # Errors
/// See [`grpc_dialer`].
pub fn grpc_proxy(egress: Option<&Dial>) -> Result<Option<Dial>, ClientError> {
    match egress {
        None if Environment::current().proxies.covers_https() => grpc_dialer(None).map(Some),
        _ => Ok(egress.cloned()),
    }
}

/// Returns a dialer for gRPC over TLS. `egress` replaces TCP.
///
/// # Errors
/// The CA bundle or the certificate is unusable.
pub fn grpc_tls_dialer(
    egress: Option<&Dial>,
    trust: Trust<'_>,
    identity: Option<&Identity>,
) -> Result<Dial, ClientError> {
    Ok(dialer(connector(egress, trust, identity)?, true))
}

fn connector(egress: Option<&Dial>, trust: Trust<'_>, identity: Option<&Identity>) -> Result<Connector, ClientError> {
    Ok(Connector {
        dial: egress.cloned(),
        proxies: if egress.is_some() { Arc::default() } else { Environment::current().proxies },
        tls: Arc::new(tls_config(trust, identity, None)?),
        server_name: None,
        alpn: &[HTTP2],
        allows_plain: false,
    })
}

fn dialer(connector: Connector, with_tls: bool) -> Dial {
    Arc::new(move |address| {
        let connector = connector.clone();
        Box::pin(async move {
            let uri: Uri = format!("https://{address}").parse().map_err(io::Error::other)?;
            let stream = connector.tunnel(&uri).await?;
            if !with_tls {
                return Ok(stream);
            }
            Ok(connector.secure(stream, host_and_port(&uri).0, connector.alpn).await?.0)
        })
    })
}
