//! The discovery.k8s.io group: EndpointSlices.

mod rules;
mod validation;

use registry::resource::Resource;

use crate::{
    printer,
    row::{GroupVersion, Row},
};

const V1: GroupVersion = GroupVersion("discovery.k8s.io", "v1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [V1.namespaced("endpointslices", "EndpointSlice", "qgS0xkrxYAI=")
        .table(printer::ENDPOINT_SLICES)
        .strategy(rules::RULES)]
    .into_iter()
    .map(Row::build)
    .collect()
}
