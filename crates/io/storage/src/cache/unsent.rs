//! The objects that lists and the initial events of watches have yet to send, and the budget for those that are outdated.
//!
//! An object costs its reader only a pointer while the cache or its window has it. After that it is *outdated*, and a
//! slow client keeps it in memory. When those exceed the budget, the readers that have stood still the longest lose their
//! objects. That takes no step by the reader, whose task may never run again.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::Instant,
    vec,
};

use parking_lot::Mutex;
use platform::capacity;

use super::{
    budget::GUARANTEED,
    object::{Object, outdated_bytes},
};

/// The smallest budget, in bytes.
const BUDGET: usize = 64 << 20;
/// How often the budget is checked while objects of its size become outdated.
const CHECKS: usize = 8;

/// The queues of the process, by their addresses.
static QUEUES: Mutex<BTreeMap<usize, Weak<Mutex<Queue>>>> = Mutex::new(BTreeMap::new());

/// Iterates over the objects that a response has yet to send. It ends early if it [is evicted](Unsent::is_evicted).
pub struct Unsent {
    /// The next few objects, which take no lock and cannot be evicted.
    batch: vec::IntoIter<Arc<Object>>,
    later: Option<Arc<Mutex<Queue>>>,
}

struct Queue {
    objects: vec::IntoIter<Arc<Object>>,
    read_at: Instant,
    is_evicted: bool,
}

impl Unsent {
    /// Puts objects under the budget.
    pub fn new(objects: Vec<Arc<Object>>) -> Self {
        let objects = objects.into_iter();
        if batch_len(objects.as_slice()) == objects.len() {
            return Unsent { batch: objects, later: None };
        }
        let queue = Arc::new(Mutex::new(Queue { objects, read_at: Instant::now(), is_evicted: false }));
        QUEUES.lock().insert(Arc::as_ptr(&queue).addr(), Arc::downgrade(&queue));
        Unsent { batch: vec::IntoIter::default(), later: Some(queue) }
    }

    /// Returns whether objects were dropped to stay within the budget. The response must then fail.
    pub fn is_evicted(&self) -> bool {
        self.later.as_ref().is_some_and(|queue| queue.lock().is_evicted)
    }
}

impl Iterator for Unsent {
    type Item = Arc<Object>;

    fn next(&mut self) -> Option<Arc<Object>> {
        if self.batch.as_slice().is_empty() {
            let mut queue = self.later.as_ref()?.lock();
            let count = batch_len(queue.objects.as_slice());
            self.batch = queue.objects.by_ref().take(count).collect::<Vec<_>>().into_iter();
            queue.read_at = Instant::now();
        }
        self.batch.next()
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        if let Some(queue) = &self.later {
            QUEUES.lock().remove(&Arc::as_ptr(queue).addr());
        }
    }
}

/// Returns how many of the first objects make a batch.
fn batch_len(objects: &[Arc<Object>]) -> usize {
    let mut bytes = 0;
    let fills = |object: &Arc<Object>| {
        bytes += object.memory();
        bytes >= GUARANTEED
    };
    objects.iter().position(fills).map_or(objects.len(), |last| last + 1)
}

/// Notes that objects of this size have become outdated, and enforces the budget if it may be exceeded.
pub(super) fn note_outdated(bytes: usize) {
    static UNCHECKED: AtomicUsize = AtomicUsize::new(0);
    static LAST_CHECK: Mutex<Option<JoinHandle<()>>> = Mutex::new(None);
    let budget = capacity::by_memory(BUDGET);
    if outdated_bytes() <= budget || UNCHECKED.fetch_add(bytes, Relaxed) + bytes < budget / CHECKS {
        return;
    }
    let mut last = LAST_CHECK.lock();
    if let Some(finished) = last.take_if(|thread| thread.is_finished()) {
        // Detaching a thread as it ends can crash in glibc. The check catches its own panics.
        let _ = finished.join();
    }
    if last.is_some() {
        return;
    }
    UNCHECKED.store(0, Relaxed);
    let check = move || {
        let queues = QUEUES.lock().values().filter_map(Weak::upgrade).collect();
        let responses = supervisor::catch_blocking("evict-unsent", || evict(queues, budget)).unwrap_or(0);
        if responses > 0 {
            tracing::warn!(responses, budget, "ended lists or watches whose slow clients kept old objects in memory");
        }
    };
    // The caller is on the store's write path, and the check visits every unsent object.
    match server_local::spawn(thread::Builder::new().name("evict-unsent".into()), check) {
        Ok(thread) => *last = Some(thread),
        Err(_) => check(),
    }
}

