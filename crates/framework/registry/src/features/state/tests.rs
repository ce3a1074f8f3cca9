//! Tests setting feature gates.

use apimachinery::compatibility::OLDEST_EXACT;

use super::*;
use crate::features::OLDEST;

/// Upstream's gates: name, stage, default, and whether the help lists it.
const FACTS: &str = include_str!("../facts.tsv");

fn state(minor: u32, set: &[(&str, bool)]) -> Result<GateState, Vec<String>> {
    let wanted = set.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect();
    let state = GateState::new(Versions::emulating(minor), &wanted);
    state.map_err(|wrong| wrong.iter().map(ToString::to_string).collect())
}

fn named(name: &str) -> Feature {
    Feature::named(name).expect("is a feature")
}

/// Returns the gates of the release that was recorded.
fn rows() -> impl Iterator<Item = &'static Gate> {
    GATES.iter().filter(|gate| gate.is_in(OLDEST_EXACT))
}

#[test]
fn the_table_is_sorted_and_holds_each_gate_once() {
    let names: Vec<String> = GATES.iter().map(|gate| gate.name.to_ascii_lowercase()).collect();
    assert!(names.is_sorted_by(|a, b| a < b));
}

#[test]
fn the_table_says_what_the_real_server_says() {
    let facts = FACTS.lines().filter(|line| !line.starts_with('#'));
    let facts: BTreeMap<&str, Vec<&str>> =
        facts.map(|line| line.split('\t').collect::<Vec<_>>()).map(|cells| (cells[0], cells)).collect();
    assert_eq!(rows().count(), facts.len());
    let help = help_lines();
    for gate in rows() {
        let spec = gate.at(OLDEST_EXACT).expect("every gate is one of this version");
        let stage = if spec.stage == Stage::Stable { "GA" } else { spec.stage.label() };
        let shown = help.iter().any(|line| line.starts_with(&format!("kube:{}=", gate.name)));
        let ours = [gate.name, stage, &spec.default.to_string(), if shown { "yes" } else { "no" }].map(str::to_owned);
        assert_eq!(facts[gate.name], ours);
    }
}

#[test]
fn versions_have_the_gates_that_the_real_server_has_when_it_emulates_them() {
    let facts: Vec<Vec<&str>> = include_str!("../emulated.tsv")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split('\t').collect())
        .collect();
    for minor in OLDEST..=OLDEST_EXACT {
        let of_version = facts.iter().filter(|cells| cells[0] == minor.to_string());
        let expected: BTreeMap<&str, (&str, bool, bool)> =
            of_version.map(|cells| (cells[1], (cells[2], cells[3] == "1", cells.get(4) == Some(&"locked")))).collect();
        let found = rows().filter_map(|gate| Some((gate.name, gate.at(minor)?)));
        let found: BTreeMap<&str, (&str, bool, bool)> =
            found.map(|(name, spec)| (name, (spec.stage.label(), spec.default, spec.locked))).collect();
        assert_eq!(found, expected, "1.{minor}");
        // Each gate has that version's default, regardless of its current one.
        let state = state(minor, &[]).expect("nothing is set");
        assert!(expected.iter().all(|(name, (_, on, _))| state.enabled(named(name)) == *on), "1.{minor}");
    }
}

#[test]
fn a_gates_life_goes_on_and_what_is_locked_stays_so() {
    for gate in GATES {
        assert!(!gate.phases.is_empty() && gate.phases.is_sorted_by(|a, b| a.0 < b.0), "{}", gate.name);
        let specs: Vec<Spec> = gate.phases.iter().filter_map(|(since, ..)| gate.at(*since)).collect();
        assert!(specs.is_sorted_by(|a, b| a != b && (b.locked || !a.locked)), "{}: {specs:?}", gate.name);
    }
}

