//! Concurrency filter. Applies API Priority and Fairness or a simple in-flight request limit.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::request::Verb;
use arc_swap::ArcSwap;
use auth::User;
use futures_util::FutureExt as _;
use http::{HeaderMap, HeaderValue, StatusCode, header::RETRY_AFTER};
use parking_lot::Mutex;
use storage::IdleWait;
use tokio::sync::Semaphore;

use super::{Pipeline, Reply, StepRecorder, Stop};
use crate::{
    flow_control::{Flow, FlowControl, is_mutating},
    metrics::{Metrics, PipelineStep},
    pace::{Pace, Requester},
    request::Request,
    response::{self, Response},
    table::ResourceTable,
    watch_seat::{Place, WatchSeat},
};

/// The maximum time a request waits in a queue.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The mechanism that limits concurrent requests.
pub enum Concurrency {
    /// Flow control by flow schemas and priority levels.
    Fair {
        /// The flow controller.
        control: Arc<FlowControl>,
        /// The resource tables used to estimate a request's cost.
        tables: Vec<Arc<ArcSwap<ResourceTable>>>,
        /// The queue timeout for requests without a deadline.
        patience: Duration,
    },
    /// Fixed in-flight limits, beyond which requests are rejected (`--max-requests-inflight`,
    /// `--max-mutating-requests-inflight`).
    InFlight {
        /// Permits for read-only requests.
        reads: Option<Arc<Semaphore>>,
        /// Permits for mutating requests.
        writes: Option<Arc<Semaphore>>,
    },
}

/// A request that was classified into a flow, or holds a seat or permit.
pub(super) struct Admitted {
    flow: Option<Arc<Flow>>,
    place: Option<Place>,
    watch: bool,
}

/// Waits for a seat or permit, which the reply then holds, or rejects the request.
pub(super) async fn step(
    pipeline: &Pipeline,
    request: &mut Request,
    recorder: &mut StepRecorder<'_>,
    reply: &mut Reply,
) -> Result<(), Stop> {
    if let Concurrency::Fair { .. } = pipeline.concurrency {
        recorder.enter(PipelineStep::PriorityAndFairness);
    }
    take_seat(pipeline, request, recorder.received(), recorder, reply).await?;
    recorder.admitted(request);
    let flow = reply.admitted.as_ref().and_then(|admitted| admitted.flow.as_ref());
    reply.requester = Requester { user: request.user.name.clone(), flow: flow.map(|flow| flow.names(request)) };
    if matches!(request.info.verb, Verb::List | Verb::Watch | Verb::DeleteCollection) {
        let pace = Pace::new(reply.requester.clone());
        request.extensions.insert(pace.clone());
        reply.pace = Some(pace);
    }
    Ok(())
}

/// Waits for a seat or permit, with the patience of a request that has arrived at `since`.
pub(super) async fn take_seat(
    pipeline: &Pipeline,
    request: &mut Request,
    since: Instant,
    recorder: &mut StepRecorder<'_>,
    reply: &mut Reply,
) -> Result<(), Stop> {
    let (admitted, refusal) = pipeline.concurrency.admit(request, since, &pipeline.metrics).await;
    reply.admitted = admitted;
    if let Some(refusal) = refusal {
        recorder.not_admitted(request);
        return Err(Stop::Response(refusal));
    }
    if let Some(admitted) = &mut reply.admitted {
        admitted.share_with(request);
    }
    Ok(())
}

/// Runs `work`, and frees the seat or permit if such a wait begins. A level that was full of waiting requests would keep
/// out everything else, including the renewals of Leases.
pub(super) fn free_during<F: Future>(
    wait: IdleWait,
    admitted: &mut Option<Admitted>,
    work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    storage::on_idle_wait(wait, work, move || {
        if let Some(admitted) = admitted {
            admitted.place = None;
        }
    })
}

