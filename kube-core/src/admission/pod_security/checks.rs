//! The table of Pod Security checks, and the reporting of violations.

use apimachinery::{Map, Value, meta::Meta};

use super::{
    baseline as b,
    policy::{Demand, Level, Version},
    restricted as r,
};

/// The view of a pod or pod template used by checks.
pub(super) struct Pod<'a> {
    annotations: Option<&'a Map>,
    pub(super) spec: &'a Value,
    /// All containers, in the order init, regular, ephemeral.
    pub(super) containers: Vec<&'a Value>,
}

impl<'a> Pod<'a> {
    /// Wraps a pod or pod template: any object with metadata and a spec.
    pub(super) fn of(pod: &'a Value) -> Self {
        let spec = pod.get("spec").unwrap_or(&Value::Null);
        let list = |name: &str| spec.get(name).and_then(Value::as_array).unwrap_or_default();
        let lists = ["initContainers", "containers", "ephemeralContainers"];
        Pod { annotations: Meta::of(pod).annotations(), spec, containers: lists.into_iter().flat_map(list).collect() }
    }

    pub(super) fn annotations(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let annotations = self.annotations.into_iter().flatten();
        annotations.map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default()))
    }

    pub(super) fn annotation(&self, key: &str) -> Option<&'a str> {
        self.annotations?.get(key)?.as_str()
    }

    /// Returns the names of the containers that match the predicate.
    pub(super) fn named(&self, holds: impl Fn(&Value) -> bool) -> Vec<&'a str> {
        self.containers.iter().filter(|c| holds(c)).map(|c| c.str_at(&["name"]).unwrap_or_default()).collect()
    }

    /// Returns whether the pod has its own user namespace, so its root is unprivileged on the host.
    pub(super) fn has_own_users(&self) -> bool {
        self.spec.get("hostUsers").and_then(Value::as_bool) == Some(false)
    }

    pub(super) fn is_windows(&self) -> bool {
        self.spec.str_at(&["os", "name"]) == Some("windows")
    }
}

/// A violation found by a check.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) reason: &'static str,
    pub(super) detail: String,
    /// Whether the pod only leaves a setting out.
    pub(super) is_unset: bool,
}