#[test]
fn every_gate_may_be_set_in_every_version_as_its_row_says() {
    for (minor, gate, value) in (OLDEST..=OLDEST_EXACT)
        .flat_map(|minor| rows().flat_map(move |gate| [false, true].map(|value| (minor, gate, value))))
    {
        let expect = match gate.at(minor) {
            None => Some("feature is PreAlpha"),
            Some(spec) if value == spec.default => None,
            Some(spec) if spec.locked => Some("feature is locked to"),
            Some(_) => None,
        };
        match (state(minor, &[(gate.name, value)]), expect) {
            (Ok(state), None) => assert_eq!(state.enabled(named(gate.name)), value, "{} 1.{minor}", gate.name),
            (Err(refusals), Some(expect)) => assert!(refusals.iter().all(|why| why.contains(expect)), "{refusals:?}"),
            (Err(refusals), None) => {
                let unmet = |why: &String| why.contains("depends on features that are disabled");
                assert!(refusals.iter().all(unmet), "{} 1.{minor}: {refusals:?}", gate.name);
            }
            (Ok(_), Some(expect)) => panic!("{}={value} in 1.{minor}: {expect}", gate.name),
        }
    }
}

#[test]
fn what_cannot_be_set_so_is_refused_in_upstreams_words() {
    let check = |minor: u32, set: &[(&str, bool)], expect: &[&str]| {
        assert_eq!(state(minor, set).map(|_| ()).err().unwrap_or_default(), expect, "{set:?}");
    };
    check(36, &[("SidecarContainers", true), ("APIResponseCompression", false), ("SchedulerAsyncAPICalls", true)], &[]);
    check(
        36,
        &[("SidecarContainers", false), ("ImageVolume", false)],
        &[
            "cannot set feature gate ImageVolume to false, feature is locked to true",
            "cannot set feature gate SidecarContainers to false, feature is locked to true",
        ],
    );
    check(34, &[("ImageVolume", false)], &[]);
    check(36, &[("NoSuchFeature", false)], &["unrecognized feature gate: NoSuchFeature"]);
    check(
        34,
        &[("NodeDeclaredFeatures", true)],
        &["cannot set feature gate NodeDeclaredFeatures to true, feature is PreAlpha at emulated version 1.34, min \
           compatibility version 1.33"],
    );
    check(
        36,
        &[("ClusterTrustBundleProjection", true), ("TopologyAwareWorkloadScheduling", true)],
        &[
            "ClusterTrustBundleProjection is enabled, but depends on features that are disabled: [ClusterTrustBundle]",
            "TopologyAwareWorkloadScheduling is enabled, but depends on features that are disabled: [GenericWorkload]",
        ],
    );
    check(
        36,
        &[("NodeDeclaredFeatures", false)],
        &[
            "ExtendWebSocketsToKubelet is enabled, but depends on features that are disabled: [NodeDeclaredFeatures]",
            "InPlacePodLevelResourcesVerticalScaling is enabled, but depends on features that are disabled: \
             [NodeDeclaredFeatures]",
            "InPlacePodVerticalScalingInitContainers is enabled, but depends on features that are disabled: \
             [NodeDeclaredFeatures]",
            "RestartAllContainersOnContainerExits is enabled, but depends on features that are disabled: \
             [NodeDeclaredFeatures]",
        ],
    );
}

#[test]
fn all_alpha_and_all_beta_speak_of_those_that_nobody_has_set() {
    let check = |minor: u32, set: &[(&str, bool)], name: &str, expect: bool| {
        assert_eq!(state(minor, set).expect("may be set").enabled(named(name)), expect, "{set:?} {name}");
    };
    let unsafe_deletion = "AllowUnsafeMalformedObjectDeletion";
    check(36, &[], unsafe_deletion, false);
    check(36, &[("AllAlpha", true)], unsafe_deletion, true);
    check(36, &[("AllBeta", true)], unsafe_deletion, false);
    check(36, &[("AllAlpha", true), (unsafe_deletion, false)], unsafe_deletion, false);
    check(36, &[("AllBeta", false)], "APIResponseCompression", false);
    check(36, &[("AllBeta", false), ("APIResponseCompression", true)], "APIResponseCompression", true);
    // A gate that is beta now was alpha then.
    check(34, &[("AllAlpha", true)], "DRAConsumableCapacity", true);
    check(36, &[("AllAlpha", true)], "KMSv1", false);
}

