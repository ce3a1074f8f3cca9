//! The name and address of the host that the server runs on.

use std::{net::IpAddr, sync::LazyLock};

/// Returns the host name, exactly as the system has it. The server's identity derives from it, as upstream's does.
pub fn name() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| or_localhost(&crate::host_name()).to_owned());
    &NAME
}

/// Returns the host name in lowercase, if it is valid in a certificate.
pub fn dns_name() -> Option<String> {
    let is_label = |label: &str| {
        !label.is_empty() && label.len() <= 63 && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name().split('.').all(is_label).then(|| name().to_ascii_lowercase())
}

/// Returns the address at which other hosts reach a server that is bound to this one, or `None` if that is unknown.
pub fn public_address(bound: IpAddr) -> Option<IpAddr> {
    if bound.is_unspecified() || bound.is_loopback() { host_address(bound) } else { Some(bound) }
}

/// Returns this host's source address for outbound traffic, without sending packets. It prefers the family of `bound`.
fn host_address(bound: IpAddr) -> Option<IpAddr> {
    let from = |own: &str, other: &str| {
        let socket = std::net::UdpSocket::bind((own, 0)).ok()?;
        socket.connect((other, 9)).ok()?;
        let address = socket.local_addr().ok()?.ip();
        (!address.is_unspecified() && !address.is_loopback()).then_some(address)
    };
    let (v4, v6) = (from("0.0.0.0", "203.0.113.1"), from("::", "2001:db8::1"));
    if bound.is_ipv6() { v6.or(v4) } else { v4.or(v6) }
}

fn or_localhost(name: &str) -> &str {
    match name.trim() {
        // Linux reports "(none)" until a name is set.
        "" | "(none)" => "localhost",
        name => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_is_unchanged() {
        let names = ["Node-A.example\n", "build_01", "(none)\n", ""].map(or_localhost);
        assert_eq!(names, ["Node-A.example", "build_01", "localhost", "localhost"]);
    }
}
