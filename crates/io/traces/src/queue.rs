//! A bounded queue of finished spans awaiting export, with a count of those dropped on overflow.

use prometheus::{IntCounterVec, Opts};
use tokio::sync::mpsc;

use crate::otlp;

/// The default number of queued spans (same as OpenTelemetry). Further spans are dropped.
pub(crate) const LENGTH: usize = 2048;

/// The server component that creates a span.
#[derive(Debug, PartialEq, Eq)]
pub struct Instrument {
    /// The scope's name.
    pub name: &'static str,
    /// The scope's version, or empty.
    pub version: &'static str,
}

/// The scope for the server's internal spans.
pub(crate) static COMPONENT: Instrument = Instrument { name: "k8s.io/component-base/tracing", version: "" };
/// The scope for incoming and outgoing requests.
pub(crate) static HTTP: Instrument =
    Instrument { name: "go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp", version: "0.65.0" };

/// An ended span and its instrumentation scope.
pub(crate) struct Ended {
    pub(crate) instrument: &'static Instrument,
    pub(crate) span: otlp::Span,
}

/// Counters of dropped spans.
#[derive(Clone)]
pub struct Losses(IntCounterVec);

impl Default for Losses {
    fn default() -> Self {
        let name = "apiserver_tracing_lost_spans_total";
        let opts = Opts::new(name, "Spans dropped, by reason: the queue was full, or the export failed.");
        Losses(IntCounterVec::new(opts, &["reason"]).expect("constant names are valid"))
    }
}

impl Losses {
    /// Registers the counters with a metrics registry.
    pub fn register(&self, registry: &prometheus::Registry) {
        for reason in ["queue_full", "export_failed"] {
            self.0.with_label_values(&[reason]);
        }
        // In tests, another tracer in the same process may already be registered.
        let _ = registry.register(Box::new(self.0.clone()));
    }

    fn no_room(&self, count: u64) {
        self.0.with_label_values(&["queue_full"]).inc_by(count);
    }

    pub(crate) fn not_taken(&self, count: usize) {
        self.0.with_label_values(&["export_failed"]).inc_by(count as u64);
    }

    /// Returns the total number of dropped spans.
    pub(crate) fn total(&self) -> u64 {
        ["queue_full", "export_failed"].iter().map(|reason| self.0.with_label_values(&[reason]).get()).sum()
    }
}

/// The queue of ended spans.
#[derive(Clone)]
pub(crate) struct Queue {
    ended: mpsc::Sender<Ended>,
    losses: Losses,
}

impl Queue {
    /// Creates a queue and its receiver.
    pub(crate) fn new(length: usize, losses: Losses) -> (Self, mpsc::Receiver<Ended>) {
        let (ended, waiting) = mpsc::channel(length);
        (Queue { ended, losses }, waiting)
    }

    /// Enqueues a span without waiting for capacity.
    pub(crate) fn put(&self, ended: Ended) {
        if self.ended.try_send(ended).is_err() {
            self.losses.no_room(1);
        }
    }
}
