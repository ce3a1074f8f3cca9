//! The bounded queue between the callers and the writer.

use std::{collections::VecDeque, time::Duration};

use parking_lot::{Condvar, Mutex};
use tokio::sync::Semaphore;

use crate::Error;

/// The queue capacity in units of [`UNIT`] bytes: 16 MiB of values, or 16,384 small requests.
const ROOM: usize = 16 * 1024;
const UNIT: usize = 1024;

/// An item that has a size while queued.
pub(crate) trait Weigh {
    /// Returns the item's size in bytes.
    fn bytes(&self) -> usize;
}

/// A bounded queue. Callers wait for capacity in arrival order.
pub(crate) struct Queue<T> {
    waiting: Mutex<Waiting<T>>,
    ready: Condvar,
    room: Semaphore,
}

struct Waiting<T> {
    /// The items, each with the capacity it uses.
    items: VecDeque<(T, u32)>,
    /// The item count at which the consumer is woken.
    wanted: usize,
    closed: bool,
}

impl<T: Weigh> Queue<T> {
    pub(crate) fn new() -> Self {
        Queue {
            waiting: Mutex::new(Waiting { items: VecDeque::new(), wanted: 1, closed: false }),
            ready: Condvar::new(),
            room: Semaphore::new(ROOM),
        }
    }

    /// Adds an item, waiting for capacity.
    pub(crate) async fn push(&self, item: T) -> Result<(), Error> {
        let units = (1 + item.bytes() / UNIT).min(ROOM) as u32;
        let permit = self.room.acquire_many(units).await.map_err(|_| Error::Closed)?;
        self.add(item, units)?;
        permit.forget();
        Ok(())
    }

    /// Adds an item without waiting for capacity.
    pub(crate) fn push_now(&self, item: T) -> Result<(), Error> {
        self.add(item, 0)
    }

    fn add(&self, item: T, units: u32) -> Result<(), Error> {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return Err(Error::Closed);
        }
        waiting.items.push_back((item, units));
        let is_enough = waiting.items.len() == waiting.wanted;
        // The consumer may preempt this thread, and would block on the lock.
        drop(waiting);
        if is_enough {
            self.ready.notify_one();
        }
        Ok(())
    }

    /// Returns the number of queued items.
    pub(crate) fn len(&self) -> usize {
        self.waiting.lock().items.len()
    }

    /// Waits up to the duration in `gather` for its item count, then up to `timeout` (forever if `None`) for any item.
    pub(crate) fn wait(&self, timeout: Option<Duration>, gather: (usize, Duration)) {
        if gather.0 <= 1 || !self.wait_for(gather.0, Some(gather.1)) {
            self.wait_for(1, timeout);
        }
    }

    /// Waits for `wanted` items and returns whether they arrived.
    fn wait_for(&self, wanted: usize, timeout: Option<Duration>) -> bool {
        let mut waiting = self.waiting.lock();
        waiting.wanted = wanted;
        let few = |waiting: &mut Waiting<T>| waiting.items.len() < wanted;
        match timeout {
            Some(timeout) => _ = self.ready.wait_while_for(&mut waiting, few, timeout),
            None => self.ready.wait_while(&mut waiting, few),
        }
        waiting.wanted = 1;
        waiting.items.len() >= wanted
    }

    /// Moves queued items into `into`, up to `most` items and (except for the first) `bytes` in total.
    pub(crate) fn take(&self, into: &mut Vec<T>, most: usize, bytes: usize) {
        let mut waiting = self.waiting.lock();
        let (mut taken, mut room) = (0, 0);
        while into.len() < most {
            let size = waiting.items.front().map(|(item, _)| item.bytes());
            let fits = size.is_some_and(|size| taken == 0 || taken + size <= bytes);
            let Some((item, units)) = waiting.items.pop_front_if(|_| fits) else { break };
            taken += item.bytes();
            room += units as usize;
            into.push(item);
        }
        drop(waiting);
        self.room.add_permits(room);
    }

    /// Rejects new items. Queued ones can still be taken.
    pub(crate) fn close(&self) {
        self.waiting.lock().closed = true;
        self.room.close();
    }

    /// Returns whether the queue is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.room.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    struct Item(usize);

    impl Weigh for Item {
        fn bytes(&self) -> usize {
            self.0
        }
    }

    #[tokio::test]
    async fn callers_wait_when_the_queue_is_full_and_go_on_when_it_drains() {
        let queue = Queue::new();
        for _ in 0..15 {
            queue.push(Item(1 << 20)).await.unwrap();
        }
        let mut wait = std::pin::pin!(queue.push(Item(1 << 20)));
        assert!(wait.as_mut().now_or_never().is_none(), "no room");
        queue.push_now(Item(0)).unwrap();
        let mut taken = Vec::new();
        queue.take(&mut taken, 100, 4 << 20);
        assert_eq!(taken.len(), 4);
        wait.await.unwrap();
        queue.close();
        assert!(queue.push(Item(0)).await.is_err());
        queue.take(&mut taken, 100, usize::MAX);
        assert_eq!(taken.len(), 17, "what was let in is not lost");
    }

    #[test]
    fn the_taker_gathers_as_many_as_it_may_expect_but_not_for_long() {
        let queue = Queue::new();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..3 {
                    queue.push_now(Item(1)).unwrap();
                    std::thread::yield_now();
                }
            });
            queue.wait(None, (3, Duration::from_secs(20)));
        });
        let mut taken = Vec::new();
        queue.take(&mut taken, 100, usize::MAX);
        assert_eq!(taken.len(), 3);
        queue.push_now(Item(1)).unwrap();
        queue.wait(None, (2, Duration::from_micros(10)));
        queue.wait(Some(Duration::ZERO), (1, Duration::ZERO));
        queue.take(&mut taken, 100, usize::MAX);
        assert_eq!(taken.len(), 4);
    }
}
