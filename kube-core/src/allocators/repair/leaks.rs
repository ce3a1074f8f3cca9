//! Tracks allocations that have no known owner.

use std::collections::HashMap;

use crate::allocators::bits::Bits;

/// The number of consecutive rounds without an owner before a number is released.
const ROUNDS: u32 = 3;

/// The consecutive rounds in which each number had no owner.
#[derive(Default)]
pub(super) struct Leaks(HashMap<u128, u32>);

impl Leaks {
    /// Repairs a bitmap and returns this round's leaks. Held numbers are marked allocated. Ownerless allocations are
    /// kept for a few rounds, since the owner's write may be in flight.
    pub(super) fn mend(&self, bits: &mut Bits, held: &Bits) -> Leaks {
        let mut now = HashMap::new();
        let mut wanted = held.clone();
        for number in bits.taken() {
            if wanted.take(number).is_ok() {
                let rounds = self.0.get(&number).copied().unwrap_or(0) + 1;
                if rounds >= ROUNDS {
                    wanted.release(number);
                } else {
                    now.insert(number, rounds);
                }
            }
        }
        *bits = wanted;
        Leaks(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_holds_is_free_in_the_third_round() {
        let mut held = Bits::new("30000-30009".into(), 30000, 10, 0);
        let mut bits = held.clone();
        held.take(30001).expect("free");
        bits.take(30002).expect("free");
        let mut leaks = Leaks::default();
        for want in [vec![30001, 30002], vec![30001, 30002], vec![30001]] {
            leaks = leaks.mend(&mut bits, &held);
            assert_eq!(bits.taken().collect::<Vec<_>>(), want);
        }
    }
}
