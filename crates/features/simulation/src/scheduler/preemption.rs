//! Chooses the pods of lower priority that make room for a pod, as kube-scheduler does.

use std::{cell::LazyCell, cmp::Reverse};

use apimachinery::{
    Str, Value,
    fields::int,
    meta::{LabelSelector, Meta},
};
use controllers::framework::ControllerContext;

use super::{
    cluster::{Host, Pod},
    fit::Filters,
    node::{Node, Objection, require, summary},
    shape::selector_at,
};
use crate::controller::peek_all;

const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";
/// The number of nodes that are compared, once one of them violates no disruption budget.
const CANDIDATES: usize = 100;

/// A node that will take a pod once the victims have left.
#[derive(Clone)]
pub(super) struct Nomination {
    pub(super) node: Str,
    pub(super) victims: Vec<Pod>,
    /// The number of victims that a disruption budget protects.
    violations: usize,
}

impl Nomination {
    /// Orders nominations from the least harmful.
    fn harm(&self) -> impl Ord + use<> {
        let highest = self.victims.iter().map(|pod| (pod.shape.priority, Reverse(pod.created))).max().unzip();
        // The offset keeps a further victim of negative priority from looking like a gain.
        let sum: i64 = self.victims.iter().map(|pod| pod.shape.priority + (1 << 31)).sum();
        (self.violations, highest.0, sum, self.victims.len(), highest.1)
    }
}

type Budget = (LabelSelector, Value);

/// Returns the best nomination among the nodes that refused a pod, or why there is none.
pub(super) fn nominate<'a>(
    context: &ControllerContext,
    filters: &mut Filters<'a>,
    refusals: &[(&'a Node, &'a Host, Objection)],
) -> Result<Nomination, String> {
    let budgets = LazyCell::new(|| -> Vec<Budget> {
        let all = peek_all(context.lister("policy", "poddisruptionbudgets"), |_| true);
        all.into_iter().map(|budget| (selector_at(&budget, &["spec", "selector"]), budget)).collect()
    });
    let (mut found, mut objections) = (Vec::new(), Vec::new());
    for (node, host, refusal) in refusals {
        let has_lower = host.load.priorities.keys().any(|priority| *priority < filters.pod.shape.priority);
        let nomination = require(refusal.is_resolvable, NOT_HELPFUL)
            .and_then(|()| require(has_lower, "No preemption victims found for incoming pod"))
            .and_then(|()| victims_on(filters, node, host, &budgets));
        match nomination {
            Ok(nomination) => found.push(nomination),
            Err(objection) => objections.push(objection),
        }
        if found.len() >= CANDIDATES && found.last().is_some_and(|last| last.violations == 0) {
            break;
        }
    }
    found.into_iter().min_by_key(Nomination::harm).ok_or_else(|| summary(objections.iter()))
}

/// Takes all pods of lower priority from a node, and puts back as many as still fit: first those that a budget
/// protects, and then the more important.
fn victims_on<'a>(
    filters: &mut Filters<'a>,
    node: &'a Node,
    host: &'a Host,
    budgets: &[Budget],
) -> Result<Nomination, Objection> {
    let mut lower: Vec<&Pod> =
        host.pods.values().filter(|pod| pod.shape.priority < filters.pod.shape.priority).collect();
    lower.sort_by_key(|pod| (Reverse(pod.shape.priority), pod.created));
    let mut load = host.load.clone();
    lower.iter().for_each(|pod| filters.suppose(&pod.shape, node, &mut load, -1));
    let (fit, mut violations) = (filters.check(node, host, &load), 0);
    if fit.is_ok() {
        for (pod, is_protected) in protected_first(std::mem::take(&mut lower), budgets) {
            filters.suppose(&pod.shape, node, &mut load, 1);
            if filters.check(node, host, &load).is_err() {
                filters.suppose(&pod.shape, node, &mut load, -1);
                lower.push(pod);
                violations += usize::from(is_protected);
            }
        }
    }
    // The filters go on to the next node.
    lower.iter().for_each(|pod| filters.suppose(&pod.shape, node, &mut load, 1));
    fit.map(|()| Nomination { node: node.name.clone(), victims: lower.into_iter().cloned().collect(), violations })
}

/// Returns each pod with whether it is beyond what its budgets allow.
fn protected_first<'a>(pods: Vec<&'a Pod>, budgets: &[Budget]) -> Vec<(&'a Pod, bool)> {
    let mut pods: Vec<_> = pods.into_iter().map(|pod| (pod, false)).collect();
    // As upstream, a budget with an empty selector protects nothing here.
    for (selector, budget) in budgets.iter().filter(|(selector, _)| !selector.is_everything()) {
        let covered = pods.iter_mut().filter(|(pod, _)| {
            pod.key.namespace == Meta::of(budget).namespace()
                && pod.shape.is_selected_by(selector)
                && budget.at(&["status", "disruptedPods", &pod.key.name]).is_none()
        });
        let allowed = usize::try_from(int(budget, &["status", "disruptionsAllowed"])).unwrap_or(0);
        covered.skip(allowed).for_each(|(_, is_protected)| *is_protected = true);
    }
    pods.sort_by_key(|(_, is_protected)| !is_protected);
    pods
}
