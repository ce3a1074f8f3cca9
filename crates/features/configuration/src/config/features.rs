//! API versions and features that are switched on or off.

use std::collections::BTreeMap;

use flags::Parsed;
use registry::{
    features::{GateState, Versions},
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
        GateState::default()
    });
    for gate in state.unimplemented() {
        findings.error(format!("cannot set feature gate {gate} to true, this server does not implement the feature"));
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
    apis.unwrap_or_else(|error| {
        findings.error(error);
        Enablement::default()
    })
}

/// Returns the rows of built-in resources whose features are enabled.
fn rows(versions: Versions, features: &GateState) -> Vec<Resource> {
    let features = features.features();
    let is_on = |row: &Resource| features.allows(row.availability.gate);
    kube_core::resources_of(versions.binary()).into_iter().filter(is_on).collect()
}