/// A check function, which returns `None` if the pod passes.
pub(super) type CheckPod = fn(&Pod<'_>) -> Option<Finding>;

/// A versioned check.
struct Check {
    name: &'static str,
    level: Level,
    /// The implementations with the minor version from which each applies, oldest first.
    versions: &'static [(u32, CheckPod)],
    /// The weaker check that this one supersedes.
    replaces: &'static str,
}

const fn baseline(name: &'static str, versions: &'static [(u32, CheckPod)]) -> Check {
    Check { name, level: Level::Baseline, versions, replaces: "" }
}

const fn restricted(name: &'static str, versions: &'static [(u32, CheckPod)], replaces: &'static str) -> Check {
    Check { name, level: Level::Restricted, versions, replaces }
}

/// Every check, in reporting order.
const CHECKS: [Check; 20] = [
    baseline("appArmorProfile", &[(0, b::app_armor)]),
    baseline("capabilities_baseline", &[(0, b::capabilities)]),
    baseline("hostNamespaces", &[(0, b::host_namespaces)]),
    baseline("hostPathVolumes", &[(0, b::host_paths)]),
    baseline("hostPorts", &[(0, b::host_ports)]),
    baseline("hostProbesAndHostLifecycle", &[(34, b::probe_hosts)]),
    baseline("privileged", &[(0, b::privileged)]),
    baseline("procMount", &[(0, b::proc_mount), (35, b::proc_mount_of_own_users)]),
    baseline("seLinuxOptions", &[(0, b::se_linux), (31, b::se_linux_31)]),
    baseline("seccompProfile_baseline", &[(0, b::seccomp_annotations), (19, b::seccomp)]),
    baseline(
        "sysctls",
        &[(0, b::sysctls), (27, b::sysctls_27), (29, b::sysctls_29), (32, b::sysctls_32), (37, b::sysctls_37)],
    ),
    baseline("windowsHostProcess", &[(0, b::host_process)]),
    restricted("allowPrivilegeEscalation", &[(8, r::escalation), (25, r::escalation_25)], ""),
    restricted("capabilities_restricted", &[(22, r::capabilities), (25, r::capabilities_25)], "capabilities_baseline"),
    restricted("cgroupOptions", &[(0, r::cgroup_options)], ""),
    restricted("procMount_restricted", &[(35, b::proc_mount)], "procMount"),
    restricted("restrictedVolumes", &[(0, r::volumes)], "hostPathVolumes"),
    restricted("runAsNonRoot", &[(0, r::non_root), (35, r::non_root_35)], ""),
    restricted("runAsUser", &[(23, r::user), (35, r::user_35)], ""),
    restricted("seccompProfile_restricted", &[(19, r::seccomp), (25, r::seccomp_25)], "seccompProfile_baseline"),
];

impl Check {
    /// Returns the implementation for a version, or `None` if the check does not apply to it.
    fn at(&self, version: Version) -> Option<CheckPod> {
        let from = |(minor, _): &&(u32, CheckPod)| Version::Minor(*minor) <= version;
        self.versions.iter().rev().find(from).map(|(_, check)| *check)
    }
}

/// Returns a pod's violations of the given level and version, on a server that emulates a minor version.
pub(super) fn findings(demand: Demand, emulated: u32, pod: &Pod<'_>) -> Vec<Finding> {
    if demand.level == Level::Privileged {
        return Vec::new();
    }
    // A release does not know the standards of later ones.
    let demand = Demand { version: demand.version.min(Version::Minor(emulated)), ..demand };
    let made = |check: &&Check| check.level <= demand.level && check.at(demand.version).is_some();
    let is_replaced = |check: &Check| CHECKS.iter().filter(made).any(|stricter| stricter.replaces == check.name);
    let checks = CHECKS.iter().filter(made).filter(|check| !is_replaced(check));
    checks.filter_map(|check| check.at(demand.version)?(pod)).collect()
}

/// Formats the findings with their details.
pub(super) fn told(findings: &[Finding]) -> String {
    let told = |finding: &Finding| match finding.detail.as_str() {
        "" => finding.reason.to_owned(),
        detail => format!("{} ({detail})", finding.reason),
    };
    findings.iter().map(told).collect::<Vec<_>>().join(", ")
}

/// Formats the findings without details.
pub(super) fn reasons(findings: &[Finding]) -> String {
    findings.iter().map(|finding| finding.reason).collect::<Vec<_>>().join(", ")
}

/// Formats names as `container "a"` or `containers "a", "b"`.
pub(super) fn containers<S: AsRef<str>>(names: &[S]) -> String {
    format!("{} {}", plural(names.len(), "container", "containers"), quoted(names))
}

/// Formats strings as `"a", "b"`.
pub(super) fn quoted<S: AsRef<str>>(texts: &[S]) -> String {
    texts.iter().map(|text| format!("\"{}\"", text.as_ref())).collect::<Vec<_>>().join(", ")
}

pub(super) fn plural<'a>(count: usize, one: &'a str, many: &'a str) -> &'a str {
    if count == 1 { one } else { many }
}

/// Describes where a field is set: on the pod, on containers, or both.
pub(super) fn setters(pod: bool, names: &[&str]) -> Option<String> {
    match (pod, names.is_empty()) {
        (false, true) => None,
        (true, true) => Some("pod".into()),
        (false, false) => Some(containers(names)),
        (true, false) => Some(format!("pod and {}", containers(names))),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[track_caller]
    fn check(level: Level, version: Version, pod: &str, expect: &str) {
        let pod = json::decode(pod.as_bytes()).expect("valid JSON");
        assert_eq!(told(&findings(Demand { level, version }, 36, &Pod::of(&pod))), expect);
    }

    #[test]
    fn a_stricter_check_stands_for_the_weaker_one() {
        let volumes =
            r#"{"spec":{"volumes":[{"name":"h","hostPath":{}},{"name":"n","nfs":{}},{"name":"i","image":{}}]}}"#;
        check(Level::Baseline, Version::Latest, volumes, r#"hostPath volumes (volume "h")"#);
        let types = r#"restricted volume types (volumes "h", "n" use restricted volume types "hostPath", "nfs")"#;
        check(Level::Restricted, Version::Latest, volumes, types);
        let adds = r#"{"spec":{"containers":[{"name":"c","securityContext":{"capabilities":{"add":["SYS_TIME"]}}}]}}"#;
        let found = r#"non-default capabilities (container "c" must not include "SYS_TIME" in securityContext.capabilities.add)"#;
        check(Level::Baseline, Version::Minor(0), adds, found);
        // There is no stricter check before 1.22.
        check(
            Level::Restricted,
            Version::Minor(7),
            adds,
            &format!(
                "{found}, runAsNonRoot != true (pod or container \"c\" must set securityContext.runAsNonRoot=true)"
            ),
        );
    }

    #[test]
    fn checks_are_those_of_the_version() {
        let probe = r#"{"spec":{"containers":[{"name":"c","livenessProbe":{"tcpSocket":{"host":"10.0.0.1"}}}]}}"#;
        check(Level::Baseline, Version::Minor(33), probe, "");
        let host = r#"probe or lifecycle host (container "c" uses probe or lifecycle host "10.0.0.1")"#;
        check(Level::Baseline, Version::Minor(34), probe, host);
        check(Level::Baseline, Version::Minor(99), probe, host);
        check(Level::Privileged, Version::Latest, probe, "");
        let unmasked = r#"{"spec":{"hostUsers":false,
            "containers":[{"name":"c","securityContext":{"procMount":"Unmasked"}}]}}"#;
        let found = r#"procMount (container "c" must not set securityContext.procMount to "Unmasked")"#;
        check(Level::Baseline, Version::Minor(34), unmasked, found);
        check(Level::Baseline, Version::Latest, unmasked, "");
        let sysctls = r#"{"spec":{"securityContext":{"sysctls":[{"name":"net.ipv4.tcp_rmem"},
            {"name":"net.ipv4.tcp_keepalive_time"},{"name":"net.ipv4.ip_local_reserved_ports"}]}}}"#;
        let forbidden = |names: &str| format!("forbidden sysctls ({names})");
        let all = "net.ipv4.tcp_rmem, net.ipv4.tcp_keepalive_time, net.ipv4.ip_local_reserved_ports";
        check(Level::Baseline, Version::Minor(26), sysctls, &forbidden(all));
        let some = "net.ipv4.tcp_rmem, net.ipv4.tcp_keepalive_time";
        check(Level::Baseline, Version::Minor(28), sysctls, &forbidden(some));
        check(Level::Baseline, Version::Minor(31), sysctls, &forbidden("net.ipv4.tcp_rmem"));
        check(Level::Baseline, Version::Minor(32), sysctls, "");
    }

    #[test]
    fn every_version_checks_cgroups() {
        let shared = r#"{"spec":{"hostPID":true,"initContainers":[{"name":"a","hostCgroupNamespace":true}],
            "containers":[{"name":"b","hostCgroupNamespace":false}],
            "ephemeralContainers":[{"name":"c","hostCgroupNamespace":true}]}}"#;
        let found = r#"host namespaces (hostPID=true, containers "a", "c" must not set hostCgroupNamespace=true)"#;
        check(Level::Baseline, Version::Minor(0), shared, found);
        check(Level::Baseline, Version::Latest, shared, found);

        let writable = r#"{"spec":{"securityContext":{"runAsNonRoot":true},"containers":[
            {"name":"a","securityContext":{"cgroupOptions":{"mountMode":"ReadWrite"}}},
            {"name":"b","securityContext":{"cgroupOptions":{"mountMode":"ReadOnly"}}},
            {"name":"c","securityContext":{"cgroupOptions":{}}}]}}"#;
        let found =
            r#"cgroupOptions (container "a" must not set securityContext.cgroupOptions.mountMode to "ReadWrite")"#;
        check(Level::Baseline, Version::Latest, writable, "");
        check(Level::Restricted, Version::Minor(0), writable, found);
    }

    #[test]
    fn the_table_is_sound() {
        for check in &CHECKS {
            assert!(check.versions.is_sorted_by_key(|(minor, _)| *minor), "{}", check.name);
            assert!(check.replaces.is_empty() || CHECKS.iter().any(|c| c.name == check.replaces), "{}", check.name);
        }
        assert!(CHECKS.is_sorted_by(|a, b| (a.level, a.name) < (b.level, b.name)));
    }
}
