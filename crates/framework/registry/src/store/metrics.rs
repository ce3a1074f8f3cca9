//! A store layer that counts and times the operations on one resource.

use std::{
    array::from_fn,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use apimachinery::Str;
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

/// The metric families. They use etcd's names for every store, because dashboards query those.
struct Families {
    requests: IntCounterVec,
    errors: IntCounterVec,
    durations: HistogramVec,
}

static FAMILIES: ServerLocal<Families> = ServerLocal::new(|| {
    let requests = Opts::new("etcd_requests_total", "Operations of the storage by operation and resource.");
    let errors = Opts::new("etcd_request_errors_total", "Storage operations that failed or were abandoned.");
    let durations =
        HistogramOpts::new("etcd_request_duration_seconds", "Time that operations of the storage took, in seconds.");
    Families {
        requests: IntCounterVec::new(requests, &LABELS).expect("constant names are valid"),
        errors: IntCounterVec::new(errors, &LABELS).expect("constant names are valid"),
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
    /// All operations. A failure is what `etcd_request_errors_total` counts, unless its caller hardly waited.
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
    errors: IntCounter,
    durations: Histogram,
}

/// A running operation. It is recorded on drop, because a request's deadline drops one that the store does not answer.
struct Running<'a> {
    series: &'a Series,
    operation: Operation,
    resource: &'a str,
    since: Instant,
    has_ended: bool,
    is_answered: bool,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.series.requests.inc();
        let took = self.since.elapsed();
        self.series.durations.observe(took.as_secs_f64());
        let recent = RECENT.get();
        let text = || format!("{} {}", NAMES[self.operation as usize], self.resource);
        if self.is_answered {
            recent.outcomes.succeeded(self.since + took);
        } else {
            self.series.errors.inc();
            if self.has_ended || took >= UNANSWERED_AFTER {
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

    async fn timed<T>(&self, operation: Operation, run: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let place = operation as usize;
        let series = self.operations[place].get_or_init(|| {
            let labels = self.labels(place);
            Series {
                requests: FAMILIES.get().requests.with_label_values(&labels),
                errors: FAMILIES.get().errors.with_label_values(&labels),
                durations: FAMILIES.get().durations.with_label_values(&labels),
            }
        });
        let mut running = Running {
            series,
            operation,
            resource: &self.resource,
            since: Instant::now(),
            has_ended: false,
            is_answered: false,
        };
        let result = run.await;
        running.has_ended = true;
        running.is_answered = !result.as_ref().is_err_and(is_fault);
        drop(running);
        result
    }
}

/// Returns whether an error is the store's fault, unlike a conflict or a compacted revision.
fn is_fault(error: &Error) -> bool {
    matches!(error, Error::NoSpace(_) | Error::Unavailable(_) | Error::Timeout(_) | Error::Corrupt(_))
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
