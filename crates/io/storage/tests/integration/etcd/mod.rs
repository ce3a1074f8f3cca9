//! The etcd backend against real etcd servers: the suite, plus servers that are killed, stalled, partitioned and
//! compacted.
//!
//! Requires the `etcd` binary on PATH (Debian: etcd-server) or at the path in `ETCD`.

mod kine;
mod lists;
mod proxy;
mod server;
mod stream_limit;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use proxy::Proxy;
use server::{Server, certificates, cluster};
use storage::{
    Error, Event, Expect, Range, Revision, Sink, Store, Watch,
    conformance::{self, Recorder, create},
    etcd::{Etcd, EtcdOptions},
};

fn options(servers: &[String]) -> EtcdOptions {
    let servers = servers.to_vec();
    EtcdOptions {
        servers,
        timeout: Duration::from_secs(60),
        compaction_interval: Duration::ZERO,
        ..EtcdOptions::default()
    }
}

async fn connect(url: &str) -> Arc<Etcd> {
    Etcd::connect(options(&[url.to_owned()])).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn etcd_passes_the_suite() {
    let server = Server::start().await;
    conformance::run(async || {
        let mut raw = etcd_client::Client::connect([server.url()], None).await.unwrap();
        let all = etcd_client::DeleteOptions::new().with_all_keys();
        raw.delete(Vec::new(), Some(all)).await.unwrap();
        connect(&server.url()).await as Arc<dyn Store>
    })
    .await;
}

/// Retries creating a key until it succeeds, as a client would.
async fn create_in_the_end(store: &Etcd, key: &str) -> Revision {
    let value = Bytes::from_static(b"x");
    for _ in 0..200 {
        match store.put(key, value.clone(), Expect::Absent, None).await {
            Ok(revision) => return revision,
            // The write succeeded, but the response was lost.
            Err(Error::Conflict { current: Some(current) }) => return current.mod_revision,
            Err(Error::Unavailable(_) | Error::Timeout(_)) => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("{key} could not be created")
}

async fn watch(store: &Etcd, after: Revision) -> (Arc<Recorder>, Watch) {
    let recorder = Recorder::new();
    let watch = store.watch("/a/", after, recorder.clone()).await.unwrap();
    (recorder, watch)
}

async fn keys(recorder: &Recorder, count: usize) -> Vec<String> {
    recorder.events(count).await.into_iter().map(|event| event.1).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn watches_resume_after_etcd_was_killed() {
    let mut server = Server::start().await;
    let store = connect(&server.url()).await;
    let (recorder, _watch) = watch(&store, store.revision().await.unwrap()).await;
    let mut expect = Vec::new();
    for round in 0..3 {
        for n in 0..5 {
            let key = format!("/a/{round}{n}");
            create_in_the_end(&store, &key).await;
            expect.push(key);
        }
        server.kill().await;
        assert!(matches!(store.health().await, Err(Error::Unavailable(_) | Error::Timeout(_))), "it is down");
        server.restart().await;
    }
    create_in_the_end(&store, "/a/last").await;
    expect.push("/a/last".into());
    assert_eq!(keys(&recorder, expect.len()).await, expect, "nothing is missed and nothing comes twice");
    assert!(store.health().await.is_ok());
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn requests_to_a_stalled_etcd_time_out_and_work_again_after() {
    let server = Server::start().await;
    let stalled = EtcdOptions {
        timeout: Duration::from_millis(500),
        health_timeout: Duration::from_millis(300),
        ..options(&[server.url()])
    };
    // A busy machine can exceed the short timeouts too, so whatever must succeed with them is retried.
    let (store, patient) = (Etcd::connect(stalled).await.unwrap(), connect(&server.url()).await);
    let (recorder, _watch) = watch(&patient, patient.revision().await.unwrap()).await;
    create_in_the_end(&store, "/a/1").await;
    server.stall(true);
    let get = store.get("/a/1").await;
    assert!(matches!(get, Err(Error::Timeout(_))), "{get:?}");
    assert!(matches!(store.health().await, Err(Error::Timeout(_))));
    server.stall(false);
    create_in_the_end(&store, "/a/2").await;
    assert_eq!(keys(&recorder, 2).await, ["/a/1", "/a/2"]);
    store.close().await;
    patient.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_watch_that_was_cut_off_until_its_history_was_compacted_ends() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port).await;
    let (behind, direct) = (connect(&proxy.url()).await, connect(&server.url()).await);
    let (recorder, _watch) = watch(&behind, behind.revision().await.unwrap()).await;
    create(&*direct, "/a/1", "").await;
    recorder.events(1).await;
    proxy.disconnect().await;
    create(&*direct, "/a/2", "").await;
    let last = create(&*direct, "/a/3", "").await;
    direct.compact(last).await.unwrap();
    proxy.resume();
    let seen = recorder.wait(|seen| seen.closed.is_some()).await;
    assert!(matches!(seen.closed, Some(Error::Compacted { oldest }) if oldest == last), "{seen:?}");
    assert_eq!(seen.events.len(), 1);
    // A briefly disconnected watch resumes.
    let (recorder, _watch) = watch(&behind, last).await;
    proxy.disconnect().await;
    create(&*direct, "/a/4", "").await;
    proxy.resume();
    assert_eq!(keys(&recorder, 1).await, ["/a/4"]);
    behind.close().await;
    direct.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn one_of_three_members_may_die() {
    let mut servers = cluster(3).await;
    let urls: Vec<String> = servers.iter().map(Server::url).collect();
    let store = Etcd::connect(options(&urls)).await.unwrap();
    create_in_the_end(&store, "/a/start").await;
    let start = store.revision().await.unwrap();
    let mut watches = Vec::new();
    for _ in 0..6 {
        watches.push(watch(&store, start).await);
    }
    let mut expect = Vec::new();
    for (round, server) in servers.iter_mut().enumerate() {
        server.kill().await;
        for n in 0..5 {
            let key = format!("/a/{round}{n}");
            create_in_the_end(&store, &key).await;
            expect.push(key);
        }
        server.restart().await;
        // Until it has rejoined, the next death would be that of two members.
        let alone = connect(&server.url()).await;
        create_in_the_end(&alone, &format!("/rejoined/{round}")).await;
        alone.close().await;
    }
    for (recorder, _watch) in &watches {
        assert_eq!(keys(recorder, expect.len()).await, expect);
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn of_several_servers_one_compacts() {
    let server = Server::start().await;
    let interval = Duration::from_millis(400);
    let each = EtcdOptions { compaction_interval: interval, ..options(&[server.url()]) };
    let began = Instant::now();
    let stores = [Etcd::connect(each.clone()).await.unwrap(), Etcd::connect(each).await.unwrap()];
    let start = create(&*stores[0], "/a/1", "").await;
    let mut rounds = 0;
    while stores[0].compacted_revision().await.unwrap() <= start {
        create(&*stores[0], &format!("/b/{rounds}"), "").await;
        rounds += 1;
        assert!(rounds < 200, "it is compacted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let mut raw = etcd_client::Client::connect([server.url()], None).await.unwrap();
    let key = raw.get("compact_rev_key", None).await.unwrap().take_kvs().pop().unwrap();
    let (ticks, took) = (key.version(), began.elapsed());
    let alone = took.as_millis() / interval.as_millis();
    assert!(ticks as u128 <= alone + 2, "two servers tick as one: {ticks} ticks in {took:?}");
    let oldest = stores[1].compacted_revision().await.unwrap();
    assert_eq!(key.value_str().unwrap().parse::<Revision>().unwrap().max(oldest), oldest);
    for store in stores {
        store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn long_ranges_are_read_in_parts_at_one_revision() {
    let server = Server::start().await;
    let store = connect(&server.url()).await;
    let mut raw = etcd_client::Client::connect([server.url()], None).await.unwrap();
    for part in 0..50 {
        let puts: Vec<_> =
            (0..100).map(|n| etcd_client::TxnOp::put(format!("/a/{:05}", part * 100 + n), "v", None)).collect();
        raw.txn(etcd_client::Txn::new().and_then(puts)).await.unwrap();
    }
    let all = store.range(Range { prefix: "/a/".into(), ..Range::default() }).await.unwrap();
    assert_eq!((all.items.len(), all.remaining), (5000, 0));
    assert!(all.items.is_sorted_by_key(|item| item.key.clone()));
    let some = store.range(Range { prefix: "/a/".into(), limit: 4500, ..Range::default() }).await.unwrap();
    assert_eq!((some.items.len(), some.remaining), (4500, 500));
    // All changes in a revision arrive in one call; the recorder checks this.
    let (recorder, _watch) = watch(&store, 0).await;
    recorder.events(5000).await;
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn etcd_is_reached_with_tls_and_client_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let certificates = certificates(folder.path());
    let server = Server::start_with_tls(&certificates).await;
    let tls = EtcdOptions {
        ca: Some(certificates.ca.clone()),
        identity: Some((certificates.certificate.clone(), certificates.key.clone())),
        ..options(&[server.url()])
    };
    let store = Etcd::connect(tls.clone()).await.unwrap();
    let (recorder, _watch) = watch(&store, store.revision().await.unwrap()).await;
    create(&*store, "/a/1", "").await;
    assert_eq!(keys(&recorder, 1).await, ["/a/1"]);
    store.close().await;
    let brief = Duration::from_millis(500);
    let nobody = Etcd::connect(EtcdOptions { identity: None, timeout: brief, ..tls.clone() }).await.unwrap();
    assert!(nobody.get("/a/1").await.is_err(), "a client without a certificate is refused");
    let missing = EtcdOptions { ca: Some(folder.path().join("missing")), ..tls };
    assert!(matches!(Etcd::connect(missing).await, Err(Error::Unavailable(message)) if message.contains("missing")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn updates_in_doubt_apply_once() {
    let servers = cluster(3).await;
    let urls: Vec<String> = servers.iter().map(Server::url).collect();
    let store = Etcd::connect(options(&urls)).await.unwrap();
    let mut keys = Vec::new();
    for n in 0..12 {
        let key = format!("/a/{n:02}");
        let revision = create_in_the_end(&store, &key).await;
        // Half of the updates below have lost to another one.
        if n >= 6 {
            store.put(&key, "other".into(), Expect::Revision(revision), None).await.unwrap();
        }
        keys.push((key, revision));
    }
    servers[0].stall(true);
    let updates = keys.iter().map(|(key, revision)| store.put(key, "ours".into(), Expect::Revision(*revision), None));
    let outcomes = futures_util::future::join_all(updates).await;
    servers[0].stall(false);
    for (n, ((key, _), outcome)) in keys.iter().zip(outcomes).enumerate() {
        let stored = store.get(key).await.unwrap().0.unwrap();
        assert_eq!(stored.value, if n < 6 { "ours" } else { "other" });
        match outcome {
            Ok(revision) => assert_eq!((n < 6, revision), (true, stored.mod_revision)),
            Err(Error::Conflict { current }) => assert_eq!((n < 6, current), (false, Some(Box::new(stored)))),
            // An election can lose the answer to a copy that is applied.
            Err(error) => assert!(n < 6 && matches!(error, Error::Timeout(_)), "{key}: {error}"),
        }
    }
    store.close().await;
}

/// A cache watches from the revision that its list reports, and never gets the writes between the two.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn paged_range_reports_the_revision_it_read() {
    let server = Server::start().await;
    let store = connect(&server.url()).await;
    let mut raw = etcd_client::Client::connect([server.url()], None).await.unwrap();
    for batch in 0..8 {
        let puts: Vec<_> = (0..100).map(|n| etcd_client::TxnOp::put(format!("/r/a{batch}-{n}"), "x", None)).collect();
        raw.txn(etcd_client::Txn::new().and_then(puts)).await.unwrap();
    }
    let writing = tokio::spawn({
        let store = store.clone();
        async move {
            for n in 0..300 {
                create_in_the_end(&store, &format!("/r/b{n}")).await;
            }
        }
    });
    loop {
        let found = store.range(Range { prefix: "/r/".into(), ..Range::default() }).await.unwrap();
        assert_eq!(found.items.iter().map(|kv| kv.mod_revision).max(), Some(found.revision));
        if writing.is_finished() {
            break writing.await.unwrap();
        }
    }
}

/// Records the size of the largest delivery.
#[derive(Default)]
struct Largest {
    recorder: Recorder,
    bytes: AtomicUsize,
}

impl Sink for Largest {
    fn apply(&self, events: &[Event]) {
        let values =
            events.iter().flat_map(|event| event.value.iter().chain(event.previous.iter().map(|kv| &kv.value)));
        self.bytes.fetch_max(values.map(Bytes::len).sum(), Ordering::SeqCst);
        self.recorder.apply(events);
    }

    fn progress(&self, _: Revision) {}

    fn closed(&self, error: Error) {
        self.recorder.closed(error);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn backlog_arrives_in_parts() {
    let server = Server::start().await;
    let store = connect(&server.url()).await;
    let (start, value) = (store.revision().await.unwrap(), Bytes::from(vec![7; 400_000]));
    for n in 0..30 {
        store
            .put(
                &format!("/a/{}", n / 3),
                value.clone(),
                if n % 3 == 0 { Expect::Absent } else { Expect::Revision(start + n) },
                None,
            )
            .await
            .unwrap();
    }
    // One revision of 4 MB, which spans fragments. The recorder checks that it arrives in one call.
    let mut raw = etcd_client::Client::connect([server.url()], None).await.unwrap();
    raw.delete("/a/", Some(etcd_client::DeleteOptions::new().with_prefix())).await.unwrap();
    let sink = Arc::new(Largest::default());
    let _watch = store.watch("/a/", start, sink.clone()).await.unwrap();
    let events = sink.recorder.wait(|seen| seen.events.len() == 40).await.events;
    assert_eq!(events.iter().filter(|event| event.previous.as_ref().is_some_and(|kv| kv.value == value)).count(), 30);
    let largest = sink.bytes.load(Ordering::SeqCst);
    assert!(largest <= 6_000_000, "{largest} of 24 MB came at once");
    store.close().await;
}
