//! The paths that a kustomization names.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    codec::{text, yaml},
};

const NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// The most bytes that are read of a tool's own file.
const MAX_FILE: u64 = 16 << 20;

/// What a path is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Manifests, or another kustomization.
    Resource,
    Patch,
    /// The configuration of a generator, transformer or validator.
    Plugin,
    /// A generator's file, perhaps after `key=`.
    Keyed,
    Data,
}

/// The fields that hold paths. Lists on the way are entered.
const FIELDS: [(&[&str], Role); 21] = [
    (&["resources"], Role::Resource),
    (&["bases"], Role::Resource),
    (&["components"], Role::Resource),
    (&["patches", "path"], Role::Patch),
    (&["patchesStrategicMerge"], Role::Patch),
    (&["patchesJson6902", "path"], Role::Patch),
    (&["generators"], Role::Plugin),
    (&["transformers"], Role::Plugin),
    (&["validators"], Role::Plugin),
    (&["configMapGenerator", "files"], Role::Keyed),
    (&["configMapGenerator", "envs"], Role::Data),
    (&["configMapGenerator", "env"], Role::Data),
    (&["secretGenerator", "files"], Role::Keyed),
    (&["secretGenerator", "envs"], Role::Data),
    (&["secretGenerator", "env"], Role::Data),
    (&["configurations"], Role::Data),
    (&["crds"], Role::Data),
    (&["openapi", "path"], Role::Data),
    (&["replacements", "path"], Role::Data),
    (&["helmCharts", "valuesFile"], Role::Data),
    (&["helmCharts", "additionalValuesFiles"], Role::Data),
];

pub(crate) fn is_named(path: &Path) -> bool {
    NAMES.iter().any(|name| path.ends_with(name))
}

/// Returns a directory's kustomization file.
pub(crate) fn file_in(directory: &Path) -> Option<PathBuf> {
    NAMES.iter().map(|name| directory.join(name)).find(|path| path.is_file())
}

/// Reads the text of a tool's file, in any encoding that manifests may have.
pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE + 1).read_to_end(&mut bytes));
    match read.map_err(|error| error.to_string())? as u64 > MAX_FILE {
        true => Err(format!("it is larger than {} MiB", MAX_FILE >> 20)),
        false => Ok(text::decode(&bytes).0),
    }
}

/// Reads the first document of a tool's file.
pub(crate) fn read(path: &Path) -> Result<Value, String> {
    yaml::decode_fully(read_text(path)?.as_bytes()).map(|decoded| decoded.value).map_err(|error| error.to_string())
}

/// Returns whether kustomize would fetch a path.
pub(crate) fn is_remote(path: &str) -> bool {
    let first = path.split('/').next().unwrap_or_default().to_lowercase();
    !path.contains('\n') && (first.contains(':') || first.contains('@') && path.contains('/') || first == "github.com")
}

/// Replaces each path or inline text by what `edit` returns, and removes it for `None`.
pub(crate) fn edit_paths(kustomization: &mut Value, edit: &mut dyn FnMut(Role, &str) -> Option<String>) {
    for (field, role) in FIELDS {
        descend(kustomization, field, &mut |text| match text.split_once('=') {
            Some((key, path)) if role == Role::Keyed && !is_remote(key) => Some(format!("{key}={}", edit(role, path)?)),
            _ => edit(role, text),
        });
    }
}

/// Returns whether the value stays.
fn descend(value: &mut Value, field: &[&str], edit: &mut dyn FnMut(&str) -> Option<String>) -> bool {
    if let Some(text) = value.as_str() {
        *value = edit(text).into();
        return !value.is_null();
    }
    if let Some(items) = value.as_array_mut() {
        items.retain_mut(|item| descend(item, field, edit));
    } else if let Some((members, (first, rest))) = value.as_object_mut().zip(field.split_first()) {
        // Go reads field names in any case.
        let mut named = members.iter_mut().filter(|(name, _)| name.eq_ignore_ascii_case(first));
        return named.all(|(_, member)| descend(member, rest, edit));
    }
    true
}

/// Returns the canonical paths of the files and directories that a kustomization file names.
pub(crate) fn local_paths(file: &Path) -> Vec<(Role, PathBuf)> {
    let mut paths = Vec::new();
    edit_paths(&mut read(file).unwrap_or_default(), &mut |role, path| {
        paths.extend(file.with_file_name(path).canonicalize().ok().map(|path| (role, path)));
        Some(String::new())
    });
    paths
}
