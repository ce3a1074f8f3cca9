//! The requests that keep being refused. They are facts and not problems, since a quota or a policy may mean to.

use std::{cmp::Reverse, collections::HashMap};

use generic_server::metrics::RefusedRequests;

use crate::{
    redact::redacted,
    report::{MAX_LISTED, Report},
};

pub(crate) fn check(mut all: Vec<RefusedRequests>, report: &mut Report) {
    all.sort_by_key(|entry| Reverse(entry.count));
    // The first of each user and of each request come first, so that one cause does not fill the list.
    let (mut by_user, mut by_request, mut ranked) = (HashMap::new(), HashMap::new(), Vec::new());
    for entry in &all {
        let of_user = by_user.entry(&entry.user).or_insert(0);
        let of_request = by_request.entry((&entry.verb, &entry.resource, &entry.refused_by)).or_insert(0);
        *of_user += 1;
        *of_request += 1;
        ranked.push(((*of_user).max(*of_request), entry));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    for (_, entry) in ranked.into_iter().take(MAX_LISTED) {
        let mut entry = entry.clone();
        entry.message = redacted(&entry.message);
        report.refused_requests.push(entry);
    }
    report.omitted_refused_requests = all.len().checked_sub(MAX_LISTED).filter(|omitted| *omitted > 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_cause_hides_no_other() {
        let entry = |user: String, resource: String, count| {
            let mut entry = RefusedRequests::default();
            (entry.user, entry.resource, entry.count) = (user, resource, count);
            entry.message = "got Bearer secret".to_owned();
            entry
        };
        let nodes = (0..100).map(|number| entry(format!("node-{number}"), "leases".into(), 500));
        let resources = (0..100).map(|number| entry("operator".into(), format!("kind-{number}"), 400));
        let mut report = Report::default();
        check(nodes.chain(resources).chain([entry("quiet".into(), "pods".into(), 1)]).collect(), &mut report);
        let first: Vec<_> = report.refused_requests.iter().take(3).map(|entry| entry.user.as_str()).collect();
        assert_eq!(first, ["node-0", "operator", "quiet"]);
        assert_eq!((report.refused_requests.len(), report.omitted_refused_requests), (20, Some(181)));
        assert_eq!(report.refused_requests[0].message, "got Bearer ...");
    }
}
