//! An awaitable priority level: the queuing algorithm behind a lock, with wakers.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::oneshot, time::Instant};

use crate::{
    Demand, Integrator, LimitResponse, Nanos, Rejection, Work,
    metrics::{FlowMetrics, LevelMetrics},
    queue::Ticket,
    queue_set::{Arrival, Execution, Grant, QueueSet},
    retry_after::RetryAfter,
    timing,
};

/// The request details shown in debug dumps.
pub trait Describe: Send + Sync {
    /// Returns the distinguisher of the flow within its schema.
    fn distinguisher(&self) -> &str;

    /// Returns the user, verb, path, namespace, name, API version, resource and subresource.
    fn details(&self) -> [String; 8];
}

/// The flow control attributes of an incoming request.
#[derive(Clone)]
pub struct Arriving {
    /// The counters of its flow schema on this level.
    pub metrics: Arc<FlowMetrics>,
    /// The hash of its flow; see [`flow_hash`](crate::flow_hash).
    pub hash: u64,
    /// The estimated work.
    pub work: Work,
    /// Whether the request is mutating.
    pub mutating: bool,
    /// Whether the request is a watch, which holds seats only during initialization.
    pub watch: bool,
    /// The description shown in dumps.
    pub description: Arc<dyn Describe>,
}

/// The rejection of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The reason for the rejection.
    pub reason: Rejection,
    /// When the client should try again, in seconds.
    pub retry_after: u64,
    /// How long it waited in a queue.
    pub waited: Duration,
}

/// One priority level.
pub struct Level {
    name: String,
    inner: Mutex<Inner>,
    tickets: AtomicU64,
}

pub(crate) struct Inner {
    pub(crate) set: QueueSet,
    /// The waiting requests; the next field holds the executing ones.
    pub(crate) waiting: HashMap<Ticket, Waiter>,
    pub(crate) running: HashMap<Ticket, Running>,
    demand: Integrator,
    retry_after: RetryAfter,
    metrics: LevelMetrics,
    timer: bool,
    grants: Vec<Grant>,
}

pub(crate) struct Waiter {
    pub(crate) request: Arriving,
    pub(crate) arrived: SystemTime,
    wake: oneshot::Sender<Execution>,
}

pub(crate) struct Running {
    pub(crate) request: Arriving,
    pub(crate) arrived: SystemTime,
    pub(crate) started: SystemTime,
    pub(crate) queue: Option<usize>,
}

/// A request's permit to run. Dropping it releases the seats.
pub struct Seat {
    level: Arc<Level>,
    ticket: Ticket,
    execution: Option<Execution>,
    waited: Duration,
}

impl Seat {
    /// Returns how long the request was queued.
    pub fn waited(&self) -> Duration {
        self.waited
    }
}

impl Level {
    pub(crate) fn new(name: &str, response: LimitResponse, limit: u64, metrics: LevelMetrics) -> Self {
        let inner = Inner {
            set: QueueSet::new(response, limit),
            waiting: HashMap::new(),
            running: HashMap::new(),
            demand: Integrator::default(),
            retry_after: RetryAfter::new(),
            metrics,
            timer: false,
            grants: Vec::new(),
        };
        Level { name: name.to_owned(), inner: Mutex::new(inner), tickets: AtomicU64::new(0) }
    }

