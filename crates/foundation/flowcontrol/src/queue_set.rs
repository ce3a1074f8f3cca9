//! The algorithm of one priority level: fair queuing of multi-seat requests of unknown duration.
//!
//! Virtual time advances at the rate each active queue would be served with equal shares. A queue's next request would
//! start at `next_dispatch` in virtual time, and the queue whose request would finish first is served next. A request
//! is charged an assumed duration on dispatch, which is corrected to the real one on completion.

use std::{cmp::Reverse, collections::BinaryHeap};

use crate::{
    LimitResponse, Nanos, Work,
    queue::{ASSUMED_DURATION, Queue, SeatNanos, Ticket, Waiting},
    shuffle_shard::Dealer,
};

/// The outcome for an arriving request.
#[derive(Debug)]
pub enum Arrival {
    /// The request may execute.
    Execute(Execution),
    /// The request waits in the queue with this index. A [`Grant`] with its ticket follows unless it is canceled.
    Wait(usize),
    /// The request is rejected.
    Reject(Rejection),
}

/// The reason a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// No seat is free, and the level does not queue.
    ConcurrencyLimit,
    /// The shortest of its queues is full.
    QueueFull,
    /// The request timed out in the queue.
    TimeOut,
}

impl Rejection {
    /// Returns the reason's metric label.
    pub fn name(self) -> &'static str {
        match self {
            Rejection::ConcurrencyLimit => "concurrency-limit",
            Rejection::QueueFull => "queue-full",
            Rejection::TimeOut => "time-out",
        }
    }
}

/// A running request. It must be passed to [`QueueSet::finish`].
#[derive(Debug)]
pub struct Execution {
    queue: Option<usize>,
    work: Work,
    started: Nanos,
}

impl Execution {
    /// Returns the number of seats held.
    pub fn seats(&self) -> u64 {
        self.work.max_seats()
    }

    /// Returns the queue it was dispatched from.
    pub(crate) fn queue(&self) -> Option<usize> {
        self.queue
    }

    /// Returns the start time.
    pub fn started(&self) -> Nanos {
        self.started
    }
}

/// A queued request that may now run.
#[derive(Debug)]
pub struct Grant {
    /// The request's ticket.
    pub ticket: Ticket,
    /// Its permit to execute.
    pub execution: Execution,
}

/// A level's cumulative request counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) dispatched: u64,
    pub(crate) rejected: u64,
    pub(crate) timed_out: u64,
    pub(crate) cancelled: u64,
}

/// One level's seats and queues.
#[derive(Debug)]
pub struct QueueSet {
    response: LimitResponse,
    dealer: Dealer,
    limit: u64,
    /// The configured queues, plus removed ones that are not yet empty.
    queues: Vec<Queue>,
    virtual_time: SeatNanos,
    synced: Nanos,
    /// The queue served last; ties go to the next one.
    robin: usize,
    /// The seats that were given out of order, at the cost of the first in order, since one was last served.
    seats_overtaking: u64,
    arrivals: usize,
    waiting: usize,
    executing: usize,
    active_queues: usize,
    seats_in_use: u64,
    seats_waiting: u64,
    /// The seats in use by requests dispatched from a queue.
    queued_seats_in_use: u64,
    /// Seats held by follow-up work after a response, with their release times.
    lingering: BinaryHeap<Reverse<(Nanos, u64, Option<usize>)>>,
    pub(crate) counts: Counts,
}

impl QueueSet {
    /// Creates a level with `limit` seats.
    pub fn new(response: LimitResponse, limit: u64) -> Self {
        let mut set = QueueSet {
            response: LimitResponse::Reject,
            dealer: Dealer::new(1, 1),
            limit,
            queues: Vec::new(),
            virtual_time: 0,
            synced: 0,
            robin: 0,
            seats_overtaking: 0,
            arrivals: 0,
            waiting: 0,
            executing: 0,
            active_queues: 0,
            seats_in_use: 0,
            seats_waiting: 0,
            queued_seats_in_use: 0,
            lingering: BinaryHeap::new(),
            counts: Counts::default(),
        };
        set.configure(0, response, limit, &mut Vec::new());
        set
    }

