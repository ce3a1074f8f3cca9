//! Groups what was counted for each object by the kind of finding and the resource.

use std::{cmp::Reverse, collections::BTreeMap};

use crate::{
    names::resource_of,
    report::{ActivityFinding, Count, FindingKind},
    tally::highest,
};

/// Takes objects with their details, and returns one finding for each resource, from the highest count.
pub(crate) fn grouped(kind: FindingKind, objects: Vec<(Count, Vec<Count>)>) -> Vec<ActivityFinding> {
    let mut resources: BTreeMap<&str, (Vec<Count>, BTreeMap<&str, u64>)> = BTreeMap::new();
    for (object, details) in &objects {
        let (members, sums) = resources.entry(resource_of(&object.name)).or_default();
        members.push(object.clone());
        for detail in details {
            *sums.entry(&detail.name).or_default() += detail.count;
        }
    }
    let findings = resources.into_iter().map(|(resource, (members, sums))| ActivityFinding {
        kind,
        resource: resource.to_owned(),
        objects: members.len(),
        count: members.iter().map(|member| member.count).sum(),
        examples: highest(members),
        details: highest(sums.into_iter().map(|(name, count)| Count::new(name, count)).collect()),
    });
    let mut findings: Vec<_> = findings.collect();
    findings.sort_by_key(|finding| Reverse(finding.count));
    findings
}
