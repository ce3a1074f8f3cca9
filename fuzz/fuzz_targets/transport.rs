//! Sends arbitrary bytes through the layers that precede hyper. Their output does not depend on how the input is split
//! into reads, and httparse and h2 find the same requests in it as in the input.
//!
//! The input is a choice, the size of a read, and the position and half the length (16 bits each) of a run of letters,
//! which is inserted in the rest to make a long target.
#![no_main]
#![allow(dead_code)] // what the server alone calls

#[path = "../../generic-server/src/activity.rs"]
mod activity;
#[path = "../../generic-server/src/transport/frames.rs"]
mod frames;
#[path = "../../generic-server/src/transport/head.rs"]
mod head;
#[path = "../../generic-server/src/transport/header_names.rs"]
mod header_names;
#[path = "../../generic-server/src/transport/hpack.rs"]
mod hpack;
#[path = "../../generic-server/src/transport/interim.rs"]
mod interim;
#[path = "../../generic-server/src/transport/long_target.rs"]
mod long_target;
#[path = "../../generic-server/src/transport/refuse.rs"]
mod refuse;
mod streams;
#[path = "../../generic-server/src/transport/target.rs"]
mod target;
#[allow(unused_imports, reason = "the server uses its re-exports")]
#[path = "../../generic-server/src/unauthenticated/mod.rs"]
mod unauthenticated;
#[path = "../../generic-server/src/transport/usage.rs"]
mod usage;

use std::{sync::LazyLock, time::Duration};

use apimachinery::meta::go_url::unescape;
use bytes::Bytes;
use futures_util::FutureExt as _;
use httparse::{EMPTY_HEADER, Status};
use libfuzzer_sys::fuzz_target;
use streams::{Reads, http2_frames, read_all};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Stands for the server's response body.
struct Body;

impl Body {
    fn empty() -> Self {
        Body
    }
}

impl<T: AsRef<str>> From<T> for Body {
    fn from(_: T) -> Self {
        Body
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Some((&[choice, size, a, b, c, d], bytes)) = bytes.split_first_chunk() else { return };
    let bytes = match bytes.split_at_checked(u16::from_le_bytes([a, b]).into()) {
        Some((before, after)) => [before, &vec![b'a'; 2 * usize::from(u16::from_le_bytes([c, d]))], after].concat(),
        None => bytes.to_vec(),
    };
    let size = usize::from(size) + 1 + bytes.len() / 512;
    match choice {
        0 => http1(&bytes, size),
        1 => http2(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &bytes[..]].concat(), size),
        2 => many_names(&bytes, size),
        _ => {}
    }
});

fn http1(input: &[u8], size: usize) {
    let [output, split] = [usize::MAX, size].map(|size| {
        let activity = activity::Activity::new(false, Duration::ZERO);
        let mut heads = head::Heads::new(Reads::connection(input, size), activity);
        let output = read_all(&mut heads, 8192).ok();
        // This makes it diagnose the head.
        heads.write_all(b"HTTP/1.1 400").now_or_never().expect("no wait").expect("a refusal");
        output
    });
    assert_eq!(output, split);
    let Some(output) = output else { return };
    let [mut one, mut other] = [[EMPTY_HEADER; 65]; 2];
    let (mut sent, mut seen) = (httparse::Request::new(&mut one[..64]), httparse::Request::new(&mut other));
    let Ok(Status::Complete(sent_end)) = sent.parse(input) else { return };
    let Ok(Status::Complete(seen_end)) = seen.parse(&output) else { panic!("a valid head became invalid") };
    assert_eq!((sent.method, sent.version, &input[sent_end..]), (seen.method, seen.version, &output[seen_end..]));
    let target = match seen.headers.strip_suffix(&*sent.headers) {
        Some([]) => seen.path,
        Some([moved]) => str::from_utf8(moved.value).ok(),
        _ => panic!("the headers changed"),
    };
    assert_eq!(sent.path.map(unescape), target.map(unescape));

    let request = http::Request::get(seen.path.expect("a target"));
    let request = seen.headers.iter().fold(request, |request, header| request.header(header.name, header.value));
    let Ok(mut request) = request.body(()) else { return };
    long_target::restore(&mut request);
    assert_eq!(request.headers().len(), sent.headers.len());
    let _ = request.extensions().get::<long_target::LongTarget>().map(|target| target.uri(request.uri()));
    let _ = refuse::refuse(&request);
}

/// Checks that no beginning of a head hides the names that follow it.
fn many_names(start: &[u8], size: usize) {
    static LINES: LazyLock<String> = LazyLock::new(|| (0..=refuse::MAX_HEADERS).map(|n| format!("{n}:\n")).collect());
    let head = [start, b"\na:\n\n"].concat();
    if httparse::Request::new(&mut [EMPTY_HEADER; 64]).parse(&head) == Ok(Status::Complete(head.len())) {
        let mut names = header_names::HeaderNames::default();
        assert!(!start.chunks(size).any(|read| names.exceed_limit(read)));
        assert!(names.exceed_limit(format!("\n{}\n", *LINES).as_bytes()));
    }
}

fn http2(input: &[u8], size: usize) {
    let rewritten = |size, buffer| {
        read_all(&mut frames::Frames::new(Reads::connection(input, size), Default::default()), buffer).expect("frames")
    };
    let output = rewritten(usize::MAX, input.len());
    assert_eq!(output, rewritten(size, 4096));
    assert_eq!(output, rewritten(usize::MAX, size));
    if output != input
        && !has_push_promise(&input[24..])
        && let Some(sent) = requests(input)
    {
        assert_eq!(Some(sent), requests(&output));
    }
}

/// Returns whether such a frame begins. The server refuses it at its header, and h2 alone only at the end of its block.
fn has_push_promise(frames: &[u8]) -> bool {
    const PUSH_PROMISE: u8 = 5;
    let whole: usize = http2_frames(frames).map(|(_, payload)| 9 + payload.len()).sum();
    http2_frames(frames).any(|(kind, _)| kind == PUSH_PROMISE) || frames.get(whole + 3) == Some(&PUSH_PROMISE)
}

/// Returns the heads and bodies that h2 reads, or `None` if it objects to anything.
fn requests(bytes: &[u8]) -> Option<Vec<(String, Vec<u8>)>> {
    const RST_STREAM: u8 = 3;
    const GOAWAY: u8 = 7;
    let ((silence, _open), mut written) = (tokio::io::duplex(1), Vec::new());
    let stream = tokio::io::join(bytes.chain(silence), &mut written);
    let handshake = h2::server::Builder::new().max_frame_size(frames::MAX_FRAME as u32).handshake::<_, Bytes>(stream);
    let (mut connection, mut requests, mut open) = (handshake.now_or_never()?.ok()?, Vec::new(), Vec::new());
    while let Some(accepted) = connection.accept().now_or_never() {
        let (mut request, response) = accepted?.ok()?;
        long_target::restore(&mut request);
        interim::Interim::default().expected_by(request.headers_mut());
        let mut body = Vec::new();
        while let Some(Some(Ok(data))) = request.body_mut().data().now_or_never() {
            body.extend_from_slice(&data);
        }
        let (id, is_whole) = (response.stream_id(), request.body().is_end_stream());
        requests.push((format!("{:?}", (id, request.method(), request.uri(), request.headers(), is_whole)), body));
        open.push((request, response));
    }
    drop(connection);
    http2_frames(&written).all(|(kind, _)| ![RST_STREAM, GOAWAY].contains(&kind)).then_some(requests)
}
