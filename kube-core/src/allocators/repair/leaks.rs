//! Tracks allocations that have no known owner.

use std::collections::HashMap;

use crate::allocators::bits::Bits;

/// How often in a row a number must be found without a holder.
const ROUNDS: u32 = 3;

/// How often each number was found so.
#[derive(Default)]
pub(super) struct Leaks(HashMap<u128, u32>);

impl Leaks {
    /// Makes a bitmap what it should be: what is held is taken, and so is what was taken without a holder, which may be on its
    /// way, unless that has gone on for long. Answers the leaks of this round.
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
