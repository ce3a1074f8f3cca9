//! A minimal HTTP/1.1 client, so that nothing stands between a test and the wire.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    sync::Arc,
    time::Duration,
};

use rustls::{
    ClientConfig, ClientConnection, ConfigBuilder, StreamOwned,
    client::{
        WantsClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use serde_json::Value;

use crate::Issued;

const ADMIN_TOKEN: &str = "admintoken";

/// A response.
#[derive(Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The headers, with lowercase names.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl Reply {
    /// Returns the body as JSON, or null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    /// Returns the body as a string.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends a request with the administrator's token and reads the response.
pub fn send(port: u16, method: &str, path: &str, content_type: &str, body: &[u8]) -> std::io::Result<Reply> {
    raw(port, &written(ADMIN_TOKEN, method, path, content_type, body))
}

/// Serializes a request.
fn written(token: &str, method: &str, path: &str, content_type: &str, body: &[u8]) -> Vec<u8> {
    let mut request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n"
    );
    if !content_type.is_empty() {
        request.push_str(&format!("Content-Type: {content_type}\r\n"));
    }
    request.push_str(&format!("Content-Length: {}\r\n\r\n", body.len()));
    let mut bytes = request.into_bytes();
    bytes.extend_from_slice(body);
    bytes
}

/// A response with an unread body: status, headers and body reader.
type Begun = (u16, Vec<(String, String)>, Reader);
/// A reader for a response body or an upgraded connection.
pub(crate) type Reader = BufReader<StreamOwned<ClientConnection, TcpStream>>;

/// A watch that is read event by event, or not at all. Dropping it ends the watch on the server.
pub struct Watch {
    reader: Reader,
    /// Received bytes that do not yet form a complete event.
    partial: Vec<u8>,
    /// The length of an unread body that is not sent in chunks, as that of a watch which expires at once.
    length: Option<usize>,
}

impl Watch {
    /// Opens the watch as the administrator, and reads the response head, whose status must be 200.
    pub fn open(port: u16, path: &str) -> std::io::Result<Watch> {
        Self::open_as(port, ADMIN_TOKEN, path)
    }

    /// Like [`Watch::open`], with a user's token.
    pub fn open_as(port: u16, token: &str, path: &str) -> std::io::Result<Watch> {
        let (status, headers, mut reader) =
            exchange(&format!("127.0.0.1:{port}"), &written(token, "GET", path, "", b""))?;
        if status == 200 {
            let length = headers.iter().find(|(name, _)| name == "content-length");
            return Ok(Watch { reader, partial: Vec::new(), length: length.and_then(|(_, it)| it.parse().ok()) });
        }
        let mut body = Vec::new();
        let _ = reader.read_to_end(&mut body); // best effort, for the error message
        Err(std::io::Error::other(format!("{status}: {}", String::from_utf8_lossy(&body))))
    }

    /// Waits for the next event. Returns `None` once the watch has ended for any reason.
    pub fn next_event(&mut self) -> Option<Value> {
        if let Some(length) = self.length.take() {
            self.partial.resize(length, 0);
            self.reader.read_exact(&mut self.partial).ok()?;
        }
        loop {
            if let Some(end) = self.partial.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.partial.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).expect("an event"));
            }
            if !read_chunk(&mut self.reader, &mut self.partial).unwrap_or(false) {
                return None;
            }
        }
    }
}

/// Sends raw bytes over TLS and reads the response.
pub fn raw(port: u16, request: &[u8]) -> std::io::Result<Reply> {
    raw_to(&format!("127.0.0.1:{port}"), request)
}

/// Returns the certificate a server presents, as DER.
pub fn shown_certificate(port: u16) -> std::io::Result<Vec<u8>> {
    let mut tcp = TcpStream::connect(("127.0.0.1", port))?;
    let name = ServerName::try_from("localhost").expect("a name");
    let mut session = ClientConnection::new(Arc::new(tls_config()), name).map_err(std::io::Error::other)?;
    while session.is_handshaking() {
        session.complete_io(&mut tcp)?;
    }
    let chain = session.peer_certificates().unwrap_or_default();
    chain.first().map(|own| own.to_vec()).ok_or_else(|| std::io::Error::other("it shows none"))
}

/// Sends a raw request with a client certificate.
pub fn raw_with(port: u16, identity: &Issued, request: &[u8]) -> std::io::Result<Reply> {
    read_all(exchange_over(tls_config_with(identity), &format!("127.0.0.1:{port}"), request)?)
}

/// A connection that a test keeps open.
pub struct Connection(Reader);

impl Connection {
    /// Connects. Connections that share a configuration resume its TLS sessions.
    pub fn open(port: u16, config: &ClientConfig) -> Self {
        Connection(connect(config.clone(), &format!("127.0.0.1:{port}")).expect("a connection"))
    }

    /// Sends a request, such as `GET /api`, with further header lines. Returns the status, and skips a body of known length.
    pub fn ask(&mut self, request: &str, lines: &str) -> u16 {
        self.send(&format!("{request} HTTP/1.1\r\nHost: localhost\r\n{lines}\r\n"))
    }