/// Returns the wait after which a handler has little left to do. A list that waits for its cache may yet read the store.
pub(super) fn last_wait(request: &Request) -> IdleWait {
    if request.info.group == "authorization.k8s.io" { IdleWait::LaggingCache } else { IdleWait::Create }
}

impl Concurrency {
    /// Creates in-flight limits, where 0 means unlimited.
    pub(crate) fn in_flight(reads: u64, writes: u64) -> Self {
        let limit = |limit: u64| {
            let permits = usize::try_from(limit).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
            (limit > 0).then(|| Arc::new(Semaphore::new(permits)))
        };
        Concurrency::InFlight { reads: limit(reads), writes: limit(writes) }
    }

    /// Waits until the request may run. Returns its classification, and a response if it is rejected.
    async fn admit(
        &self,
        request: &Request,
        received: Instant,
        metrics: &Metrics,
    ) -> (Option<Admitted>, Option<Response>) {
        let watch = request.info.verb == Verb::Watch && request.info.is_resource;
        let lasts = request.deadline.is_none();
        match self {
            _ if lasts && !watch => (None, None),
            Concurrency::InFlight { .. } if lasts => (None, None),
            Concurrency::InFlight { reads, writes } => {
                let limit = if is_mutating(&request.info) { writes } else { reads };
                let Some(limit) = limit else { return (None, None) };
                match limit.clone().try_acquire_owned() {
                    Ok(permit) => (Some(Admitted { flow: None, place: Some(Box::new(permit)), watch }), None),
                    // An overload must not lock out the administrators who have to fix it.
                    Err(_) if request.user.in_group(User::MASTERS) => (None, None),
                    Err(_) => (None, Some(too_many_requests(1))),
                }
            }
            Concurrency::Fair { control, tables, patience } => {
                let Some(flow) = control.classify(&request.user, &request.info) else { return (None, None) };
                let work = flow.estimate(request, tables);
                let patience = request.deadline.map_or(*patience, |deadline| (deadline - received) / 4).min(MAX_WAIT);
                let patience = patience.saturating_sub(received.elapsed());
                match counted(flow.admit(request, work, patience), request, metrics).await {
                    Ok(seat) => (Some(Admitted { flow: Some(flow), place: Some(Box::new(seat)), watch }), None),
                    Err(rejected) => {
                        let admitted = Admitted { flow: Some(flow), place: None, watch };
                        (Some(admitted), Some(too_many_requests(rejected.retry_after)))
                    }
                }
            }
        }
    }
}

/// Awaits `turn`, counting the request as waiting unless it is ready immediately.
async fn counted<T>(turn: impl Future<Output = T>, request: &Request, metrics: &Metrics) -> T {
    let mut turn = pin!(turn);
    match turn.as_mut().now_or_never() {
        Some(at_once) => at_once,
        None => {
            let _waits = metrics.waiting(is_mutating(&request.info));
            turn.await
        }
    }
}

impl Admitted {
    /// Lets a watch's handler release the seat early.
    fn share_with(&mut self, request: &mut Request) {
        if self.watch {
            let seat = Arc::new(Mutex::new(self.place.take()));
            request.extensions.insert(WatchSeat(Arc::downgrade(&seat)));
            self.place = Some(Box::new(seat));
        }
    }

    /// Returns whether the request has freed its seat or permit.
    pub(super) fn has_left(&self) -> bool {
        self.place.is_none()
    }

    /// Adds the response headers that identify the request's flow.
    pub(super) fn mark(&self, headers: &mut HeaderMap) {
        if let Some(flow) = &self.flow {
            flow.mark(headers);
        }
    }

    /// Returns the seat or permit to hold until the response is sent. A watch is initialized once it responds, so it
    /// holds none.
    pub(super) fn lasting(self) -> Option<Place> {
        self.place.filter(|_| !self.watch)
    }
}

fn too_many_requests(retry_after: u64) -> Response {
    let mut response = response::text(StatusCode::TOO_MANY_REQUESTS, "Too many requests, please try again later.\n");
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(retry_after));
    response
}
