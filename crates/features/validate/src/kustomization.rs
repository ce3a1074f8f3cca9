//! The paths that a kustomization names.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    codec::{text, yaml},
    json,
};

use crate::boundary::Boundary;

pub(crate) const NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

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
pub(crate) type Fields = &'static [(&'static [&'static str], Role)];

pub(crate) const FIELDS: Fields = &[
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

/// Those in the configurations of built-in plugins.
pub(crate) const PLUGIN_FIELDS: Fields = &[
    (&["path"], Role::Data),
    (&["paths"], Role::Patch),
    (&["files"], Role::Keyed),
    (&["envs"], Role::Data),
    (&["env"], Role::Data),
    (&["replacements", "path"], Role::Data),
    (&["targetFilePath"], Role::Data),
];

/// Returns the spelling that all names share which Go takes for one field.
pub(crate) fn folded(name: &str) -> String {
    name.to_lowercase().replace('\u{17f}', "s")
}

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
pub(crate) fn read(boundary: &Boundary, path: &Path) -> Result<Value, String> {
    boundary.check(path).map_err(|error| error.to_string())?;
    yaml::decode_first(read_text(path)?.as_bytes()).map(|decoded| decoded.value).map_err(|error| error.to_string())
}

/// Returns whether kustomize would fetch a path.
pub(crate) fn is_remote(path: &str) -> bool {
    let first = path.split('/').next().unwrap_or_default().to_lowercase();
    ["http:", "https:"].contains(&first.as_str())
        || !path.contains('\n')
            && (first.contains(':') || first.contains('@') && path.contains('/') || first == "github.com")
}

/// Replaces each path or inline text by what `edit` returns, and removes it for `None`.
pub(crate) fn edit_paths(content: &mut Value, fields: Fields, edit: &mut dyn FnMut(Role, &str) -> Option<String>) {
    for &(field, role) in fields {
        descend(content, field, &mut |text| {
            if role != Role::Keyed {
                return edit(role, text);
            }
            // The key is always written, so that a `=` in a directory's name cannot begin another path.
            let (key, path) = text.split_once('=').unwrap_or((text.rsplit('/').next().unwrap_or_default(), text));
            Some(format!("{key}={}", edit(role, path)?))
        });
    }
}

/// Returns whether the value stays.
fn descend(value: &mut Value, field: &[&str], edit: &mut dyn FnMut(&str) -> Option<String>) -> bool {
    let mut stays = true;
    if let Some(items) = value.as_array_mut() {
        items.retain_mut(|item| descend(item, field, edit));
    } else if let Some(members) = value.as_object_mut() {
        let Some((first, rest)) = field.split_first() else { return true };
        for (_, member) in members.iter_mut().filter(|(name, _)| folded(name).eq_ignore_ascii_case(first)) {
            stays &= descend(member, rest, edit);
        }
    } else if !value.is_null() && value.as_str() != Some("") {
        // To a plugin, a number is a file's name.
        *value = edit(&value.as_str().map_or_else(|| json::encode_text(value), str::to_owned)).into();
        stays = !value.is_null();
    }
    stays
}

/// Returns the canonical paths of the files and directories within the boundary that a kustomization file names.
pub(crate) fn local_paths(boundary: &Boundary, file: &Path) -> Vec<(Role, PathBuf)> {
    let mut paths = Vec::new();
    edit_paths(&mut read(boundary, file).unwrap_or_default(), FIELDS, &mut |role, path| {
        let found = file.with_file_name(path).canonicalize().ok().filter(|found| boundary.contains(found));
        paths.extend(found.map(|path| (role, path)));
        Some(String::new())
    });
    paths
}
