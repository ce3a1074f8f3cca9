//! Decides which pods of a StatefulSet to create and delete next.

use std::{collections::BTreeMap, ops::Range};

use crate::workloads::{
    fields::{count, length},
    owner::BURST,
    pod::Pod,
};

/// What a StatefulSet asks for.
pub(super) struct Goal<'a> {
    pub(super) ordinals: Range<i64>,
    /// Whether each step waits for the pods before it (`OrderedReady`).
    pub(super) is_ordered: bool,
    /// The first ordinal that a rolling update replaces, or `None` with another strategy.
    pub(super) updated_from: Option<i64>,
    /// `maxUnavailable`, if its feature gate is on.
    pub(super) unavailable: Option<i64>,
    /// The ordinals whose pods count against `unavailable`.
    pub(super) budgeted: Range<i64>,
    /// Whether outdated pods that do not serve are replaced regardless of `unavailable`.
    pub(super) replaces_unavailable: bool,
    /// Whether all outdated pods must be gone before any pod is created (`Recreate`).
    pub(super) recreates: bool,
    /// The revision that pods are updated to.
    pub(super) revision: &'a str,
    /// See [`Pod::is_available`].
    pub(super) cutoff: i64,
}

#[derive(Default)]
pub(super) struct Step<'a> {
    /// The ordinals that get a pod.
    pub(super) create: Vec<i64>,
    pub(super) delete: Vec<&'a Pod>,
}