    /// Updates the configuration, keeping waiting and executing requests. Adds newly dispatched requests to `grants`.
    pub fn configure(&mut self, now: Nanos, response: LimitResponse, limit: u64, grants: &mut Vec<Grant>) {
        self.sync(now);
        self.limit = limit;
        self.response = response;
        if let LimitResponse::Queue(queuing) = response {
            self.dealer = Dealer::new(queuing.queues, queuing.hand_size);
            if self.queues.len() < queuing.queues {
                self.queues.resize_with(queuing.queues, Queue::default);
            }
        }
        self.trim();
        self.dispatch(now, grants);
    }

    /// Handles an arriving request whose flow has this `hash`. Adds any other requests dispatched as a result to
    /// `grants`.
    pub fn arrive(&mut self, now: Nanos, ticket: Ticket, work: Work, hash: u64, grants: &mut Vec<Grant>) -> Arrival {
        self.release_due(now, grants);
        let LimitResponse::Queue(queuing) = self.response else {
            if self.response != LimitResponse::Exempt && !self.accommodates(work.max_seats()) {
                self.counts.rejected += 1;
                return Arrival::Reject(Rejection::ConcurrencyLimit);
            }
            return Arrival::Execute(self.begin(now, work, None));
        };
        let index = self.choose(hash);
        if self.seats_in_use >= self.limit && self.queues[index].len() >= queuing.length_limit {
            self.queues[index].bound();
            self.counts.rejected += 1;
            return Arrival::Reject(Rejection::QueueFull);
        }
        let queue = &mut self.queues[index];
        if !queue.is_active() {
            self.active_queues += 1;
            queue.next_dispatch = self.virtual_time;
        }
        let request = Waiting { ticket, work, arrived: self.virtual_time };
        if self.waiting == 0 && self.seats_in_use < self.limit && self.accommodates(work.max_seats()) {
            // Fast path with the same result: nothing is waiting and the request fits.
            let queue = &mut self.queues[index];
            queue.next_dispatch = queue.next_dispatch.max(request.arrived) + request.total();
            return Arrival::Execute(self.begin(now, narrowed(work, self.limit), Some(index)));
        }
        let queue = &mut self.queues[index];
        queue.push(request);
        queue.bound();
        self.waiting += 1;
        self.seats_waiting += work.max_seats();
        let before = grants.len();
        self.dispatch(now, grants);
        match grants[before..].iter().position(|grant| grant.ticket == ticket) {
            Some(at) => Arrival::Execute(grants.remove(before + at).execution),
            None => Arrival::Wait(index),
        }
    }

    /// Finishes a request after its response.
    pub fn finish(&mut self, now: Nanos, execution: Execution, grants: &mut Vec<Grant>) {
        self.sync(now);
        self.executing -= 1;
        let Execution { queue, work, started } = execution;
        if let Some(index) = queue {
            let served = &mut self.queues[index];
            let took = SeatNanos::from(now.saturating_sub(started));
            served.executing -= 1;
            served.next_dispatch += SeatNanos::from(work.initial_seats) * (took - SeatNanos::from(ASSUMED_DURATION));
            served.bound();
            if !served.is_active() {
                self.active_queues -= 1;
            }
        }
        let lasts = u64::try_from(work.additional_latency.as_nanos()).unwrap_or(u64::MAX);
        if lasts == 0 || work.final_seats == 0 {
            self.release(work.max_seats(), queue);
        } else {
            self.lingering.push(Reverse((now.saturating_add(lasts), work.max_seats(), queue)));
        }
        self.release_due(now, grants);
        self.dispatch(now, grants);
    }

    /// Cancels a waiting request. Returns false if it is no longer waiting.
    pub fn cancel(
        &mut self,
        now: Nanos,
        ticket: Ticket,
        queue: usize,
        timed_out: bool,
        grants: &mut Vec<Grant>,
    ) -> bool {
        self.sync(now);
        let Some(request) = self.queues.get_mut(queue).and_then(|queue| queue.remove(ticket)) else { return false };
        self.queues[queue].bound();
        if !self.queues[queue].is_active() {
            self.active_queues -= 1;
        }
        self.waiting -= 1;
        self.seats_waiting -= request.work.max_seats();
        self.counts.rejected += 1;
        if timed_out {
            self.counts.timed_out += 1;
        } else {
            self.counts.cancelled += 1;
        }
        self.trim();
        self.dispatch(now, grants); // it may have been blocking narrower requests
        true
    }

