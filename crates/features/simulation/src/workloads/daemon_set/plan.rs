//! Decides on which nodes a DaemonSet creates and deletes pods next.

use crate::workloads::{fields::count, pod::Pod};

/// A node, as one DaemonSet sees it.
pub(super) struct Node<'a> {
    pub(super) name: &'a str,
    /// Whether it should get a pod.
    pub(super) is_wanted: bool,
    /// Whether a pod that is already there may stay, as it may under a `NoSchedule` taint.
    pub(super) is_tolerated: bool,
    /// The set's pods on it, from the oldest.
    pub(super) pods: Vec<&'a Pod>,
}

/// How a DaemonSet is updated.
pub(super) struct Update<'a> {
    /// The revision that pods are updated to.
    pub(super) revision: &'a str,
    /// On how many nodes a new pod may start beside the old one.
    pub(super) surge: i64,
    /// On how many nodes no pod may be available, or `None` with `OnDelete`. Without effect if there is a surge.
    pub(super) unavailable: Option<i64>,
    /// See [`Pod::is_available`].
    pub(super) cutoff: i64,
}

#[derive(Default)]
pub(super) struct Step<'a> {
    /// The nodes that get a pod.
    pub(super) create: Vec<&'a str>,
    pub(super) delete: Vec<&'a Pod>,
}

/// The pods that stay on a node, apart from the update.
struct Kept<'a> {
    node: &'a Node<'a>,
    old: Option<&'a Pod>,
    new: Option<&'a Pod>,
}

impl Update<'_> {
    /// Returns the next step. Finished pods are left to the caller.
    pub(super) fn step<'a>(&self, nodes: &'a [Node<'a>]) -> Step<'a> {
        let mut step = Step::default();
        let kept: Vec<Kept<'a>> = nodes.iter().map(|node| self.plan_node(node, &mut step)).collect();
        match self.unavailable {
            Some(_) if self.surge > 0 => self.add_beside(&kept, &mut step),
            Some(unavailable) => self.replace(&kept, unavailable, &mut step),
            None => {}
        }
        step
    }

    /// Gives a node its pod, and takes those that it should not have.
    fn plan_node<'a>(&self, node: &'a Node<'a>, step: &mut Step<'a>) -> Kept<'a> {
        let mut kept = Kept { node, old: None, new: None };
        for &pod in node.pods.iter().filter(|pod| pod.is_active()) {
            let is_full = self.surge == 0 && kept.old.or(kept.new).is_some();
            let place = if pod.revision == self.revision { &mut kept.new } else { &mut kept.old };
            match place {
                None if node.is_tolerated && !is_full => *place = Some(pod),
                _ => step.delete.push(pod),
            }
        }
        let is_vacant = if self.surge > 0 { kept.old.or(kept.new).is_none() } else { node.pods.is_empty() };
        if node.is_wanted && is_vacant {
            step.create.push(node.name);
        }
        kept
    }

    fn serves(&self, pod: Option<&Pod>) -> bool {
        pod.is_some_and(|pod| pod.is_available(self.cutoff))
    }

    /// Deletes old pods to make room for new ones.
    fn replace<'a>(&self, nodes: &[Kept<'a>], unavailable: i64, step: &mut Step<'a>) {
        let expected = nodes.iter().filter(|kept| kept.node.is_wanted || !kept.node.pods.is_empty());
        let mut spare = unavailable - count(expected.filter(|kept| !self.serves(kept.old.or(kept.new))));
        for old in nodes.iter().filter_map(|kept| kept.old) {
            let serves = self.serves(Some(old));
            if !serves || spare > 0 {
                step.delete.push(old);
                spare -= i64::from(serves);
            }
        }
    }

    /// Starts new pods beside old ones, and deletes those that are no longer needed.
    fn add_beside<'a>(&self, nodes: &[Kept<'a>], step: &mut Step<'a>) {
        let starting = nodes.iter().filter(|kept| kept.old.is_some() && kept.new.is_some() && !self.serves(kept.new));
        let mut spare = self.surge - count(starting);
        for kept in nodes {
            let Some(old) = kept.old else { continue };
            match kept.new {
                Some(new) if self.serves(Some(new)) || !old.is_ready() => step.delete.push(old),
                Some(_) => {}
                None if !kept.node.is_wanted => step.delete.push(old),
                None if !self.serves(Some(old)) || spare > 0 => {
                    step.create.push(kept.node.name);
                    spare -= i64::from(self.serves(Some(old)));
                }
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `nodes` has a word for each node, with a letter for each pod: new, old (capitals are ready) or terminating. A
    /// `!` marks a node with a `NoSchedule` taint, and an `x` one that does not match.
    fn check((surge, unavailable): (i64, Option<i64>), nodes: &str, expected: &str) {
        let pod = |node: usize, letter: char| Pod {
            revision: letter.to_lowercase().to_string().into(),
            ready_since: letter.is_uppercase().then_some(0),
            is_terminating: letter == 't',
            ..Pod::ready(&format!("{node}{letter}"))
        };
        let pods = |(node, word): (usize, &str)| -> (String, Vec<Pod>) {
            (node.to_string(), word.chars().filter(|c| "nNoOt".contains(*c)).map(|c| pod(node, c)).collect())
        };
        let all: Vec<_> = nodes.split(' ').enumerate().map(pods).collect();
        let seen = all.iter().zip(nodes.split(' ')).map(|((name, pods), word)| Node {
            name,
            is_wanted: !word.contains(['!', 'x']),
            is_tolerated: !word.contains('x'),
            pods: pods.iter().collect(),
        });
        let seen: Vec<Node<'_>> = seen.collect();
        let step = Update { revision: "n", surge, unavailable, cutoff: 0 }.step(&seen);
        let created = step.create.iter().map(|node| format!("+{node}"));
        let steps: String = created.chain(step.delete.iter().map(|pod| format!("-{}", pod.name))).collect();
        assert_eq!(steps, expected, "{nodes}");
    }

    #[test]
    fn each_fitting_node_has_one_pod() {
        check((0, None), "- ! x t !N xN Nn O", "+0-5N-6n");
    }

    #[test]
    fn updates_keep_their_bounds() {
        for (nodes, expected) in [("O O O", "-0O-1O"), ("t O O", "-1O"), ("n n O", ""), ("n n o", "-2o")] {
            check((0, Some(2)), nodes, expected);
        }
        for (nodes, expected) in [("O O", "+0"), ("On O", ""), ("ON O", "+1-0O"), ("On o", "+1"), ("t N", "+0")] {
            check((1, Some(0)), nodes, expected);
        }
    }
}
