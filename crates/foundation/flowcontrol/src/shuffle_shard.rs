//! Shuffle sharding: each flow is dealt a few of the queues, so that two flows seldom share all of theirs.

/// The maximum hand size, larger than in any valid configuration.
const MAX_HAND: usize = 16;

/// A dealer that assigns each flow a hand of queues.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dealer {
    deck: usize,
    hand: usize,
}

impl Dealer {
    /// Creates a dealer that gives each flow `hand` of `deck` queues. Out-of-range sizes are clamped.
    pub(crate) fn new(deck: usize, hand: usize) -> Self {
        let deck = deck.max(1);
        Dealer { deck, hand: hand.clamp(1, deck.min(MAX_HAND)) }
    }

    /// Returns the number of queues in a hand.
    pub(crate) fn hand_size(&self) -> usize {
        self.hand
    }

    /// Returns a flow's hand in dealing order: distinct queues, determined by the hash.
    pub(crate) fn deal(&self, mut hash: u64) -> impl Iterator<Item = usize> + Clone + use<> {
        // Treat the hash as a mixed-radix number: each digit selects one of the remaining cards.
        let mut cards = [0_usize; MAX_HAND];
        for dealt in 0..self.hand {
            let remaining = (self.deck - dealt) as u64;
            let mut card = usize::try_from(hash % remaining).expect("less than the deck");
            hash /= remaining;
            // A digit indexes only the remaining cards, so skip those already dealt.
            let mut before = cards;
            let before = &mut before[..dealt];
            before.sort_unstable();
            for taken in before.iter() {
                if card >= *taken {
                    card += 1;
                }
            }
            cards[dealt] = card;
        }
        cards.into_iter().take(self.hand)
    }
}

/// Hashes a flow: its flow schema and its distinguisher, a user or namespace name.
pub fn flow_hash(schema: &str, distinguisher: &str) -> u64 {
    use std::hash::{BuildHasher as _, RandomState};
    // Keyed per process, so clients cannot pick names that collide with another flow's queues.
    static KEYS: std::sync::LazyLock<RandomState> = std::sync::LazyLock::new(RandomState::new);
    KEYS.hash_one((schema, distinguisher))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_hand_holds_distinct_queues_of_the_deck(deck in 1_usize..600, hand in 1_usize..12, hash: u64) {
            let dealer = Dealer::new(deck, hand);
            let cards: Vec<usize> = dealer.deal(hash).collect();
            prop_assert_eq!(cards.len(), hand.min(deck));
            prop_assert!(cards.iter().all(|card| *card < deck));
            prop_assert_eq!(cards.iter().collect::<HashSet<_>>().len(), cards.len());
        }
    }

    #[test]
    fn every_hand_is_dealt_equally_often() {
        // 5 * 4 = 20 ordered hands, one per residue of the hash.
        let dealer = Dealer::new(5, 2);
        let hands: HashSet<Vec<usize>> = (0..20).map(|hash| dealer.deal(hash).collect()).collect();
        assert_eq!(hands.len(), 20);
    }

    #[test]
    fn flows_are_told_apart_by_schema_and_distinguisher() {
        assert_eq!(flow_hash("a", "b"), flow_hash("a", "b"));
        assert_ne!(flow_hash("a", "b"), flow_hash("a", "c"));
        assert_ne!(flow_hash("a", "b"), flow_hash("ab", ""));
    }
}
