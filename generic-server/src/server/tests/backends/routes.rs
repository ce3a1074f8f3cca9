//! Tests wildcard resources, subresources without an object, and handles.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::resource::ProxyTarget;

#[tokio::test]
async fn wildcard_serves_the_other_names() {
    let quotes = Resource::wildcard("v1", "Quote", "quotes", |request| async move {
        Ok(Quote { price: (request.resource.len() + request.query.get("labelSelector").map_or(0, str::len)) as i32 })
    });
    let (server, _files) = serving(group(quotes).resource(pools())).await;
    for (rest, price) in [("queue-length", 12), ("quotes", 6), ("s0-a.b?labelSelector=a%3Db", 9), ("pods/*/load", 4)] {
        let quote = get(&server, &format!("/apis/a.test/v1/namespaces/one/{rest}")).await;
        assert_eq!(quote, json!({"apiVersion": "a.test/v1", "kind": "Quote", "price": price}));
    }
    assert_eq!(get(&server, POOLS).await["kind"], "PoolList");
    for (method, path, code) in [("DELETE", "v1/a/b", 405), ("GET", "v1/a?watch=true", 405), ("GET", "v2/a", 404)] {
        assert_eq!(send(&server, method, &format!("/apis/a.test/{path}"), Value::Null).await.0, code, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn parent_needs_no_verbs_and_streams_have_no_deadline() {
    let resource = jars(Backend::new(()))
        .computed_subresource("quote", |request| async move { Ok(Quote { price: request.key().1.len() as i32 }) })
        .stream_subresource("drops", "text/plain", |_| async {
            Ok(stream::iter(0..3).then(|n| async move {
                tokio::time::sleep(Duration::from_secs(3600)).await;
                Ok(format!("{n}\n"))
            }))
        });
    let (server, _files) = serving(group(resource)).await;
    assert_eq!(get(&server, &format!("{JARS}/abc/quote")).await["price"], 3);
    assert_eq!(send_text(&server, "GET", &format!("{JARS}/a/drops"), Value::Null).await, (200, "0\n1\n2\n".into()));
    assert_eq!(send(&server, "GET", &format!("{JARS}/a"), Value::Null).await.0, 405);
    let discovery = get(&server, "/apis/a.test/v1").await;
    let verbs = discovery["resources"].as_array().expect("resources").iter().map(|resource| &resource["verbs"]);
    assert_eq!(json!(verbs.collect::<Vec<_>>()), json!([[], ["get"], ["get"]]));

    let needs_object = jars(Backend::new(())).get_subresource("quote", |_, _| async { Ok(Quote { price: 0 }) });
    assert!(
        group(needs_object).check().is_err_and(|error| error.to_string().ends_with("needs a backend with get or list"))
    );
}

#[tokio::test]
async fn proxy_forwards_below_its_target() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/base", listener.local_addr().expect("an address"));
    // Answers one request with its own text.
    let echo = tokio::spawn(async move {
        let (mut connection, mut text) = (listener.accept().await.expect("a connection").0, Vec::new());
        while !text.ends_with(b"}") {
            assert!(connection.read_buf(&mut text).await.expect("read") > 0);
        }
        let head = format!("HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", text.len());
        connection.write_all(&[head.as_bytes(), &text].concat()).await.expect("written");
    });
    let resource = jars(Backend::new(())).proxy_subresource("site", move |request| {
        std::future::ready(Ok(ProxyTarget::new(&url).header("x-jar", request.key().1)))
    });
    let directory = TempDir::new().expect("a directory");
    let server =
        started(standalone(&directory).admission("BanName", Arc::new(BanName("x"))).group(group(resource))).await;
    let (code, text) = send_text(&server, "PATCH", &format!("{JARS}/a/site/b%20c/?d=e"), json!({"f": 1})).await;
    assert!(code == 202 && text.starts_with("PATCH /base/b%20c/?d=e HTTP/1.1\r\n"), "{code} {text}");
    assert!(text.contains("x-jar: a\r\n") && text.ends_with(r#"{"f":1}"#), "{text}");
    echo.await.expect("it ends");
    for (rest, code) in
        [("a/site/../b", 400), ("a/site/%2e%2e/b", 400), ("a/site?dryRun=All", 400), ("x/site", 403), ("a/site", 503)]
    {
        assert_eq!(send(&server, "GET", &format!("{JARS}/{rest}"), Value::Null).await.0, code, "{rest}");
    }
    let paths = &get(&server, "/openapi/v3/apis/a.test/v1").await["paths"];
    assert!(paths["/apis/a.test/v1/namespaces/{namespace}/jars/{name}/site/{path}"]["put"].is_object(), "{paths}");
}

#[tokio::test]
async fn proxy_passes_an_upgrade() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let target = ProxyTarget::new(format!("http://{}", listener.local_addr().expect("an address")));
    let echo = tokio::spawn(async move {
        let (mut connection, mut head) = (listener.accept().await.expect("a connection").0, Vec::new());
        while !head.ends_with(b"\r\n\r\n") {
            assert!(connection.read_buf(&mut head).await.expect("read") > 0);
        }
        let switch = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n";
        connection.write_all(switch).await.expect("written");
        let byte = connection.read_u8().await.expect("a byte");
        connection.write_u8(byte + 1).await.expect("written");
    });
    let resource = jars(Backend::new(())).proxy_subresource("site", move |_| std::future::ready(Ok(target.clone())));
    let (server, _files) = serving(group(resource)).await;
    let url = format!("https://{}{JARS}/a/site", server.address()).parse().expect("a URL");
    let headers = [
        (http::header::CONNECTION, "Upgrade"),
        (http::header::UPGRADE, "echo"),
        (http::header::AUTHORIZATION, "Bearer t"),
    ];
    let headers = headers.map(|(name, value)| (name, http::HeaderValue::from_static(value))).into_iter().collect();
    let client = outbound::plain_client(None).expect("a client");
    let answer = crate::proxy::upgrade::ask(&client, http::Method::GET, url, headers).await.expect("an answer");
    let mut connection = answer.connection().await.expect("an upgrade");
    connection.write_u8(1).await.expect("written");
    connection.flush().await.expect("sent");
    assert_eq!(connection.read_u8().await.expect("a byte"), 2);
    echo.await.expect("it ends");
}

#[tokio::test]
async fn handle_reads_and_writes_objects() {
    for resource in [Resource::stored("v1", "Jar", "jars"), jars(Arc::<Shelf>::default().backend(&VERBS))] {
        let (handle, counted) = (resource.handle(), resource.handle());
        assert_eq!(handle.list("").await.err().map(|status| status.code), Some(503));
        let resource = resource.status().computed_subresource("quote", move |request| {
            let jars = counted.clone();
            async move { Ok(Quote { price: jars.list(request.key().0).await?.len() as i32 }) }
        });
        let (server, _files) = serving(group(resource)).await;
        for namespace in ["one", "two"] {
            handle.create(namespace, "a", Jar { metadata: Metadata::default(), ..numbered(0) }).await.expect("created");
        }
        let fill = |level| {
            move |jar: &mut Jar| {
                (jar.spec.level, jar.status) = (level, Some(Filling { level }));
                Ok(())
            }
        };
        assert_eq!(handle.update("one", "a", fill(8)).await.err().map(|status| status.code), Some(422));
        handle.update("one", "a", fill(2)).await.expect("updated");
        handle.update_status("one", "a", fill(3)).await.expect("updated");
        let shown = get(&server, &format!("{JARS}/a")).await;
        assert_eq!([&shown["spec"]["level"], &shown["status"]["level"]], [2, 3]);
        assert_eq!(get(&server, &format!("{JARS}/a/quote")).await["price"], 1);
        handle.delete("one", "a").await.expect("deleted");
        assert!(handle.get("one", "a").await.is_err_and(|status| status.is_not_found()));
        assert_eq!(handle.get("two", "a").await.expect("found").spec.level, 1);
    }
}
