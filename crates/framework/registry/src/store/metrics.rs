//! A store layer that counts and times the operations on one resource.

use std::{
    array::from_fn,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use apimachinery::{Str, compatibility::Change};
use async_trait::async_trait;
use bytes::Bytes;
use histograms::{
    Histogram, HistogramVec, LATENCY_BUCKETS,
    owned::{Owner, Owners, Removable},
    recent::{Outcomes, SLOW_WRITE, UNANSWERED_AFTER},
};
use prometheus::{HistogramOpts, IntCounter, IntCounterVec, Opts, Registry as Prometheus};
use server_local::ServerLocal;
use storage::{Error, Expect, KeyValue, Layer, Range, RangeResult, Revision, Store};

use crate::resource::Resource;

const LABELS: [&str; 3] = ["operation", "group", "resource"];
const LABELS_WITH_REASON: [&str; 4] = ["operation", "group", "resource", "reason"];
/// The reason of an error if the store cannot be reached.
const UNAVAILABLE: &str = "Unavailable";

/// The metric families. They use etcd's names for every store, because dashboards query those.
struct Families {
    requests: IntCounterVec,
    errors: IntCounterVec,
    /// Whether errors have the label `reason`. Conflicts then count too.
    has_reasons: bool,
    durations: HistogramVec,
}

static FAMILIES: ServerLocal<Families> = ServerLocal::new(|| {
    let requests = Opts::new("etcd_requests_total", "Operations of the storage by operation and resource.");
    let errors = Opts::new("etcd_request_errors_total", "Storage operations that failed or were abandoned.");
    let durations =
        HistogramOpts::new("etcd_request_duration_seconds", "Time that operations of the storage took, in seconds.");
    let has_reasons = Change::RevisedMetrics.applies();
    let error_labels: &[&str] = if has_reasons { &LABELS_WITH_REASON } else { &LABELS };
    Families {
        has_reasons,
        requests: IntCounterVec::new(requests, &LABELS).expect("constant names are valid"),
        errors: IntCounterVec::new(errors, error_labels).expect("constant names are valid"),
        durations: HistogramVec::new(durations.buckets(LATENCY_BUCKETS.to_vec()), &LABELS)
            .expect("constant names are valid"),
    }
});

/// The resources that have a lister which is not stopped. A changed CRD briefly has two.
static RESOURCES: ServerLocal<Owners> = ServerLocal::new(Owners::default);

/// Returns the guard that keeps a resource's series.
pub(super) fn owner(row: &Resource) -> Owner {
    RESOURCES.get().add(&[&row.group, &row.plural])
}

/// Registers the storage operation metrics.
pub fn register_storage_operations(registry: &Prometheus) {
    let families = FAMILIES.get();
    let all: Vec<Box<dyn Removable>> = vec![
        Box::new(families.requests.clone()),
        Box::new(families.errors.clone()),
        Box::new(families.durations.clone()),
    ];
    RESOURCES.get().series(["group", "resource"], all).register(registry);
}

/// The storage operations of the last minutes. Clones share them.
#[derive(Clone, Default)]
pub struct RecentOperations {
    /// All operations. A failure is what `etcd_request_errors_total` counts, except for conflicts, and unless
    /// its caller hardly waited.
    pub outcomes: Outcomes,
    /// The writes. A failure is a slow one.
    pub latencies: Outcomes,
}

static RECENT: ServerLocal<RecentOperations> = ServerLocal::new(RecentOperations::default);

/// Returns this server's recent storage operations.
pub fn recent_operations() -> RecentOperations {
    RECENT.get().clone()
}

/// The operations that metrics distinguish.
#[derive(Clone, Copy)]
enum Operation {
    Create,
    Update,
    Delete,
    Get,
    List,
    Count,
}

/// The metric labels, in [`Operation`] order.
const NAMES: [&str; 6] = ["create", "update", "delete", "get", "list", "listWithCount"];

/// The store for one resource's keys.
pub(super) struct Measured {
    store: Arc<dyn Store>,
    group: Str,
    resource: Str,
    /// The series by [`Operation`], created on first use because most resources never need most of them.
    operations: [OnceLock<Series>; 6],
}

/// The series of one operation on one resource.
struct Series {
    requests: IntCounter,
    durations: Histogram,
}

/// A running operation. It is recorded on drop, because a request's deadline drops one that the store does not answer.
struct Running<'a> {
    series: &'a Series,
    operation: Operation,
    store: &'a Measured,
    since: Instant,
    outcome: Outcome,
}

/// How an operation has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The store has answered, perhaps that the request is wrong or that its revision is compacted.
    Answered,
    /// The key was not in the expected state.
    Conflict,
    /// The store is at fault. Holds the name of the gRPC code that fits.
    Failed(&'static str),
    /// The caller has stopped waiting.
    Abandoned,
}

