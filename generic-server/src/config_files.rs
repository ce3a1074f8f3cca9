//! Reads configuration files, and warns of what has no effect in them.

use std::{collections::BTreeSet, path::Path};

use apimachinery::{
    Str,
    config::{Untyped, Warning, nearest},
    go_text::quote,
};
use registry::resource::Resource;

/// Reads a file. The error is Go's: `open PATH: no such file or directory`.
pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    reload::read(path).map_err(|error| format!("open {}: {}", path.display(), plain_io_error(&error).to_lowercase()))
}

/// Logs warnings about a file.
pub fn warn(path: &Path, warnings: impl IntoIterator<Item = Warning>) {
    for warning in warnings {
        tracing::warn!("{}: {warning}", path.display());
    }
}

/// Logs what even a strict decoder skips in a file, such as a second document. Errors are left to that decoder.
pub fn warn_of_skipped(path: &Path, content: &[u8]) {
    warn(path, Untyped::parse(content).iter().flat_map(Untyped::warnings));
}

/// The groups and plural names of the resources that a server is built with.
pub struct KnownResources(BTreeSet<(Str, Str)>);

impl<'a> FromIterator<&'a Resource> for KnownResources {
    fn from_iter<I: IntoIterator<Item = &'a Resource>>(rows: I) -> Self {
        KnownResources(rows.into_iter().map(|row| (row.group.clone(), row.plural.clone())).collect())
    }
}

/// A name in a file that matches no resource.
#[derive(Debug, PartialEq)]
pub struct NearMiss {
    /// What is wrong, and a suggestion if there is one.
    pub cause: String,
    /// The name that was meant, as `resource.group`, unless the given one may be right for another server or a CRD.
    pub meant: Option<String>,
}

impl KnownResources {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, group: &str, resource: &str) -> bool {
        self.0.contains(&(group.into(), resource.into()))
    }

    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.0.iter().any(|(known, _)| known == group)
    }

    /// Returns why a name in a file matches nothing, if it is likely a mistake for a built-in resource. Other names may
    /// be those of custom resources, or of resources that once existed.
    pub fn near_miss(&self, group: &str, resource: &str) -> Option<NearMiss> {
        let known = || self.0.iter().map(|(group, resource)| (group.as_str(), resource.as_str()));
        let is_built_in = known().any(|(known, _)| known == group);
        if ["*", "extensions"].contains(&group) || known().any(|known| known == (group, resource)) {
            return None;
        }
        let full = |(group, resource): (&str, &str)| {
            if group.is_empty() { resource.to_owned() } else { format!("{resource}.{group}") }
        };
        // The group of a custom resource has a dot.
        let may_be_custom = !is_built_in && group.contains('.');
        let meant = match resource {
            "*" if is_built_in || may_be_custom => return None,
            "*" => ["v1", "core"].contains(&group).then_some(("", "*.")),
            _ if may_be_custom => {
                let groups = known().filter(|(_, known)| *known == resource).map(|(group, _)| group);
                Some((nearest(group, groups.filter(|group| group.contains('.')))?, resource))
            }
            _ => known().find(|(_, known)| *known == resource).or_else(|| {
                let group = if ["v1", "core"].contains(&group) { "" } else { group };
                let of_group = known().filter(|(known, _)| *known == group).map(|(_, resource)| resource);
                // As in `secrets,configmaps` or `v1/secrets`.
                let parts = resource.split([',', '/', ' ']).filter_map(|part| known().find(|it| *it == (group, part)));
                let part = parts.min_by_key(|(_, part)| *part != "secrets");
                part.or_else(|| Some((group, nearest(resource, of_group)?)))
            }),
        };
        let meant = meant.map(full);
        let hint = meant.as_ref().map(|meant| format!("; did you mean {}?", quote(meant)));
        // Only the server of the core group knows all groups without a dot. Others may share their files with it.
        let has_core = known().any(|(group, _)| group.is_empty());
        (hint.is_some() || has_core && (group.is_empty() || !is_built_in)).then(|| NearMiss {
            cause: format!("there is no resource {}{}", quote(&full((group, resource))), hint.unwrap_or_default()),
            meant: if is_built_in || has_core && !may_be_custom { meant } else { None },
        })
    }
}

/// Returns the OS error message without its code.
pub fn plain_io_error(error: &std::io::Error) -> String {
    apimachinery::go_text::io_message(error)
}