impl Goal<'_> {
    /// Returns the next step, given the pods by their ordinals. It first fills gaps, then scales down, then updates.
    pub(super) fn step<'a>(&self, pods: &BTreeMap<i64, &'a Pod>) -> Step<'a> {
        let mut step = Step::default();
        let old = || pods.values().copied().filter(|pod| pod.revision != self.revision);
        if self.recreates && old().next().is_some() {
            step.delete.extend(old().filter(|pod| !pod.is_terminating).take(BURST));
            return step;
        }
        let surplus = pods.iter().rev().filter(|(ordinal, _)| !self.ordinals.contains(ordinal)).map(|(_, pod)| *pod);
        for ordinal in self.ordinals.clone() {
            match pods.get(&ordinal) {
                None => step.create.push(ordinal),
                Some(pod) if pod.is_finished() && !pod.is_terminating => step.delete.push(pod),
                Some(pod) if self.serves(pod) => continue,
                Some(_) => {}
            }
            if self.is_ordered {
                return step;
            }
            if step.create.len() == BURST {
                // The surplus pods may hold the quota that the missing ones need.
                step.delete.extend(surplus.filter(|pod| !pod.is_terminating));
                step.delete.truncate(BURST);
                return step;
            }
        }
        let surplus: Vec<&Pod> = surplus.collect();
        if let Some((last, lower)) = surplus.split_first().filter(|_| self.is_ordered) {
            if !last.is_terminating && (self.serves(last) || lower.iter().all(|pod| self.serves(pod))) {
                step.delete.push(last);
            }
            return step;
        }
        step.delete.extend(surplus.into_iter().filter(|pod| !pod.is_terminating).chain(self.outdated(pods)));
        step.delete.truncate(BURST);
        step
    }

    fn serves(&self, pod: &Pod) -> bool {
        pod.is_active() && pod.is_available(self.cutoff)
    }

    /// Returns the pods that a rolling update may replace now, from the highest ordinal.
    fn outdated<'a>(&self, pods: &BTreeMap<i64, &'a Pod>) -> Vec<&'a Pod> {
        let Some(from) = self.updated_from else { return Vec::new() };
        let is_outdated = |pod: &&Pod| pod.is_active() && pod.revision != self.revision;
        let mut turns = (from..self.ordinals.end).rev().map(|ordinal| pods.get(&ordinal).copied());
        let Some(unavailable) = self.unavailable else {
            let next = turns.find(|pod| !pod.is_some_and(|pod| self.serves(pod) && !is_outdated(&pod)));
            return next.flatten().filter(is_outdated).into_iter().collect();
        };
        let serving = count(pods.range(self.budgeted.clone()).filter(|(_, pod)| self.serves(pod)));
        let spare = serving - (self.budgeted.end - self.budgeted.start - unavailable);
        let (free, others): (Vec<&Pod>, Vec<&Pod>) =
            turns.flatten().filter(is_outdated).partition(|pod| self.replaces_unavailable && !self.serves(pod));
        free.into_iter().chain(others.into_iter().take(length(spare))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::pod::Phase;

    fn goal(ordinals: Range<i64>, is_ordered: bool) -> Goal<'static> {
        Goal {
            budgeted: ordinals.clone(),
            ordinals,
            is_ordered,
            updated_from: Some(0),
            unavailable: None,
            replaces_unavailable: false,
            recreates: false,
            revision: "",
            cutoff: 0,
        }
    }

    /// `pods` has a letter for each ordinal: ready, unready, old, terminating, failed, or `-` for none.
    fn check(goal: &Goal<'_>, pods: &str, expected: &str) {
        let pod = |(ordinal, letter): (i64, char)| {
            let ready = Pod::ready(&ordinal.to_string());
            let pod = match letter {
                'r' => ready,
                'u' => Pod { ready_since: None, ..ready },
                'o' => Pod { revision: "old".into(), ..ready },
                't' => Pod { is_terminating: true, ..ready },
                'f' => Pod { phase: Phase::Failed, ready_since: None, ..ready },
                _ => return None,
            };
            Some((ordinal, pod))
        };
        let all: Vec<(i64, Pod)> = (0..).zip(pods.chars()).filter_map(pod).collect();
        let step = goal.step(&all.iter().map(|(ordinal, pod)| (*ordinal, pod)).collect());
        let created = step.create.iter().map(|ordinal| format!("+{ordinal}"));
        let steps: String = created.chain(step.delete.iter().map(|pod| format!("-{}", pod.name))).collect();
        assert_eq!(steps, expected, "{pods}");
    }

    #[test]
    fn ordered_steps_wait() {
        let cases = [("", "+0"), ("u", ""), ("r-r", "+1"), ("rf-", "-1"), ("rt-", ""), ("rrr", "")];
        let scaled_down = [("rrrrr", "-4"), ("urrrr", ""), ("rrrrt", ""), ("rrruu", ""), ("rrrru", "-4")];
        let updated = [("ooo", "-2"), ("oou", ""), ("oor", "-1"), ("ooor", "-3")];
        for (pods, expected) in cases.into_iter().chain(scaled_down).chain(updated) {
            check(&goal(0..3, true), pods, expected);
        }
        check(&goal(2..4, true), "rrr", "+3");
        check(&Goal { updated_from: Some(2), ..goal(0..3, true) }, "oor", "");
        check(&Goal { updated_from: None, ..goal(0..3, true) }, "ooo", "");
        check(&Goal { unavailable: Some(2), ..goal(0..3, true) }, "ooo", "-2-1");
    }

    #[test]
    fn parallel_steps_wait_only_to_update() {
        for (pods, expected) in [("", "+0+1+2"), ("u-frr", "+1-2-4-3"), ("uoo", "-2"), ("oo-", "+2"), ("oot", "")] {
            check(&goal(0..3, false), pods, expected);
        }
    }

    #[test]
    fn only_budgeted_pods_hold_up_an_update() {
        let partitioned = || Goal { updated_from: Some(1), unavailable: Some(1), ..goal(0..3, false) };
        check(&partitioned(), "uoo", "");
        check(&Goal { budgeted: 1..3, ..partitioned() }, "uoo", "-2");
        check(&Goal { budgeted: 1..3, ..partitioned() }, "uou", "");
    }

    #[test]
    fn missing_pods_do_not_hold_up_a_parallel_scale_down() {
        let surplus = Pod::ready("surplus");
        let step = goal(1..i64::from(i32::MAX), false).step(&BTreeMap::from([(0, &surplus)]));
        assert_eq!((step.create.len(), step.delete.len()), (BURST, 1));
    }

    #[test]
    fn huge_sets_take_bounded_steps() {
        assert_eq!(goal(0..i64::from(i32::MAX), false).step(&BTreeMap::new()).create.len(), BURST);
    }
}
