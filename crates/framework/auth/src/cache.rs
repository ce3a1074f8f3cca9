//! The cache of authentication and authorization results.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The number of entries that are worth a lock of their own.
const PER_SHARD: usize = 256;

/// A bounded cache with expiring entries. When it is full, those that were used least recently make room.
///
/// A lookup locks one shard, and does not allocate.
pub struct ExpiringCache<V> {
    hasher: RandomState,
    shard_capacity: usize,
    shards: Box<[Mutex<Shard<V>>]>,
}

struct Shard<V> {
    entries: HashMap<Box<[u8]>, Entry<V>>,
    /// The number of uses so far, which orders them.
    uses: u64,
}

struct Entry<V> {
    value: V,
    until: Option<Instant>,
    last_use: u64,
}

impl<V: Clone> ExpiringCache<V> {
    /// Creates a cache with the given capacity.
    pub fn new(capacity: usize) -> Self {
        let count = (capacity / PER_SHARD).max(1);
        let shards = (0..count).map(|_| Mutex::new(Shard { entries: HashMap::new(), uses: 0 }));
        ExpiringCache {
            hasher: RandomState::new(),
            shard_capacity: (capacity / count).max(1),
            shards: shards.collect(),
        }
    }

    /// Creates a cache whose capacity grows with the memory that the process may use.
    pub fn scaled(minimum: usize) -> Self {
        Self::new(platform::capacity::by_memory(minimum))
    }

    /// Returns the cached value for a key.
    pub fn get(&self, key: &[u8]) -> Option<V> {
        let Shard { entries, uses } = &mut *self.shard(key);
        let entry = entries.get_mut(key).filter(|entry| entry.until.is_none_or(|until| Instant::now() < until))?;
        *uses += 1;
        entry.last_use = *uses;
        Some(entry.value.clone())
    }

    /// Caches a value with a TTL. A TTL of zero caches nothing.
    pub fn insert(&self, key: &[u8], value: V, ttl: Duration) {
        if let Some(until) = Instant::now().checked_add(ttl).filter(|_| !ttl.is_zero()) {
            self.put(key, value, Some(until));
        }
    }

    /// Caches a value until its room is needed.
    pub fn insert_without_ttl(&self, key: &[u8], value: V) {
        self.put(key, value, None);
    }

    fn put(&self, key: &[u8], value: V, until: Option<Instant>) {
        let mut shard = self.shard(key);
        if shard.entries.len() >= self.shard_capacity && !shard.entries.contains_key(key) {
            // Making room visits every entry, so it frees many at once.
            shard.shrink_to(self.shard_capacity - self.shard_capacity.div_ceil(8));
        }
        shard.uses += 1;
        let last_use = shard.uses;
        shard.entries.insert(key.into(), Entry { value, until, last_use });
    }

    fn shard(&self, key: &[u8]) -> MutexGuard<'_, Shard<V>> {
        let shard = &self.shards[self.hasher.hash_one(key) as usize % self.shards.len()];
        shard.lock()
    }
}

impl<V> Shard<V> {
    /// Removes the expired entries, and then the least recently used ones beyond `len`.
    fn shrink_to(&mut self, len: usize) {
        let now = Instant::now();
        self.entries.retain(|_, entry| entry.until.is_none_or(|until| now < until));
        let Some(excess @ 1..) = self.entries.len().checked_sub(len) else { return };
        let mut uses: Vec<u64> = self.entries.values().map(|entry| entry.last_use).collect();
        let last_removed = *uses.select_nth_unstable(excess - 1).1;
        self.entries.retain(|_, entry| entry.last_use > last_removed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entries_expire() {
        let cache = ExpiringCache::new(8);
        cache.insert(b"a", 1, Duration::from_secs(2));
        cache.insert(b"b", 2, Duration::ZERO);
        cache.insert_without_ttl(b"c", 3);
        assert_eq!((cache.get(b"a"), cache.get(b"b"), cache.get(b"d")), (Some(1), None, None));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(cache.get(b"a"), Some(1));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!((cache.get(b"a"), cache.get(b"c")), (None, Some(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn least_recently_used_makes_room() {
        let cache = ExpiringCache::new(2);
        let ttl = Duration::from_secs(9);
        cache.insert(b"a", 1, ttl);
        cache.insert(b"b", 2, ttl);
        cache.get(b"a");
        cache.insert(b"c", 3, ttl);
        assert_eq!((cache.get(b"a"), cache.get(b"b"), cache.get(b"c")), (Some(1), None, Some(3)));
        cache.insert(b"c", 4, ttl);
        assert_eq!((cache.get(b"a"), cache.get(b"c")), (Some(1), Some(4)));
    }

    #[tokio::test(start_paused = true)]
    async fn expired_entries_go_first() {
        let cache = ExpiringCache::new(2);
        cache.insert_without_ttl(b"a", 1);
        cache.insert(b"b", 2, Duration::from_secs(1));
        tokio::time::advance(Duration::from_secs(1)).await;
        cache.insert_without_ttl(b"c", 3);
        assert_eq!((cache.get(b"a"), cache.get(b"c")), (Some(1), Some(3)));
    }

    #[test]
    fn flood_spares_keys_in_use() {
        const CAPACITY: usize = 4 * PER_SHARD;
        let cache = ExpiringCache::new(CAPACITY);
        cache.insert_without_ttl(b"in use", 1);
        cache.insert_without_ttl(b"once", 2);
        for n in 0..4 * CAPACITY {
            assert_eq!(cache.get(b"in use"), Some(1));
            cache.insert_without_ttl(&n.to_be_bytes(), 3);
        }
        assert_eq!(cache.get(b"once"), None);
        let len: usize = cache.shards.iter().map(|shard| shard.lock().entries.len()).sum();
        assert!((CAPACITY * 7 / 8..=CAPACITY).contains(&len), "{len}");
    }
}
