//! The scheduling.k8s.io group: pod priorities and group scheduling.

mod groups;
mod validation;
mod workloads;

use registry::{
    features::FeatureGate,
    resource::{KindTraits, Resource},
};

use crate::{
    printer,
    row::{GroupVersion, Row},
    strategy::Rules,
};

const V1: GroupVersion = GroupVersion("scheduling.k8s.io", "v1");
const V1BETA1: GroupVersion = GroupVersion("scheduling.k8s.io", "v1beta1");
const V1ALPHA3: GroupVersion = GroupVersion("scheduling.k8s.io", "v1alpha3");
const V1ALPHA2: GroupVersion = GroupVersion("scheduling.k8s.io", "v1alpha2");

/// Rules for priority classes. They have a generation, but no mutable field increments it.
const RULES: Rules = Rules { traits: KindTraits { refuse_delete, ..CLASSES.traits }, ..CLASSES };

const CLASSES: Rules = Rules::PLAIN
    .counts(&[])
    .defaults(|class| crate::defaults::pointer(class, "preemptionPolicy", "PreemptLowerPriority"))
    .validate(validation::class)
    .validate_update(validation::class_update);

fn refuse_delete(name: &str) -> Option<&'static str> {
    let of_the_system = matches!(name, "system-cluster-critical" | "system-node-critical");
    of_the_system.then_some("this is a system priority class and cannot be deleted")
}

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [
        V1.cluster("priorityclasses", "PriorityClass", "1QwjyaZjj3Y=")
            .table(printer::PRIORITY_CLASSES)
            .strategy(RULES)
            .short(&["pc"]),
        composite_groups(V1BETA1).renamed_from(V1ALPHA3).since(38),
        pod_groups(V1BETA1),
        workloads(V1BETA1),
        composite_groups(V1ALPHA3).since(37),
        pod_groups(V1ALPHA3).renamed_from(V1BETA1),
        workloads(V1ALPHA3).renamed_from(V1BETA1),
        V1ALPHA2
            .namespaced("podgroups", "PodGroup", "YYgX3v5V204=")
            .table(groups::V1ALPHA2_TABLE)
            .strategy(groups::V1ALPHA2_GROUPS)
            .status()
            .gated(FeatureGate::GenericWorkload)
            .until(37),
        V1ALPHA2
            .namespaced("workloads", "Workload", "vSX7gJe5Mx8=")
            .table(workloads::TABLE)
            .gated(FeatureGate::GenericWorkload)
            .until(37),
    ]
    .into_iter()
    .map(Row::build)
    .collect()
}

fn composite_groups(version: GroupVersion) -> Row {
    version
        .namespaced("compositepodgroups", "CompositePodGroup", "L+dT284DGFE=")
        .table(groups::COMPOSITE_TABLE)
        .strategy(groups::COMPOSITE_GROUPS)
        .status()
        .gated(FeatureGate::CompositePodGroup)
}

fn pod_groups(version: GroupVersion) -> Row {
    version
        .namespaced("podgroups", "PodGroup", "QjOl2H5qPs0=")
        .table(groups::TABLE)
        .strategy(groups::GROUPS)
        .status()
        .gated(FeatureGate::GenericWorkload)
        .since(37)
}

fn workloads(version: GroupVersion) -> Row {
    version
        .namespaced("workloads", "Workload", "Fgcxusx6IUo=")
        .table(workloads::TABLE)
        .strategy(workloads::RULES)
        .gated(FeatureGate::GenericWorkload)
        .since(37)
}
