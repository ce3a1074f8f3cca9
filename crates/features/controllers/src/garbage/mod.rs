//! The garbage collector: deletes objects whose owners no longer exist.
//!
//! ```text
//! watch caches ──▶ monitors ──▶ graph (who depends on whom) ──▶ queues ──▶ collector ──▶ deletes, patches
//! ```
//!
//! Each monitor follows one kind, and monitors start and stop with custom resources. Resources of aggregated servers
//! are listed and watched through the aggregator (`remotes`). The graph only selects candidates: decisions always use
//! the live state of the object and its owners. Before an owner releases its dependents, all monitors catch up, so that
//! no previously written dependent is missed.
//!
//! Differs: an aggregated server's objects outlive this store, which may be a restored copy, and may have been out of
//! reach when their owner orphaned its dependents. So one is collected only if it was in the graph when its owner's
//! deletion was seen, or if the owner waited in the foreground. Upstream deletes it whenever the owner is absent.

mod collector;
mod facts;
mod graph;
mod live;
mod monitors;
mod owners;
mod remotes;
mod source;
mod tombstones;
mod warnings;

use std::sync::Arc;

use apimachinery::Str;
use collector::Collector;
use graph::Work;
use monitors::Monitors;
use remotes::Remotes;

use crate::{
    context::ControllerContext,
    ready::Ready,
    workqueue::{Backoff, Queue},
};

/// Number of objects processed concurrently (`--concurrent-gc-syncs`).
const WORKERS: usize = 20;

/// The work queues.
#[derive(Clone)]
struct Queues {
    delete: Queue<Str>,
    orphan: Queue<Str>,
}

impl Queues {
    fn add(&self, work: Vec<Work>) {
        for work in work {
            match work {
                Work::Delete(uid) => self.delete.add(uid),
                Work::Orphan(uid) => self.orphan.add(uid),
            }
        }
    }
}

/// Runs the garbage collector.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue = |name| Queue::new(name, Backoff::default(), &shared.metrics);
    let queues = Queues {
        delete: queue("garbage_collector_attempt_to_delete"),
        orphan: queue("garbage_collector_attempt_to_orphan"),
    };
    let monitors = Arc::new(Monitors::new(shared.kinds.clone(), queues.clone()));
    let remotes = Arc::new(Remotes::new(shared.client(), shared.kinds.clone(), monitors.clone()));
    let collector = Arc::new(Collector::new(&shared, monitors.clone(), remotes.clone(), queues.clone()));
    let deletes = {
        let collector = collector.clone();
        move |uid: Str| {
            let collector = collector.clone();
            async move { collector.attempt_to_delete(&uid).await }
        }
    };
    let orphans = move |uid: Str| {
        let collector = collector.clone();
        async move { collector.attempt_to_orphan(&uid).await }
    };
    tokio::select! {
        () = monitors.run(&shared.definitions, || ready.synced()) => {}
        () = remotes.run() => {}
        () = tombstones::run(&shared.definitions) => {}
        () = queues.delete.work(WORKERS, deletes) => {}
        () = queues.orphan.work(WORKERS, orphans) => {}
    }
}
