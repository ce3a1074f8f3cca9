//! Enables and disables built-in API versions and resources (`--runtime-config`).

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::{
    compatibility::OLDEST_EXACT,
    go_text::quote,
    meta::{GroupVersion, GroupVersionResource, GvrRef},
};

use super::{Resource, emulation::Emulated, registered_in};

/// A class of versions: its key and membership predicate.
type Class = (&'static str, fn(&str) -> bool);

/// Classes of versions, in the order in which they are applied: later ones win.
const CLASSES: [Class; 4] = [
    ("api/all", |_| true),
    ("api/ga", |version| is_of(version, "")),
    ("api/beta", |version| is_of(version, "beta")),
    ("api/alpha", |version| is_of(version, "alpha")),
];

/// Groups with their own servers, in addition to kube-core's, and those that exist only for webhooks.
const OTHERS: [(&str, &[&str]); 4] = [
    ("admission.k8s.io", &["v1", "v1beta1"]),
    ("apiextensions.k8s.io", &["v1", "v1beta1"]),
    ("apiregistration.k8s.io", &["v1", "v1beta1"]),
    ("imagepolicy.k8s.io", &["v1alpha1"]),
];

/// An invalid `--runtime-config` setting. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnablementError {
    /// Nothing would be served.
    #[error("invalid runtime-config with only api/all=false")]
    Nothing,
    /// A key that is neither a class, a version nor a resource.
    #[error("runtime-config invalid key {0}")]
    Key(String),
    /// A key whose resource is not lowercase.
    #[error(
        "invalid key {key}: group/version/resource and resource is always lowercase plural, not {}",
        quote(.resource)
    )]
    ResourceName {
        /// The key.
        key: String,
        /// Its resource.
        resource: String,
    },
    /// Unknown groups, with their versions.
    #[error("unknown api groups {}", .0.iter().map(String::as_str).collect::<Vec<_>>().join(","))]
    UnknownGroups(BTreeSet<String>),
    /// A version that its group does not have.
    #[error("group version {0} that has not been registered")]
    UnknownVersion(String),
    /// The value of a class is neither `true` nor `false`.
    #[error("invalid value {class}={value}")]
    ClassValue {
        /// The class.
        class: &'static str,
        /// Its value.
        value: String,
    },
    /// The value of a version or resource is not a boolean.
    #[error("invalid value of {key}: {value}, err: strconv.ParseBool: parsing {}: invalid syntax", quote(.value))]
    Value {
        /// The key.
        key: String,
        /// Its value.
        value: String,
    },
}

/// The explicitly enabled and disabled APIs. All others keep their default, which is off for alpha and beta versions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Enablement {
    classes: Vec<(&'static str, bool)>,
    versions: BTreeMap<GroupVersion, bool>,
    resources: BTreeMap<GroupVersionResource, bool>,
    /// The served rows when emulating an older version.
    pub(super) emulated: Option<Emulated>,
}

impl Enablement {
    /// Parses the flag's key-value pairs, with the group versions of a release.
    ///
    /// # Errors
    /// A pair is invalid.
    pub fn parse(release: u32, pairs: &BTreeMap<String, String>) -> Result<Self, EnablementError> {
        let pairs = &complete(pairs);
        if pairs.len() == 1 && pairs.get("api/all").is_some_and(|value| value == "false") {
            return Err(EnablementError::Nothing);
        }
        let mut found = Enablement::default();
        let mut unknown = BTreeSet::new();
        for (key, value) in pairs.iter().filter(|(key, _)| !CLASSES.iter().any(|(class, _)| key == class)) {
            match key.split('/').collect::<Vec<_>>()[..] {
                [group, version] => {
                    if check_version(release, group, version, &mut unknown)? {
                        found.versions.insert(GroupVersion::new(group, version), switch(key, value)?);
                    }
                }
                [group, version, resource] => {
                    if check_version(release, group, version, &mut unknown)? {
                        let on = switch(key, value)?;
                        if resource.to_lowercase() != resource {
                            let (key, resource) = (key.clone(), resource.to_owned());
                            return Err(EnablementError::ResourceName { key, resource });
                        }
                        found.resources.insert(GroupVersionResource::new(group, version, resource), on);
                    }
                }
                _ => return Err(EnablementError::Key(key.clone())),
            }
        }
        if !unknown.is_empty() {
            return Err(EnablementError::UnknownGroups(unknown));
        }
        for (class, _) in CLASSES {
            match pairs.get(class).map(String::as_str) {
                None => {}
                Some("true") => found.classes.push((class, true)),
                Some("false") => found.classes.push((class, false)),
                Some(value) => return Err(EnablementError::ClassValue { class, value: value.to_owned() }),
            }
        }
        Ok(found)
    }

