//! Describes a request's source addresses and protocol for human-readable output.

use std::net::IpAddr;

use apimachinery::meta::ip::parse_sloppy;
use http::HeaderMap;

use super::Request;
use crate::transport::Peer;

/// The maximum displayed length of an audit ID, in bytes.
const MAX_AUDIT_ID: usize = 64;

/// Returns the protocol as Go's server names it.
pub(crate) fn protocol(request: &Request) -> &'static str {
    match request.extensions.get::<Peer>() {
        Some(peer) if peer.http2 => "HTTP/2.0",
        _ => "HTTP/1.1",
    }
}

/// Truncates an audit ID for display.
pub(crate) fn audit_id_cut(id: &str) -> &str {
    id.get(..MAX_AUDIT_ID).unwrap_or(id)
}

/// Returns a request's source addresses: those reported by proxies, then the connection's.
pub(crate) fn source_ips(request: &Request) -> Vec<IpAddr> {
    let read = |text: &str| parse_sloppy(text).map(|ip| ip.to_canonical());
    let mut found: Vec<IpAddr> = first(&request.headers, "x-forwarded-for")
        .map(|list| list.split(',').filter_map(|part| read(part.trim())).collect())
        .unwrap_or_default();
    if let Some(real) = first(&request.headers, "x-real-ip").and_then(read).filter(|real| !found.contains(real)) {
        found.push(real);
    }
    let remote = request.extensions.get::<Peer>().map(|peer| peer.remote.ip().to_canonical());
    if let Some(remote) = remote.filter(|remote| found.last() != Some(remote)) {
        found.push(remote);
    }
    found
}

/// Returns the first source address.
pub(crate) fn client_address(request: &Request) -> String {
    source_ips(request).first().map_or_else(|| "unknown".to_owned(), ToString::to_string)
}

fn first<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