#[test]
fn features_are_as_they_were_in_the_emulated_version() {
    let check = |minor: u32, name: &str, expect: bool| {
        assert_eq!(state(minor, &[]).expect("may be so").enabled(named(name)), expect, "{name} 1.{minor}");
    };
    check(35, "ConstrainedImpersonation", false);
    check(36, "ConstrainedImpersonation", true);
    check(34, "EnvFiles", false);
    check(35, "EnvFiles", true);
    let known = |minor: u32, name: &str| state(minor, &[]).expect("may be so").known().any(|(g, ..)| g.name == name);
    assert!(known(36, "ShardedListAndWatch") && !known(35, "ShardedListAndWatch"));
}

#[test]
fn each_release_has_its_own_gates() {
    let is_on =
        |minor: u32, set: &[(&str, bool)], name: &str| state(minor, set).expect("may be set").enabled(named(name));
    for (minor, name) in [(36, "H2CContainerProbe"), (37, "CSINodeStatus")] {
        assert_eq!(state(minor, &[(name, true)]).err(), Some(vec![format!("unrecognized feature gate: {name}")]));
        assert!(state(minor, &[]).expect("is valid").known().all(|(gate, ..)| gate.name != name));
    }
    assert!(is_on(37, &[("AllBeta", false)], "PreventStaticPodAPIReferences"));
    assert!(is_on(37, &[("GenericWorkload", true)], "GangScheduling") && !is_on(37, &[], "GangScheduling"));
    assert!(is_on(37, &[], "CSINodeStatus") && !is_on(36, &[], "CSINodeStatus"));
    assert!(!is_on(36, &[("AllAlpha", true)], "H2CContainerProbe"));
    assert!(!is_on(37, &[], "DRAFractionalCapacityRange"));
    assert_eq!([33, 36, 37, 38].map(|minor| Features::of_release(minor).release()), [36, 36, 37, 38]);
}

#[test]
fn removed_gates_take_only_their_final_value() {
    for (minor, gate, workloads, last) in [
        (37, "SidecarContainers", false, true),
        (37, "PreventStaticPodAPIReferences", false, true),
        (38, "WindowsHostNetwork", false, false),
        (38, "GangScheduling", false, false),
        (38, "GangScheduling", true, true),
    ] {
        let set = |value: bool| state(minor, &[(gate, value), ("GenericWorkload", workloads)]);
        let accepted = set(last).expect("is the final value");
        assert_eq!((accepted.removed(), accepted.enabled(named(gate))), (vec![gate], last));
        assert!(accepted.known().all(|(known, ..)| known.name != gate), "{gate}");

        let refusal =
            format!("cannot set feature gate {gate} to {}, the gate was removed and its final value is {last}", !last);
        assert_eq!(set(!last).err(), Some(vec![refusal]));
    }
}

#[test]
fn a_gate_is_merged_only_after_its_removal() {
    let is_on = |minor: u32| {
        state(minor, &[("GenericWorkload", true)]).expect("may be set").enabled(FeatureGate::PodGroupPreemptionPolicy)
    };
    assert_eq!([36, 37, 38].map(is_on), [false, false, true]);
}

#[test]
fn a_newer_minimum_enables_only_what_is_implemented() {
    for (gate, expect) in [
        (FeatureGate::DRANodeAllocatableResources, [false, true]),
        (FeatureGate::CertificateSigningRequestMLDSA, [false, false]),
        (FeatureGate::PodCertificateMLDSA, [false, false]),
        (FeatureGate::ServiceAccountTokenMLDSA, [false, false]),
    ] {
        let is_on = |compatible: u32| GateState::unset(Versions { emulated: 38, compatible }).enabled(gate);
        assert_eq!([37, 38].map(is_on), expect, "{gate}");
    }
}

#[test]
fn unimplemented_gates_are_only_enabled_by_name() {
    let all = [("AllAlpha", true), ("AllBeta", true)];
    for &(gate, minor) in UNIMPLEMENTED {
        let name = gate.name();
        let unnamed = state(minor, &all).expect("nothing depends on it");
        assert!(!unnamed.enabled(gate) && unnamed.unimplemented().is_empty(), "{name}");
        assert_eq!(state(minor, &[all[0], all[1], (name, true)]).expect("is a gate").unimplemented(), [name]);
    }
}