    /// Returns whether a row is served.
    pub fn serves(&self, row: &Resource) -> bool {
        let emulated = self.emulated.as_ref().and_then(|emulated| emulated.serves(row));
        let allows = || self.allows(row.gvr());
        emulated.unwrap_or_else(|| allows() && !row.availability.is_gone(OLDEST_EXACT))
    }

    /// Returns whether a version must be enabled explicitly, as alpha and beta ones must.
    pub fn is_off_by_default(version: &str) -> bool {
        is_of(version, "alpha") || is_of(version, "beta")
    }

    /// Returns whether a resource is enabled.
    pub(super) fn allows(&self, resource: GvrRef<'_>) -> bool {
        self.resource(resource).unwrap_or_else(|| self.allows_version(resource.group, resource.version))
    }

    /// Returns whether a version is enabled.
    pub(super) fn allows_version(&self, group: &str, version: &str) -> bool {
        self.version(group, version).unwrap_or_else(|| {
            let of_class = |(class, _): &&(&str, bool)| CLASSES.iter().any(|(name, is)| name == class && is(version));
            let of_class = self.classes.iter().rev().find(of_class);
            of_class.map_or_else(|| !Self::is_off_by_default(version), |(_, on)| *on)
        })
    }

    /// Returns the explicit setting for this resource.
    pub(super) fn resource(&self, resource: GvrRef<'_>) -> Option<bool> {
        self.resources.get(&resource.to_owned()).copied()
    }

    /// Returns the explicit setting for this version.
    pub(super) fn version(&self, group: &str, version: &str) -> Option<bool> {
        self.versions.get(&GroupVersion::new(group, version)).copied()
    }

    /// Returns the resources that are disabled by name.
    pub fn disabled_resources(&self) -> impl Iterator<Item = &GroupVersionResource> {
        self.resources.iter().filter(|(_, on)| !**on).map(|(resource, _)| resource)
    }

    /// Returns the versions enabled by name.
    pub(super) fn named_versions(&self) -> impl Iterator<Item = &GroupVersion> {
        self.versions.iter().filter(|(_, on)| **on).map(|(version, _)| version)
    }
}

/// Normalizes the core group's keys that predate groups. `api/legacy` is ignored.
///
/// Differs: upstream drops the resource from such a key, so that `api/v1/pods=false` turns off the whole group.
fn complete(pairs: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let normalized = |key: &str| {
        let short = key.strip_prefix("api/").unwrap_or(key);
        if short == "v1" || short.starts_with("v1/") {
            format!("/{}", short.trim_end_matches('/'))
        } else {
            key.to_owned()
        }
    };
    let pairs = pairs.iter().filter(|(key, _)| *key != "api/legacy");
    pairs.map(|(key, value)| (normalized(key), value.clone())).collect()
}

/// Returns whether the version belongs to Kubernetes, and records those of unknown groups.
fn check_version(
    release: u32,
    group: &str,
    version: &str,
    unknown: &mut BTreeSet<String>,
) -> Result<bool, EnablementError> {
    let shown = if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    let mut known = registered_in(release);
    known.extend(OTHERS.iter().flat_map(|(group, versions)| versions.iter().map(|version| (*group, *version))));
    if known.iter().all(|(known, _)| *known != group) {
        unknown.insert(shown);
        return Ok(false);
    }
    if known.contains(&(group, version)) {
        return Ok(true);
    }
    Err(EnablementError::UnknownVersion(shown))
}

/// Parses the value of a version or resource as a Go boolean. Empty means enabled.
fn switch(key: &str, value: &str) -> Result<bool, EnablementError> {
    let enabled = if value.is_empty() { Some(true) } else { apimachinery::go_text::parse_bool(value) };
    enabled.ok_or_else(|| EnablementError::Value { key: key.to_owned(), value: value.to_owned() })
}

