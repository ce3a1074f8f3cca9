//! What behavior can depend on: a gate, or a change that a release made without one.

use apimachinery::compatibility::Change;

use super::gates::FeatureGate;

/// A feature gate or a named change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A gate, which users can set.
    Gate(FeatureGate),
    /// A change, which follows the emulated version.
    Change(Change),
}

impl Feature {
    /// Looks up a name from a data file.
    pub fn named(name: &str) -> Option<Self> {
        FeatureGate::named(name).map(Feature::Gate).or_else(|| Change::named(name).map(Feature::Change))
    }

    /// Returns the feature's name.
    pub fn name(self) -> &'static str {
        match self {
            Feature::Gate(gate) => gate.name(),
            Feature::Change(change) => change.name(),
        }
    }
}

impl From<FeatureGate> for Feature {
    fn from(gate: FeatureGate) -> Self {
        Feature::Gate(gate)
    }
}

impl From<Change> for Feature {
    fn from(change: Change) -> Self {
        Feature::Change(change)
    }
}
