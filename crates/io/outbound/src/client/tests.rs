//! Tests clients against in-process servers and proxies.

use std::{
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use http::Version;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use net::Stream;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::{body::full, failure::transport};

pub(super) fn acceptor() -> TlsAcceptor {
    let own = rcgen::generate_simple_self_signed(["server".to_owned()]).expect("a certificate");
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("the provider has suites").with_no_client_auth();
    let mut config = builder.with_single_cert(vec![own.cert.der().clone()], key.into()).expect("a pair");
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

/// Serves each connection in a task. Returns the address and the number of connections.
async fn listen<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> (String, Arc<AtomicUsize>)
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (address, count) = (listener.local_addr().expect("bound").to_string(), Arc::<AtomicUsize>::default());
    let counted = count.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            counted.fetch_add(1, SeqCst);
            tokio::spawn(serve(stream));
        }
    });
    (address, count)
}

async fn server() -> (String, Arc<AtomicUsize>) {
    server_allowing(100).await
}

/// Starts a TLS server that allows so many streams per connection. The response to `/watch` never ends.
async fn server_allowing(streams: u32) -> (String, Arc<AtomicUsize>) {
    let acceptor = acceptor();
    listen(move |stream| {
        let accepting = acceptor.accept(stream);
        async move {
            let Ok(stream) = accepting.await else { return };
            let service = service_fn(|request: Request<Incoming>| async move {
                type Frames = Result<http_body::Frame<Bytes>, !>;
                let count = usize::from(request.uri().path() == "/watch");
                let frames = futures_util::StreamExt::take(futures_util::stream::pending::<Frames>(), count);
                Ok::<_, !>(Response::new(StreamBody::new(frames)))
            });
            let mut builder = auto::Builder::new(TokioExecutor::new());
            builder.http2().max_concurrent_streams(streams);
            let _ = builder.serve_connection(TokioIo::new(stream), service).await;
        }
    })
    .await
}

/// Starts a proxy that records request heads, sends `reply`, and then relays to `target`.
async fn proxy(tls: Option<TlsAcceptor>, reply: &'static str, target: String) -> (String, Arc<Mutex<Vec<String>>>) {
    let heads = Arc::<Mutex<Vec<String>>>::default();
    let seen = heads.clone();
    let listening = listen(move |stream| {
        let (tls, target, seen) = (tls.clone(), target.clone(), seen.clone());
        async move {
            let mut stream: Box<dyn Stream> = match tls {
                Some(tls) => Box::new(tls.accept(stream).await.expect("a handshake")),
                None => Box::new(stream),
            };
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(char::from(stream.read_u8().await.expect("a head")));
            }
            seen.lock().push(head);
            stream.write_all(reply.as_bytes()).await.expect("it is taken");
            stream.flush().await.expect("it is taken");
            let _ = copy_bidirectional(&mut stream, &mut TcpStream::connect(target).await.expect("a server")).await;
        }
    });
    (listening.await.0, heads)
}

fn client_with(variables: &[(&str, &str)]) -> HttpsClient {
    let lookup = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    let kind = Kind { plain: true, certificates: None, environment: Some(Environment::parse(lookup)) };
    build(None, Trust::Anybody, None, None, kind).expect("a client")
}

fn get(url: &str) -> Request<OutboundBody> {
    Request::get(url).body(full("")).expect("a request")
}

#[tokio::test]
async fn http2_is_negotiated() {
    let url = format!("https://{}/", server().await.0);
    let client = client_with(&[]);
    assert_eq!(client.send(get(&url)).await.expect("a response").version(), Version::HTTP_2);
    for (name, value) in [("upgrade", "SPDY/3.1"), ("host", "other")] {
        let request = Request::get(&url).header(name, value).body(full("")).expect("a request");
        assert_eq!(client.send(request).await.expect("a response").version(), Version::HTTP_11);
    }
    let disabled = client_with(&[("DISABLE_HTTP2", "true")]);
    assert_eq!(disabled.send(get(&url)).await.expect("a response").version(), Version::HTTP_11);
}

#[tokio::test]
async fn full_connection_gets_sibling() {
    let (address, connections) = server().await;
    let (client, url) = (client_with(&[]), format!("https://{address}/watch"));
    let mut watches = Vec::new();
    for _ in 0..250 {
        watches.push(client.send(get(&url)).await.expect("a response"));
    }
    assert_eq!(connections.load(SeqCst), 3);
    watches.clear();
    let response = client.send(get(&format!("https://{address}/"))).await.expect("a response");
    response.into_body().collect().await.expect("an end");
    assert_eq!(connections.load(SeqCst), 3);
}

#[tokio::test]
async fn burst_shares_dials() {
    let (address, connections) = server_allowing(150).await;
    let (client, url) = (client_with(&[]), format!("https://{address}/watch"));
    let _first = client.send(get(&url)).await.expect("a response");
    futures_util::future::try_join_all((0..440).map(|_| client.send(get(&url)))).await.expect("responses");
    assert_eq!(connections.load(SeqCst), 3);
}

#[tokio::test]
async fn refused_stream_is_retried() {
    let acceptor = acceptor();
    let (address, _) = listen(move |stream| {
        let accepting = acceptor.accept(stream);
        async move {
            let mut connection = h2::server::handshake(accepting.await.expect("TLS")).await.expect("HTTP/2");
            let mut reasons = [h2::Reason::REFUSED_STREAM, h2::Reason::INTERNAL_ERROR].into_iter();
            while let Some(Ok((_, mut respond))) = connection.accept().await {
                respond.send_reset(reasons.next().expect("a processed request is not repeated"));
            }
        }
    })
    .await;
    let error = client_with(&[]).send(get(&format!("https://{address}/"))).await.err().expect("a reset");
    assert!(crate::root_cause(&error).contains("internal error"), "{error:?}");
}

