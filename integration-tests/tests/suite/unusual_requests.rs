//! Requests that Go's server serves and the HTTP libraries by themselves do not: long URLs, `Expect: 100-continue`,
//! bursts of cancellations, and many small frames. They are written by hand, since those libraries cannot send them.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    sync::Arc,
    time::Duration,
};

use integration_tests::{Server, tls_config};
use net::http2::{CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, RST_STREAM, SETTINGS};
use rustls::{ClientConnection, StreamOwned, pki_types::ServerName};
use serde_json::json;

use crate::frames::{PING, PREFACE, frame, hpack_string, read_frame};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// `:status: 200` and `:status: 100` in HPACK.
const OK: &[u8] = b"\x88";
const CONTINUE: &[u8] = b"\x08\x03100";

type Stream = StreamOwned<ClientConnection, TcpStream>;

fn connect(server: &Server, protocol: &str) -> Stream {
    let mut config = tls_config();
    config.alpn_protocols = vec![protocol.into()];
    let tcp = TcpStream::connect(("127.0.0.1", server.port())).expect("a connection");
    tcp.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
    let name = ServerName::try_from("localhost").expect("a name");
    StreamOwned::new(ClientConnection::new(Arc::new(config), name).expect("a session"), tcp)
}

/// Encodes a field that is added to the HPACK table (RFC 7541, section 6.2.1).
fn field(name: &str, value: &str) -> Vec<u8> {
    [vec![0x40], hpack_string(name), hpack_string(value)].concat()
}

/// Encodes a request's head in frames of 16 KiB, as nghttp2 does. `more` are encoded fields.
fn head(stream: u32, method: &str, path: &str, more: &[u8]) -> Vec<u8> {
    let fields = [(":method", method), (":scheme", "https"), (":path", path), (":authority", "localhost")];
    let fields =
        fields.into_iter().chain([("authorization", "Bearer admintoken"), ("content-type", "application/json")]);
    let block: Vec<u8> = fields.flat_map(|(name, value)| field(name, value)).chain(more.iter().copied()).collect();
    let count = block.len().div_ceil(16_384);
    let frames = block.chunks(16_384).enumerate().flat_map(|(index, part)| {
        let (kind, flags) = if index == 0 { (HEADERS, u8::from(method == "GET")) } else { (CONTINUATION, 0) };
        frame(kind, flags | if index + 1 == count { END_HEADERS } else { 0 }, stream, part)
    });
    frames.collect()
}

struct Http2(Stream);

impl Http2 {
    fn open(server: &Server, settings: &[u8]) -> Self {
        let mut client = Http2(connect(server, "h2"));
        client.send(&[&PREFACE[..], &frame(SETTINGS, 0, 0, settings)].concat());
        client
    }

    fn send(&mut self, frames: &[u8]) {
        self.0.write_all(frames).expect("the connection is open");
    }

    /// Returns the payload of a stream's next frame of a kind. Fails if any stream is reset first.
    fn next(&mut self, kind: u8, stream: u32) -> Vec<u8> {
        loop {
            let (header, payload) = read_frame(&mut self.0).expect("a frame");
            if (header.kind, header.stream) == (kind, stream) {
                return payload;
            }
            assert!(![GOAWAY, RST_STREAM].contains(&header.kind), "{:?} {payload:?}", header.encode());
        }
    }

    /// Returns the start of a stream's next body.
    fn text(&mut self, stream: u32) -> String {
        String::from_utf8_lossy(&self.next(DATA, stream)).into_owned()
    }
}

/// Sends an HTTP/1.1 request, and returns the whole response.
fn http1(stream: &mut BufReader<Stream>, method: &str, target: &str, body: &str) -> String {
    let headers = "Host: localhost\r\nAuthorization: Bearer admintoken\r\nContent-Type: application/json";
    let request = format!("{method} {target} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.get_mut().write_all(request.as_bytes()).expect("the connection is open");
    let mut response = String::new();
    let mut read_to = |end: &str, response: &mut String| {
        while !response.ends_with(end) {
            assert_ne!(stream.read_line(response).expect("a line"), 0, "{response}");
        }
    };
    read_to("\r\n\r\n", &mut response);
    if let Some(length) = response.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse::<u64>().ok()) {
        stream.take(length).read_to_string(&mut response).expect("a body");
    } else {
        read_to("\r\n0\r\n\r\n", &mut response);
    }
    response
}

