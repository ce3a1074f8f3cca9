//! Tunnels a connection through an egress proxy with `CONNECT`.

use std::io;

use net::Stream;
use tokio::time::timeout;

use super::failed;
use crate::forward_proxy::connect::{Reply, request};

/// The proxy timeout.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// Requests a connection to `address` from the proxy `name`.
pub(super) async fn ask(mut stream: Box<dyn Stream>, name: &str, address: &str) -> io::Result<Box<dyn Stream>> {
    let unread =
        |why: String| failed(format!("reading HTTP response from CONNECT to {address} via proxy {name} failed: {why}"));
    let reply = timeout(TIMEOUT, request(&mut stream, address, "Host: 127.0.0.1\r\n")).await;
    let Reply { code, status, excess } = reply.unwrap_or_else(|_| Err("i/o timeout".to_owned())).map_err(unread)?;
    if code != 200 {
        return Err(failed(format!("proxy error from {name} while dialing {address}, code {code}: {status}")));
    }
    // The target waits for the client to send first, so these bytes would come from something else.
    if excess > 0 {
        return Err(failed(format!("unexpected {excess} bytes of buffered data from CONNECT proxy \"{name}\"")));
    }
    Ok(stream)
}
