//! Determines the enabled features from the gate settings and the emulated version.

use std::collections::BTreeMap;

use apimachinery::compatibility::{Change, DEFAULT};
use prometheus::{IntGaugeVec, Opts, Registry};

use super::{
    Features,
    dependencies::DEPENDENCIES,
    feature::Feature,
    gates::{self, FeatureGate, GATES, Gate, HELD_BACK, MERGED, Spec, Stage, UNIMPLEMENTED},
    versions::{Minor, Versions},
};

/// An invalid gate setting. Displays upstream's message, except for a removed gate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GateError {
    /// No gate has this name.
    #[error("unrecognized feature gate: {0}")]
    Unknown(String),
    /// The gate does not exist in the emulated version.
    #[error(
        "cannot set feature gate {gate} to {value}, feature is PreAlpha at emulated version {}, min compatibility version {}",
        Minor(.versions.emulated), Minor(.versions.compatible)
    )]
    Newer {
        /// The gate.
        gate: &'static str,
        /// The requested value.
        value: bool,
        /// The versions of the server.
        versions: Versions,
    },
    /// The gate is locked.
    #[error("cannot set feature gate {gate} to {value}, feature is locked to {}", !.value)]
    Locked {
        /// The gate.
        gate: &'static str,
        /// The requested value.
        value: bool,
    },
    /// The gate was removed, and its feature is not as requested. Differs: upstream refuses both values as unknown.
    #[error("cannot set feature gate {gate} to {value}, the gate was removed and its final value is {}", !.value)]
    Removed {
        /// The gate.
        gate: &'static str,
        /// The requested value.
        value: bool,
    },
    /// The gate is enabled, but some of its dependencies are not.
    #[error("{gate} is enabled, but depends on features that are disabled: [{}]", .off.join(" "))]
    Unmet {
        /// The gate.
        gate: &'static str,
        /// The disabled dependencies.
        off: Vec<&'static str>,
    },
}

/// The configured feature gate settings.
#[derive(Clone, Debug, Default)]
pub struct GateState {
    versions: Versions,
    set: BTreeMap<&'static str, bool>,
}

impl GateState {
    /// Sets gates by name.
    ///
    /// # Errors
    /// Reports every gate that cannot be set as requested.
    pub fn new(versions: Versions, wanted: &BTreeMap<String, bool>) -> Result<Self, Vec<GateError>> {
        let mut wrong = Vec::new();
        let mut set = BTreeMap::new();
        for (name, value) in wanted {
            let gate = gates::find(name).filter(|gate| gate.at(versions.binary()).is_some());
            match gate.map(|gate| (gate.name, refusal(gate, *value, versions))) {
                None => wrong.push(GateError::Unknown(name.clone())),
                Some((_, Some(why))) => wrong.push(why),
                Some((name, None)) => {
                    set.insert(name, *value);
                }
            }
        }
        let state = GateState { versions, set };
        // A merged gate's final value depends on the other settings.
        let contradicted =
            state.settings().filter(|(gate, value)| state.is_removed(gate) && state.is_wanted(gate) != *value);
        wrong.extend(contradicted.map(|(gate, value)| GateError::Removed { gate: gate.name, value }));
        if wrong.is_empty() {
            wrong = state.unmet_dependencies();
        }
        if wrong.is_empty() { Ok(state) } else { Err(wrong) }
    }

    /// Returns a version's defaults.
    pub fn unset(versions: Versions) -> Self {
        GateState { versions, set: BTreeMap::new() }
    }