impl Outcome {
    fn of(error: &Error) -> Self {
        match error {
            Error::Conflict { .. } => Outcome::Conflict,
            Error::NoSpace(_) => Outcome::Failed("ResourceExhausted"),
            Error::Unavailable(_) => Outcome::Failed(UNAVAILABLE),
            Error::Timeout(_) => Outcome::Failed("DeadlineExceeded"),
            Error::Corrupt(_) => Outcome::Failed("DataLoss"),
            _ => Outcome::Answered,
        }
    }

    /// Returns the label of an error.
    fn reason(self) -> Option<&'static str> {
        match self {
            Outcome::Answered => None,
            Outcome::Conflict => Some("Conflict"),
            Outcome::Failed(code) => Some(code),
            Outcome::Abandoned => Some("Canceled"),
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.series.requests.inc();
        let took = self.since.elapsed();
        self.series.durations.observe(took.as_secs_f64());
        let recent = RECENT.get();
        let text = || format!("{} {}", NAMES[self.operation as usize], self.store.resource);
        self.store.count_error(self.operation, self.outcome);
        match self.outcome {
            Outcome::Answered | Outcome::Conflict => {
                recent.outcomes.succeeded(self.since + took);
            }
            Outcome::Abandoned if took < UNANSWERED_AFTER => {}
            Outcome::Failed(_) | Outcome::Abandoned => {
                recent.outcomes.failed(self.since + took, &text(), "");
            }
        }
        if matches!(self.operation, Operation::Create | Operation::Update | Operation::Delete) {
            recent.latencies.timed(self.since, took, SLOW_WRITE, text);
        }
    }
}

impl Measured {
    pub(super) fn new(store: Arc<dyn Store>, row: &Resource) -> Self {
        let operations = from_fn(|_| OnceLock::new());
        Measured { store, group: row.group.clone(), resource: row.plural.clone(), operations }
    }

    fn labels(&self, operation: usize) -> [&str; 3] {
        [NAMES[operation], &self.group, &self.resource]
    }

    /// Counts an operation if it has ended in an error.
    fn count_error(&self, operation: Operation, outcome: Outcome) {
        let Some(reason) = outcome.reason() else { return };
        let families = FAMILIES.get();
        let [operation, group, resource] = self.labels(operation as usize);
        if families.has_reasons {
            families.errors.with_label_values(&[operation, group, resource, reason]).inc();
        } else if outcome != Outcome::Conflict {
            families.errors.with_label_values(&[operation, group, resource]).inc();
        }
    }

    async fn timed<T>(&self, operation: Operation, run: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let place = operation as usize;
        let series = self.operations[place].get_or_init(|| {
            let labels = self.labels(place);
            // A series that starts at zero shows its first error as a rate. Of the reasons, only the usual one gets that.
            let [operation, group, resource] = labels;
            let with_reason = [operation, group, resource, UNAVAILABLE];
            let error_labels: &[&str] = if FAMILIES.get().has_reasons { &with_reason } else { &labels };
            FAMILIES.get().errors.with_label_values(error_labels).inc_by(0);
            Series {
                requests: FAMILIES.get().requests.with_label_values(&labels),
                durations: FAMILIES.get().durations.with_label_values(&labels),
            }
        });
        let mut running =
            Running { series, operation, store: self, since: Instant::now(), outcome: Outcome::Abandoned };
        let result = run.await;
        running.outcome = result.as_ref().err().map_or(Outcome::Answered, Outcome::of);
        drop(running);
        result
    }
}

/// Classifies a write to a key.
fn write(expect: &Expect) -> Operation {
    if matches!(expect, Expect::Absent) { Operation::Create } else { Operation::Update }
}

#[async_trait]
impl Layer for Measured {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        self.timed(write(&expect), self.store.put(key, value, expect, ttl)).await
    }

    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        self.timed(write(&expect), self.store.put_series(key, value, then, expect)).await
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        self.timed(Operation::Delete, self.store.delete(key, expected)).await
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        self.timed(Operation::Get, self.store.get(key)).await
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        self.timed(Operation::Get, self.store.get_at(key, at)).await
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        self.timed(Operation::List, self.store.range(range)).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        self.timed(Operation::List, self.store.range_within(range, max_bytes)).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.timed(Operation::List, self.store.range_keys(range)).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        self.timed(Operation::List, self.store.range_keys_before(range, end)).await
    }

    async fn count(&self, prefix: &str) -> Result<usize, Error> {
        self.timed(Operation::Count, self.store.count(prefix)).await
    }
}
