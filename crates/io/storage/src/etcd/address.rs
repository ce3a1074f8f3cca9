//! The address of an etcd member, in the forms that etcd's Go client takes.

use std::{fmt, str::FromStr};

/// The port of an address without a scheme or a port.
const DEFAULT_PORT: u16 = 2379;

/// The address of an etcd member: `http://host:port`, `https://host:port`, `host:port`, or the path of a socket after
/// `unix:`, `unix://`, `unixs:` or `unixs://`.
///
/// A user name and password are dropped, as the Go server ignores them too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub(super) place: Place,
    pub(super) security: Security,
}

/// Where a member listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// A host (without brackets) and port.
    Tcp(String, u16),
    /// The path of a socket. A leading `@` marks an abstract one.
    Unix(String),
}

/// Whether a connection uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    Plain,
    Tls,
    /// TLS if a CA or a client certificate is configured.
    AsConfigured,
}

/// Why an address is invalid. The message does not repeat the address, which may hold a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AddressError(&'static str);

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let text = text.trim();
        for (scheme, security) in [("unix:", Security::AsConfigured), ("unixs:", Security::Tls)] {
            let Some(path) = text.strip_prefix(scheme) else { continue };
            return match path.strip_prefix("//").unwrap_or(path) {
                "" => Err(AddressError("the socket's path is missing")),
                path => Ok(Address { place: Place::Unix(path.to_owned()), security }),
            };
        }
        let (security, default_port, rest) = match text.split_once("://") {
            None => (Security::AsConfigured, DEFAULT_PORT, text),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Security::Plain, 80, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Security::Tls, 443, rest),
            Some(_) => return Err(AddressError("the scheme must be http, https, unix or unixs")),
        };
        let rest = rest.rsplit('@').next().unwrap_or_default();
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| AddressError("the port is invalid"))?),
            None if authority.is_empty() => return Err(AddressError("the host is missing")),
            None => (authority, default_port),
        };
        let is_name = |host: &str| host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(ip) if ip.split('%').next().is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok()) => {
                ip.replacen("%25", "%", 1)
            }
            None if host.is_empty() => "localhost".to_owned(),
            None if is_name(host) => host.to_owned(),
            _ => return Err(AddressError("the host is invalid")),
        };
        Ok(Address { place: Place::Tcp(host, port), security })
    }
}

impl Address {
    /// Returns the name that the member's certificate must have. For a socket, that is its file name without a port.
    pub(super) fn server_name(&self) -> &str {
        let (name, end) = match &self.place {
            Place::Tcp(host, _) => (host.as_str(), '%'),
            Place::Unix(path) => (path.rsplit('/').next().unwrap_or_default(), ':'),
        };
        name.split(end).next().unwrap_or_default()
    }

    /// Returns the authority of requests.
    pub(super) fn authority(&self) -> String {
        match &self.place {
            Place::Tcp(_, port) => Place::Tcp(self.server_name().to_owned(), *port).to_string(),
            Place::Unix(_) => "localhost".to_owned(),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Tcp(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Place::Tcp(host, port) => write!(f, "{host}:{port}"),
            Place::Unix(path) => f.write_str(path),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match (&self.place, self.security) {
            (Place::Tcp(..), Security::Plain) => "http://",
            (Place::Tcp(..), Security::Tls) => "https://",
            (Place::Tcp(..), Security::AsConfigured) => "",
            (Place::Unix(_), Security::Tls) => "unixs://",
            (Place::Unix(_), _) => "unix://",
        };
        write!(f, "{scheme}{}", self.place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_forms() {
        let check = |text: &str, shown: &str, name: &str| {
            let address: Address = text.parse().unwrap();
            assert_eq!((address.to_string().as_str(), address.server_name()), (shown, name));
            assert_eq!(shown.parse(), Ok(address));
        };
        check("http://a:1/", "http://a:1", "a");
        check("HTTPS://a.b", "https://a.b:443", "a.b");
        check("https://[::1]:2379", "https://[::1]:2379", "::1");
        check("http://[fe80::1%25eth0]", "http://[fe80::1%eth0]:80", "fe80::1");
        check("https://root:p@ss/w#rd@a:1", "https://a:1", "a");
        check("10.0.0.1:2379", "10.0.0.1:2379", "10.0.0.1");
        check(":2379", "localhost:2379", "localhost");
        check("unix:///run/kine.sock:12379", "unix:///run/kine.sock:12379", "kine.sock");
        check("unix:/run/a", "unix:///run/a", "a");
        check("unix://kine.sock", "unix://kine.sock", "kine.sock");
        check("unixs:localhost:1", "unixs://localhost:1", "localhost");
    }

    #[test]
    fn invalid_addresses() {
        for text in ["", "unix://", "ftp://a:1", "http://", "http://a:b", "http://a:70000", "::1:2379", "http://a b:1"]
        {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }
}
