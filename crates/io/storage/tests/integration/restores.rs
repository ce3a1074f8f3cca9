//! What readers of a running store see while a snapshot is restored into it.

use std::sync::{Arc, mpsc};

use parking_lot::Mutex;
use storage::{
    Error, Event, Revision, Sink, Store,
    cache::{Cache, CacheOptions, Decode, DecodeError, Decoded, ReadAt},
    conformance::create,
    embedded::{Embedded, EmbeddedOptions, restore_into},
};

use crate::scratch;

/// A sink that stops the writer in the middle of feeding the sinks.
struct Pause {
    reached: tokio::sync::Notify,
    resume: Mutex<mpsc::Receiver<()>>,
}

impl Sink for Pause {
    fn apply(&self, _: &[Event]) {
        self.reached.notify_one();
        let _ = self.resume.lock().recv();
    }

    fn progress(&self, _: Revision) {}

    fn closed(&self, _: Error) {}
}

/// A decoder for caches of which only the keys matter.
struct Opaque;

impl Decode for Opaque {
    fn decode(&self, _: &str, _: &bytes::Bytes, _: Revision) -> Result<Decoded, DecodeError> {
        Err(DecodeError("opaque".into()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_reader_sees_half_a_restore() {
    let folder = scratch::folder();
    let open = |name: &str| Embedded::open(&folder.path().join(name), EmbeddedOptions::default()).unwrap();
    let (source, store, file) = (open("source"), open("store"), folder.path().join("snapshot"));
    for key in ["/a/dependent", "/b/pause", "/c/owner"] {
        create(&*source, key, "x").await;
    }
    source.snapshot(file.clone()).await.unwrap();
    let cache = |prefix: &str| Cache::start(store.clone(), prefix.into(), Arc::new(Opaque), CacheOptions::default());
    let (dependents, owners) = (cache("/a/"), cache("/c/"));
    dependents.ready().await.unwrap();
    owners.ready().await.unwrap();
    let (resume, paused) = mpsc::channel();
    let pause = Arc::new(Pause { reached: tokio::sync::Notify::new(), resume: Mutex::new(paused) });
    let _watch = store.watch("/b/", store.revision().await.unwrap(), pause.clone()).await.unwrap();
    let read = async move {
        pause.reached.notified().await;
        assert!(dependents.synced().unwrap().get("/a/dependent").is_some());
        assert!(owners.synced().unwrap().is_empty());
        assert!(owners.get("/c/owner", ReadAt::Latest).await.unwrap().is_some());
        drop(resume);
    };
    let (restored, ()) = tokio::join!(restore_into(&store, file), read);
    assert_eq!(restored.unwrap().written, 3);
}