/// Empties the queues that do not fit, and returns their number. An object counts once, however many have it. One queue
/// may exceed the budget, so that a resource of any size can be read while it is rewritten.
fn evict(mut queues: Vec<Arc<Mutex<Queue>>>, budget: usize) -> usize {
    queues.sort_by_cached_key(|queue| Reverse(queue.lock().read_at));
    let mut counted = HashSet::new();
    let mut room = budget;
    let mut may_exceed = true;
    let mut evicted = 0;
    for queue in queues {
        let mut queue = queue.lock();
        let is_uncounted = |object: &&Arc<Object>| object.is_outdated() && !counted.contains(&object.serial());
        let own: Vec<_> = queue.objects.as_slice().iter().filter(is_uncounted).collect();
        let bytes: usize = own.iter().map(|object| object.memory()).sum();
        if bytes <= room.max(GUARANTEED) {
            room = room.saturating_sub(bytes);
        } else if may_exceed {
            may_exceed = false;
        } else {
            queue.objects = vec::IntoIter::default();
            queue.is_evicted = true;
            evicted += 1;
            continue;
        }
        counted.extend(own.iter().map(|object| object.serial()));
    }
    evicted
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use proptest::{collection, prelude::*};

    use super::*;
    use crate::cache::Decoded;

    const OBJECTS: usize = 24;

    fn object(is_outdated: bool) -> Arc<Object> {
        static JSON: [u8; GUARANTEED] = [0; GUARANTEED];
        let decoded = Decoded { bytes: Bytes::from_static(&JSON), ..Decoded::default() };
        let object = Object::new("/r/a".into(), 1, 1, false, decoded);
        if is_outdated {
            object.set_outdated();
        }
        Arc::new(object)
    }

    proptest! {
        /// The oracle is which objects are still allocated.
        #[test]
        fn eviction_frees_enough_and_only_when_needed(
            is_outdated in collection::vec(any::<bool>(), OBJECTS),
            readers in collection::vec(collection::btree_set(0..OBJECTS, 0..10), 1..10),
            budget in 0..8_usize,
        ) {
            let objects: Vec<_> = is_outdated.iter().copied().map(object).collect();
            let begun = Instant::now();
            let queues: Vec<_> = readers.iter().zip(0..).map(|(held, second)| {
                let objects = held.iter().map(|i| objects[*i].clone()).collect::<Vec<_>>().into_iter();
                Arc::new(Mutex::new(Queue { objects, read_at: begun + Duration::from_secs(second), is_evicted: false }))
            }).collect();
            let alive = || objects.iter().filter(|it| it.is_outdated() && Arc::strong_count(it) > 1).count();
            let shares: Vec<_> = readers.iter().map(|held| held.iter().filter(|i| is_outdated[**i]).count()).collect();
            let before = alive();
            let evicted = evict(queues.clone(), budget * objects[0].memory());
            prop_assert!(alive() <= budget + shares.iter().max().unwrap());
            prop_assert!(evicted == 0 || before > budget);
            prop_assert!(!queues.last().unwrap().lock().is_evicted, "the one that read last stays");
            for ((queue, held), share) in queues.iter().zip(&readers).zip(shares) {
                let queue = queue.lock();
                prop_assert_eq!(queue.objects.len(), if queue.is_evicted { 0 } else { held.len() });
                prop_assert!(share > 0 || !queue.is_evicted);
            }
        }
    }
}