    /// Returns the level's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits up to `patience` for seats. Dropping the future cancels the wait.
    ///
    /// # Errors
    /// No seats are available and the request cannot be queued, or the wait times out.
    pub async fn admit(self: &Arc<Self>, request: Arriving, patience: Duration) -> Result<Seat, Rejected> {
        let ticket = self.tickets.fetch_add(1, Ordering::Relaxed);
        request.metrics.estimated(&request.work);
        let (queue, woken) = match self.arrive(ticket, &request) {
            Ok(seat) => return Ok(seat),
            Err(Refusal::Wait(queue, woken)) => (queue, woken),
            Err(Refusal::Rejected(rejected)) => return Err(rejected),
        };
        let since = Instant::now();
        let mut turn = Turn { level: self, ticket, queue, metrics: &request.metrics, woken, over: false };
        let execution = match tokio::time::timeout(patience, &mut turn.woken).await {
            Ok(granted) => granted.ok(),
            Err(_) => turn.give_up(true),
        };
        turn.over = true;
        let waited = since.elapsed();
        request.metrics.waited(waited, execution.is_some());
        match execution {
            Some(execution) => Ok(Seat { level: self.clone(), ticket, execution: Some(execution), waited }),
            None => Err(Rejected { waited, ..self.reject(&request.metrics, Rejection::TimeOut) }),
        }
    }

    fn arrive(self: &Arc<Self>, ticket: Ticket, request: &Arriving) -> Result<Seat, Refusal> {
        let now = timing::now();
        let mut inner = self.lock();
        let Inner { set, grants, .. } = &mut *inner;
        let arrival = set.arrive(now, ticket, request.work, request.hash, grants);
        let answer = match arrival {
            Arrival::Execute(execution) => {
                if !inner.set.is_exempt() {
                    request.metrics.waited(Duration::ZERO, true);
                }
                inner.begin(now, ticket, request.clone(), None, execution.queue());
                Ok(Seat { level: self.clone(), ticket, execution: Some(execution), waited: Duration::ZERO })
            }
            Arrival::Wait(queue) => {
                let (wake, woken) = oneshot::channel();
                request.metrics.queued(1, &request.work, inner.set.queue_length(queue));
                inner.metrics.waiting(request.mutating, 1);
                let waiter = Waiter { request: request.clone(), arrived: SystemTime::now(), wake };
                inner.waiting.insert(ticket, waiter);
                Err(Refusal::Wait(queue, woken))
            }
            Arrival::Reject(reason) => {
                let retry_after = inner.retry_after.refuse(unix_seconds());
                request.metrics.rejected(reason);
                request.metrics.waited(Duration::ZERO, false);
                Err(Refusal::Rejected(Rejected { reason, retry_after, waited: Duration::ZERO }))
            }
        };
        self.wake_dispatched(inner, now);
        answer
    }

    /// Builds the rejection for a request that waited too long.
    fn reject(&self, metrics: &FlowMetrics, reason: Rejection) -> Rejected {
        metrics.rejected(reason);
        let retry_after = self.lock().retry_after.refuse(unix_seconds());
        Rejected { reason, retry_after, waited: Duration::ZERO }
    }

    fn finish(self: &Arc<Self>, ticket: Ticket, execution: Execution) {
        let now = timing::now();
        let mut inner = self.lock();
        inner.end(now, ticket, now.saturating_sub(execution.started()));
        let Inner { set, grants, .. } = &mut *inner;
        set.finish(now, execution, grants);
        self.wake_dispatched(inner, now);
    }

    /// Wakes the dispatched requests and records current usage.
    fn wake_dispatched(self: &Arc<Self>, mut inner: MutexGuard<'_, Inner>, now: Nanos) {
        while let Some(Grant { ticket, execution }) = inner.grants.pop() {
            let queue = execution.queue();
            let gone = match inner.waiting.remove(&ticket) {
                Some(waiter) => {
                    waiter.request.metrics.queued(-1, &waiter.request.work, 0);
                    inner.metrics.waiting(waiter.request.mutating, -1);
                    inner.begin(now, ticket, waiter.request, Some(waiter.arrived), queue);
                    waiter.wake.send(execution).err()
                }
                None => Some(execution),
            };
            // Free the seats of a request that was canceled in the meantime.
            if let Some(execution) = gone {
                inner.end(now, ticket, 0);
                let Inner { set, grants, .. } = &mut *inner;
                set.finish(now, execution, grants);
            }
        }
        let demand = inner.set.demand() as f64;
        inner.demand.set(now, demand);
        let Inner { set, metrics, .. } = &mut *inner;
        metrics.observe(now, set);
        self.arm(&mut inner, now);
    }

