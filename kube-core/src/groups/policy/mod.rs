//! The policy group: PodDisruptionBudgets.

mod validation;

use apimachinery::meta::names;
use registry::resource::{KindTraits, Resource};

use crate::{
    printer, retired,
    row::{GroupVersion, Row},
    strategy::Rules,
};

const V1: GroupVersion = GroupVersion("policy", "v1");

const RULES: Rules =
    Rules { traits: KindTraits { judges_metadata_last: true, ..Rules::WORKLOAD.traits }, ..Rules::WORKLOAD }
        .conditional()
        .names(names::name_is_path_segment)
        .any_finalizers()
        .defaults(retired::budgets::drop_marker)
        .validate(|_, budget, errors| validation::budget(budget, None, errors))
        .validate_update(|_, new, old, errors| validation::budget(new, Some(old), errors))
        .validate_status(validation::status);

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [V1.namespaced("poddisruptionbudgets", "PodDisruptionBudget", "EVWiDmWqyJw=")
        .table(printer::DISRUPTION_BUDGETS)
        .strategy(RULES)
        .short(&["pdb"])
        .status()]
    .into_iter()
    .map(Row::build)
    .collect()
}
