//! The largest namespaces, and the budgets that do not work as they were meant.

use std::cmp::Reverse;

use registry::budgets::{ANNOTATION, Limit, Overview};

use super::{TIMEOUT, resources::Resources};
use crate::report::{NamespaceSize, Problem, Report};

/// The number of namespaces that a report lists.
const SHOWN: usize = 10;

pub(crate) async fn read(resources: &Resources) -> Option<Overview> {
    // All resources share their settings, and that of namespaces may not be served.
    let budgets = &resources.stored.values().next()?.lister.settings().budgets;
    tokio::time::timeout(TIMEOUT, budgets.overview()).await.ok()?.ok()
}

pub(crate) fn check(overview: Option<Overview>, report: &mut Report) {
    let Some(Overview { mut sizes, limits, are_enforced }) = overview else {
        report.unchecked.push("The sizes and budgets of namespaces could not be read.".to_owned());
        return;
    };
    for (name, limit) in &limits {
        let (message, step) = match limit {
            _ if !are_enforced => (
                "Its budget is not enforced, because the server uses etcd.",
                format!("Remove the annotation {ANNOTATION}, and use a ResourceQuota."),
            ),
            Limit::Malformed => (
                "Its budget is no valid quantity, so nothing can be created in it.",
                format!("Correct or remove the annotation {ANNOTATION}."),
            ),
            Limit::Bytes(_) => continue,
        };
        report.add(Problem::new("NamespaceBudget", format!("namespace {name}"), message, step));
    }
    sizes.sort_by(|(one, a), (other, b)| (Reverse(a.bytes), one).cmp(&(Reverse(b.bytes), other)));
    for (name, size) in sizes.into_iter().take(SHOWN) {
        let budget_bytes = limits.get(&name).map(|limit| limit.bytes());
        report.largest_namespaces.push(NamespaceSize { name, objects: size.keys, bytes: size.bytes, budget_bytes });
    }
}