    /// Returns the gates that were enabled by name, and whose features this server lacks.
    pub fn unimplemented(&self) -> Vec<&'static str> {
        self.set.iter().filter(|(name, on)| **on && self.is_unimplemented(name)).map(|(name, _)| *name).collect()
    }

    /// Returns the gates that were set although they are removed. Each has its final value.
    pub fn removed(&self) -> Vec<&'static str> {
        self.settings().filter(|(gate, _)| self.is_removed(gate)).map(|(gate, _)| gate.name).collect()
    }

    /// Returns the gates that were set although they are locked. Each has its final value.
    pub fn locked(&self) -> Vec<&'static str> {
        let locked = self.known().filter(|(gate, spec, _)| spec.locked && self.set.contains_key(gate.name));
        locked.map(|(gate, ..)| gate.name).collect()
    }

    /// Returns the gates that were set by name, with their values.
    fn settings(&self) -> impl Iterator<Item = (&'static Gate, bool)> {
        self.set.iter().filter_map(|(name, value)| Some((gates::find(name)?, *value)))
    }

    /// Returns whether the release has removed a gate that was set.
    fn is_removed(&self, gate: &Gate) -> bool {
        !gate.is_in(self.versions.binary())
    }

    /// Returns whether this server lacks a gate's feature in the emulated version.
    fn is_unimplemented(&self, name: &str) -> bool {
        UNIMPLEMENTED.iter().any(|(gate, since)| *since <= self.versions.emulated && gate.name() == name)
    }

    /// Returns whether a gate is enabled, or a named change applies.
    pub fn enabled(&self, feature: impl Into<Feature>) -> bool {
        match feature.into() {
            Feature::Gate(gate) => self.is_wanted(gate.definition()),
            Feature::Change(change) => change.since() <= self.versions.emulated,
        }
    }

    /// Returns the enabled features, for callers that do not care how they were set.
    pub fn features(&self) -> Features {
        let changes = Change::ALL.iter().copied().filter(|change| self.enabled(*change)).map(Change::name);
        GATES.iter().filter(|gate| self.is_wanted(gate)).map(|gate| gate.name).chain(changes).collect()
    }

    /// Returns all gates in the emulated version, with their maturity and whether they are enabled.
    pub(crate) fn known(&self) -> impl Iterator<Item = (&'static Gate, Spec, bool)> {
        let spec = |gate: &'static Gate| Some((gate, gate.at(self.versions.emulated)?));
        let gates = GATES.iter().filter(|gate| gate.is_in(self.versions.binary()));
        gates.filter_map(spec).map(|(gate, spec)| (gate, spec, self.is_wanted(gate)))
    }

    /// Exports each feature and whether it is enabled as a metric.
    pub fn describe(&self, registry: &Registry) {
        let opts = Opts::new("kubernetes_feature_enabled", "Whether a feature is on (1) or off, and how far it is.");
        let enabled = IntGaugeVec::new(opts, &["name", "stage"]).expect("constant names are valid");
        for (gate, spec, on) in self.known() {
            enabled.with_label_values(&[gate.name, spec.stage.label()]).set(on.into());
        }
        registry.register(Box::new(enabled)).expect("the name is registered once");
    }

    /// Returns whether a feature is enabled explicitly, through its group, or by default.
    fn is_wanted(&self, gate: &Gate) -> bool {
        let spec = gate.at(self.versions.emulated);
        if !gate.is_in(self.versions.binary()) {
            let merged = MERGED.iter().find(|(merged, _)| merged.name() == gate.name);
            return spec.is_some_and(|spec| merged.map_or(spec.default, |(_, into)| self.enabled(*into)));
        }
        if self.is_unimplemented(gate.name) {
            return self.set.get(gate.name) == Some(&true);
        }
        let group = match spec.map(|spec| spec.stage) {
            _ if is_group(gate) => None,
            Some(Stage::Alpha) => self.set.get(FeatureGate::AllAlpha.name()),
            Some(Stage::Beta) => self.set.get(FeatureGate::AllBeta.name()),
            Some(Stage::Stable | Stage::Deprecated) | None => None,
        };
        let set = self.set.get(gate.name).or(group).copied();
        let is_held_back =
            HELD_BACK.iter().any(|(held, until)| held.name() == gate.name && self.versions.compatible < *until);
        set.unwrap_or_else(|| !is_held_back && spec.is_some_and(|spec| spec.default))
    }

    fn unmet_dependencies(&self) -> Vec<GateError> {
        let unmet = DEPENDENCIES.iter().filter(|(gate, _)| self.enabled(*gate)).map(|(gate, needed)| {
            let off: Vec<&'static str> =
                needed.iter().copied().filter(|gate| !self.enabled(*gate)).map(FeatureGate::name).collect();
            (gate.name(), off)
        });
        unmet.filter(|(_, off)| !off.is_empty()).map(|(gate, off)| GateError::Unmet { gate, off }).collect()
    }
}

/// Returns whether a gate controls a group of others.
fn is_group(gate: &Gate) -> bool {
    gate.name == FeatureGate::AllAlpha.name() || gate.name == FeatureGate::AllBeta.name()
}

/// Returns why a gate cannot be set to this value. A removed gate is judged later, together with the other settings.
fn refusal(gate: &Gate, value: bool, versions: Versions) -> Option<GateError> {
    match gate.at(versions.emulated) {
        None => Some(GateError::Newer { gate: gate.name, value, versions }),
        Some(_) if !gate.is_in(versions.binary()) => None,
        Some(spec) if spec.locked && value != spec.default => Some(GateError::Locked { gate: gate.name, value }),
        Some(_) => None,
    }
}

/// Returns one `--help` line per settable gate, in upstream's format.
pub fn help_lines() -> Vec<String> {
    let line = |gate: &Gate| {
        let spec = gate.at(DEFAULT).filter(|_| gate.is_in(DEFAULT))?;
        let may_be_set = is_group(gate) || matches!(spec.stage, Stage::Alpha | Stage::Beta);
        let (name, stage, default) = (gate.name, spec.stage.label(), spec.default);
        may_be_set.then(|| format!("kube:{name}=true|false ({stage} - default={default})"))
    };
    let mut lines: Vec<String> = GATES.iter().filter_map(line).collect();
    lines.sort();
    lines
}

#[cfg(test)]
mod tests;
