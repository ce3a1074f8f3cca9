//! API Priority and Fairness (KEP-1040): concurrency limits and fair dispatch order for requests.
//!
//! Requests are classified into priority levels. A level has seats, and a request occupies as many as its work requires
//! while it runs. A request that does not fit waits in one of the level's queues, chosen by shuffle sharding, and
//! queues are served by fair queuing in virtual time. A level lends unused seats to others, within its bounds.
//!
//! [`QueueSet`] implements the algorithm for one level without clocks, locks or async, so tests can simulate it.
//! [`Level`] adds a lock and wakers, and [`Levels`] divides the server's seats among levels. Requests are classified
//! elsewhere.
//!
//! ```
//! use flowcontrol::{Arrival, LimitResponse, QueueSet, Work};
//! let mut level = QueueSet::new(LimitResponse::Reject, 1);
//! let Arrival::Execute(first) = level.arrive(0, 1, Work::seats(1), 0, &mut Vec::new()) else { panic!("a seat is free") };
//! assert!(matches!(level.arrive(1, 2, Work::seats(1), 0, &mut Vec::new()), Arrival::Reject(_)));
//! level.finish(2, first, &mut Vec::new());
//! assert!(matches!(level.arrive(3, 3, Work::seats(1), 0, &mut Vec::new()), Arrival::Execute(_)));
//! ```

mod allocation;
mod demand;
mod dump;
mod estimate;
mod level;
mod levels;
mod metrics;
mod queue;
mod queue_set;
mod retry_after;
mod shuffle_shard;
mod timing;

use std::time::Duration;

pub(crate) use allocation::{Bounds, allocate};
pub(crate) use demand::{Demand, Integrator, SeatDemand};
pub use estimate::{ListRequest, Stored, estimate_list, estimate_mutation};
pub use level::{Arriving, Describe, Level, Rejected, Seat};
pub use levels::{EXEMPT, LevelConfig, Levels};
pub use metrics::{FlowMetrics, Metrics};
pub use queue::Ticket;
pub use queue_set::{Arrival, Execution, Grant, QueueSet, Rejection};
pub use shuffle_shard::flow_hash;

/// A time in nanoseconds since an arbitrary epoch that is fixed per level.
pub type Nanos = u64;

/// The handling of requests when no seat is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitResponse {
    /// Requests run anyway: the level is unlimited.
    Exempt,
    /// Requests are rejected.
    Reject,
    /// Requests are queued.
    Queue(Queuing),
}

/// The queuing configuration of a level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queuing {
    /// The number of queues.
    pub queues: usize,
    /// The number of queues a flow can choose from.
    pub hand_size: usize,
    /// The maximum number of requests per queue.
    pub length_limit: usize,
}

/// The estimated work of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work {
    /// The seats held during execution.
    pub initial_seats: u64,
    /// The seats held by follow-up work after the response.
    pub final_seats: u64,
    /// The duration of the follow-up work.
    pub additional_latency: Duration,
}

impl Work {
    /// Creates work that ends with the response.
    pub const fn seats(initial_seats: u64) -> Self {
        Work { initial_seats, final_seats: 0, additional_latency: Duration::ZERO }
    }

    /// Returns the number of seats reserved from start to finish.
    pub fn max_seats(&self) -> u64 {
        self.initial_seats.max(self.final_seats)
    }
}
