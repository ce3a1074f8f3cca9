//! Computes the next sizes of a Deployment's ReplicaSets.

use std::cmp::Reverse;

use apimachinery::Value;

use crate::workloads::fields::Fields;

/// How many pods a Deployment wants, and how far a rollout may stray from that.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strategy {
    pub(super) replicas: i64,
    pub(super) is_rolling: bool,
    surge: i64,
    unavailable: i64,
}

/// The size of a ReplicaSet. Lists of them begin with the oldest.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) replicas: i64,
    /// Its available pods, without those that it is about to delete.
    pub(super) available: i64,
    /// The Deployment's [`Strategy::most`] when the set was last resized, or 0 if that is unknown.
    pub(super) most: i64,
}

impl Strategy {
    pub(super) fn of(deployment: &Value) -> Self {
        let replicas = deployment.int(&["spec", "replicas"]);
        let is_rolling = deployment.text(&["spec", "strategy", "type"]) != "Recreate";
        let limits = deployment.part(&["spec", "strategy", "rollingUpdate"]);
        let surge = limits.amount(&["maxSurge"]).rounded_up(replicas);
        let unavailable = limits.amount(&["maxUnavailable"]).rounded_down(replicas);
        // Both may round to 0, which would allow no step.
        let unavailable = unavailable.max(i64::from(is_rolling && surge == 0)).min(replicas);
        Strategy { replicas, is_rolling, surge, unavailable }
    }

    /// Returns the most pods that there may be.
    pub(super) fn most(self) -> i64 {
        self.replicas + self.surge
    }

    /// Returns the fewest pods that must be available.
    pub(super) fn fewest(self) -> i64 {
        self.replicas - self.unavailable
    }

    /// Returns the size to which the new set may go from `size`.
    pub(super) fn grown(self, sets: &[Size], size: i64) -> i64 {
        let room = self.most() - sets.iter().map(|set| set.replicas).sum::<i64>();
        self.replicas.min(size + room.max(0))
    }

    /// Returns the sizes after the next step of a rolling update to the set at `new`.
    pub(super) fn roll(self, sets: &[Size], new: usize) -> Vec<i64> {
        let mut sizes: Vec<i64> = sets.iter().map(|set| set.replicas).collect();
        sizes[new] = self.grown(sets, sets[new].replicas);
        // The new set's unavailable pods may never become available, so they make up for nothing.
        let mut expendable = sizes.iter().sum::<i64>() - self.fewest() - (sizes[new] - sets[new].available);
        if sizes[new] != sets[new].replicas || expendable <= 0 {
            return sizes;
        }
        let mut spare = sets.iter().map(|set| set.available).sum::<i64>() - self.fewest();
        for old in (0..sets.len()).filter(|old| *old != new) {
            let unavailable = expendable.min(sets[old].replicas - sets[old].available);
            let available = spare.clamp(0, sizes[old] - unavailable);
            sizes[old] -= unavailable + available;
            (expendable, spare) = (expendable - unavailable, spare - available);
        }
        sizes
    }

    /// Returns the sizes after a change of `replicas`. A rollout keeps its proportions.
    pub(super) fn scale(self, sets: &[Size], new: Option<usize>) -> Vec<i64> {
        let mut sizes: Vec<i64> = sets.iter().map(|set| set.replicas).collect();
        let mut active: Vec<usize> = (0..sets.len()).filter(|set| sizes[*set] > 0).collect();
        let is_saturated = |new: &usize| sizes[*new] == self.replicas && sets[*new].available == self.replicas;
        let only = match active[..] {
            [] => new.or(sets.len().checked_sub(1)),
            [only] => Some(only),
            _ => new.filter(is_saturated),
        };
        if let Some(only) = only {
            return (0..sets.len()).map(|set| if set == only { self.replicas } else { 0 }).collect();
        }
        let (total, most) = (sizes.iter().sum::<i64>(), if self.replicas > 0 { self.most() } else { 0 });
        let mut left = most - total;
        if active.is_empty() || !self.is_rolling {
            return sizes;
        }
        // The largest set comes first. Among equals, the newest grows and the oldest shrinks.
        let grows = left > 0;
        if grows {
            active.reverse();
        }
        active.sort_by_key(|set| Reverse(sizes[*set]));
        for &set in &active {
            let before = if sets[set].most > 0 { sets[set].most } else { total };
            let share = (sizes[set] as f64 * most as f64 / before as f64).round() as i64 - sizes[set];
            let change = match left {
                0 => 0,
                _ if grows => share.min(left),
                _ => share.max(left),
            };
            sizes[set] += change;
            left -= change;
        }
        sizes[active[0]] = (sizes[active[0]] + left).max(0);
        sizes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rolling(replicas: i64, surge: i64, unavailable: i64) -> Strategy {
        Strategy { replicas, is_rolling: true, surge, unavailable }
    }

    fn size(replicas: i64, available: i64) -> Size {
        Size { replicas, available, most: 13 }
    }

    /// Rolls from an available set until nothing changes, and checks the bounds after every step.
    fn roll_out(strategy: Strategy, becomes_available: bool) -> [i64; 2] {
        let mut sets = [size(strategy.replicas, strategy.replicas), size(0, 0)];
        loop {
            let sizes = strategy.roll(&sets, 1);
            let is_still = sizes == [sets[0].replicas, sets[1].replicas];
            if is_still && (!becomes_available || sets[1].available == sizes[1]) {
                return [sizes[0], sizes[1]];
            }
            sets = [size(sizes[0], sizes[0]), size(sizes[1], sets[1].available + i64::from(is_still))];
            assert!(sizes[0] + sizes[1] <= strategy.most(), "{strategy:?}: {sets:?}");
            assert!(sets[0].available + sets[1].available >= strategy.fewest(), "{strategy:?}: {sets:?}");
        }
    }

    #[test]
    fn rollouts_keep_their_bounds() {
        for (replicas, surge, unavailable) in (1..12).flat_map(|r| (1..16).map(move |n| (r, n / 4, r.min(n % 4)))) {
            let strategy = rolling(replicas, surge, unavailable);
            assert_eq!(roll_out(strategy, true), [0, replicas], "{strategy:?}");
            let stuck = [replicas - unavailable, replicas.min(surge + unavailable)];
            assert_eq!(roll_out(strategy, false), stuck, "{strategy:?}");
        }
    }

    #[test]
    fn unavailable_old_pods_go_first() {
        assert_eq!(rolling(10, 3, 2).roll(&[size(8, 8), size(5, 0), size(0, 0)], 2), [8, 0, 0]);
    }

    #[test]
    fn scaling_keeps_proportions() {
        // The example in the Kubernetes documentation.
        assert_eq!(rolling(15, 3, 2).scale(&[size(8, 8), size(5, 0)], Some(1)), [11, 7]);
        assert_eq!(rolling(0, 3, 0).scale(&[size(8, 8), size(5, 0)], Some(1)), [0, 0]);
        assert_eq!(rolling(4, 1, 1).scale(&[size(0, 0), size(0, 0)], None), [0, 4]);
        assert!(rolling(4, 1, 1).scale(&[], None).is_empty());
    }
}
