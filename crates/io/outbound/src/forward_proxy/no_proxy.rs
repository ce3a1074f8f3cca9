//! `NO_PROXY`: the hosts that are reached without a proxy.

use std::net::IpAddr;

use apimachinery::meta::ip::Cidr;

use crate::tcp::unbracketed;

/// The entries of the list, each with the port that it is limited to.
pub(super) struct NoProxy(Vec<(Pattern, Option<String>)>);

enum Pattern {
    Any,
    Network(Cidr),
    Address(IpAddr),
    /// The names below a domain, given with its leading dot.
    Subdomains(String),
    /// A domain and the names below it.
    Domain(String),
}

impl NoProxy {
    /// Parses a comma-separated list. A malformed entry matches nothing.
    pub(super) fn parse(text: &str) -> Self {
        NoProxy(text.split(',').filter_map(|text| entry(&text.trim().to_lowercase())).collect())
    }

    /// Returns whether a server is exempt, as the loopback addresses always are. Names are not resolved.
    pub(super) fn matches(&self, host: &str, port: u16) -> bool {
        let ip = address(host.split('%').next().unwrap_or(host));
        if host == "localhost" || ip.is_some_and(|ip| ip.is_loopback()) {
            return true;
        }
        let (name, port) = (host.to_lowercase(), port.to_string());
        let mut at_port = self.0.iter().filter(|(_, only)| only.as_ref().is_none_or(|only| *only == port));
        at_port.any(|(pattern, _)| match (pattern, ip) {
            (Pattern::Any, _) => true,
            (Pattern::Network(network), Some(ip)) => network.contains(ip),
            (Pattern::Address(address), Some(ip)) => *address == ip,
            (Pattern::Subdomains(suffix), None) => name.ends_with(suffix),
            (Pattern::Domain(domain), None) => {
                name.strip_suffix(domain.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }
            _ => false,
        })
    }
}

fn address(text: &str) -> Option<IpAddr> {
    text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical())
}

fn entry(text: &str) -> Option<(Pattern, Option<String>)> {
    if text == "*" {
        return Some((Pattern::Any, None));
    }
    if let Some(network) = Cidr::parse_sloppy(text) {
        return Some((Pattern::Network(network), None));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (unbracketed(host), port),
        _ => (text, ""),
    };
    let pattern = match address(host) {
        Some(ip) => Pattern::Address(ip),
        None if host.is_empty() => return None,
        None if host.starts_with("*.") => Pattern::Subdomains(host[1..].to_owned()),
        None if host.starts_with('.') => Pattern::Subdomains(host.to_owned()),
        None => Pattern::Domain(host.to_owned()),
    };
    Some((pattern, (!port.is_empty()).then(|| port.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_as_in_go() {
        let check = |list: &str, exempt: &[&str], proxied: &[&str]| {
            for (hosts, expect) in [(exempt, true), (proxied, false)] {
                for host in hosts {
                    assert_eq!(NoProxy::parse(list).matches(host, 443), expect, "{host} in {list:?}");
                }
            }
        };
        check("", &["localhost", "127.0.0.2", "::1", "::ffff:127.0.0.1"], &["LOCALHOST", "a.localhost", "0.0.0.0"]);
        check("a, * ", &["b", "192.0.2.1"], &[]);
        check(" Example.COM ,,", &["example.com", "a.EXAMPLE.com"], &["myexample.com", "example.com.", "com"]);
        check(".svc,*.local", &["a.b.svc", "a.local"], &["svc", "local", "asvc"]);
        check("a:443,b:8443,c:,:443", &["a", "x.a", "c"], &["b", "d"]);
        check("192.0.2.0/25,2001:db8::/32", &["192.0.2.127", "::ffff:192.0.2.1", "2001:db8::1"], &["192.0.2.128"]);
        check("192.000.002.0/24", &["192.0.2.1"], &[]);
        check("192.0.2.1:443,192.0.2.2:1,2.3", &["192.0.2.1"], &["192.0.2.2", "192.0.2.3"]);
        check("2001:db8::1,[2001:db8::2]:443,[2001:db8::3]", &["2001:db8::1", "2001:db8::2"], &["2001:db8::3"]);
        check("192.0.2.*,*example.com,a b", &[], &["192.0.2.1", "example.com", "a"]);
    }
}
