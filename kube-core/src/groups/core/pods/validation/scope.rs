//! The pod-wide context needed to validate individual parts of a pod.

use std::{cell::RefCell, panic::Location};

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
    /// The results of [`Self::tolerates`], by call site.
    tolerated: RefCell<Vec<(&'static Location<'static>, bool)>>,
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
        Scope { spec, old, metadata, volumes: Vec::new(), claims, tolerated: RefCell::default() }
    }

    /// Returns whether the old spec had a violation, which is then tolerated.
    ///
    /// Each item of a list may ask, so the result is memoized by call site. `had` must not depend on the item.
    #[track_caller]
    pub(in crate::groups::core::pods) fn tolerates(&self, had: impl Fn(&Value) -> bool) -> bool {
        let Some(old) = self.old else { return false };
        let site = Location::caller();
        if let Some((_, result)) = self.tolerated.borrow().iter().find(|(known, _)| *known == site) {
            return *result;
        }
        let result = had(old);
        self.tolerated.borrow_mut().push((site, result));
        result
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

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn each_rule_searches_the_old_spec_once_and_has_its_own_result() {
        let scope = Scope::new(&Value::Null, Some(&Value::Null), None);
        let searches = Cell::new(0);
        let search = |found: bool| {
            searches.set(searches.get() + 1);
            found
        };
        for _ in 0..3 {
            assert!(scope.tolerates(|_| search(true)));
            assert!(!scope.tolerates(|_| search(false)));
        }
        assert_eq!(searches.get(), 2);
    }
}
