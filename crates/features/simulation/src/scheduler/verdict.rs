//! Decides what becomes of one pod.

use apimachinery::Str;
use controllers::framework::ControllerContext;

use super::{
    claims::ClaimBinding,
    cluster::{Cluster, Pod},
    fit::Filters,
    node::{Node, summary},
    preemption::{Nomination, nominate},
};

/// The number of fitting nodes that are compared, so that a choice costs the same in a cluster of any size.
const CANDIDATES: usize = 8;

/// What becomes of a pod without a node.
#[derive(Clone)]
pub(super) enum Verdict {
    /// It goes to a node, once the `delayed` claims are bound.
    Bind { node: Str, delayed: Vec<ClaimBinding> },
    /// It stays pending.
    Wait { why: Str, nomination: Option<Nomination> },
}

impl Verdict {
    /// Chooses the node with the fewest of the pod's siblings, among the emptiest that fit.
    pub(super) fn reach(
        context: &ControllerContext,
        cluster: &Cluster,
        pod: &Pod,
        earlier: Option<&Nomination>,
    ) -> Self {
        let size = cluster.size();
        if size == 0 {
            return Verdict::Wait { why: "no nodes available to schedule pods".into(), nomination: None };
        }
        let mut filters = match Filters::new(context, cluster, pod) {
            Ok(filters) => filters,
            Err(why) => {
                // kube-scheduler ends with an internal error here, in place of its remark on preemption.
                let why = format!("0/{size} nodes are available: {why}. not found").into();
                return Verdict::Wait { why, nomination: None };
            }
        };
        let favorite = earlier.map(|earlier| &earlier.node).or(pod.shape.selector.only_node());
        if let Some((node, host)) = favorite.and_then(|name| cluster.node(name))
            && filters.check(node, host, &host.load).is_ok()
        {
            return bind(&filters, node);
        }
        let mut refusals = Vec::new();
        let fitting = cluster.nodes().filter(|&(node, host)| {
            filters.check(node, host, &host.load).map_err(|objection| refusals.push((node, host, objection))).is_ok()
        });
        if let Some((node, _)) = fitting.take(CANDIDATES).min_by_key(|(_, host)| host.load.siblings(&pod.shape)) {
            return bind(&filters, node);
        }
        let why = summary(refusals.iter().map(|(_, _, objection)| objection));
        let is_under_way = |earlier: &&Nomination| {
            refusals.iter().any(|(node, host, objection)| {
                let remains = |victim: &Pod| host.pods.get(&victim.key).is_some_and(|pod| pod.uid == victim.uid);
                node.name == earlier.node && objection.is_resolvable && earlier.victims.iter().any(remains)
            })
        };
        let earlier = earlier.filter(is_under_way);
        if earlier.is_some() || !pod.shape.may_preempt {
            return wait(pod, &why, "not eligible due to a terminating pod on the nominated node.", earlier.cloned());
        }
        match nominate(context, &mut filters, &refusals) {
            Ok(nomination) => Verdict::Wait { why: why.into(), nomination: Some(nomination) },
            Err(preemption) => wait(pod, &why, &preemption, None),
        }
    }

    pub(super) fn nomination(&self) -> Option<&Nomination> {
        match self {
            Verdict::Wait { nomination, .. } => nomination.as_ref(),
            Verdict::Bind { .. } => None,
        }
    }

    /// Returns the reason, if the pod waits and nothing is done about it. That holds for all pods of its shape.
    pub(super) fn impasse(&self) -> Option<&Str> {
        if let Verdict::Wait { why, nomination: None } = self { Some(why) } else { None }
    }
}

fn bind(filters: &Filters<'_>, node: &Node) -> Verdict {
    Verdict::Bind { node: node.name.clone(), delayed: filters.claims.bindings(node).unwrap_or_default() }
}

fn wait(pod: &Pod, why: &str, preemption: &str, nomination: Option<Nomination>) -> Verdict {
    let preemption = if pod.shape.may_preempt { preemption } else { "not eligible due to preemptionPolicy=Never." };
    Verdict::Wait { why: format!("{why} no new claims to deallocate, preemption: {preemption}").into(), nomination }
}
