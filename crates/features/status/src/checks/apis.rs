//! Judges each API group version, resource, subresource and verb by its own requests.

use std::{
    cmp::Reverse,
    slice,
    time::{Duration, Instant},
};

use generic_server::metrics::{ApiOperation, Traffic};
use histograms::recent::Summary;

use super::{api_services::Outages, keeps_failing};
use crate::{
    report::{Problem, Report},
    units::span,
};

type Seen = (ApiOperation, Summary);

pub(crate) fn check(traffic: &Traffic, outages: &Outages, window: Duration, report: &mut Report) {
    let now = Instant::now();
    let mut all: Vec<Seen> = traffic.apis().into_iter().map(|(api, it)| (api, it.summary(now, window))).collect();
    all.retain(|(api, _)| !outages.has_api(&api.group, &api.version));
    all.sort_by(|a, b| a.0.cmp(&b.0));
    let groups = all.chunk_by(|(a, _), (b, _)| a.group == b.group && a.version == b.version);
    let mut failing: Vec<_> = groups.flat_map(failing_parts).collect();
    failing.sort_by_key(|(_, part)| Reverse(totals(part)));
    for (name, part) in failing {
        let (failures, calls) = totals(part);
        let latest = part.iter().flat_map(|(_, seen)| &seen.causes).min_by_key(|cause| cause.age);
        // The counts are in the subject, so that APIs with the same error share an entry.
        let subject = format!("{name} ({failures} of {calls} requests in the last {})", span(window));
        let message = format!("The latest failed request got {}", latest.map_or("", |cause| &cause.detail));
        let step = "Repair what the message names. If the request was proxied, read the log of the server behind it.";
        report.add(Problem::new("FailingAPI", subject, message, step));
    }
}

/// Names what fails in one group version: a resource, or else some of its verbs, or else the whole.
fn failing_parts(group: &[Seen]) -> Vec<(String, &[Seen])> {
    let is_failing = |part: &[Seen]| {
        let (failures, calls) = totals(part);
        keeps_failing(failures, calls)
    };
    let version = path(&group[0].0.group, &group[0].0.version);
    let mut found = Vec::new();
    for resource in group.chunk_by(|(a, _), (b, _)| a.resource == b.resource && a.subresource == b.subresource) {
        let name = match &resource[0].0 {
            api if api.resource.is_empty() => format!("discovery and other paths of {version}"),
            api => format!("{} in {version}", path(&api.resource, &api.subresource)),
        };
        if is_failing(resource) {
            found.push((name, resource));
        } else {
            let verbs = resource.iter().map(slice::from_ref).filter(|verb| is_failing(verb));
            found.extend(verbs.map(|verb| (format!("{} {name}", verb[0].0.verb), verb)));
        }
    }
    if found.is_empty() && is_failing(group) {
        found.push((version, group));
    }
    found
}

/// Returns the numbers of failures and of all requests.
fn totals(part: &[Seen]) -> (u64, u64) {
    part.iter().fold((0, 0), |(failures, calls), (_, seen)| (failures + seen.failures, calls + seen.calls))
}

fn path(first: &str, second: &str) -> String {
    format!("{first}/{second}").trim_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row has a verb, a resource, a subresource, failures and calls.
    fn named(rows: &[(&'static str, &str, &str, u64, u64)]) -> Vec<String> {
        let mut group = Vec::new();
        for &(verb, resource, subresource, failures, calls) in rows {
            let (mut api, mut seen) = Seen::default();
            (api.version, api.resource, api.subresource) = ("v1".into(), resource.into(), subresource.into());
            (api.verb, seen.failures, seen.calls) = (verb, failures, calls);
            group.push((api, seen));
        }
        failing_parts(&group).into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn healthy_traffic_hides_nothing() {
        let busy = ("get", "pods", "", 40, 1000);
        assert!(named(&[busy, ("get", "pods", "log", 2, 2)]).is_empty());
        assert_eq!(named(&[busy, ("get", "pods", "log", 3, 3)]), ["pods/log in v1"]);
        assert_eq!(named(&[busy, ("patch", "pods", "", 3, 3)]), ["patch pods in v1"]);
        assert_eq!(named(&[busy, ("get", "things", "", 2, 2), ("list", "things", "", 1, 1)]), ["things in v1"]);
        assert_eq!(named(&[("get", "nodes", "", 2, 2), ("get", "pods", "", 2, 2)]), ["v1"]);
    }
}
