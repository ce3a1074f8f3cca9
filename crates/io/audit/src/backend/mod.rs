//! Audit backends. They receive encoded lines and never block the caller; the mode determines whether a request waits,
//! and for what.

mod batch;
mod log;
mod rotate;
mod webhook;

use std::{sync::Arc, time::Duration};

use batch::Batches;
pub use batch::Batching;
use bytes::Bytes;
pub use log::{Format, Log, LogFile};
pub use webhook::{Deliver, DeliveryError, Webhook};

use crate::{
    ack::Ack,
    event::{Prepared, Stage},
    level::Level,
    metrics::Metrics,
};

/// The maximum number of bytes queued per backend.
pub(crate) const MAX_WAITING: usize = 64 << 20;
/// How long shutdown waits for a backend.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

/// The delivery mode of a backend.
#[derive(Clone, Debug, PartialEq)]
pub enum Mode {
    /// Asynchronous delivery; events are dropped when the buffer is full.
    Batch(Batching),
    /// Delivery before the response; events are dropped on failure.
    Blocking,
    /// Blocking delivery that also rejects a request if its first event fails.
    BlockingStrict,
}

/// Size limits, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum event size. Larger events lose their bodies or are dropped.
    pub event: usize,
    /// The size at which batches are split.
    pub batch: usize,
}

/// An audit backend.
pub struct Backend {
    limits: Option<Limits>,
    feed: Feed,
    output: Output,
}

enum Feed {
    Batch(Batches),
    Blocking { strict: bool },
}

/// The destination of a backend.
pub enum Output {
    /// A file, or standard output.
    Log(Log),
    /// An external server.
    Webhook(Webhook),
}

impl Output {
    fn plugin(&self) -> &'static str {
        match self {
            Output::Log(_) => "log",
            Output::Webhook(_) => "webhook",
        }
    }

    fn takes_text(&self) -> bool {
        matches!(self, Output::Log(log) if log.format() == Format::Legacy)
    }

    fn close(&self) {
        if let Output::Webhook(webhook) = self {
            webhook.hurry();
        }
    }
}

impl Backend {
    /// Creates a backend. Must be called within a runtime.
    pub fn new(output: Output, mode: Mode, limits: Option<Limits>, metrics: &Metrics) -> Self {
        let feed = match mode {
            Mode::Batch(batching) => {
                let output: Arc<dyn batch::Sink> = match &output {
                    Output::Log(log) => Arc::new(log.clone()),
                    Output::Webhook(webhook) => Arc::new(webhook.clone()),
                };
                let max_bytes = limits.map_or(usize::MAX, |limits| limits.batch);
                Feed::Batch(Batches::start(batching, max_bytes, output, metrics.clone()))
            }
            Mode::Blocking => Feed::Blocking { strict: false },
            Mode::BlockingStrict => Feed::Blocking { strict: true },
        };
        Backend { limits, feed, output }
    }

    pub(crate) fn max_event_size(&self) -> Option<usize> {
        self.limits.map(|limits| limits.event)
    }

    pub(crate) fn takes_text(&self) -> bool {
        self.output.takes_text()
    }

    /// Accepts an event, or drops and counts it.
    pub(crate) fn push(&self, event: &Prepared, metrics: &Metrics) -> Ack {
        let line = match self.fitting(event) {
            Ok(line) => line,
            Err((plugin, why)) => {
                metrics.lost(plugin, 1, &why);
                // Truncation is not a backend failure, but an event that cannot be written is.
                let strict = matches!(self.feed, Feed::Blocking { strict: true });
                return Ack::taken(!strict || plugin == TRUNCATE);
            }
        };
        match &self.feed {
            Feed::Batch(batches) => {
                batches.push(line);
                Ack::taken(true)
            }
            Feed::Blocking { strict } => {
                let ack = match &self.output {
                    // Lines are written in order, so waiting for a request's last event covers the earlier ones.
                    Output::Log(log) => log.push(vec![line], *strict || event.stage != Stage::RequestReceived),
                    Output::Webhook(webhook) => webhook.push(line),
                };
                if *strict { ack } else { ack.ignoring_failures() }
            }
        }
    }

    /// Returns the encoding of an event that the backend accepts.
    fn fitting(&self, event: &Prepared) -> Result<Bytes, (&'static str, String)> {
        let whole = match (&event.line, self.limits) {
            (Ok(line), Some(limits)) if line.len() > limits.event => {
                let lean =
                    event.lean.as_ref().filter(|lean| event.level >= Level::Request && lean.len() <= limits.event);
                Ok(lean.ok_or_else(|| (TRUNCATE, "event is too large even after truncating".to_owned()))?)
            }
            (Ok(line), _) => Ok(line),
            (Err(why), Some(_)) => return Err((TRUNCATE, why.0.clone())),
            (Err(why), None) => Err(why),
        };
        match (&event.legacy, self.takes_text()) {
            (Some(text), true) => Ok(text.clone()),
            _ => whole.cloned().map_err(|why| (self.output.plugin(), why.0.clone())),
        }
    }

    pub(crate) async fn close(&self) {
        let end = async {
            if let Feed::Batch(batches) = &self.feed {
                batches.close().await;
            }
            match &self.output {
                Output::Log(log) => log.flush().await,
                Output::Webhook(webhook) => webhook.finish().await,
            }
        };
        self.output.close();
        if tokio::time::timeout(GRACE, end).await.is_err() {
            tracing::warn!(
                plugin = self.output.plugin(),
                "timed out flushing an audit backend at shutdown, audit events are lost"
            );
        }
    }
}

const TRUNCATE: &str = "truncate";
