//! One queue of a level.

use std::collections::VecDeque;

use crate::{Nanos, Work};

/// The ID of a request within its level.
pub type Ticket = u64;

/// Work, in seat-nanoseconds. Wide enough never to overflow.
pub(crate) type SeatNanos = i128;

/// The assumed duration of a request until the real one is known, in nanoseconds.
pub(crate) const ASSUMED_DURATION: Nanos = 3_000_000;

/// A queued request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    pub(crate) ticket: Ticket,
    pub(crate) work: Work,
    /// The virtual arrival time, a lower bound on its start.
    pub(crate) arrived: SeatNanos,
}

impl Waiting {
    /// Returns the estimated total work.
    pub(crate) fn total(&self) -> SeatNanos {
        total(&self.work)
    }
}

pub(crate) fn seats_for(seats: u64, nanos: Nanos) -> SeatNanos {
    SeatNanos::from(seats) * SeatNanos::from(nanos)
}

fn total(work: &Work) -> SeatNanos {
    let after = u64::try_from(work.additional_latency.as_nanos()).unwrap_or(u64::MAX);
    seats_for(work.initial_seats, ASSUMED_DURATION) + seats_for(work.final_seats, after)
}

/// Requests in arrival order, and the queue's position in virtual time.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    waiting: VecDeque<Waiting>,
    /// The work of the waiting requests.
    pub(crate) work: SeatNanos,
    /// The seats of the waiting requests.
    pub(crate) seats_waiting: u64,
    /// The number of executing requests from this queue.
    pub(crate) executing: usize,
    /// The seats held by those requests and by follow-up work.
    pub(crate) seats_in_use: u64,
    /// The virtual time at which the next request would start, given only the queue's fair share.
    pub(crate) next_dispatch: SeatNanos,
}

impl Queue {
    /// Returns whether any request is waiting or executing.
    pub(crate) fn is_active(&self) -> bool {
        !self.waiting.is_empty() || self.executing > 0
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn oldest(&self) -> Option<&Waiting> {
        self.waiting.front()
    }

    pub(crate) fn push(&mut self, request: Waiting) {
        self.work += request.total();
        self.seats_waiting += request.work.max_seats();
        self.waiting.push_back(request);
    }

    pub(crate) fn pop(&mut self) -> Option<Waiting> {
        let request = self.waiting.pop_front()?;
        self.took(&request);
        Some(request)
    }

    /// Removes a canceled request. Scans one queue, whose length is bounded.
    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<Waiting> {
        let at = self.waiting.iter().position(|request| request.ticket == ticket)?;
        let request = self.waiting.remove(at)?;
        self.took(&request);
        Some(request)
    }

    fn took(&mut self, request: &Waiting) {
        self.work -= request.total();
        self.seats_waiting -= request.work.max_seats();
    }

    /// Prevents the queue from accumulating credit: its next request starts no earlier than it arrived.
    pub(crate) fn bound(&mut self) {
        if let Some(oldest) = self.waiting.front() {
            self.next_dispatch = self.next_dispatch.max(oldest.arrived);
        }
    }

    pub(crate) fn requests(&self) -> impl Iterator<Item = &Waiting> {
        self.waiting.iter()
    }
}
