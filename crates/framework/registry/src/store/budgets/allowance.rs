//! What one namespace may still store: its limit, and a reserve beyond it for small updates.

use apimachinery::meta::quantity::Quantity;
use parking_lot::Mutex;

/// The least reserve, in bytes. A larger namespace has a quarter of its size.
const LEAST_RESERVE: u64 = 1 << 20;

/// What a namespace's annotation says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// A number of bytes.
    Bytes(u64),
    /// No valid quantity, which only another server can have stored. It counts as zero.
    Malformed,
}

impl Limit {
    /// Reads the annotation's value.
    pub fn of(text: &str) -> Limit {
        let bytes = Quantity::parse(text).ok().and_then(|quantity| u64::try_from(quantity.value()).ok());
        bytes.map_or(Limit::Malformed, Limit::Bytes)
    }

    /// Returns the bytes that are enforced.
    pub fn bytes(self) -> u64 {
        match self {
            Limit::Bytes(bytes) => bytes,
            Limit::Malformed => 0,
        }
    }
}

pub(super) struct Allowance {
    pub(super) namespace: String,
    pub(super) limit: Limit,
    /// `None` while the namespace is within its limit.
    excess: Mutex<Option<Excess>>,
}

/// The use of the reserve. It begins at the namespace's size, so that a budget far below that stops no status update.
#[derive(Clone, Copy)]
struct Excess {
    /// The least size that the namespace has had since it reached its limit.
    floor: u64,
    /// The bytes that small updates have added since.
    granted: u64,
}

impl Allowance {
    pub(super) fn new(namespace: &str, limit: Limit) -> Self {
        Allowance { namespace: namespace.to_owned(), limit, excess: Mutex::new(None) }
    }

    /// Returns whether the limit has room for more bytes. The reserve is then whole again.
    pub(super) fn fits(&self, used: u64, added: u64) -> bool {
        let fits = used + added <= self.limit.bytes();
        if fits {
            *self.excess.lock() = None;
        }
        fits
    }

    /// Takes a small update's bytes from the reserve, if it has them. Without an end to it, such updates could grow each
    /// object to the largest size. One that releases an object has twice as much, so that a deletion can always finish.
    pub(super) fn take_reserve(&self, used: u64, added: u64, is_release: bool) -> bool {
        let mut excess = self.excess.lock();
        let excess = excess.get_or_insert(Excess { floor: used, granted: 0 });
        excess.floor = excess.floor.min(used).max(self.limit.bytes());
        // What has shrunk again is given back, and what a restore or the server has added is not charged.
        let spent = excess.granted.min(used.saturating_sub(excess.floor));
        let reserve = LEAST_RESERVE.max(excess.floor / 4) * if is_release { 2 } else { 1 };
        let has_room = spent + added <= reserve;
        if has_room {
            excess.granted += added;
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_ends_and_returns() {
        let (allowance, start) = (Allowance::new("a", Limit::Bytes(0)), 3 << 20);
        let mut used = start;
        while allowance.take_reserve(used, 4096, false) {
            used += 4096;
        }
        assert_eq!(used, start + LEAST_RESERVE);
        assert!(allowance.take_reserve(used, 4096, true));
        assert!((0..1000).all(|_| allowance.take_reserve(used - 4096, 4096, false)));
    }
}
