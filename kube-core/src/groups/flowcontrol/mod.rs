//! The flowcontrol.apiserver.k8s.io group: API Priority and Fairness configuration.

mod bootstrap;
mod consumer;
mod levels;
mod mandatory;
mod printers;
mod producer;
mod rules;
mod validation;

use std::sync::Arc;

use generic_server::{flow_control::FlowControl, tasks::Task};
use registry::{Registry, resource::Resource};

use crate::row::{GroupVersion, Row};

const V1: GroupVersion = GroupVersion("flowcontrol.apiserver.k8s.io", "v1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [
        V1.cluster("flowschemas", "FlowSchema", "GJVAJZSZBIw=")
            .table(printers::FLOW_SCHEMAS)
            .strategy(rules::FLOW_SCHEMAS)
            .status(),
        V1.cluster("prioritylevelconfigurations", "PriorityLevelConfiguration", "Kir5PVfvNeI=")
            .table(printers::PRIORITY_LEVELS)
            .strategy(rules::PRIORITY_LEVELS)
            .status(),
    ]
    .into_iter()
    .map(Row::build)
    .collect()
}

/// Builds the tasks that maintain the bootstrap objects and feed all objects to the pipeline.
pub(crate) fn tasks(schemas: &Arc<Registry>, levels: &Arc<Registry>, control: Option<&Arc<FlowControl>>) -> Vec<Task> {
    let consumer = control.map(|control| consumer::task(schemas.clone(), levels.clone(), control.clone()));
    let producer = producer::task(schemas.clone(), levels.clone());
    std::iter::once(producer).chain(consumer).collect()
}
