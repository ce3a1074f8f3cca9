//! Tests what readers get from a conversion webhook as time passes, and what they cost it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use apimachinery::{
    Value,
    codec::{json, scan},
    meta::status::Status,
    object,
};
use async_trait::async_trait;
use futures_util::{TryStreamExt, future::join_all};
use parking_lot::Mutex;
use storage::{
    Expect, Memory,
    cache::{Object, ReadAt},
};
use tokio::time::{sleep, timeout};

use super::VersionForm;
use crate::{
    resource::{Converter, RemoteConversion, Resource},
    store::{Backing, Lister, RegistrySettings},
    testing,
};

/// Labels each object with its own release, or fails if it has none. Every call takes longer than the one before.
#[derive(Default)]
struct Webhook {
    release: Mutex<Option<&'static str>>,
    objects: AtomicUsize,
    delay: Mutex<Duration>,
}

#[async_trait]
impl RemoteConversion for Webhook {
    async fn convert(&self, mut objects: Vec<Value>, _: &str) -> Result<Vec<Value>, Status> {
        let release = *self.release.lock();
        sleep(Duration::from_millis(1 + self.objects.fetch_add(objects.len(), Relaxed) as u64 / 100)).await;
        let delay = *self.delay.lock();
        sleep(delay).await;
        let release = release.ok_or_else(|| Status::internal_error("down"))?;
        for object in &mut objects {
            object.set(&["metadata", "labels", "release"], release);
        }
        Ok(objects)
    }
}

struct Fixture {
    webhook: Arc<Webhook>,
    lister: Arc<Lister>,
    version: VersionForm,
    objects: Vec<Arc<Object>>,
}

impl Fixture {
    async fn new(count: usize, size: usize) -> Self {
        let webhook = Arc::new(Webhook { release: Mutex::new(Some("old")), ..Webhook::default() });
        let rows = ["v1", "v2"].map(|version| Resource {
            version: version.into(),
            built_in: false,
            conversion: Some(Converter::Remote(webhook.clone())),
            ..testing::config_maps()
        });
        let settings = RegistrySettings::default();
        let backing = Backing { store: Memory::new(), encryption: None, root: "/registry".into(), settings };
        let lister = Lister::custom(rows[0].clone(), &rows, &backing);
        for name in (0..count).map(|i| format!("o{i:05}")) {
            let object = object! {
                "kind" => "ConfigMap", "apiVersion" => "v1",
                "metadata" => object! { "name" => name.as_str(), "annotations" => object! { "k" => "x".repeat(size) } },
            };
            backing
                .store
                .put(&lister.key("n", &name), json::encode(&object).into(), Expect::Absent, None)
                .await
                .unwrap();
        }
        let snapshot = lister.cache().read(ReadAt::Latest).await.unwrap();
        let objects = snapshot.range(lister.prefix(), None).map(|entry| entry.object().unwrap().clone()).collect();
        Fixture { version: VersionForm::of(&rows[1], &lister).unwrap(), webhook, lister, objects }
    }

    fn deploy(&self, release: Option<&'static str>) {
        *self.webhook.release.lock() = release;
    }

    /// Returns the number of objects that the webhook was sent since the last call.
    fn sent(&self) -> usize {
        self.webhook.objects.swap(0, Relaxed)
    }

    async fn releases(&self) -> Vec<String> {
        let all = self.lister.stream_in_version(self.version.clone(), self.objects.clone()).try_concat().await.unwrap();
        all.iter().map(|json| scan::text(json, &["metadata", "labels", "release"]).unwrap().to_string()).collect()
    }

    fn is_old(&self) -> Option<bool> {
        self.lister.selector_in(&self.version, |_, labels, _| labels.get("release") == Some("old"))(&self.objects[0])
    }
}

#[tokio::test(start_paused = true)]
async fn get_renews_and_results_expire() {
    let it = Fixture::new(2, 1).await;
    assert_eq!(it.releases().await, ["old", "old"]);
    it.deploy(Some("new"));
    it.lister.reconvert(&it.version, &it.objects[0]).await.unwrap();
    assert_eq!((it.releases().await.join(" "), it.is_old()), ("new old".into(), Some(false)));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(it.is_old(), None);
    assert_eq!(it.releases().await, ["new", "new"]);
}

#[tokio::test(start_paused = true)]
async fn outage_fails_gets_but_not_lists() {
    let it = Fixture::new(1, 1).await;
    it.releases().await;
    it.deploy(None);
    sleep(Duration::from_secs(3600)).await;
    for _ in 0..5 {
        assert_eq!(it.releases().await, ["old"]);
    }
    assert_eq!(it.sent(), 2);
    assert!(it.lister.reconvert(&it.version, &it.objects[0]).await.is_err());
    it.deploy(Some("new"));
    sleep(Duration::from_secs(10)).await;
    assert_eq!(it.releases().await, ["new"]);
}

#[tokio::test(start_paused = true)]
async fn large_resource_is_converted_once() {
    let it = Fixture::new(2_000, 10_000).await;
    assert!(it.objects.iter().map(|object| object.json_len()).sum::<usize>() > 16 << 20);
    join_all([it.releases(), it.releases()]).await;
    assert_eq!((it.releases().await.len(), it.sent()), (2_000, 2_000));
    sleep(Duration::from_secs(90)).await;
    assert_eq!(it.is_old(), Some(true));
    sleep(Duration::from_secs(10)).await;
    assert_eq!(it.is_old(), None);
}

#[tokio::test(start_paused = true)]
async fn stalled_list_blocks_no_other() {
    let it = Fixture::new(1_000, 1).await;
    let mut stalled = it.lister.stream_in_version(it.version.clone(), it.objects.clone());
    stalled.try_next().await.unwrap();
    assert_eq!(timeout(Duration::from_secs(5), it.releases()).await.unwrap().len(), 1_000);
}

#[tokio::test(start_paused = true)]
async fn hung_webhook_does_not_stall_lists() {
    let it = Fixture::new(1_000, 1).await;
    it.releases().await;
    *it.webhook.delay.lock() = Duration::from_secs(3600);
    sleep(Duration::from_secs(30)).await;
    it.sent();
    // A client that gives up at once still teaches the server.
    assert!(timeout(Duration::from_millis(100), it.releases()).await.is_err());
    sleep(Duration::from_secs(1)).await;
    assert!(timeout(Duration::from_millis(100), it.releases()).await.is_ok());
    for _ in 0..10 {
        sleep(Duration::from_secs(7)).await;
        assert_eq!(timeout(Duration::from_secs(2), it.releases()).await.unwrap(), ["old"; 1_000]);
    }
    assert_eq!(it.sent(), 400, "calls do not pile up");
}

#[tokio::test(start_paused = true)]
async fn slow_webhook_still_renews_all_results() {
    let it = Fixture::new(1_000, 1).await;
    it.releases().await;
    it.deploy(Some("new"));
    *it.webhook.delay.lock() = Duration::from_secs(3);
    for release in ["old", "new"] {
        sleep(Duration::from_secs(60)).await;
        assert_eq!(it.releases().await, [release; 1_000]);
    }
}
