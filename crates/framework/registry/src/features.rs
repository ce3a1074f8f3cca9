//! Feature gates and the emulated Kubernetes version.

mod dependencies;
mod feature;
pub mod gates;
mod state;
mod versions;

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use apimachinery::compatibility::{DEFAULT, OLDEST_EXACT};
pub use feature::Feature;
pub use gates::FeatureGate;
pub use state::{GateError, GateState, help_lines};
pub use versions::{Minor, OLDEST, Versions};

/// The set of enabled features. The default holds those enabled by default.
#[derive(Clone, Debug)]
pub struct Features(Arc<Vec<(u64, &'static str)>>); // sorted by a hash, which spares comparisons of text

impl PartialEq for Features {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

static BY_DEFAULT: LazyLock<Features> = LazyLock::new(|| GateState::default().features());

impl Features {
    /// Returns the features that a minor version enables by default.
    pub fn of_release(minor: u32) -> Self {
        if minor == DEFAULT { Features::default() } else { GateState::unset(Versions::emulating(minor)).features() }
    }

    /// Returns the oldest release whose server has all these features.
    pub fn release(&self) -> u32 {
        let gates = gates::GATES.iter().map(|gate| (gate.name, gate.phases[0].0));
        let later = gates
            .chain(apimachinery::compatibility::CHANGES.iter().copied())
            .filter(|(_, since)| *since > OLDEST_EXACT);
        later.filter(|(name, _)| self.contains(name)).map(|(_, since)| since).max().unwrap_or(OLDEST_EXACT)
    }

    /// Returns whether a gate is enabled, or a named change applies.
    pub fn enabled(&self, feature: impl Into<Feature>) -> bool {
        self.contains(feature.into().name())
    }

    /// Returns whether a resource or subresource with this `gate` field is served. It may name a program's own gate.
    pub fn allows(&self, gate: Option<&str>) -> bool {
        gate.is_none_or(|gate| self.contains(gate))
    }

    fn contains(&self, gate: &str) -> bool {
        let hash = hash(gate);
        let from_first = &self.0[self.0.partition_point(|own| own.0 < hash)..];
        from_first.iter().take_while(|own| own.0 == hash).any(|own| own.1 == gate)
    }
}

fn hash(gate: &str) -> u64 {
    gate.as_bytes().last_chunk().map_or(0, |end| u64::from_le_bytes(*end)) ^ gate.len() as u64
}

impl Default for Features {
    fn default() -> Self {
        BY_DEFAULT.clone()
    }
}

impl FromIterator<&'static str> for Features {
    fn from_iter<I: IntoIterator<Item = &'static str>>(gates: I) -> Self {
        let sorted: BTreeSet<_> = gates.into_iter().map(|gate| (hash(gate), gate)).collect();
        Features(Arc::new(sorted.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::compatibility::Change;

    use super::*;

    #[test]
    fn constants_agree_with_names() {
        let gates = FeatureGate::ALL.iter().map(|gate| (Feature::Gate(*gate), format!("{gate:?}")));
        let changes = Change::ALL.iter().map(|change| (Feature::Change(*change), format!("{change:?}")));
        let states = [OLDEST, OLDEST_EXACT, apimachinery::compatibility::NEWEST]
            .map(|minor| GateState::unset(Versions::emulating(minor)));
        let sets = states.each_ref().map(GateState::features);
        for (feature, name) in gates.chain(changes) {
            assert_eq!(Feature::named(&name), Some(feature));
            for (state, features) in states.iter().zip(&sets) {
                assert_eq!(state.enabled(feature), features.enabled(feature), "{name}");
            }
        }
    }

    #[test]
    fn by_default_features_are_as_the_table_says() {
        let features = Features::default();
        assert!(
            features.enabled(FeatureGate::PodLevelResources)
                && !features.enabled(FeatureGate::GenericWorkload)
                && !features.allows(Some("Unknown"))
        );
    }

    #[test]
    fn gates_of_members_are_gates() {
        for gate in apimachinery::schema::builtin::gates() {
            assert!(gates::find(gate).is_some(), "{gate}");
        }
    }
}