/// Returns whether a version has this stage: empty for `v1`, `beta` for `v1beta2`.
fn is_of(version: &str, stage: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let Some(rest) = version.strip_prefix('v') else { return false };
    if stage.is_empty() {
        return digits(rest);
    }
    rest.split_once(stage).is_some_and(|(major, minor)| digits(major) && digits(minor))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Enablement, String> {
        let pairs = text.split(',').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Enablement::parse(apimachinery::compatibility::DEFAULT, &pairs).map_err(|why| why.to_string())
    }

    #[test]
    fn resources_win_over_versions_and_versions_over_classes() {
        let check = |text: &str, resource: GvrRef<'_>, expect: bool| {
            let apis = parse(text).expect(text);
            assert_eq!(apis.allows(resource), expect, "{text} {resource:?}");
        };
        let [jobs, cronjobs] = ["jobs", "cronjobs"].map(|resource| GvrRef::new("batch", "v1", resource));
        check("api/all=true", jobs, true);
        check("api/all=false,/v1=true", jobs, false);
        check("api/all=false,/v1=true", GvrRef::new("", "v1", "pods"), true);
        check("api/all=false,api/ga=true", jobs, true);
        check("api/ga=false,apps/v1", jobs, false);
        check("api/beta=false,api/alpha=false", jobs, true);
        check("batch/v1=false", jobs, false);
        check("batch/v1=0,batch/v1/jobs=1", jobs, true);
        check("batch/v1=0,batch/v1/jobs=1", cronjobs, false);
        check("batch/v1/jobs=false", jobs, false);
        check("batch/v1/jobs=false", cronjobs, true);
        let claims = GvrRef::new("resource.k8s.io", "v1beta1", "resourceclaims");
        let rules = GvrRef::new("resource.k8s.io", "v1alpha3", "devicetaintrules");
        check("api/ga=true", claims, false);
        check("api/all=true", claims, true);
        check("api/all=true", rules, true);
        check("api/beta=true", claims, true);
        check("api/beta=true", rules, false);
        check("api/all=true,api/alpha=false", rules, false);
        check("resource.k8s.io/v1beta1=true", claims, true);
        check("imagepolicy.k8s.io/v1alpha1=true,admission.k8s.io/v1beta1=true", claims, false);
        check("resource.k8s.io/v1beta1/resourceslices=true", claims, false);
    }

    #[test]
    fn the_core_group_has_keys_from_before_there_were_groups() {
        let check = |text: &str, expect: bool| {
            let apis = parse(text).expect(text);
            assert_eq!(apis.allows(GvrRef::new("", "v1", "pods")), expect, "{text}");
            assert!(apis.allows(GvrRef::new("batch", "v1", "jobs")), "{text}");
        };
        check("api/v1", true);
        check("v1=false", false);
        check("api/v1=false", false);
        check("v1/configmaps=false", true);
        check("api/v1/configmaps=false", true);
        check("api/v1/pods=false", false);
        check("api/v1=false,api/v1/pods=true", true);
        check("api/v1/pods=true", true);
        check("api/legacy=false", true);
        check("api/legacy=true,/v1=false", false);
    }

    #[test]
    fn what_is_wrong_is_said_in_upstreams_words() {
        let check = |text: &str, expect: &str| assert_eq!(parse(text).expect_err(text), expect);
        check("api/all=false", "invalid runtime-config with only api/all=false");
        check("api/all=maybe", "invalid value api/all=maybe");
        check("v2", "runtime-config invalid key v2");
        check("a/b/c/d", "runtime-config invalid key a/b/c/d");
        check("foo.dev/v1,api/v2,api/legacy", "unknown api groups api/v2,foo.dev/v1");
        check("apps/v9", "group version apps/v9 that has not been registered");
        check(
            "apps/v1=maybe",
            "invalid value of apps/v1: maybe, err: strconv.ParseBool: parsing \"maybe\": invalid syntax",
        );
        check(
            "apps/v1/Deployments",
            "invalid key apps/v1/Deployments: group/version/resource and resource is always lowercase plural, not \
             \"Deployments\"",
        );
    }
}
