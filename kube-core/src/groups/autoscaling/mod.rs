//! The autoscaling group: v2, the storage version, and v1, which uses annotations for the fields it lacks.

mod annotations;
mod conversion;
mod defaults;
mod metrics;
mod printer;
mod validation;

use registry::resource::Resource;

use crate::row::{GroupVersion, Row};

const V1: GroupVersion = GroupVersion("autoscaling", "v1");
const V2: GroupVersion = GroupVersion("autoscaling", "v2");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [autoscalers(V2), autoscalers(V1).stored_as(V2, conversion::V1).table(printer::TABLE_V1)]
        .into_iter()
        .map(Row::build)
        .collect()
}

fn autoscalers(version: GroupVersion) -> Row {
    version
        .namespaced("horizontalpodautoscalers", "HorizontalPodAutoscaler", "qwQve8ut294=")
        .short(&["hpa"])
        .category("all")
        .strategy(defaults::RULES)
        .table(printer::TABLE)
        .status()
}
