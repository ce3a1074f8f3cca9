//! The pod-wide context needed to validate individual parts of a pod.

use std::cell::OnceCell;

use apimachinery::{
    Value,
    fields::{flag, items, text},
};

use crate::validation::Field;

/// The container lists, in validation order.
pub(in crate::groups::core::pods) const CONTAINERS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

/// The context for validating a pod spec.
pub(super) struct Scope<'a> {
    /// The spec being validated.
    pub(in crate::groups::core::pods) spec: &'a Value,
    /// The spec before this update. Its violations of later-added rules are tolerated.
    old: Option<&'a Value>,
    /// The pod's metadata, or `None` for a template.
    metadata: Option<&'a Value>,
    /// The valid volumes, sorted by name.
    volumes: Vec<(&'a str, &'a Value)>,
    /// The resource claim names, sorted.
    claims: Vec<&'a str>,
    /// Results of [`Self::tolerates`] that each container or volume may ask for.
    pub(super) had_confined_admin: OnceCell<bool>,
    pub(super) had_unnamed_image: OnceCell<bool>,
    /// Whether an update keeps a variable name that only the relaxed rule allows.
    pub(super) keeps_relaxed_name: OnceCell<bool>,
}

impl<'a> Scope<'a> {
    pub(in crate::groups::core::pods) fn new(
        spec: &'a Value,
        old: Option<&'a Value>,
        metadata: Option<&'a Value>,
    ) -> Self {
        let mut claims: Vec<&str> =
            items(spec, &["resourceClaims"]).iter().map(name).filter(|n| !n.is_empty()).collect();
        claims.sort_unstable();
        claims.dedup();
        Scope {
            spec,
            old,
            metadata,
            volumes: Vec::new(),
            claims,
            had_confined_admin: OnceCell::new(),
            had_unnamed_image: OnceCell::new(),
            keeps_relaxed_name: OnceCell::new(),
        }
    }

    /// Returns whether the old spec had a violation, which is then tolerated.
    pub(in crate::groups::core::pods) fn tolerates(&self, had: impl Fn(&Value) -> bool) -> bool {
        self.old.is_some_and(had)
    }

    /// Returns whether the spec belongs to a pod rather than a template.
    pub(in crate::groups::core::pods) fn is_pod(&self) -> bool {
        self.metadata.is_some()
    }

    /// Returns the pod's name, or an empty string if not yet known.
    pub(in crate::groups::core::pods) fn pod_name(&self) -> &'a str {
        self.metadata.map(name).unwrap_or_default()
    }

    /// Returns whether this is a mirror pod.
    pub(in crate::groups::core::pods) fn is_mirror(&self) -> bool {
        self.metadata.is_some_and(|m| m.at(&["annotations", super::annotations::MIRROR]).is_some())
    }

    /// Returns whether containers share the host's user namespace.
    pub(in crate::groups::core::pods) fn host_users(&self) -> bool {
        self.spec.get("hostUsers").and_then(Value::as_bool) != Some(false)
    }

    /// Returns whether the spec shares a host namespace: `hostNetwork`, `hostPID` or `hostIPC`.
    pub(in crate::groups::core::pods) fn shares(&self, namespace: &str) -> bool {
        flag(self.spec, &[namespace])
    }

    /// Returns the termination grace period, in seconds.
    pub(in crate::groups::core::pods) fn grace_period(&self) -> Option<i64> {
        self.spec.get("terminationGracePeriodSeconds").and_then(Value::as_i64)
    }

    /// Returns whether terminated containers are never restarted.
    pub(in crate::groups::core::pods) fn never_restarts(&self) -> bool {
        text(self.spec, &["restartPolicy"]) == "Never"
    }

    /// Returns the pod's operating system, if specified.
    pub(in crate::groups::core::pods) fn os(&self) -> Option<&'a str> {
        self.spec.get("os").filter(|os| !os.is_null()).map(name)
    }

    /// Returns the resource claim names.
    pub(in crate::groups::core::pods) fn claims(&self) -> &[&'a str] {
        &self.claims
    }

    /// Records the valid volumes.
    pub(in crate::groups::core::pods) fn set_volumes(&mut self, mut volumes: Vec<(&'a str, &'a Value)>) {
        volumes.sort_unstable_by_key(|(name, _)| *name);
        self.volumes = volumes;
    }

    /// Looks up a valid volume by name.
    pub(in crate::groups::core::pods) fn volume(&self, name: &str) -> Option<&'a Value> {
        self.volumes.binary_search_by_key(&name, |(n, _)| n).ok().map(|i| self.volumes[i].1)
    }
}

/// Returns the `name` member.
pub(in crate::groups::core::pods) fn name(holder: &Value) -> &str {
    text(holder, &["name"])
}

/// Iterates over a spec's init, regular and ephemeral containers.
pub(in crate::groups::core::pods) fn containers(spec: &Value) -> impl Iterator<Item = &Value> {
    CONTAINERS.into_iter().flat_map(|member| items(spec, &[member]))
}

/// Visits every container of a spec with its field path.
pub(in crate::groups::core::pods) fn each_container(spec: &Field<'_>, mut rule: impl FnMut(&Field<'_>, &Value)) {
    for member in CONTAINERS {
        spec.at(member).each_item(|field, value| rule(&field, value));
    }
}
