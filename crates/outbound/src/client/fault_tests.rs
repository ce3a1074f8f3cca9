//! Tests clients against servers that are distant, silent or gone. Connections are in memory, and the clock is paused.

use std::{
    io,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use futures_util::future::{join_all, pending};
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use tokio::{
    io::DuplexStream,
    time::{Instant, sleep, timeout},
};
use traces::Stream;

use super::{tests::acceptor, *};
use crate::body::full;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a client and the count of its dials. `serve` gets each connection with its number and its address.
fn client_of<F>(
    serve: impl Fn(DuplexStream, usize, String) -> F + Send + Sync + 'static,
) -> (HttpsClient, Arc<AtomicUsize>)
where
    F: Future<Output = ()> + Send + 'static,
{
    let dials = Arc::<AtomicUsize>::default();
    let counted = dials.clone();
    let dial: Dial = Arc::new(move |address| {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(serve(far, counted.fetch_add(1, SeqCst), address));
        Box::pin(async { Ok(Box::new(near) as Box<dyn Stream>) })
    });
    (plain_client(Some(&dial)).expect("a client"), dials)
}

/// Answers all requests over TLS.
async fn answer(stream: DuplexStream) {
    let Ok(stream) = acceptor().accept(stream).await else { return };
    let service = service_fn(|_| async { io::Result::Ok(Response::new(String::new())) });
    let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
}

fn request(method: &str, url: &str) -> Request<OutboundBody> {
    Request::builder().method(method).uri(url).body(full("")).expect("a request")
}

/// Returns whether a write is answered within three seconds.
async fn succeeds(client: &HttpsClient) -> bool {
    matches!(timeout(3 * SECOND, client.send(request("POST", "https://server/"))).await, Ok(Ok(_)))
}

#[tokio::test(start_paused = true)]
async fn lost_dial_fails_no_request() {
    let (client, dials) =
        client_of(|stream, number, _| async move { if number == 0 { pending().await } else { answer(stream).await } });
    assert_eq!(join_all((0..20).map(|_| succeeds(&client))).await, [true; 20]);
    assert_eq!(dials.load(SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn dial_outlives_its_first_request() {
    let recovery = Instant::now() + 4 * SECOND;
    let (client, _) = client_of(move |stream, _, _| async move {
        sleep(if Instant::now() < recovery { 100 * SECOND } else { SECOND / 4 }).await;
        answer(stream).await;
    });
    // The oldest request always has less time left than a handshake takes.
    let outcomes = join_all((0..80).map(async |number| {
        sleep(SECOND / 10 * number).await;
        succeeds(&client).await
    }));
    assert_eq!(outcomes.await[40..], [true; 40]);
}

#[tokio::test(start_paused = true)]
async fn server_may_send_far_ahead() {
    let (windows, mut window) = tokio::sync::mpsc::unbounded_channel();
    let (client, _) = client_of(move |stream, _, _| {
        let windows = windows.clone();
        async move {
            let stream = acceptor().accept(stream).await.expect("TLS");
            let handshake = h2::server::Builder::new().max_send_buffer_size(1 << 30).handshake::<_, Bytes>(stream);
            let (mut connection, mut bodies) = (handshake.await.expect("HTTP/2"), Vec::new());
            while let Some(Ok((_, mut respond))) = connection.accept().await {
                let mut body = respond.send_response(Response::new(()), false).expect("a stream");
                body.reserve_capacity(1 << 30);
                windows.send(body.capacity()).expect("the test waits");
                bodies.push(body);
            }
        }
    });
    // No response is read, and yet each has at least the window that Go's client gives.
    let mut stalled = Vec::new();
    for _ in 0..=observed::MAX_STREAMS {
        stalled.push(client.send(request("GET", "https://server/")).await.expect("a response"));
        assert!(window.recv().await >= Some(4 << 20));
    }
}