    /// Releases the seats that are due.
    pub fn release_due(&mut self, now: Nanos, grants: &mut Vec<Grant>) {
        self.sync(now);
        let mut released = false;
        while let Some(Reverse((due, seats, queue))) = self.lingering.peek().copied() {
            if due > now {
                break;
            }
            self.lingering.pop();
            self.release(seats, queue);
            released = true;
        }
        if released {
            self.dispatch(now, grants);
        }
    }

    /// Returns when [`release_due`](Self::release_due) next has seats to release, if any request is waiting.
    pub fn next_release(&self) -> Option<Nanos> {
        let first = self.lingering.peek().map(|Reverse((due, ..))| *due);
        first.filter(|_| self.waiting > 0)
    }

    /// Returns whether the level admits every request.
    pub(crate) fn is_exempt(&self) -> bool {
        self.response == LimitResponse::Exempt
    }

    /// Returns whether nothing is waiting or executing.
    pub fn is_idle(&self) -> bool {
        self.waiting == 0 && self.executing == 0 && self.lingering.is_empty()
    }

    /// Returns the number of waiting requests.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting
    }

    /// Returns the number of executing requests.
    pub fn executing(&self) -> usize {
        self.executing
    }

    /// Returns the number of seats held by executing requests and follow-up work.
    pub fn seats_in_use(&self) -> u64 {
        self.seats_in_use
    }

    /// Returns the number of seats the level could use now.
    pub(crate) fn demand(&self) -> u64 {
        self.seats_in_use + self.seats_waiting
    }

    pub(crate) fn queue_length(&self, index: usize) -> usize {
        self.queues.get(index).map_or(0, Queue::len)
    }

    pub(crate) fn queues(&self) -> &[Queue] {
        &self.queues
    }

    pub(crate) fn virtual_time(&self) -> SeatNanos {
        self.virtual_time
    }

    /// Advances virtual time to `now`.
    fn sync(&mut self, now: Nanos) {
        let passed = SeatNanos::from(now.saturating_sub(self.synced));
        self.synced = self.synced.max(now);
        if self.active_queues > 0 {
            let wanted = self.queued_seats_in_use + self.seats_waiting;
            let served = SeatNanos::from(wanted.min(self.limit));
            let active = SeatNanos::try_from(self.active_queues).expect("few queues");
            self.virtual_time += served * passed / active;
        }
    }

    /// Picks the queue with the least work in a flow's hand, rotating among ties.
    fn choose(&mut self, hash: u64) -> usize {
        let hand = self.dealer.deal(hash);
        let size = self.dealer.hand_size();
        let offset = self.arrivals % size;
        self.arrivals = self.arrivals.wrapping_add(1);
        let turned = hand.clone().skip(offset).chain(hand.take(offset));
        turned.min_by_key(|index| self.queues[*index].work).expect("a hand is never empty")
    }

    /// Returns whether this many seats are free. A request wider than the whole level may run alone. (Differs: upstream
    /// lets it run alongside other requests' follow-up work.)
    fn accommodates(&self, seats: u64) -> bool {
        if seats > self.limit { self.seats_in_use == 0 } else { self.seats_in_use + seats <= self.limit }
    }

    /// Dispatches as many requests as there are seats for.
    fn dispatch(&mut self, now: Nanos, grants: &mut Vec<Grant>) {
        while self.waiting > 0 && self.seats_in_use < self.limit {
            let Some(first) = self.first_to_finish(|_, _| true) else { return };
            let index = self.overtaker(first).unwrap_or(first);
            let queue = &mut self.queues[index];
            let Some(oldest) = queue.oldest() else { return };
            let seats = oldest.work.max_seats();
            if !self.accommodates(seats) {
                return; // it is next and waits for seats, so narrower requests cannot starve it
            }
            if index == first {
                self.seats_overtaking = 0;
            } else if !self.is_blocked_anyway(first) {
                self.seats_overtaking += seats;
            }
            let queue = &mut self.queues[index];
            let Some(request) = queue.pop() else { return };
            self.robin = index;
            queue.next_dispatch += request.total();
            queue.bound();
            self.waiting -= 1;
            self.seats_waiting -= seats;
            let work = narrowed(request.work, self.limit);
            let execution = self.begin(now, work, Some(index));
            grants.push(Grant { ticket: request.ticket, execution });
        }
    }

    /// Returns the queue to serve ahead of the one that is first to finish.
    ///
    /// Differs: upstream always takes the first to finish. But a queue is charged for its requests only when they end,
    /// so one that fills the level with long requests stays first for about as long as they take. Here a queue without
    /// seats goes ahead of it, if it asks for fewer than that one holds, and for no more than an equal share.
    /// Such queues together take about as many seats from it as it asks for, so that they cannot starve it.
    fn overtaker(&self, first: usize) -> Option<usize> {
        if self.seats_overtaking >= self.seats_wanted(first) && !self.is_blocked_anyway(first) {
            return None;
        }
        let share = self.limit / self.active_queues.max(1) as u64;
        let held = self.queues[first].seats_in_use;
        self.first_to_finish(|queue, seats| queue.seats_in_use == 0 && seats < held && seats <= share)
    }

    /// Returns the seats that must be free for a queue's oldest request.
    fn seats_wanted(&self, index: usize) -> u64 {
        self.queues[index].oldest().map_or(0, |oldest| oldest.work.max_seats().min(self.limit))
    }

    /// Returns whether a queue's oldest request would wait even without the queues that hold less than it asks for.
    fn is_blocked_anyway(&self, index: usize) -> bool {
        let wanted = self.seats_wanted(index);
        let held: u64 = self.queues.iter().map(|queue| queue.seats_in_use).filter(|held| *held >= wanted).sum();
        held + wanted > self.limit
    }

    /// Returns the queue whose oldest request would finish first in virtual time. `is_eligible` gets that one's seats.
    fn first_to_finish(&self, is_eligible: impl Fn(&Queue, u64) -> bool) -> Option<usize> {
        let count = self.queues.len();
        let turn = (1..=count).map(|step| (self.robin + step) % count);
        let candidates = turn.filter_map(|index| {
            let queue = &self.queues[index];
            let oldest = queue.oldest().filter(|oldest| is_eligible(queue, oldest.work.max_seats()))?;
            Some((index, queue.next_dispatch + oldest.total()))
        });
        candidates.min_by_key(|(_, end)| *end).map(|(index, _)| index)
    }

    fn begin(&mut self, now: Nanos, work: Work, queue: Option<usize>) -> Execution {
        let seats = work.max_seats();
        self.executing += 1;
        self.seats_in_use += seats;
        self.counts.dispatched += 1;
        if let Some(index) = queue {
            self.queues[index].executing += 1;
            self.queues[index].seats_in_use += seats;
            self.queued_seats_in_use += seats;
        }
        Execution { queue, work, started: now }
    }

    fn release(&mut self, seats: u64, queue: Option<usize>) {
        self.seats_in_use -= seats;
        if let Some(index) = queue {
            self.queues[index].seats_in_use -= seats;
            self.queued_seats_in_use -= seats;
            self.trim();
        }
    }

    /// Drops trailing queues that are no longer configured, once they have drained.
    fn trim(&mut self) {
        let LimitResponse::Queue(queuing) = self.response else { return };
        let unused = |queue: &Queue| !queue.is_active() && queue.seats_in_use == 0;
        while self.queues.len() > queuing.queues && self.queues.last().is_some_and(unused) {
            self.queues.pop();
        }
        if self.robin >= self.queues.len() {
            self.robin = 0;
        }
    }
}

/// Spreads follow-up work that is wider than the level over fewer seats and more time.
fn narrowed(work: Work, limit: u64) -> Work {
    let limit = limit.max(1);
    if work.final_seats <= limit {
        return work;
    }
    let longer = work.additional_latency.as_secs_f64() * work.final_seats as f64 / limit as f64;
    Work { final_seats: limit, additional_latency: std::time::Duration::from_secs_f64(longer), ..work }
}
