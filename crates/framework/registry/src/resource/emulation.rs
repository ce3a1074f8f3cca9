//! Limits the served APIs to those of the emulated Kubernetes version.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::meta::{GroupVersionResource, GvrRef};

use super::{Enablement, REGISTERED, Resource, compare_versions};

/// The emulated version and its forward compatibility options.
#[derive(Clone, Copy, Debug)]
pub struct Emulation {
    /// The minor version of Kubernetes 1.
    pub minor: u32,
    /// `--emulation-forward-compatible`: also serves newer beta or stable versions of resources served in an older one.
    pub forward: bool,
    /// `--runtime-config-emulation-forward-compatible`: serves APIs enabled by name, however new.
    pub named_forward: bool,
}

/// Whether each evaluated row is served while emulating an older version.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Emulated(BTreeMap<GroupVersionResource, bool>);

impl Emulated {
    /// Returns whether the row is served, or none if it was not evaluated.
    pub(super) fn serves(&self, row: &Resource) -> Option<bool> {
        self.0.get(&row.gvr().to_owned()).copied()
    }
}

/// The error for an explicitly enabled API that is newer than the emulated version. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EmulationError {
    /// A version with no available resources.
    #[error(
        "cannot enable version {group}/{version} in runtime-config because all the resources have been introduced after the \
         current version 1.{emulated}. Consider setting --runtime-config-emulation-forward-compatible=true"
    )]
    Version {
        /// Its group.
        group: String,
        /// The version.
        version: String,
        /// The emulated minor version.
        emulated: u32,
    },
    /// A resource.
    #[error(
        "cannot enable resource {}/{}, Resource={} in runtime-config because it is introduced at 1.{introduced} after the \
         current version 1.{emulated}. Consider setting --runtime-config-emulation-forward-compatible=true",
        .resource.group, .resource.version, .resource.resource
    )]
    Resource {
        /// The resource.
        resource: GroupVersionResource,
        /// The minor version that introduced it.
        introduced: u32,
        /// The emulated minor version.
        emulated: u32,
    },
}

impl Enablement {
    /// Determines which of these rows are served when emulating an older version.
    ///
    /// # Errors
    /// An explicitly enabled API does not exist yet in the emulated version.
    pub fn emulating(mut self, emulation: Emulation, rows: &[Resource]) -> Result<Self, EmulationError> {
        let mut rows: Vec<&Resource> = rows.iter().collect();
        // The result for a resource's older versions affects the newer ones.
        rows.sort_by(|a, b| compare_versions(&b.version, &a.version));
        let (mut served, mut lasting) = (BTreeMap::new(), BTreeSet::new());
        for row in &rows {
            let resource = (row.group.clone(), row.plural.clone());
            let is_served =
                self.allows_emulating(emulation, row) && self.is_there(emulation, row, lasting.contains(&resource))?;
            served.insert(row.gvr().to_owned(), is_served);
            if is_served && !is_alpha(&row.version) {
                lasting.insert(resource);
            }
        }
        for named in self.named_versions() {
            let mut of_version = served.iter().filter(|(resource, _)| resource.group_version() == *named).peekable();
            if of_version.peek().is_some() && !of_version.any(|(_, is_served)| *is_served) {
                return Err(EmulationError::Version {
                    group: named.group.to_string(),
                    version: named.version.to_string(),
                    emulated: emulation.minor,
                });
            }
        }
        self.emulated = Some(Emulated(served));
        Ok(self)
    }

    /// Returns whether a row is enabled, by its own settings or because an older version is.
    fn allows_emulating(&self, emulation: Emulation, row: &Resource) -> bool {
        let GvrRef { group, version, resource } = row.gvr();
        let said = self.resource(row.gvr()).or_else(|| self.version(group, version));
        said.unwrap_or_else(|| {
            let older = || {
                let versions = REGISTERED.iter().find(|(known, _)| *known == group).map_or(&[][..], |(_, all)| *all);
                versions.iter().copied().filter(|v| compare_versions(v, version).is_gt() && !is_alpha(v))
            };
            let is_on =
                |v: &str| self.resource(GvrRef::new(group, v, resource)) == Some(true) || self.allows_version(group, v);
            self.allows_version(group, version) || (emulation.forward && older().any(is_on))
        })
    }

    /// Returns whether a row is available even though it may be newer. `lasting` means an older, non-alpha version of
    /// the resource is served.
    fn is_there(&self, emulation: Emulation, row: &Resource, lasting: bool) -> Result<bool, EmulationError> {
        let (introduced, minor) = (row.availability.introduced, emulation.minor);
        if row.availability.is_gone(minor) {
            return Ok(false);
        }
        let by_name = self.resource(row.gvr()) == Some(true);
        if introduced <= minor || (emulation.forward && lasting) {
            return Ok(true);
        }
        if emulation.named_forward && (by_name || self.version(&row.group, &row.version) == Some(true)) {
            return Ok(true);
        }
        if by_name {
            let resource = GroupVersionResource {
                group: row.group.clone(),
                version: row.version.clone(),
                resource: row.plural.clone(),
            };
            return Err(EmulationError::Resource { resource, introduced, emulated: minor });
        }
        Ok(false)
    }
}

fn is_alpha(version: &str) -> bool {
    version.contains("alpha")
}
