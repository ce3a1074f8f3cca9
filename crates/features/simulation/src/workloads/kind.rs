//! The kinds of workloads, and the kinds of objects that they own.

use apimachinery::{
    Value,
    meta::{GrRef, LabelSelector},
};

/// A kind of workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Deployment,
    ReplicaSet,
    ReplicationController,
    StatefulSet,
    DaemonSet,
    Job,
    CronJob,
}

/// The names that belong to a [`Kind`].
pub(super) struct Names {
    pub(super) api_version: &'static str,
    pub(super) kind: &'static str,
    pub(super) resource: GrRef<'static>,
    /// The service account of its controller.
    pub(super) account: &'static str,
    /// The source of its events.
    pub(super) component: &'static str,
}

impl Kind {
    /// All kinds, in the order of their discriminants.
    pub(super) const ALL: [Kind; 7] = {
        use Kind::*;
        [Deployment, ReplicaSet, ReplicationController, StatefulSet, DaemonSet, Job, CronJob]
    };

    pub(super) fn names(self) -> Names {
        let (api_version, kind, plural, account) = match self {
            Kind::Deployment => ("apps/v1", "Deployment", "deployments", "deployment-controller"),
            Kind::ReplicaSet => ("apps/v1", "ReplicaSet", "replicasets", "replicaset-controller"),
            Kind::ReplicationController => {
                ("v1", "ReplicationController", "replicationcontrollers", "replication-controller")
            }
            Kind::StatefulSet => ("apps/v1", "StatefulSet", "statefulsets", "statefulset-controller"),
            Kind::DaemonSet => ("apps/v1", "DaemonSet", "daemonsets", "daemon-set-controller"),
            Kind::Job => ("batch/v1", "Job", "jobs", "job-controller"),
            Kind::CronJob => ("batch/v1", "CronJob", "cronjobs", "cronjob-controller"),
        };
        let resource = GrRef::new(api_version.strip_suffix("/v1").unwrap_or_default(), plural);
        let component = if self == Kind::DaemonSet { "daemonset-controller" } else { account };
        Names { api_version, kind, resource, account, component }
    }

    /// Reads the `spec.selector` of a workload of this kind.
    pub(super) fn selector(self, selector: &Value) -> LabelSelector {
        let selector = match (self, selector.as_object()) {
            (Kind::CronJob, _) => return LabelSelector::everything(),
            (Kind::ReplicationController, Some(labels)) => Some(LabelSelector::from_labels(labels)),
            _ => LabelSelector::from_value(selector).ok(),
        };
        selector.unwrap_or_else(LabelSelector::nothing)
    }
}

/// A kind of object that workloads own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Owned {
    Pods,
    ReplicaSets,
    Revisions,
    Jobs,
}

impl Owned {
    /// All kinds, in the order of their discriminants.
    pub(super) const ALL: [Owned; 4] = [Owned::Pods, Owned::ReplicaSets, Owned::Revisions, Owned::Jobs];

    pub(super) fn resource(self) -> GrRef<'static> {
        match self {
            Owned::Pods => GrRef::new("", "pods"),
            Owned::ReplicaSets => GrRef::new("apps", "replicasets"),
            Owned::Revisions => GrRef::new("apps", "controllerrevisions"),
            Owned::Jobs => GrRef::new("batch", "jobs"),
        }
    }

    /// Returns the kinds that control such objects.
    pub(super) fn owners(self) -> &'static [Kind] {
        use Kind::*;
        match self {
            Owned::Pods => &[ReplicaSet, ReplicationController, StatefulSet, DaemonSet, Job],
            Owned::ReplicaSets => &[Deployment],
            Owned::Revisions => &[StatefulSet, DaemonSet],
            Owned::Jobs => &[CronJob],
        }
    }

    /// Returns whether workloads adopt such objects. A CronJob has no selector to find them by.
    pub(super) fn is_adoptable(self) -> bool {
        self != Owned::Jobs
    }
}