    /// Like [`Self::ask`], for any text.
    pub fn send(&mut self, text: &str) -> u16 {
        let (status, headers) = round_trip(&mut self.0, text.as_bytes()).expect("an answer");
        if let Some((_, length)) = headers.iter().find(|(name, _)| name == "content-length") {
            self.0.read_exact(&mut vec![0; length.parse().expect("a length")]).expect("a body");
        }
        status
    }

    /// Returns whether the handshake resumed a session.
    pub fn is_resumed(&self) -> bool {
        self.0.get_ref().conn.handshake_kind() == Some(rustls::HandshakeKind::Resumed)
    }

    /// Reads a stream until it has a text or ends, and returns whether it had it. Panics if neither happens.
    pub fn receives(&mut self, text: &str) -> bool {
        let mut seen = Vec::new();
        for byte in self.0.by_ref().bytes() {
            match byte {
                Ok(byte) => seen.push(byte),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => panic!("the stream stays open"),
                Err(_) => break,
            }
            if seen.ends_with(text.as_bytes()) || seen == b"0\r\n\r\n" || seen.ends_with(b"\n0\r\n\r\n") {
                break;
            }
        }
        seen.ends_with(text.as_bytes())
    }
}

/// Sends a raw request to the given host and port.
pub(crate) fn raw_to(address: &str, request: &[u8]) -> std::io::Result<Reply> {
    read_all(exchange(address, request)?)
}

fn read_all((status, headers, mut reader): Begun) -> std::io::Result<Reply> {
    let header = |name: &str| headers.iter().find(|(n, _)| n == name).map(|(_, v)| v.clone());
    let mut body = Vec::new();
    if header("transfer-encoding").is_some_and(|v| v.contains("chunked")) {
        while read_chunk(&mut reader, &mut body)? {}
    } else if let Some(length) = header("content-length").and_then(|v| v.parse::<u64>().ok()) {
        reader.by_ref().take(length).read_to_end(&mut body)?;
    } else if status == 101 {
        let _ = reader.read_to_end(&mut body); // read the upgraded stream until it ends, even abruptly
    }
    Ok(Reply { status, headers, body })
}

/// Sends an upgrade request, followed by `sent` if the response is 101. The body is everything received on the upgraded
/// connection until the peer closes it.
pub fn switched(port: u16, request: &[u8], sent: &[u8]) -> std::io::Result<Reply> {
    let (status, headers, mut reader) = exchange(&format!("127.0.0.1:{port}"), request)?;
    let mut body = Vec::new();
    if status == 101 {
        reader.get_mut().write_all(sent)?;
        reader.get_mut().flush()?;
        let _ = reader.read_to_end(&mut body); // tolerate an abrupt close
    }
    Ok(Reply { status, headers, body })
}

/// Sends a request and reads the response status and headers.
pub(crate) fn exchange(address: &str, request: &[u8]) -> std::io::Result<Begun> {
    exchange_over(tls_config(), address, request)
}

fn exchange_over(config: ClientConfig, address: &str, request: &[u8]) -> std::io::Result<Begun> {
    let mut reader = connect(config, address)?;
    let (status, headers) = round_trip(&mut reader, request)?;
    Ok((status, headers, reader))
}

fn connect(config: ClientConfig, address: &str) -> std::io::Result<Reader> {
    let tcp = TcpStream::connect(address)?;
    tcp.set_read_timeout(Some(Duration::from_secs(120)))?;
    let name = ServerName::try_from("localhost").expect("a name");
    let session = ClientConnection::new(Arc::new(config), name).map_err(std::io::Error::other)?;
    Ok(BufReader::new(StreamOwned::new(session, tcp)))
}

fn round_trip(reader: &mut Reader, request: &[u8]) -> std::io::Result<(u16, Vec<(String, String)>)> {
    reader.get_mut().write_all(request)?;
    reader.get_mut().flush()?;
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let status = line.split(' ').nth(1).and_then(|s| s.trim().parse().ok()).unwrap_or(0);
    let mut headers = Vec::new();
    loop {
        line.clear();
        if reader.read_line(&mut line)? == 0 || line == "\r\n" {
            break;
        }
        if let Some((name, value)) = line.trim().split_once(':') {
            headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
    }
    Ok((status, headers))
}

/// Appends the next chunk. Returns false for the last one.
fn read_chunk(reader: &mut impl BufRead, body: &mut Vec<u8>) -> std::io::Result<bool> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let size = u64::from_str_radix(line.trim(), 16).map_err(std::io::Error::other)?;
    reader.by_ref().take(size).read_to_end(body)?;
    reader.read_line(&mut line)?;
    Ok(size > 0)
}

/// Returns a client configuration that accepts any certificate. Server identity is covered by the PKI's own tests.
pub fn tls_config() -> ClientConfig {
    with_verifier().with_no_client_auth()
}

/// Like [`tls_config`], with a client certificate.
pub fn tls_config_with(identity: &Issued) -> ClientConfig {
    let (chain, key) = identity.parsed();
    with_verifier().with_client_auth_cert(chain, key).expect("a certificate and its key")
}

fn with_verifier() -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has suites")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Anybody))
}

#[derive(Debug)]
struct Anybody;

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