#[tokio::test]
async fn silent_connection_fails_ping() {
    let acceptor = acceptor();
    let (address, _) = listen(move |stream| {
        let accepting = acceptor.accept(stream);
        async move {
            let _ = tokio::io::copy(&mut accepting.await.expect("TLS"), &mut tokio::io::sink()).await;
        }
    })
    .await;
    let soon = Duration::from_millis(10);
    let environment = Environment { ping_interval: Some(soon), ping_timeout: soon, ..Environment::current() };
    let client = build(None, Trust::Anybody, None, None, Kind { environment: Some(environment), ..Kind::default() });
    let error = client.expect("a client").send(get(&format!("https://{address}/"))).await.err().expect("no answer");
    assert_eq!(transport(&error, "", ""), "http2: client connection lost");
}

#[tokio::test]
async fn https_is_tunneled() {
    for (scheme, tls) in [("http", None), ("https", Some(acceptor()))] {
        let (address, heads) = proxy(tls, "HTTP/1.1 200 OK\r\n\r\n", server().await.0).await;
        let client = client_with(&[("HTTPS_PROXY", &format!("{scheme}://ann:word@{address}"))]);
        assert_eq!(client.send(get("https://server.test/")).await.expect("a response").version(), Version::HTTP_2);
        let head = "CONNECT server.test:443 HTTP/1.1\r\nHost: server.test:443\r\nUser-Agent: Go-http-client/1.1\r\n\
                    Proxy-Authorization: Basic YW5uOndvcmQ=\r\n\r\n";
        assert_eq!(*heads.lock(), [head]);
    }
}

#[tokio::test]
async fn plain_http_is_forwarded() {
    let (address, heads) = proxy(None, "HTTP/1.1 204 No Content\r\n\r\n", server().await.0).await;
    let client = client_with(&[("http_proxy", &format!("ann:word@{address}"))]);
    assert_eq!(client.send(get("http://server.test/a")).await.expect("a response").status(), 204);
    let head = heads.lock().concat();
    assert!(head.starts_with("GET http://server.test/a HTTP/1.1\r\n"), "{head}");
    assert!(head.contains("proxy-authorization: Basic YW5uOndvcmQ=\r\n"), "{head}");
}

#[tokio::test]
async fn proxy_refusal_is_reported() {
    let (address, _) = proxy(None, "HTTP/1.1 407 Who Are You\r\n\r\n", server().await.0).await;
    let error = client_with(&[("HTTPS_PROXY", &address)]).send(get("https://server.test/")).await.err();
    assert_eq!(transport(&error.expect("refused"), "", ""), "Who Are You");
}

#[tokio::test]
async fn empty_data_frames_keep_connection() {
    let acceptor = acceptor();
    let (address, connections) = listen(move |stream| {
        stream.set_nodelay(true).expect("a socket");
        let accepting = acceptor.accept(stream);
        async move {
            let mut connection = h2::server::handshake(accepting.await.expect("TLS")).await.expect("HTTP/2");
            while let Some(Ok((_, mut respond))) = connection.accept().await {
                let mut body = respond.send_response(Response::new(()), false).expect("a stream");
                for (data, is_last) in [("a".repeat(100), false), (String::new(), false), (String::new(), true)] {
                    body.send_data(Bytes::from(data), is_last).expect("it is taken");
                }
            }
        }
    })
    .await;
    let client = client_with(&[]);
    for _ in 0..220 {
        let response = client.send(get(&format!("https://{address}/"))).await.expect("a response");
        assert_eq!(response.into_body().collect().await.expect("a body").to_bytes().len(), 100);
    }
    assert_eq!(connections.load(SeqCst), 1);
}

#[tokio::test]
async fn announced_stream_limit_is_followed() {
    let (address, _) = server_allowing(4).await;
    let (client, url) = (client_with(&[]), format!("https://{address}/watch"));
    let burst = async || {
        let watches = futures_util::future::try_join_all((0..18).map(|_| client.send(get(&url))));
        tokio::time::timeout(Duration::from_secs(60), watches)
            .await
            .expect("none waits for another")
            .expect("responses")
    };
    // The first comes before the limit is known.
    let watches = [burst().await, burst().await];
    assert!(watches.iter().flatten().all(|watch| watch.version() == Version::HTTP_2));
}

#[tokio::test]
async fn abandoned_upload_closes_its_connection() {
    static CHUNK: [u8; 1 << 20] = [0; 1 << 20];
    for reply in ["", "HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n"] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let frames = futures_util::stream::repeat_with(|| Ok(http_body::Frame::data(Bytes::from_static(&CHUNK))));
        let body: OutboundBody = StreamBody::new(frames).boxed_unsync();
        let request = Request::post(format!("http://{}/", listener.local_addr().expect("bound"))).body(body);
        let sending = tokio::spawn(async move {
            let _response = plain_client(None).expect("a client").send(request.expect("a request")).await;
            std::future::pending::<()>().await;
        });
        let (mut peer, _) = listener.accept().await.expect("a connection");
        peer.read_u8().await.expect("the request begins");
        peer.write_all(reply.as_bytes()).await.expect("written");
        tokio::time::sleep(Duration::from_millis(500)).await;
        sending.abort();
        // A closed socket answers with a reset.
        let reset = async {
            loop {
                tokio::time::sleep(Duration::from_millis(100)).await;
                if peer.write_all(b"x").await.is_err() {
                    break;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), reset).await.expect("the client closes it");
    }
}