    /// Arms the level's single timer to release seats held by events, if any request is waiting for them.
    fn arm(self: &Arc<Self>, inner: &mut Inner, now: Nanos) {
        let Some(due) = inner.set.next_release().filter(|_| !inner.timer) else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        inner.timer = true;
        let level = Arc::downgrade(self);
        let after = Duration::from_nanos(due.saturating_sub(now));
        runtime.spawn(async move {
            tokio::time::sleep(after).await;
            let Some(level) = level.upgrade() else { return };
            let now = timing::now();
            let mut inner = level.lock();
            inner.timer = false;
            let Inner { set, grants, .. } = &mut *inner;
            set.release_due(now, grants);
            level.wake_dispatched(inner, now);
        });
    }

    /// Updates the configuration.
    pub(crate) fn configure(self: &Arc<Self>, response: LimitResponse, limit: u64) {
        let now = timing::now();
        let mut inner = self.lock();
        let Inner { set, grants, .. } = &mut *inner;
        set.configure(now, response, limit, grants);
        self.wake_dispatched(inner, now);
    }

    /// Ends a measurement period and returns its demand.
    pub(crate) fn demand(&self) -> Demand {
        let now = timing::now();
        self.lock().demand.reset(now)
    }

    /// Sets the denominators for metrics: nominal seats and queue capacity.
    pub(crate) fn note_limits(&self, seats: u64, places: u64) {
        self.lock().metrics.set_limits(timing::now(), seats, places.max(1));
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.lock().set.is_idle()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        // Nothing panics under this lock, and the counts would remain usable if it did.
        self.inner.lock()
    }
}

enum Refusal {
    Wait(usize, oneshot::Receiver<Execution>),
    Rejected(Rejected),
}

impl Inner {
    fn begin(
        &mut self,
        now: Nanos,
        ticket: Ticket,
        request: Arriving,
        arrived: Option<SystemTime>,
        queue: Option<usize>,
    ) {
        request.metrics.began(&request.work);
        self.metrics.executing(now, request.mutating, 1);
        let started = SystemTime::now();
        self.running.insert(ticket, Running { request, arrived: arrived.unwrap_or(started), started, queue });
    }

    fn end(&mut self, now: Nanos, ticket: Ticket, took: Nanos) {
        if let Some(running) = self.running.remove(&ticket) {
            let Arriving { metrics, work, mutating, watch, .. } = &running.request;
            metrics.ended(work, *watch, Duration::from_nanos(took));
            self.metrics.executing(now, *mutating, -1);
        }
    }
}

/// A position in a queue. Leaves the queue on drop.
struct Turn<'a> {
    level: &'a Arc<Level>,
    ticket: Ticket,
    queue: usize,
    metrics: &'a FlowMetrics,
    woken: oneshot::Receiver<Execution>,
    over: bool,
}

impl Turn<'_> {
    /// Leaves the queue. Returns the execution if one was granted concurrently.
    fn give_up(&mut self, timed_out: bool) -> Option<Execution> {
        let now = timing::now();
        let mut inner = self.level.lock();
        if let Some(waiter) = inner.waiting.remove(&self.ticket) {
            waiter.request.metrics.queued(-1, &waiter.request.work, 0);
            inner.metrics.waiting(waiter.request.mutating, -1);
            let Inner { set, grants, .. } = &mut *inner;
            set.cancel(now, self.ticket, self.queue, timed_out, grants);
        }
        self.level.wake_dispatched(inner, now);
        self.woken.try_recv().ok()
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.over {
            return;
        }
        if let Some(execution) = self.give_up(false) {
            self.level.finish(self.ticket, execution);
        } else {
            self.metrics.rejected(Rejection::TimeOut); // upstream counts cancellations as timeouts
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        if let Some(execution) = self.execution.take() {
            self.level.finish(self.ticket, execution);
        }
    }
}

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
