//! The process-wide bound on the memory of writes. A large write passes through two budgets:
//!
//! 1. [`bodies`] counts its body as it arrives. One that waits for this budget counts as unread, because an HTTP/2
//!    stream takes memory even then.
//! 2. [`leases`] holds an estimate of what decoding and storing it takes, from when the body is complete until the
//!    response is ready. A sender's speed has no effect on this one.
//!
//! Small writes, the vast majority, use neither.

mod bodies;
mod leases;

use std::{
    future::poll_fn,
    pin::Pin,
    sync::LazyLock,
    time::{Duration, Instant},
};

use apimachinery::{Value, meta::status::Status, value::Size};
use async_trait::async_trait;
use parking_lot::Mutex;
use platform::capacity;
use registry::Change;

pub(crate) use self::bodies::{Buffered, unless_evicted};
use self::leases::{Lease, Leases};
use crate::{request::Request, transport::STREAM_WINDOW};

/// The estimate up to which a write needs no lease.
pub(crate) const FREE: usize = 1 << 20;

/// The smallest budget for leases, in bytes.
const BUDGET: usize = 256 << 20;

/// The largest lease. Two of them leave room for others.
const MAX_LEASE: usize = 96 << 20;

/// The longest wait of a request that has no deadline.
const MAX_WAIT: Duration = Duration::from_secs(45);

static LEASES: LazyLock<Leases> = LazyLock::new(|| Leases::new(capacity::by_memory(BUDGET)));

/// The size of a request's lease.
#[derive(Clone, Copy)]
struct Leased(usize);

/// Estimates the memory of a write. Text is copied into the tree, the store, the cache and the response; a value is a
/// node in the tree and in field sets.
fn estimate(size: Size) -> usize {
    12 * size.bytes + 160 * size.values
}

/// Estimates the memory of a write from an undecoded document, which is JSON or YAML unless it `is_binary`.
pub(crate) fn of_document(document: &[u8], is_binary: bool) -> usize {
    let values = match is_binary {
        true => document.len() / 8,
        false => count_any(document, b",\n[{-"),
    };
    estimate(Size { values, bytes: document.len() })
}

/// Counts the bytes that are among `wanted`.
pub(crate) fn count_any(document: &[u8], wanted: &[u8]) -> usize {
    // Sums that fit a byte are computed many at a time.
    let count = |chunk: &[u8], one: u8| usize::from(chunk.iter().map(|byte| u8::from(*byte == one)).sum::<u8>());
    document.chunks(224).map(|chunk| wanted.iter().map(|one| count(chunk, *one)).sum::<usize>()).sum()
}

/// Waits until there is room for a body of at most `whole` bytes.
///
/// # Errors
/// 429 if too many bodies wait, if this one is evicted, or after three quarters of the request's remaining time.
pub(crate) async fn wait_for_room(request: &Request, body: &Buffered, whole: usize) -> Result<(), Status> {
    let mut unread = Some(Buffered::unread(&request.user.name, whole.min(STREAM_WINDOW as usize))?);
    let room = tokio::time::timeout(max_wait(request), body.wait_for(whole));
    unless_evicted(&mut unread, room).await?.map_err(|_| bodies::refused())?
}

fn max_wait(request: &Request) -> Duration {
    request.deadline.map_or(MAX_WAIT, |at| at.saturating_duration_since(Instant::now()) * 3 / 4)
}

/// Waits until there is memory for a write. Its body leaves the budget for bodies then.
///
/// # Errors
/// 429 if the body is evicted, or if there is no memory after three quarters of the request's remaining time.
pub(crate) async fn reserve(
    request: &mut Request,
    needed: usize,
    mut body: Option<Buffered>,
) -> Result<Option<Lease>, Status> {
    if needed <= FREE {
        return Ok(None);
    }
    let needed = needed.min(MAX_LEASE);
    let taken =
        tokio::time::timeout(max_wait(request), LEASES.take(&request.user.name, &request.info.resource, needed));
    let lease = unless_evicted(&mut body, taken).await?.map_err(|_| exhausted())?;
    request.extensions.insert(Leased(needed));
    Ok(Some(lease))
}

/// Runs a request's work, and tells its lease when it waits for something else.
pub(crate) fn watched<F: Future>(lease: Option<&Lease>, mut work: Pin<&mut F>) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        lease.iter().for_each(|lease| lease.set_idle(None));
        let polled = work.as_mut().poll(context);
        lease.iter().for_each(|lease| lease.set_idle(Some(Instant::now())));
        polled
    })
}

/// Measures a decoded object, and takes a further lease if defaults, aliases or copies made it far larger than its body
/// suggested. `current` is the object that was patched.
///
/// # Errors
/// 413 if the object is over [`Size::LIMIT`], unless it already was. 429 if there is no memory now: to wait would hold
/// the object outside the budget.
pub(crate) fn cover(request: &Request, object: &Value, current: Option<&Value>) -> Result<Option<Lease>, Status> {
    let needed = match Size::of(object) {
        Ok(size) => estimate(size).min(MAX_LEASE),
        Err(_) if current.is_some_and(|current| Size::of(current).is_err()) => MAX_LEASE,
        Err(error) => return Err(Status::request_entity_too_large(error)),
    };
    let leased = request.extensions.get().map_or(0, |Leased(bytes)| *bytes);
    if needed <= 2 * leased + 4 * FREE {
        return Ok(None);
    }
    LEASES.try_take(&request.user.name, &request.info.resource, needed - leased).map(Some).ok_or_else(exhausted)
}

fn exhausted() -> Status {
    let budget = capacity::by_memory(BUDGET);
    Status::too_many_requests(format!("too many large requests: the limit on their memory is {budget} bytes"), 1)
}

/// A patch whose result is [`cover`]ed.
pub(crate) struct Covered<'a> {
    change: &'a dyn Change,
    request: &'a Request,
    lease: Mutex<Option<Lease>>,
}

impl<'a> Covered<'a> {
    /// Wraps a request's patch.
    pub(crate) fn new(change: &'a dyn Change, request: &'a Request) -> Self {
        Covered { change, request, lease: Mutex::default() }
    }
}

#[async_trait]
impl Change for Covered<'_> {
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        let object = self.change.apply(current, warnings).await?;
        let mut lease = self.lease.lock();
        *lease = None; // that of an earlier attempt
        *lease = object.as_ref().map_or(Ok(None), |object| cover(self.request, object, current))?;
        Ok(object)
    }

    fn is_client_error(&self) -> bool {
        self.change.is_client_error()
    }

    fn notation(&self) -> apimachinery::schema::Notation {
        self.change.notation()
    }

    fn merge_patch(&self) -> Option<&Value> {
        self.change.merge_patch()
    }

    fn tracks_fields(&self) -> bool {
        self.change.tracks_fields()
    }

    fn compacts_raw_text(&self) -> bool {
        self.change.compacts_raw_text()
    }
}
