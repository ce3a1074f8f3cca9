//! What an HTTP/2 peer can make the server hold or do is bounded. The frames are built from RFC 9113 and RFC 7541.

use std::{
    io::{self, ErrorKind, Read, Write as _},
    net::TcpStream,
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use integration_tests::{Server, send, tls_config};
use net::http2::{CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, Header, RST_STREAM, SETTINGS};
use rustls::{ClientConnection, StreamOwned, pki_types::ServerName};

use super::{MAPS, mock};
use crate::frames::{PING, PREFACE, WINDOW_UPDATE, frame, hpack_string, read_frame};

/// `:status: 200` in HPACK's static table.
const OK: u8 = 0x88;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Encodes header fields as literals that are not indexed.
fn literals(fields: &[(&str, &str)]) -> Vec<u8> {
    fields.iter().flat_map(|(name, value)| [vec![0], hpack_string(name), hpack_string(value)].concat()).collect()
}

/// An administrator's connection, to which the stricter limits on unauthenticated ones do not apply.
pub(super) struct Client {
    tls: StreamOwned<ClientConnection, TcpStream>,
    next_stream: u32,
    /// The sum of the server's updates of the connection's window.
    granted: usize,
}

pub(super) fn connect(server: &Server) -> Client {
    let mut config = tls_config();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let session = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").expect("a name"));
    let tcp = TcpStream::connect(("127.0.0.1", server.port())).expect("a connection");
    tcp.set_read_timeout(Some(TIMEOUT)).and(tcp.set_nodelay(true)).expect("options");
    let mut client = Client { tls: StreamOwned::new(session.expect("a session"), tcp), next_stream: 1, granted: 0 };
    client.send(&[&PREFACE[..], &frame(SETTINGS, 0, 0, &[])].concat());
    client.wait_for(SETTINGS, 0);
    client.send(&frame(SETTINGS, 1, 0, &[]));
    client.check_served(&[]);
    client
}

impl Client {
    fn send(&mut self, frames: &[u8]) {
        let _ = self.tls.write_all(frames); // the next read reports a closed connection
    }

    /// Sends the head of a request, and returns its stream.
    fn begin(&mut self, method: &str, path: &str, flags: u8, fields: &[(&str, &str)]) -> u32 {
        let target = [(":method", method), (":scheme", "https"), (":authority", "a"), (":path", path)];
        let block = literals(&[&target[..], fields, &[("authorization", "Bearer admintoken")]].concat());
        let stream = self.next_stream;
        self.next_stream += 2;
        self.send(&frame(HEADERS, flags, stream, &block));
        stream
    }

    fn wait_for(&mut self, kind: u8, stream: u32) -> Vec<u8> {
        loop {
            let (next, payload) = read_frame(&mut self.tls).expect("a frame");
            if (next.kind, next.stream) == (WINDOW_UPDATE, 0) {
                self.granted += u32::from_be_bytes(*payload.first_chunk().expect("an increment")) as usize;
            }
            if (next.kind, next.stream) == (kind, stream) {
                return payload;
            }
        }
    }

    fn check_served(&mut self, fields: &[(&str, &str)]) {
        let stream = self.begin("GET", "/livez/ping", END_HEADERS | END_STREAM, fields);
        assert_eq!(self.wait_for(DATA, stream), b"ok");
    }

    fn check_closed(mut self) {
        let end = io::copy(&mut self.tls, &mut io::sink());
        assert!(!end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the connection stays open");
    }
}

#[test]
#[ignore = "slow"]
fn unread_ping_replies_stop_reading() {
    let server = Server::start();
    let mut client = connect(&server);
    let before = server.resident_kib();
    client.tls.sock.set_write_timeout(Some(Duration::from_secs(1))).expect("an option");
    let pings = frame(PING, 0, 0, &[0; 8]).repeat(1000);
    // This is 136 MB, far more than the sockets hold.
    assert!((0..8000).any(|_| client.tls.write_all(&pings).is_err()), "the server took every ping");
    assert!(server.resident_kib() < before + (20 << 10));
    connect(&server);
}

#[test]
fn many_invalid_streams_end_connection() {
    let server = Server::start();
    let mut client = connect(&server);
    let invalid = |client: &mut Client| client.begin("GET", "/", END_HEADERS | END_STREAM, &[("connection", "a")]);
    let stream = invalid(&mut client);
    client.wait_for(RST_STREAM, stream);
    client.check_served(&[]);
    for _ in 0..2000 {
        invalid(&mut client);
    }
    client.check_closed();
    connect(&server);
}

#[test]
fn endless_header_block_ends_connection() {
    let server = Server::start();
    for fragment in [Vec::new(), literals(&[("a", "b")]), literals(&[("a", &"b".repeat(16_000))])] {
        let mut client = connect(&server);
        let stream = client.begin("GET", "/", END_STREAM, &[]);
        client.send(&frame(CONTINUATION, 0, stream, &fragment).repeat(200));
        client.check_closed();
    }
    connect(&server);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn header_names_are_not_retained() {
    let server = Server::start();
    let mut client = connect(&server);
    let before = server.resident_kib();
    for number in 0..800 {
        client.check_served(&[(&format!("{}{number}", "a".repeat(60_000)), "b")]);
    }
    let grown = server.resident_kib().saturating_sub(before);
    assert!(grown < 24 << 10, "{grown} KiB after 48 MB of names");
}

#[test]
fn error_after_goaway_ends_connection() {
    let server = Server::start();
    let mut client = connect(&server);
    // The open watch would keep the connection after the GOAWAY that a wrong token causes.
    let watch = client.begin("GET", &format!("{MAPS}?watch=true"), END_HEADERS | END_STREAM, &[]);
    client.wait_for(HEADERS, watch);
    client.begin("GET", "/", END_HEADERS | END_STREAM, &[("authorization", "Bearer wrong")]);
    client.wait_for(GOAWAY, 0);
    client.send(&frame(DATA, 0, 0, b"a"));
    client.check_closed();
}

#[test]
fn unknown_frames_are_ignored() {
    let server = Server::start();
    let mut client = connect(&server);
    for kind in CONTINUATION + 1..=u8::MAX {
        client.send(&frame(kind, 0, 0, b"a"));
    }
    client.check_served(&[]);
}

#[test]
fn table_size_changes_between_responses() {
    let server = Server::start();
    let mut client = connect(&server);
    for size in 0..50 {
        client.begin("GET", "/livez/ping", END_HEADERS | END_STREAM, &[]);
        client.send(&frame(SETTINGS, 0, 0, &[0, 1, 0, 0, size % 16, 0]));
    }
    client.check_served(&[]);
}

#[test]
fn reset_streams_are_refunded_once() {
    let server = Server::start();
    let mut client = connect(&server);
    client.check_served(&[]);
    let (initial, body) = (client.granted, vec![b' '; 200_000]);
    for count in 1..=50 {
        let stream = client.begin("POST", MAPS, END_HEADERS, &[("content-type", "application/json")]);
        client.send(&[frame(DATA, 0, stream, &body), frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])].concat());
        client.check_served(&[]);
        assert!(client.granted - initial <= count * body.len());
    }
    assert!(client.granted > initial);
}

#[test]
fn backend_with_zero_frame_size_is_dropped() {
    let (sender, errors) = mpsc::channel();
    let port = mock::listen("h2", move |mut tls| {
        tls.read_exact(&mut [0; PREFACE.len()])?;
        tls.write_all(&frame(SETTINGS, 0, 0, &[0, 5, 0, 0, 0, 0]))?;
        loop {
            let (next, payload) = read_frame(&mut tls)?;
            if next.kind == GOAWAY {
                return sender.send(payload[7]).map_err(io::Error::other);
            }
        }
    });
    let server = Server::start();
    mock::register(&server, port);
    assert_eq!(errors.recv_timeout(TIMEOUT), Ok(1), "PROTOCOL_ERROR");
}

#[test]
fn backend_framing_headers_stay_consistent() {
    let fields = Arc::new(Mutex::new(Vec::new()));
    let sent = fields.clone();
    let port = mock::listen("h2", move |mut tls| {
        tls.read_exact(&mut [0; PREFACE.len()])?;
        tls.write_all(&[frame(SETTINGS, 0, 0, &[]), frame(SETTINGS, 1, 0, &[])].concat())?;
        loop {
            let (Header { kind: HEADERS, stream, .. }, payload) = read_frame(&mut tls)? else { continue };
            // Only the test's requests are this long. The server's own checks get a sound response.
            let extra = if payload.len() > 1000 { sent.lock().expect("not poisoned").clone() } else { Vec::new() };
            tls.write_all(&frame(HEADERS, END_HEADERS, stream, &[vec![OK], extra].concat()))?;
            tls.write_all(&frame(DATA, END_STREAM, stream, b"{}"))?;
        }
    });
    let server = Server::start();
    mock::register(&server, port);
    mock::wait_until_available(&server);
    let length = |value| ("content-length", value);
    let answer = |framing: &[(&str, &str)]| {
        *fields.lock().expect("not poisoned") = literals(framing);
        let reply = send(server.port(), "GET", &format!("{}/{}", mock::API, "a".repeat(3000)), "", b"");
        reply.ok().filter(|reply| reply.status == 200).map(|reply| reply.text())
    };
    assert_eq!(answer(&[length("2")]).as_deref(), Some("{}"));
    for framing in [
        &[length("2"), length("1")][..],
        &[length("2, 1")],
        &[length("-2")],
        &[length("2"), ("transfer-encoding", "chunked")],
    ] {
        assert_eq!(answer(framing), None, "{framing:?}");
    }
    assert!(!server.log().contains("panicked"), "{}", server.log());
}
