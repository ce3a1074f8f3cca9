//! Judges a command line as other Kubernetes versions would, by reading all of it again for each. No flag therefore needs
//! a list of the versions that accept it.

use apimachinery::compatibility::{NEWEST, OLDEST_EXACT};
use flags::Parsed;
use registry::features::Minor;

use super::{Config, StoreVersion, collect_warnings};

impl Config {
    /// Returns the errors that the flags would have under a minor version, whichever one they name.
    pub fn errors_under(flags: &Parsed, minor: u32) -> Vec<String> {
        let unversioned = flags.with_arguments(flags.arguments().filter(|(flag, _)| *flag != "emulated-version"));
        let ((_, errors), _) = collect_warnings(|| Self::read(&unversioned, StoreVersion::Unread(minor)));
        errors
    }
}

/// Adds the `--emulated-version` that accepts the flags to each error that an earlier release would not have.
///
/// All errors name the same release: the newest of those that leave the fewest errors and add none. A later release is
/// never suggested, since that would be an upgrade.
pub(super) fn name_accepting_version(flags: &Parsed, served: u32, errors: &mut [String]) {
    if errors.is_empty() || !(OLDEST_EXACT + 1..=NEWEST).contains(&served) {
        return;
    }

    // These lack the errors of `--emulated-version` itself, which say nothing about any release.
    let of_served = Config::errors_under(flags, served);
    let accepting = (OLDEST_EXACT..served)
        .rev()
        .map(|minor| (minor, Config::errors_under(flags, minor)))
        .filter(|(_, remaining)| remaining.iter().all(|error| of_served.contains(error)))
        .min_by_key(|(_, remaining)| remaining.len());
    let Some((minor, remaining)) = accepting else { return };

    for error in errors {
        if of_served.contains(error) && !remaining.contains(error) {
            *error = format!("{error}; --emulated-version={} accepts this", Minor(minor));
        }
    }
}

#[cfg(test)]
mod tests {
    use registry::features::FeatureGate;

    use super::*;

    /// Reads space-separated flags for a store that records a minor version.
    fn configure(minor: u32, arguments: &str) -> (Config, Vec<String>) {
        let all = arguments.split(' ').chain(["--data-dir=/dev/null/data"]).map(Into::into);
        Config::for_store(&crate::flags::parse(all).expect("valid flags"), StoreVersion::Recorded(minor))
    }

    /// Returns the minor version that an error suggests.
    fn suggested(error: &str) -> Option<u32> {
        error.strip_suffix(" accepts this")?.rsplit_once("; --emulated-version=1.")?.1.parse().ok()
    }

    #[test]
    fn old_gates_are_honored_or_name_their_version() {
        let old_gates = FeatureGate::ALL.iter().copied().filter(|gate| gate.definition().at(OLDEST_EXACT).is_some());
        for (gate, value) in old_gates.flat_map(|gate| [(gate, false), (gate, true)]) {
            let flag = format!("--feature-gates={gate}={value}");
            if !configure(OLDEST_EXACT, &flag).1.is_empty() {
                continue;
            }

            let mut last_accepting = OLDEST_EXACT;
            for minor in OLDEST_EXACT + 1..=NEWEST {
                let (config, errors) = configure(minor, &flag);
                let case = format!("{flag} in 1.{minor}: {errors:?} {:?}", config.warnings);
                if errors.is_empty() {
                    last_accepting = minor;
                    let is_locked = gate.definition().at(minor).is_some_and(|spec| spec.locked);
                    let is_removed = config.features.removed().contains(&gate.name());
                    assert_eq!(config.features.enabled(gate), value, "{case}");
                    assert_eq!(config.warnings.len(), usize::from(is_locked || is_removed), "{case}");
                } else {
                    // A refused setting leaves the defaults, so this says that the flag asks for something else.
                    assert_ne!(config.features.enabled(gate), value, "{case}");
                    assert!(errors.iter().all(|error| suggested(error) == Some(last_accepting)), "{case}");
                }
            }
        }
    }

    #[test]
    fn settled_gates_get_a_warning() {
        for (minor, setting, warning) in [
            (36, "SidecarContainers=true", "SidecarContainers is locked in 1.36"),
            (37, "SidecarContainers=true", "SidecarContainers no longer exists in 1.37"),
            (38, "WatchList=true", "WatchList is locked in 1.38"),
            (38, "WindowsHostNetwork=false", "WindowsHostNetwork no longer exists in 1.38"),
            (38, "GenericWorkload=true,GangScheduling=true", "GangScheduling no longer exists in 1.38"),
        ] {
            let (config, errors) = configure(minor, &format!("--feature-gates={setting}"));
            assert!(errors.is_empty(), "{setting}: {errors:?}");
            assert_eq!(config.warnings, [format!("--feature-gates: {warning}, so the setting can be removed")]);
        }
    }

    #[test]
    fn refusals_name_the_accepting_version() {
        let cases: [(u32, &str, &[Option<u32>]); 17] = [
            (38, "--feature-gates=WatchList=false", &[Some(37)]),
            (38, "--feature-gates=PreventStaticPodAPIReferences=false", &[Some(36)]),
            (38, "--feature-gates=DRAConsumableCapacity=false", &[Some(37)]),
            (37, "--runtime-config=scheduling.k8s.io/v1alpha2=true", &[Some(36)]),
            (38, "--enable-admission-plugins=JobValidation", &[Some(36)]),
            (38, "--disable-admission-plugins=PodGroupWorkloadExists", &[Some(36)]),
            (38, "--show-hidden-metrics-for-version=1.35", &[Some(36)]),
            (38, "--show-hidden-metrics-for-version=1.36", &[Some(37)]),
            (38, "--version=v1.36.5", &[Some(36)]),
            (38, "--min-compatibility-version=1.35", &[]),
            (36, "--emulated-version=1.38 --feature-gates=WatchList=false", &[Some(37)]),
            // One version accepts both settings, and an unrelated mistake does not hide it.
            (38, "--feature-gates=HostnameOverride=false,WatchList=false", &[Some(36), Some(36)]),
            (38, "--feature-gates=WatchList=false --event-ttl=-1s", &[Some(37), None]),
            // No earlier release accepts these.
            (38, "--feature-gates=SidecarContainers=false", &[None]),
            (38, "--feature-gates=HostnameOverride=false --min-compatibility-version=1.37", &[None]),
            (38, "--emulated-version=1.38.1", &[None]),
            (36, "--feature-gates=H2CContainerProbe=true", &[None]),
        ];
        for (minor, arguments, expected) in cases {
            let (_, errors) = configure(minor, arguments);
            let found: Vec<Option<u32>> = errors.iter().map(|error| suggested(error)).collect();
            assert_eq!(found, expected, "{arguments} in 1.{minor}: {errors:?}");
        }
    }

    #[test]
    fn files_are_read_as_the_served_release() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        // Quoted field names came with 1.37.
        let provider = serde_json::json!({
            "issuer": {"url": "https://issuer.test", "audiences": ["a"]},
            "claimMappings": {"username": {"expression": "claims.`user-name`"}},
        });
        let content = serde_json::json!({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [provider],
        });
        std::fs::write(file.path(), content.to_string()).expect("written");

        let flag = format!("--authentication-config={}", file.path().display());
        for (minor, error_count) in [(38, 0), (37, 0), (36, 1)] {
            let (_, errors) = configure(minor, &flag);
            assert_eq!(errors.len(), error_count, "1.{minor}: {errors:?}");
        }
        assert_eq!(apimachinery::compatibility::release(), apimachinery::compatibility::DEFAULT);
    }
}
