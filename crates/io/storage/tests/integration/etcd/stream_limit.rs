//! More watches than etcd allows streams on one connection.

use std::{sync::Arc, time::Duration};

use storage::{
    Error, Store, Watch,
    conformance::{Recorder, create},
    etcd::{Etcd, EtcdOptions},
};

use super::{connect, create_in_the_end, keys, options, proxy::Proxy, server::Server, watch};

const STREAMS: usize = 6;

async fn limited_server() -> Server {
    Server::start_with(&[format!("--max-concurrent-streams={STREAMS}")]).await
}

async fn watches(store: &Etcd, count: usize) -> Vec<(Arc<Recorder>, Watch)> {
    let start = store.revision().await.unwrap();
    futures_util::future::join_all((0..count).map(|_| watch(store, start))).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn watches_leave_streams_for_requests() {
    let mut server = limited_server().await;
    let store = connect(&server.url()).await;
    let watches = watches(&store, 5 * STREAMS).await;
    create(&*store, "/a/1", "").await;
    for (recorder, _watch) in &watches {
        recorder.events(1).await;
    }
    // A member whose probes starve is dialed anew, and its watches move.
    assert_eq!(server.watch_messages().await, watches.len() as u64, "each watch was opened once");
    server.kill().await;
    server.restart().await;
    create_in_the_end(&store, "/a/2").await;
    for (recorder, _watch) in &watches {
        assert_eq!(keys(recorder, 2).await, ["/a/1", "/a/2"]);
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn replaced_etcd_ends_watches_on_all_connections() {
    let (server, other) = (limited_server().await, limited_server().await);
    let proxy = Proxy::start(server.port).await;
    let store = connect(&proxy.url()).await;
    create(&*store, "/a/1", "").await;
    let watches = watches(&store, 3 * STREAMS).await;
    proxy.redirect(other.port);
    proxy.disconnect().await;
    proxy.resume();
    for (recorder, _watch) in &watches {
        let seen = recorder.wait(|seen| seen.closed.is_some()).await;
        assert!(matches!(seen.closed, Some(Error::Compacted { .. })), "{seen:?}");
    }
    store.close().await;
}

/// A load balancer sends new connections to another cluster, while the first one stays.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn further_connection_must_lead_to_the_same_history() {
    let (server, other) = (limited_server().await, limited_server().await);
    let proxy = Proxy::start(server.port).await;
    let brief = EtcdOptions { timeout: Duration::from_secs(5), ..options(&[proxy.url()]) };
    let store = Etcd::connect(brief).await.unwrap();
    let start = create_in_the_end(&store, "/a/1").await;
    let (epoch, _own) = (store.epoch(), watches(&store, STREAMS / 2).await);
    proxy.redirect(other.port);
    assert!(matches!(store.watch("/a/", start, Recorder::new()).await, Err(Error::Timeout(_))));
    proxy.redirect(server.port);
    let (recorder, _watch) = watch(&store, start).await;
    create_in_the_end(&store, "/a/2").await;
    assert_eq!(keys(&recorder, 1).await, ["/a/2"]);
    assert!(!epoch.is_over());
    store.close().await;
}
