//! API versions and features that are switched on or off.

use std::{cell::LazyCell, collections::BTreeMap};

use apimachinery::{config::nearest, go_text::quote, meta::GroupVersionResource};
use flags::Parsed;
use registry::{
    features::{GateState, Minor, Versions},
    resource::{Emulation, Enablement, Resource},
};

use super::Findings;

/// Resolves `--feature-gates` for the emulated version.
pub(super) fn gates(flags: &Parsed, versions: Versions, findings: &mut Findings) -> GateState {
    // The parser has checked that the values are booleans.
    let is_true = |value: String| matches!(value.as_bytes()[0], b'1' | b't' | b'T');
    let wanted: BTreeMap<String, bool> =
        flags.map("feature-gates").into_iter().map(|(name, value)| (name, is_true(value))).collect();
    let state = GateState::new(versions, &wanted).unwrap_or_else(|why| {
        why.iter().for_each(|why| findings.error(why.to_string()));
        GateState::unset(versions)
    });
    for gate in state.unimplemented() {
        findings.error(format!("cannot set feature gate {gate} to true, this server does not implement the feature"));
    }

    let version = Minor(versions.emulated);
    for gate in state.removed() {
        findings.warn(format!("--feature-gates: {gate} no longer exists in {version}, so the setting can be removed"));
    }
    for gate in state.locked() {
        findings.warn(format!("--feature-gates: {gate} is locked in {version}, so the setting can be removed"));
    }
    state
}

/// Resolves `--runtime-config`: which of the emulated version's API versions are served.
pub(super) fn apis(flags: &Parsed, versions: Versions, features: &GateState, findings: &mut Findings) -> Enablement {
    let emulation = Emulation {
        minor: versions.emulated,
        forward: flags.bool("emulation-forward-compatible"),
        named_forward: flags.bool("runtime-config-emulation-forward-compatible"),
    };
    let apis = Enablement::parse(versions.binary(), &flags.map("runtime-config"));
    // Going through the rows is expensive, and only emulation needs them.
    let apis = apis.map_err(|error| error.to_string());
    let apis = match versions.emulates() {
        true => apis
            .and_then(|apis| apis.emulating(emulation, &rows(versions, features)).map_err(|error| error.to_string())),
        false => apis,
    };
    let apis = apis.unwrap_or_else(|error| {
        findings.error(error);
        Enablement::default()
    });
    refuse_misspelled(&apis, versions, findings);
    apis
}

/// Refuses a key that was meant to turn off a resource, which is still served. Differs: upstream ignores the key.
fn refuse_misspelled(apis: &Enablement, versions: Versions, findings: &mut Findings) {
    let rows = LazyCell::new(|| kube_core::resources_of(versions.binary()));
    for given in apis.disabled_resources() {
        let GroupVersionResource { group, version, resource } = given;
        // Old command lines turn off resources of removed versions, such as `extensions/v1beta1/deployments`.
        let is_of_version = |row: &&Resource| row.group == *group && row.version == *version;
        let is_known = rows.iter().any(|row| row.group == *group && row.plural == *resource);
        if is_known || !rows.iter().any(|row| is_of_version(&row)) {
            continue;
        }

        let siblings = || rows.iter().filter(is_of_version);
        let similar = nearest(resource, siblings().map(|row| row.plural.as_str()));
        let sibling = siblings()
            .find(|row| row.singular == *resource || row.short_names.contains(resource))
            .or_else(|| siblings().find(|row| Some(row.plural.as_str()) == similar));
        let meant = sibling.or_else(|| rows.iter().find(|row| row.plural == *resource && apis.serves(row)));
        if let Some(meant) = meant.filter(|row| apis.serves(row)) {
            let key = |group: &str, version: &str, resource: &str| {
                quote(&format!("{}/{version}/{resource}", if group.is_empty() { "api" } else { group }))
            };
            findings.error(format!(
                "--runtime-config: there is no resource {}, so nothing is turned off; did you mean {}?",
                key(group, version, resource),
                key(&meant.group, &meant.version, &meant.plural)
            ));
        }
    }
}

/// Returns the rows of built-in resources whose features are enabled.
fn rows(versions: Versions, features: &GateState) -> Vec<Resource> {
    let features = features.features();
    let is_on = |row: &Resource| features.allows(row.availability.gate);
    kube_core::resources_of(versions.binary()).into_iter().filter(is_on).collect()
}
