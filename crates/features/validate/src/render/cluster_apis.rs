//! Keeps from a chart's `Capabilities` the CRDs that only other clusters receive.
//!
//! Clusters share the output of a chart, so it is rendered again only if it asks for such an API.

use std::collections::HashMap;

use super::{
    Walk,
    capabilities::{Apis, defined_apis},
    cluster::Address,
    unit::{Method, Unit},
};
use crate::input::InputError;

/// The APIs that the rendered units define.
#[derive(Default)]
pub(super) struct ClusterApis {
    /// By the entry, if that is Flux's, and the destination. The entries of Argo CD may yet be merged.
    own: HashMap<(Option<usize>, String), Apis>,
    /// Those that a deployer sends anywhere. The others may be installed by hand, in any cluster.
    deployed: Apis,
}

impl Walk<'_> {
    /// Renders units, each for the cluster at its address.
    pub(super) fn build(&mut self, mut units: Vec<(Address, &mut Unit)>) -> Result<(), InputError> {
        self.builder.build(units.iter().map(|(_, unit)| &**unit))?;
        let key = |address: &Address| {
            (self.entries[address.entry].is_of_flux().then_some(address.entry), address.destination.clone())
        };
        for (address, unit) in units.iter().filter(|(_, unit)| !unit.owner.is_null()) {
            let defined = defined_apis(self.builder.built[&unit.recipe()].iter().map(|(document, _)| &document.value));
            self.apis.deployed.extend(defined.iter().cloned());
            self.apis.own.entry(key(address)).or_default().extend(defined);
        }
        let given = defined_apis(self.request.context.iter());
        for (address, unit) in units.iter_mut().filter(|(_, unit)| !unit.owner.is_null()) {
            if let Some(needs) = self.builder.needs.get(&unit.recipe())
                && let Method::Helm(release) = &mut unit.method
            {
                let own = &self.apis.own[&key(address)];
                release.absent_apis = &needs.apis & &self.apis.deployed;
                release.absent_apis.retain(|api| !own.contains(api) && !given.contains(api));
            }
        }
        self.builder.build(units.iter().map(|(_, unit)| &**unit))
    }
}
