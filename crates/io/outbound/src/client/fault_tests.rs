//! Tests clients against servers that are distant, silent or gone. Connections are in memory, and the clock is paused.

use std::{
    io,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use futures_util::future::{join_all, pending};
use http_body_util::BodyExt as _;
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use net::Stream;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, copy_bidirectional},
    time::{Instant, sleep, timeout},
};

use super::{tests::acceptor, *};
use crate::{balancer::tests::balancer_of, body::full};

const SECOND: Duration = Duration::from_secs(1);
const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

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

/// Reads a request without a body, and replies with a text. Returns whether there was a request.
async fn reply(stream: &mut DuplexStream, text: &str) -> bool {
    stream.read(&mut [0; 1000]).await.is_ok_and(|size| size > 0) && stream.write_all(text.as_bytes()).await.is_ok()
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

#[tokio::test(start_paused = true)]
async fn headers_and_body_leave_together() {
    let sent = Arc::<parking_lot::Mutex<Vec<u8>>>::default();
    let recorded = sent.clone();
    let (client, _) = client_of(move |mut stream, _, _| {
        let (recorded, (mut near, far)) = (recorded.clone(), tokio::io::duplex(1 << 16));
        tokio::spawn(answer(far));
        async move {
            let (mut up, mut down) = (vec![0; 1 << 16], vec![0; 1 << 16]);
            loop {
                tokio::select! {
                    Ok(size @ 1..) = stream.read(&mut up) => {
                        recorded.lock().extend(&up[..size]);
                        near.write_all(&up[..size]).await.expect("the server reads");
                    }
                    Ok(size @ 1..) = near.read(&mut down) => stream.write_all(&down[..size]).await.expect("it reads"),
                    else => break,
                }
            }
        }
    });
    assert!(succeeds(&client).await);
    sleep(SECOND).await;
    sent.lock().clear();
    let request = Request::post("https://server/").body(full(vec![0; 5000])).expect("a request");
    client.send(request).await.expect("a response");
    let first_tls_record = sent.lock()[3..5].try_into().map(u16::from_be_bytes).expect("a length");
    assert!(first_tls_record > 5000, "{first_tls_record} bytes");
}

#[tokio::test(start_paused = true)]
async fn vanished_server_costs_one_request() {
    let (client, _) = client_of(|mut stream, _, _| async move {
        let (mut near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(answer(far));
        let _ = timeout(SECOND, copy_bidirectional(&mut stream, &mut near)).await;
        pending().await
    });
    assert!(succeeds(&client).await);
    sleep(2 * SECOND).await;
    assert_eq!([succeeds(&client).await, succeeds(&client).await], [false, true]);
}

#[tokio::test(start_paused = true)]
async fn hung_endpoint_costs_one_request() {
    for last_words in ["", "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n"] {
        let (client, _) = client_of(move |mut stream, _, address| async move {
            while reply(&mut stream, if address == "a:1" { last_words } else { OK }).await {}
        });
        let balancer = balancer_of("ab");
        let call = async || {
            let request = Request::post(format!("http://{}/", balancer.pick().expect("an address")));
            let response = client
                .send_buffered(request.body(Bytes::new()).expect("a request"), Some(&balancer), 10 * SECOND)
                .await;
            response.expect("a response").into_body().collect().await.expect("a body");
        };
        let outcomes = join_all((0..100).map(async |number| {
            sleep(SECOND / 4 * number).await;
            timeout(10 * SECOND, call()).await
        }));
        assert_eq!(outcomes.await.iter().filter(|outcome| outcome.is_err()).count(), 1, "{last_words:?}");
    }
}

/// Calls a Service as a webhook's client does, and returns whether that succeeds within five seconds.
async fn call(client: &HttpsClient, balancer: &Balancer, scheme: &str) -> bool {
    let request = Request::post(format!("{scheme}://{}/", balancer.pick().expect("an address")));
    let request = request.header("host", "service").body(Bytes::new()).expect("a request");
    let sending = timeout(5 * SECOND, client.send_buffered(request, Some(balancer), 5 * SECOND));
    let Ok(Ok(response)) = sending.await else { return false };
    let (head, body) = response.into_parts();
    body.collect().await.is_ok() && head.status.is_success()
}

#[tokio::test(start_paused = true)]
async fn failing_fast_attracts_no_requests() {
    for failure in
        ["", "HTTP/1.0 500 No\r\n\r\n", "HTTP/1.0 404 No\r\n\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n"]
    {
        let (client, _) = client_of(move |mut stream, _, address| async move {
            if address == "a:1" {
                reply(&mut stream, failure).await;
            } else {
                sleep(SECOND / 4).await;
                reply(&mut stream, "HTTP/1.0 200 OK\r\n\r\n").await;
            }
        });
        let balancer = balancer_of("ab");
        let outcomes = join_all((0..100).map(async |number| {
            sleep(SECOND / 10 * number).await;
            call(&client, &balancer, "http").await
        }));
        let failed = outcomes.await.iter().filter(|is_ok| !**is_ok).count();
        assert!((1..10).contains(&failed), "{failed} failed with {failure:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_dial_serves_next_request() {
    let (client, _) = client_of(|stream, _, _| async {
        sleep(7 * SECOND).await;
        answer(stream).await;
    });
    let balancer = balancer_of("a");
    for expect in [false, true, true] {
        let (http1, http2) = tokio::join!(call(&client, &balancer, "https"), succeeds(&client));
        assert_eq!([http1, http2], [expect; 2]);
        sleep(20 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn spares_leave_serial_server_to_others() {
    let worker = Arc::new(tokio::sync::Mutex::new(()));
    let stall = worker.lock().await;
    let [first, second, other] = [(); 3].map(|()| {
        let worker = worker.clone();
        let (client, _) = client_of(move |stream, _, _| {
            let worker = worker.clone();
            async move {
                let _busy = worker.lock().await;
                answer(stream).await;
            }
        });
        client
    });
    let balancer = balancer_of("a");
    let calls = [&first, &second].repeat(10).into_iter().map(|client| call(client, &balancer, "https"));
    assert_eq!(join_all(calls).await, [false; 20]);
    drop(stall);
    sleep(SECOND).await;
    assert_eq!(timeout(SECOND, call(&other, &balancer, "https")).await, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn slow_server_is_reached_at_any_rate() {
    for pause in 0..20 {
        let (client, _) = client_of(|stream, _, _| async {
            sleep(9 * SECOND).await;
            answer(stream).await;
        });
        let balancer = balancer_of("a");
        for number in 0..4 {
            assert!(call(&client, &balancer, "https").await || number < 2, "call {number}, pauses of {pause} s");
            sleep(pause * SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn spare_keeps_greeting_of_http2() {
    let (client, _) = client_of(|stream, _, _| async {
        sleep(7 * SECOND).await;
        let Ok(stream) = acceptor().accept(stream).await else { return };
        let service = service_fn(|_| async { io::Result::Ok(Response::new(String::new())) });
        let mut server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        let _ = server.max_concurrent_streams(1).serve_connection(TokioIo::new(stream), service).await;
    });
    assert!(!succeeds(&client).await);
    sleep(20 * SECOND).await;
    let first = timeout(SECOND, client.send(request("POST", "https://server/"))).await.expect("a spare");
    assert!(first.is_ok());
    assert!(!succeeds(&client).await, "by the greeting's limit, a second request needs a dial");
}

#[tokio::test(start_paused = true)]
async fn closed_spare_is_not_used() {
    for (last_words, lingers) in [("", 0), ("HTTP/1.1 408 Timeout\r\ncontent-length: 0\r\n\r\n", 100)] {
        let (client, _) = client_of(move |stream, number, _| async move {
            if number > 1 {
                return answer(stream).await;
            }
            sleep(7 * SECOND).await;
            let mut stream = acceptor().accept(stream).await.expect("TLS");
            stream.write_all(last_words.as_bytes()).await.expect("it is open");
            sleep(lingers * SECOND).await;
        });
        let balancer = balancer_of("a");
        assert!(!call(&client, &balancer, "https").await);
        sleep(20 * SECOND).await;
        assert!(call(&client, &balancer, "https").await, "{last_words:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn first_endpoint_to_connect_serves() {
    server_local::Scope::default().enter();
    // The milliseconds of each endpoint's handshake. At zero, it hangs up.
    for handshakes in [[2300, 2300, 2300], [4500, 4500, 4500], [9000, 2300, 9000], [9000, 9000, 10], [3000, 0, 0]] {
        let (client, _) = client_of(move |stream, _, address| async move {
            if let time @ 1.. = handshakes[usize::from(address.as_bytes()[0] - b'a')] {
                sleep(Duration::from_millis(time)).await;
                answer(stream).await;
            }
        });
        assert!(call(&client, &balancer_of("abc"), "https").await, "{handshakes:?}");
    }
    let registry = prometheus::Registry::new();
    crate::register_requests(&registry);
    let metrics = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).expect("text");
    for count in [r#"{reason="slow_connection"} 11"#, r#"{reason="unreachable"} 2"#] {
        assert!(metrics.contains(&format!("apiserver_outbound_resends_total{count}\n")), "{metrics}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_read_survives_idle_close() {
    // Each connection gives these replies, and then closes. The last request is the one that counts.
    let table: [(&[&str], &str, bool); 6] = [
        (&[OK, ""], "GET", true),
        (&[OK, ""], "HEAD", true),
        (&[OK, ""], "POST", false),
        (&[OK, ""], "DELETE", false),
        (&[OK, "HTTP/1.1 2"], "GET", false),
        (&[""], "GET", false),
    ];
    for (replies, method, is_resent) in table {
        let (client, dials) = client_of(move |mut stream, _, _| async move {
            for text in replies {
                reply(&mut stream, text).await;
            }
        });
        let mut is_answered = false;
        for _ in replies {
            is_answered = client.send(request(method, "http://server/")).await.is_ok();
            sleep(SECOND).await;
        }
        assert_eq!((is_answered, dials.load(SeqCst) > 1), (is_resent, is_resent), "{method} {replies:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn response_head_may_be_as_large_as_in_go() {
    for (mebibytes, is_read) in [(9, true), (21, false)] {
        let line = format!("x: {}\r\n", "a".repeat(1 << 20));
        let head = format!("HTTP/1.1 204 No Content\r\n{}\r\n", line.repeat(mebibytes));
        let (client, _) = client_of(move |mut stream, _, _| {
            let head = head.clone();
            async move { while reply(&mut stream, &head).await {} }
        });
        assert_eq!(client.send(request("GET", "http://server/")).await.is_ok(), is_read, "{mebibytes} MiB");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_connections_are_bounded() {
    let (client, dials) = client_of(|mut stream, _, _| async move { while reply(&mut stream, OK).await {} });
    for expect in [100, 200 - channel::MAX_IDLE] {
        join_all((0..100).map(|_| tokio::spawn(client.request(request("GET", "http://server/"))))).await;
        sleep(SECOND).await;
        assert_eq!(dials.load(SeqCst), expect);
    }
}

#[tokio::test(start_paused = true)]
async fn only_unwritten_request_is_stranded() {
    for (url, is_queued) in [("http://server/", true), ("http://server/", false), ("https://server/", false)] {
        let (client, _) = client_of(|stream, _, _| async { drop(timeout(SECOND / 10, answer(stream)).await) });
        // As in the race between threads, the connection ends and nobody tells the request.
        let send = |request: Request<OutboundBody>| async move {
            let _queued = is_queued.then(|| request.extensions().clone());
            drop(client.pools().send(request).await);
            pending().await
        };
        let outcome =
            timeout(SECOND, attempt::attempt(send, request("POST", url), &Replay::new(full("")), |_| None)).await;
        assert_eq!(matches!(outcome, Ok(Err(attempt::Failed(policy::Failure::Stranded, _)))), is_queued, "{url}");
    }
}

#[tokio::test(start_paused = true)]
async fn unread_small_frames_are_merged() {
    const LINE: &str = "a short line of a paused log\n";
    let (client, _) = client_of(|stream, _, _| async {
        let mut connection =
            h2::server::handshake(acceptor().accept(stream).await.expect("TLS")).await.expect("HTTP/2");
        let (_, mut respond) = connection.accept().await.expect("more").expect("a request");
        let mut body = respond.send_response(Response::new(()), false).expect("a stream");
        for _ in 0..2000 {
            body.send_data(Bytes::from(LINE), false).expect("it is taken");
            let _ = timeout(SECOND / 100, connection.accept()).await;
        }
        connection.accept().await;
    });
    let mut body = client.send(request("GET", "https://server/")).await.expect("a response").into_body();
    sleep(25 * SECOND).await;
    let mut frames = Vec::new();
    while let Ok(frame) = timeout(SECOND, body.frame()).await {
        frames.push(frame.expect("more").expect("a frame").into_data().expect("data"));
    }
    assert!(frames.concat() == LINE.repeat(2000).as_bytes());
    assert!(frames.len() <= 5 && frames.iter().all(|frame| frame.ends_with(b"\n")), "{} frames", frames.len());
}

#[tokio::test(start_paused = true)]
async fn unanswered_upload_frees_its_budget() {
    let (client, _) = client_of(|mut stream, _, _| async move { while reply(&mut stream, "").await {} });
    for (seconds, is_kept) in [(50, true), (70, false)] {
        let (pools, replay) = (client.pools(), Replay::new(full("body")));
        let request = Request::post("http://server/").body(replay.rewind().expect("a body")).expect("a request");
        let sending = attempt::attempt(|request| pools.send(request), request, &replay, |_| None);
        assert!(timeout(seconds * SECOND, sending).await.is_err());
        assert_eq!(replay.rewind().is_some(), is_kept);
    }
}
