//! Batch mode: buffers events in a queue bounded by count and bytes, and sends them in batches in the background.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use supervisor::TokenBucket;
use tokio::{
    sync::{Notify, Semaphore, mpsc},
    task::JoinHandle,
    time::Instant,
};

use super::MAX_WAITING;
use crate::metrics::Metrics;

/// The plugin label under which upstream counts buffer overflows.
const PLUGIN: &str = "buffered";

/// Batching settings.
#[derive(Clone, Debug, PartialEq)]
pub struct Batching {
    /// The maximum number of buffered events.
    pub buffer: usize,
    /// The maximum number of events per batch.
    pub max_size: usize,
    /// How long a batch waits to fill.
    pub max_wait: Duration,
    /// The rate in batches per second, and the burst.
    pub throttle: Option<(f64, u64)>,
}

/// A consumer of batches.
#[async_trait]
pub(super) trait Sink: Send + Sync {
    /// Delivers a batch on a best-effort basis and counts lost events.
    async fn take(&self, batch: Vec<Bytes>);

    /// Returns the maximum number of batches in flight.
    fn at_once(&self) -> usize;
}

/// The queue of a backend.
pub(super) struct Batches {
    queue: mpsc::Sender<Held>,
    waiting: Arc<AtomicUsize>,
    closing: Arc<Notify>,
    worker: tokio::sync::Mutex<Option<JoinHandle<()>>>,
    metrics: Metrics,
}

/// A queued event and its share of the byte budget.
pub(super) struct Held {
    line: Bytes,
    waiting: Arc<AtomicUsize>,
}

impl Held {
    pub(super) fn of(line: Bytes, waiting: &Arc<AtomicUsize>) -> Result<Self, Bytes> {
        let size = line.len();
        let before = waiting.fetch_add(size, Relaxed);
        let held = Held { line, waiting: waiting.clone() };
        // A single event may exceed the whole budget.
        if before > 0 && before + size > MAX_WAITING { Err(held.line.clone()) } else { Ok(held) }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.waiting.fetch_sub(self.line.len(), Relaxed);
    }
}

impl Batches {
    pub(super) fn start(batching: Batching, max_bytes: usize, sink: Arc<dyn Sink>, metrics: Metrics) -> Self {
        let (queue, events) = mpsc::channel(batching.buffer.clamp(1, Semaphore::MAX_PERMITS));
        let closing = Arc::new(Notify::new());
        let throttle =
            batching.throttle.map(|(rate, burst)| TokenBucket::new(rate, burst as f64, Instant::now().into_std()));
        let slots = Arc::new(Semaphore::new(sink.at_once()));
        // A batch that waited for more events would fill the buffer by itself.
        let max_bytes = max_bytes.min(MAX_WAITING / 4);
        let worker =
            Worker { batching, max_bytes, events, left: None, throttle, sink, slots, closing: closing.clone() };
        let worker = tokio::sync::Mutex::new(Some(tokio::spawn(worker.run())));
        Batches { queue, waiting: Arc::default(), closing, worker, metrics }
    }

    pub(super) fn push(&self, line: Bytes) {
        let why = match Held::of(line, &self.waiting).map(|held| self.queue.try_send(held)) {
            Ok(Ok(())) => return,
            Ok(Err(mpsc::error::TrySendError::Closed(_))) => "audit backend shut down",
            Ok(Err(mpsc::error::TrySendError::Full(_))) | Err(_) => "audit buffer queue blocked",
        };
        self.metrics.lost(PLUGIN, 1, why);
    }

    /// Stops accepting events and waits until all accepted ones are delivered or lost.
    pub(super) async fn close(&self) {
        self.closing.notify_one();
        if let Some(worker) = self.worker.lock().await.take()
            && let Err(error) = worker.await
        {
            tracing::error!(%error, "audit batch worker failed, buffered audit events are lost");
        }
    }
}

struct Worker {
    batching: Batching,
    max_bytes: usize,
    events: mpsc::Receiver<Held>,
    /// The event that did not fit in the previous batch.
    left: Option<Held>,
    throttle: Option<TokenBucket>,
    sink: Arc<dyn Sink>,
    slots: Arc<Semaphore>,
    closing: Arc<Notify>,
}

impl Worker {
    async fn run(mut self) {
        let mut supervisor = supervisor::Supervisor::new("audit-batches");
        while let Err(panic) = supervisor.run(self.deliver_all()).await {
            // A shutdown allows one more attempt, without a pause.
            if self.events.is_closed() {
                return;
            }
            if tokio::time::timeout(supervisor.failed(&panic), self.closing.notified()).await.is_ok() {
                self.events.close();
            }
        }
    }

    async fn deliver_all(&mut self) {
        let most = u32::try_from(self.sink.at_once()).unwrap_or(u32::MAX);
        loop {
            let batch = self.collect().await;
            if batch.is_empty() {
                if self.events.is_closed() && self.events.is_empty() {
                    break;
                }
                continue;
            }
            if let Some(throttle) = self.throttle.as_mut().filter(|_| !self.events.is_closed()) {
                // At shutdown, the rest is sent without a pause.
                tokio::select! {
                    () = wait_for_token(throttle) => {}
                    () = self.closing.notified() => self.events.close(),
                }
            }
            // The semaphore is never closed.
            let Ok(slot) = self.slots.clone().acquire_owned().await else { break };
            let sink = self.sink.clone();
            let deliver = async move {
                sink.take(batch.iter().map(|held| held.line.clone()).collect()).await;
                drop((batch, slot));
            };
            if most == 1 { deliver.await } else { drop(tokio::spawn(deliver)) }
        }
        // Once all slots are free, nothing is in flight.
        let _ = self.slots.acquire_many(most).await;
    }

    /// Collects the next batch until it is full, its wait expires or the queue closes.
    async fn collect(&mut self) -> Vec<Held> {
        let mut batch: Vec<Held> = self.left.take().into_iter().collect();
        let mut bytes: usize = batch.iter().map(|held| held.line.len()).sum();
        let until = Instant::now() + self.batching.max_wait;
        while batch.len() < self.batching.max_size {
            let next = tokio::select! {
                biased;
                next = self.events.recv() => next,
                () = self.closing.notified() => {
                    self.events.close();
                    continue;
                }
                // An empty batch needs no timer. With the log's default wait of zero, one would fire all the time.
                () = tokio::time::sleep_until(until), if !batch.is_empty() => None,
            };
            let Some(held) = next else { break };
            if !batch.is_empty() && bytes + held.line.len() > self.max_bytes {
                self.left = Some(held);
                break;
            }
            bytes += held.line.len();
            batch.push(held);
        }
        batch
    }
}

async fn wait_for_token(bucket: &mut TokenBucket) {
    while let Err(delay) = bucket.take(Instant::now().into_std()) {
        tokio::time::sleep(delay).await;
    }
}
