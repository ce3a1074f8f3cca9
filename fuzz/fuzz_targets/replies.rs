//! Reads arbitrary bytes as the reply of a SOCKS or HTTP proxy, of an HTTP/2 server or of S3, or as a proxied page.
//! The input is a choice, the size of a read, and the reply.
#![no_main]
#![allow(dead_code)] // what the server alone calls

#[path = "../../crates/io/outbound/src/forward_proxy/connect.rs"]
mod connect;
#[path = "../../kube-core/src/subresources/connect/rewrite/html.rs"]
mod html;
#[path = "../../crates/io/outbound/src/client/observed.rs"]
mod observed;
#[path = "../../crates/features/continuous-backup/src/destination/responses.rs"]
mod responses;
#[path = "../../crates/io/outbound/src/forward_proxy/socks.rs"]
mod socks;
mod streams;
#[path = "../../kube-core/src/subresources/connect/rewrite/tag.rs"]
mod tag;

#[path = "../../kube-core/src/subresources"]
mod subresources {
    #[path = "connect/rewrite"]
    pub mod connect {
        mod url;

        pub fn rewrite(text: &str) -> Option<String> {
            url::Place { base: "/proxy".into(), authority: "pod:80".into(), host: "server".into() }.rewrite(text)
        }
    }
}

// These stand for what `observed` needs only for writes, bodies and TLS errors.
mod one_task {
    pub struct Cork;

    impl Cork {
        pub fn poll_released(&self, _: &std::task::Context<'_>) -> std::task::Poll<()> {
            ().into()
        }
    }
}

mod small_frames {
    pub type SmallFrames = ();
}

mod failure {
    pub fn find<T>(_: &std::io::Error) -> Option<&T> {
        None
    }
}

use std::sync::Arc;

use futures_util::FutureExt as _;
use libfuzzer_sys::fuzz_target;
use streams::{Reads, http2_frames, read_all};

fuzz_target!(|bytes: &[u8]| {
    let [choice, size, bytes @ ..] = bytes else { return };
    let size = usize::from(*size) + 1;
    match choice {
        0 => socks_reply(bytes, size),
        1 => connect_reply(bytes, size),
        2 => http2(bytes, size),
        3 => s3(&String::from_utf8_lossy(bytes)),
        4 => page(bytes, size),
        _ => {}
    }
});

/// The tunnel opens exactly when RFC 1928 says so, and begins right after the reply.
fn socks_reply(bytes: &[u8], size: usize) {
    let expected = match bytes {
        [5, 0, 5, 0, _, address @ ..] | [5, 2, _, 0, 5, 0, _, address @ ..] => match address {
            [1, rest @ ..] => rest.get(4 + 2..),
            [4, rest @ ..] => rest.get(16 + 2..),
            [3, length, rest @ ..] => rest.get(usize::from(*length) + 2..),
            _ => None,
        },
        _ => None,
    };
    let (mut stream, user) = (Reads::connection(bytes, size), (b"user".to_vec(), b"password".to_vec()));
    let opened = socks::connect(&mut stream, "host", 443, Some(&user)).now_or_never().expect("no wait");
    assert_eq!(opened.and_then(|()| read_all(&mut stream, 512)).ok().as_deref(), expected);
}

/// The code and the end of the head are those that httparse finds.
fn connect_reply(bytes: &[u8], size: usize) {
    let [whole, split] = [usize::MAX, size].map(|size| {
        let mut stream = Reads::connection(bytes, size);
        let reply = connect::request(&mut stream, "host:443", "").now_or_never().expect("no wait");
        reply.map(|reply| (Some(reply.code), reply.excess + read_all(&mut stream, 512).expect("the rest").len()))
    });
    assert_eq!(whole, split);
    let mut headers = [httparse::EMPTY_HEADER; 16];
    let mut response = httparse::Response::new(&mut headers);
    // Unlike Go, httparse skips empty lines before a response.
    if let (Ok(httparse::Status::Complete(end)), [b'H', ..]) = (response.parse(bytes), bytes) {
        assert_eq!(whole, Ok((response.code, bytes.len() - end)));
    }
}

/// The limit on streams is the last that the server announced, and a GOAWAY is noticed.
fn http2(bytes: &[u8], size: usize) {
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    let (mut limit, mut is_closed, mut end) = (observed::MAX_STREAMS, false, 0);
    for (kind, payload) in http2_frames(bytes) {
        for setting in payload.as_chunks::<6>().0 {
            if let (SETTINGS, [0, 3, value @ ..]) = (kind, *setting) {
                limit = (u32::from_be_bytes(value) as usize).clamp(1, observed::MAX_STREAMS);
            }
        }
        is_closed |= kind == GOAWAY;
        end += 9 + payload.len();
    }
    let state = Arc::new(observed::ConnectionState::new(observed::MAX_STREAMS));
    let mut stream = observed::Observed::http2(Reads::connection(bytes, size), state.clone(), one_task::Cork.into());
    assert_eq!(read_all(&mut stream, 512).expect("frames"), bytes);
    if bytes.len() < end + 9 {
        assert_eq!((*state.streams.borrow(), state.is_closed()), (limit, is_closed));
    }
}

/// An error is one line without credentials, and nothing in a listing hides one of our objects.
fn s3(body: &str) {
    const OURS: &str = "<Contents><Key>prefix/v1/ours</Key></Contents>";
    let request = http::Request::get("/").header("x-amz-security-token", "the&token");
    let request = request.header("authorization", "Credential=the-key-id/region, Signature=the-signature");
    let text = responses::error_text(body, request.headers_ref().expect("headers"));
    assert!(!["the&token", "the-key-id", "the-signature", "\n", "\x1b"].iter().any(|hidden| text.contains(hidden)));
    let kept = responses::without_odd_keys(&format!("{OURS}{body}</Contents>{OURS}"), 1);
    assert!(kept.starts_with(OURS) && kept[OURS.len()..].ends_with(OURS));
}

/// A page that was rewritten has the same tags, so a pass that changes no URL leaves them alone.
fn page(bytes: &[u8], size: usize) {
    let rewritten = |bytes: &[u8], size, url: fn(&str) -> Option<String>| {
        let (mut rewriter, mut out) = (html::Rewriter::new(url), Vec::new());
        bytes.chunks(size).for_each(|read| rewriter.push(read, &mut out));
        rewriter.finish(&mut out);
        bytes::Bytes::from(out)
    };
    let once = rewritten(bytes, usize::MAX, subresources::connect::rewrite);
    assert_eq!(once, rewritten(bytes, size, subresources::connect::rewrite));
    assert_eq!(once, rewritten(&once, size, |_| None));
}
