//! The node.k8s.io group: RuntimeClasses.

mod validation;

use registry::resource::Resource;

use crate::{
    printer,
    row::{GroupVersion, Row},
    strategy::Rules,
};

const V1: GroupVersion = GroupVersion("node.k8s.io", "v1");

const RULES: Rules = Rules::PLAIN
    .create_on_update()
    .conditional()
    .any_finalizers()
    .validate(validation::class)
    .revalidate(|cx, new, _, errors| validation::class(cx, new, errors))
    .validate_update(validation::class_update)
    .warn(|_, class, _| validation::warnings(class));

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [V1.cluster("runtimeclasses", "RuntimeClass", "WQTu1GL3T2Q=").table(printer::RUNTIME_CLASSES).strategy(RULES)]
        .into_iter()
        .map(Row::build)
        .collect()
}
