//! Sends generated responses from an h2 server to a hyper client, in memory and with a paused clock.

use std::{
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash},
    time::Duration,
};

use futures_util::future::join_all;
use h2::server::SendResponse;
use http::{HeaderMap, Request, Response, header::ETAG};
use http_body_util::BodyExt as _;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::{sleep, timeout};

use super::*;

/// The time between a response's data and its end. All data must arrive without the end's help.
const QUIET: Duration = Duration::from_secs(100);

fn one_of<T: Copy>(items: &[T], key: impl Hash) -> T {
    items[BuildHasherDefault::<DefaultHasher>::default().hash_one(key) as usize % items.len()]
}

async fn pause(key: impl Hash) {
    if let time @ 1.. = one_of(&[0, 0, 0, 0, 1, 5, 50], key) {
        sleep(Duration::from_millis(time)).await;
    }
}

fn frames(seed: u32) -> Vec<Vec<u8>> {
    let sizes = one_of::<&[usize]>(&[&[30], &[0, 1, 30, 30, 200], &[1, 30, 30, 200, 8192, 8193]], seed);
    (0..40).map(|number| vec![number ^ seed as u8; one_of(sizes, (seed, number))]).collect()
}

async fn respond(seed: u32, mut respond: SendResponse<Bytes>) -> Result<(), h2::Error> {
    pause((seed, "head")).await;
    // The larger one needs a CONTINUATION frame.
    let tag = "~".repeat(one_of(&[1, 1, 11_000], (seed, "tag")));
    let mut body = respond.send_response(Response::builder().header(ETAG, tag).body(()).expect("a head"), false)?;
    for (number, frame) in frames(seed).into_iter().enumerate() {
        body.send_data(frame.into(), false)?;
        pause((seed, "write", number)).await;
    }
    sleep(QUIET).await;
    for last in ["a", "b"] {
        body.send_data(last.into(), false)?;
    }
    if one_of(&[true, false], (seed, "end")) {
        body.send_trailers(HeaderMap::new())
    } else {
        body.send_data(Bytes::new(), true)
    }
}

async fn read(seed: u32, mut client: SendRequest<String>, shared: SmallFrames) {
    let request = Request::get(format!("http://server/{seed}")).body(String::new()).expect("a request");
    let mut body = Tracked::new(client.send_request(request).await.expect("a response").into_body(), Some(shared));
    let expect = frames(seed).concat();
    let wanted = expect.len() / one_of(&[1, 1, 1, 3], (seed, "cancel"));
    let mut received = Vec::new();
    while received.len() < wanted {
        let frame = timeout(QUIET / 2, body.frame()).await.unwrap_or_else(|_| panic!("{seed}: data is held back"));
        received.extend_from_slice(&frame.expect("more").expect("a frame").into_data().expect("data"));
        pause((seed, "read", received.len())).await;
    }
    assert!(expect.starts_with(&received), "{seed}");
    if wanted == expect.len() {
        sleep(2 * QUIET).await;
        assert_eq!(body.collect().await.expect("an end").to_bytes(), "ab", "{seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn readers_get_all_data_without_delay() {
    for round in 0..30 {
        let (near, far) = tokio::io::duplex(one_of(&[101, 1000, 1 << 16], round));
        tokio::spawn(async {
            let mut connection = h2::server::handshake(far).await.expect("HTTP/2");
            while let Some(Ok((request, response))) = connection.accept().await {
                tokio::spawn(respond(request.uri().path()[1..].parse().expect("a seed"), response));
            }
        });
        let shared = SmallFrames::default();
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .initial_stream_window_size(20_000)
            .initial_connection_window_size(200_000)
            .max_header_list_size(1 << 20);
        let (client, connection) =
            builder.handshake(TokioIo::new(Merging::new(near, shared.clone()))).await.expect("HTTP/2");
        tokio::spawn(connection);
        join_all((0..8).map(|number| read(8 * round + number, client.clone(), shared.clone()))).await;
        sleep(QUIET).await;
        assert!(shared.0.lock().is_empty(), "round {round}");
    }
}
