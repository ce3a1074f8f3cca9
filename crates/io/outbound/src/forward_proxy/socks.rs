//! Asks a SOCKS5 proxy for a connection (RFC 1928), with an optional password (RFC 1929). The proxy resolves names.

use std::{io, net::IpAddr};

use net::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const VERSION: u8 = 5;
const CONNECT: u8 = 1;
// Authentication methods.
const ANONYMOUS: u8 = 0;
const PASSWORD: u8 = 2;
// Address types.
const IPV4: u8 = 1;
const NAME: u8 = 3;
const IPV6: u8 = 4;

/// The meanings of the reply codes from 1.
const FAILURES: [&str; 8] = [
    "general SOCKS server failure",
    "connection not allowed by ruleset",
    "network unreachable",
    "host unreachable",
    "connection refused",
    "TTL expired",
    "command not supported",
    "address type not supported",
];

/// Authenticates, and connects the stream to a server.
pub(super) async fn connect(
    stream: &mut Box<dyn Stream>,
    host: &str,
    port: u16,
    user: Option<&(Vec<u8>, Vec<u8>)>,
) -> io::Result<()> {
    authenticate(stream, user).await?;
    let address = match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) => [&[IPV4][..], &ip.octets()].concat(),
        Ok(IpAddr::V6(ip)) => [&[IPV6][..], &ip.octets()].concat(),
        Err(_) => [vec![NAME], counted(host.as_bytes(), "FQDN too long")?].concat(),
    };
    let request = [&[VERSION, CONNECT, 0][..], &address, &port.to_be_bytes()].concat();
    let [version, code, _, kind] = exchange(stream, &request).await?;
    check_version(version)?;
    if code != 0 {
        let meaning = FAILURES.get(usize::from(code) - 1).unwrap_or(&"code");
        return Err(io::Error::other(format!("unknown error {meaning}")));
    }
    // The reply ends with the address and port that the proxy has bound.
    let length = match kind {
        IPV4 => 4,
        IPV6 => 16,
        NAME => usize::from(stream.read_u8().await?),
        _ => return Err(io::Error::other(format!("unknown address type {kind}"))),
    };
    stream.read_exact(&mut vec![0; length + 2]).await.map(drop)
}

async fn authenticate(stream: &mut Box<dyn Stream>, user: Option<&(Vec<u8>, Vec<u8>)>) -> io::Result<()> {
    let greeting: &[u8] = if user.is_some() { &[VERSION, 2, ANONYMOUS, PASSWORD] } else { &[VERSION, 1, ANONYMOUS] };
    let [version, method] = exchange(stream, greeting).await?;
    check_version(version)?;
    match (method, user) {
        (ANONYMOUS, _) => Ok(()),
        (PASSWORD, Some((name, password))) => {
            let invalid = "invalid username/password";
            let request = [vec![1], counted(name, invalid)?, counted(password, invalid)?].concat();
            match exchange(stream, &request).await? {
                [_, 0] => Ok(()),
                [_, _] => Err(io::Error::other("username/password authentication failed")),
            }
        }
        _ => Err(io::Error::other("no acceptable authentication methods")),
    }
}

async fn exchange<const N: usize>(stream: &mut Box<dyn Stream>, request: &[u8]) -> io::Result<[u8; N]> {
    stream.write_all(request).await?;
    stream.flush().await?;
    let mut reply = [0; N];
    stream.read_exact(&mut reply).await?;
    Ok(reply)
}

fn check_version(version: u8) -> io::Result<()> {
    if version == VERSION { Ok(()) } else { Err(io::Error::other(format!("unexpected protocol version {version}"))) }
}

/// Prefixes bytes with their length, which must fit one byte.
fn counted(bytes: &[u8], too_long: &'static str) -> io::Result<Vec<u8>> {
    let length = u8::try_from(bytes.len()).map_err(|_| io::Error::other(too_long))?;
    Ok([&[length][..], bytes].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a handshake against scripted replies. Returns what was sent, or the error.
    async fn run(host: &str, password: Option<&str>, replies: &[u8]) -> Result<Vec<u8>, String> {
        let (client, mut proxy) = tokio::io::duplex(1024);
        proxy.write_all(&[replies, b"!"].concat()).await.expect("it fits");
        let mut client: Box<dyn Stream> = Box::new(client);
        let user = password.map(|password| (b"ann".to_vec(), password.as_bytes().to_vec()));
        connect(&mut client, host, 443, user.as_ref()).await.map_err(|error| error.to_string())?;
        assert_eq!(client.read_u8().await.expect("the server's first byte"), b'!');
        drop(client);
        let mut sent = Vec::new();
        proxy.read_to_end(&mut sent).await.expect("an end");
        Ok(sent)
    }

    #[tokio::test]
    async fn handshake_follows_rfc() {
        let by_address = run("192.0.2.1", None, b"\x05\0\x05\0\0\x01\0\0\0\0\0\0").await;
        assert_eq!(by_address.as_deref(), Ok(&b"\x05\x01\0\x05\x01\0\x01\xc0\0\x02\x01\x01\xbb"[..]));
        let by_name = run("h", Some("pw"), b"\x05\x02\x01\0\x05\0\0\x03\x01p\0\0").await;
        assert_eq!(by_name.as_deref(), Ok(&b"\x05\x02\0\x02\x01\x03ann\x02pw\x05\x01\0\x03\x01h\x01\xbb"[..]));
    }

    #[tokio::test]
    async fn refusals_are_reported() {
        for (replies, expect) in [
            (&b"\x05\xff"[..], "no acceptable authentication methods"),
            (b"\x05\x02\x01\x01", "username/password authentication failed"),
            (b"\x05\0\x05\x05\0\x01", "unknown error connection refused"),
            (b"HTTP", "unexpected protocol version 72"),
        ] {
            assert_eq!(run("h", Some("pw"), replies).await, Err(expect.to_owned()));
        }
    }
}
