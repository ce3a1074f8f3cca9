//! The webhook backend: sends event lists to a remote server and retries with increasing backoff.

use std::{
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot, watch};

use super::batch::{Held, Sink};
use crate::{ack::Ack, event::encode, metrics::Metrics};

const PLUGIN: &str = "webhook";
/// The maximum number of attempts to send a list.
const MAX_ATTEMPTS: u32 = 5;
/// The backoff multiplier. Jitter lengthens each delay by up to a fraction of itself.
const FACTOR: f64 = 1.5;
const JITTER: f64 = 0.2;
/// The maximum number of batches, or of blocking events, in flight. Further ones wait.
const IN_FLIGHT: usize = 1024;

/// A transport for event lists.
#[async_trait]
pub trait Deliver: Send + Sync {
    /// Sends the list once, with its own timeout.
    ///
    /// # Errors
    /// The list was not accepted.
    async fn deliver(&self, list: Bytes) -> Result<(), DeliveryError>;
}

/// The transport's error for an event list that was not delivered.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DeliveryError(pub Box<dyn std::error::Error + Send + Sync>);

/// The audit webhook backend.
#[derive(Clone)]
pub struct Webhook {
    client: Arc<dyn Deliver>,
    backoff: Duration,
    metrics: Metrics,
    /// Permits for blocking events.
    room: Arc<Semaphore>,
    /// The bytes of the blocking events that wait for a permit.
    waiting: Arc<AtomicUsize>,
    /// Whether the server is shutting down, which stops retries.
    ends: Arc<watch::Sender<bool>>,
}

impl Webhook {
    /// Creates a webhook backend. `backoff` is the initial retry delay.
    pub fn new(client: Arc<dyn Deliver>, backoff: Duration, metrics: &Metrics) -> Self {
        let ends = Arc::new(watch::Sender::new(false));
        Webhook {
            client,
            backoff,
            metrics: metrics.clone(),
            room: Arc::new(Semaphore::new(IN_FLIGHT)),
            waiting: Arc::default(),
            ends,
        }
    }

    /// Sends a single event without batching.
    pub(super) fn push(&self, line: Bytes) -> Ack {
        let room = self.room.clone().try_acquire_owned();
        let Ok(queued) = room.is_err().then(|| Held::of(line.clone(), &self.waiting)).transpose() else {
            self.metrics.lost(PLUGIN, 1, "too many events wait for the webhook");
            return Ack::taken(false);
        };
        let (sender, receiver) = oneshot::channel();
        let webhook = self.clone();
        tokio::spawn(async move {
            let room = match room {
                Ok(room) => Ok(room),
                Err(_) => webhook.room.clone().acquire_owned().await,
            };
            drop(queued);
            // Boxed, so that an event that waits takes little more than its bytes.
            let taken = Box::pin(webhook.send(&[line])).await;
            let _ = sender.send(taken); // the waiter may be gone
            drop(room);
        });
        Ack::waiting(receiver)
    }

    /// Sends a list, retrying on failure. Unlike [`supervisor::Backoff`], the delays have upstream's factor and jitter.
    /// Unlike those of other webhooks, they end at shutdown.
    async fn send(&self, lines: &[Bytes]) -> bool {
        let list = encode::list(lines.iter());
        let mut ends = self.ends.subscribe();
        let mut pause = self.backoff;
        for attempt in 1.. {
            let Err(why) = self.client.deliver(list.clone()).await else { return true };
            if attempt == MAX_ATTEMPTS || *ends.borrow_and_update() {
                self.metrics.lost(PLUGIN, lines.len(), &why.to_string());
                break;
            }
            tracing::debug!(attempt, error = why.0, "audit webhook request failed, retrying");
            let jitter = rand::random::<f64>() * JITTER;
            tokio::select! {
                () = tokio::time::sleep(pause.mul_f64(1.0 + jitter)) => {}
                // Make the final attempt immediately.
                _ = ends.changed() => {}
            }
            pause = pause.mul_f64(FACTOR);
        }
        false
    }

    /// Limits deliveries to one more attempt from now on.
    pub(super) fn hurry(&self) {
        self.ends.send_replace(true);
    }

    /// Waits for the blocking events in flight.
    pub(super) async fn finish(&self) {
        let _ = self.room.acquire_many(IN_FLIGHT as u32).await;
    }
}

#[async_trait]
impl Sink for Webhook {
    async fn take(&self, batch: Vec<Bytes>) {
        self.send(&batch).await;
    }

    fn at_once(&self) -> usize {
        IN_FLIGHT
    }
}