/// Returns a target of the given length, whose last bytes select the config map `wanted`.
fn selecting(length: usize) -> String {
    let (start, end) = (format!("{MAPS}?pad="), "&labelSelector=id+in+(a,wanted)");
    format!("{start}{}{end}", "x".repeat(length - start.len() - end.len()))
}

#[test]
fn long_urls_are_served() {
    let server = Server::start();
    let map = |name: &str| json!({"metadata": {"name": name, "labels": {"id": name}}});
    let mut one = BufReader::new(connect(&server, "http/1.1"));
    let mut two = Http2::open(&server, &[]);
    for name in ["wanted", "unwanted"] {
        assert!(http1(&mut one, "POST", MAPS, &map(name).to_string()).starts_with("HTTP/1.1 201"));
    }
    let mut streams = (1..).step_by(2);
    let mut answers = |target: &str| {
        let stream = streams.next().expect("an ID");
        two.send(&head(stream, "GET", target, &[]));
        [http1(&mut one, "GET", target, ""), two.text(stream)]
    };
    for length in [41_000, 65_534, 65_535, 600_000, 100] {
        for answer in answers(&selecting(length)) {
            assert!(answer.contains("\"wanted\"") && !answer.contains("unwanted"), "{length}: {answer:.500}");
        }
    }
    for target in [format!("/{}", "x".repeat(70_000)), format!("{MAPS}?labelSelector={}a", "a,".repeat(40_000))] {
        for answer in answers(&target) {
            assert!(answer.ends_with("414 URI Too Long"), "{answer:.500}");
        }
    }
}

#[test]
fn http2_clients_are_told_to_continue() {
    let server = Server::start();
    let expect = field("expect", "100-Continue");
    // The second client has a header table of 16 bytes, whose size a response must confirm.
    for (settings, interim) in [(&[][..], CONTINUE.to_vec()), (&[0, 1, 0, 0, 0, 16], [b"\x30", CONTINUE].concat())] {
        let mut client = Http2::open(&server, settings);
        client.send(&head(1, "POST", MAPS, &expect));
        // The header again, as a reference to the table: six newer entries follow the 61 static ones.
        client.send(&head(3, "POST", MAPS, &[0x80 | 68]));
        assert_eq!(client.next(HEADERS, 1), interim);
        client.send(&frame(DATA, END_STREAM, 3, br#"{"metadata": {"generateName": "second-"}}"#));
        assert!(client.text(3).contains("\"name\":\"second-"));
        client.send(&frame(DATA, END_STREAM, 1, br#"{"metadata": {"generateName": "first-"}}"#));
        assert!(client.text(1).contains("\"name\":\"first-"));
        client.send(&[head(5, "GET", "/version", &expect), head(7, "POST", MAPS, &[0x80 | 68])].concat());
        assert_eq!(client.next(HEADERS, 7), interim);
    }
}

#[test]
fn a_refused_http2_client_may_end_its_stream() {
    let server = Server::start();
    let mut client = Http2::open(&server, &[]);
    client.send(&head(1, "POST", "/apis/none/v1/things", &field("expect", "100-continue")));
    assert!(client.text(1).contains("not f"));
    client.send(&frame(PING, 0, 0, &[0; 8]));
    client.next(PING, 0);
}

#[test]
fn cancelled_requests_leave_watches_open() {
    let server = Server::start();
    let mut client = Http2::open(&server, &[]);
    client.send(&head(1, "GET", &format!("{MAPS}?watch=1&fieldSelector=metadata.name=later"), &[]));
    assert!(client.next(HEADERS, 1).starts_with(OK));
    let cancelled = (3..200).step_by(2).flat_map(|stream| {
        [head(stream, "GET", "/version", &[]), frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])].concat()
    });
    client.send(&cancelled.collect::<Vec<_>>());
    client.send(&head(201, "POST", MAPS, &[]));
    client.send(&frame(DATA, 0, 201, &[]).repeat(200));
    client.send(&frame(DATA, END_STREAM, 201, br#"{"metadata": {"name": "later"}}"#));
    assert!(client.text(1).contains("ADDED"));
}
