//! Feature gates and the emulated Kubernetes version.

mod dependencies;
pub mod gates;
mod state;
mod versions;

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

pub use state::{GateError, GateState, help_lines};
pub use versions::{BINARY, DEFAULT, Minor, NEWEST, OLDEST, Versions};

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
        let later =
            gates.chain(apimachinery::compatibility::CHANGES.iter().copied()).filter(|(_, since)| *since > BINARY);
        later.filter(|(name, _)| self.is_on(name)).map(|(_, since)| since).max().unwrap_or(BINARY)
    }

    /// Returns whether a feature is enabled. Unknown features are disabled.
    pub fn is_on(&self, gate: &str) -> bool {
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
    use super::*;

    #[test]
    fn by_default_features_are_as_the_table_says() {
        let features = Features::default();
        assert!(
            features.is_on("PodLevelResources") && !features.is_on("GenericWorkload") && !features.is_on("Unknown")
        );
    }

    #[test]
    fn gates_of_members_are_gates() {
        for gate in apimachinery::schema::builtin::gates() {
            assert!(gates::find(gate).is_some(), "{gate}");
        }
    }
}
